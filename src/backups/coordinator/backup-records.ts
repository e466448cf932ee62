import { createHmac } from 'node:crypto'
import { type ControlStore, jsonValue, parseJsonValue, put } from '../../base/store/control-store.ts'
import { nextRunMs } from '../../base/text/cron.ts'
import type { Random } from '../../base/random.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { DAY_MS, HOUR_MS, isoTime, MINUTE_MS } from '../../base/time.ts'
import type {
  BackupKey,
  BackupSettings,
  ChosenBackups,
  ServiceBackup,
  ServiceBackupStatus,
} from '../contract/service-backups.ts'
import { BACKUP_DEFAULTS } from '../contract/backup-defaults.ts'
import type { DataPlace } from '../../deploy/plan/service-plan.ts'

const PREFIX = 'deploy/service-backups/'
const ROOT_KEY = { entry: 'deploy/backup-root-key', bytes: 32 }
const RETRY = { afterMs: 10 * MINUTE_MS, countMax: 2 }
const VERIFY_EVERY_MS = 7 * DAY_MS
/** How long after its scheduled time a backup is overdue. One that is in progress gets longer. */
const LATE_MS = { idle: HOUR_MS, running: 12 * HOUR_MS }

/** What the cluster knows about the backups of one data directory. It outlives the service, because it holds the key. */
export interface BackupRecord extends Pick<ServiceBackupStatus, 'failure' | 'warning' | 'verification'> {
  password: string
  /** The last settings, also after the schedule has ended. */
  settings?: BackupSettings
  /** Those of the settings that a user has named. Read it with `chosenOf`. */
  chosen?: ChosenBackups
  isScheduled?: boolean
  isFromFile?: boolean
  /** Set while the settings are those that the default gave it. A removal keeps this, so that the schedule resumes with the next deploy. */
  isDefault?: boolean
  /** Set if a project's file has ended the schedule. The default returns once the file allows it. */
  isDeclined?: true | undefined
  /** Set until the repository of a default schedule has been opened, which waits until the database is healthy. */
  isPending?: boolean
  /** The project that has pruned the directory's last user. The schedule resumes if that project uses the directory again. */
  pausedFor?: string | undefined
  /** Absent until the repository has been created. */
  location?: Omit<BackupKey, 'password'> | undefined
  /** The installation ID of the node that stores the repository. */
  installation?: string | undefined
  /** The node whose data was on the same disk as the repository, when that was opened. */
  onDiskOf?: string | undefined
  /** The repositories that a default schedule or a deleted project has left. They have the same password, and are not pruned. */
  former?: NodeRepository[] | undefined
  /** Set from a move to another repository until the first backup there. */
  isRelocated?: boolean | undefined
  /** Set if new data found a repository with backups, until the user restores one. */
  hasUnrestored?: boolean | undefined
  /** The last restore of the coordinator after which the data was in its place, and whether it needed no restore for that. */
  seen?: { recovery: number; hasSurvived: boolean }
  earlierKeys?: BackupKey[]
  /** The last load command, which older dumps still need after the settings have changed. */
  load?: string | undefined
  /** Newest first. */
  backups: ServiceBackup[]
  /**
   * The backups that a removed service or another cluster made. They may be all that is left of other data than the directory has now, so they are
   * not pruned until one of them has been restored into it.
   */
  inherited?: string[] | undefined
  /** Those of `inherited` that a removed service of this project made. Its owner may restore only these. */
  leftBy?: { project: string | undefined; ids: string[]; places?: LeftPlace[] } | undefined
  /** The newest of `inherited`, if the directory is in use again with the data that this backup was made of. */
  continuedFrom?: string | undefined
  /** The backups of a deleted project. Only an admin may restore them, whichever project has its name now. */
  disowned?: string[]
  /** When that project was deleted. The repositories in `earlierKeys` may have backups of it that are not listed. */
  disownedMs?: number
  /** The backups of the last pruning. They leave the list first, so the repository still has them if it was interrupted. */
  unlisted?: string[]
  /** When the schedule began. */
  sinceMs: number
  /** When the last scheduled attempt ended. One that a change of leader interrupts is therefore still due. */
  attemptedMs?: number | undefined
  /** The restore point of that attempt, which a retry joins. */
  attemptedPoint?: string | undefined
  /** Failed attempts at the last scheduled backup. */
  failedAttempts?: number
  /** Attempts since the last success, each of which may have left one snapshot that is not in `backups`. */
  unfinished?: number
  /** When the backup that is in progress began. */
  begunMs?: number | undefined
  /** The major version that PostgreSQL reported at its last physical backup, and the bundle that it ran. */
  server?: { artifact: string; majorVersion: number }
  /** Set while the directory has always been empty. */
  isEmpty?: boolean
  /** How a database is read, and why if that is not the best way. Absent until a schedule has been set. */
  method?: { kind: 'physical' | 'logical' | 'files'; reason?: string | undefined } | undefined
  log?: LogRecord | undefined
  /** Only for buckets, and for files that are read while their services run. */
  interim?: InterimRecord | undefined
  /** Set if the last backup has copied the files of a database while that was running, and why its services did not stop. */
  unstopped?: { database: string; cause: 'not-allowed' | 'no-room' } | undefined
  /** The last times at which a bucket got other data, oldest first. */
  replacedMs?: number[]
}

/** Where a removed service has left the data that its newest backup was made of. */
export type LeftPlace = Pick<DataPlace, 'nodeId' | 'installation'>

export type ConfiguredRecord = BackupRecord & { settings: BackupSettings }

/** The state of the backups between the scheduled ones. */
interface InterimRecord {
  /** The backups of a volume that the next scheduled one replaces, newest first. */
  ids?: string[]
  /** Of the files or objects, just before the newest backup began. */
  fingerprint?: string | undefined
  /** The backup of a bucket that the fingerprint belongs to. */
  fingerprintOf?: string
  /** Set if a bucket should not wait for its next check. */
  isDue?: true | undefined
  /** When a bucket was last found to be as it is in this backup. */
  unchanged?: { id: string; time: string } | undefined
  /** Why there are none, as a clause. */
  obstacle?: string | undefined
}

export interface NodeRepository extends Pick<BackupRecord, 'installation' | 'backups'> {
  location: NonNullable<BackupRecord['location']>
  /** Set for the repository of a deleted project, which need not be on a node. */
  settings?: Pick<BackupSettings, 'to' | 'credentials'> | undefined
}

export function settingsOfFormer({ settings, location }: NodeRepository): Pick<BackupSettings, 'to' | 'credentials'> {
  return settings ?? { to: `node:${location.node}` }
}

/** Whether the newest backup is one of earlier data. A backup of a new, empty database would hide it, just before the user restores it. */
export function awaitsRestore({ inherited = [], disowned = [], backups, continuedFrom }: BackupRecord): boolean {
  const { id = '' } = backups[0] ?? {}
  return inherited.includes(id) && !disowned.includes(id) && id !== continuedFrom
}

/** Whether the settings and backups are still those of a deleted project. */
export function isOfDeletedProject(record: BackupRecord | undefined): boolean {
  if (!record?.disowned || record.isScheduled || record.pausedFor !== undefined) return false
  return lastOwnBackup(record) === undefined
}

/** Returns a record as the data that has its name now should see it. */
export function withoutDisowned<Part extends Pick<BackupRecord, 'backups' | 'disowned' | 'verification'>>(
  record: Part,
): Part {
  const { backups, disowned, verification } = record
  if (!disowned) return record

  const own = backups.filter(({ id }) => !disowned.includes(id))
  return { ...record, backups: own, verification: disowned.includes(verification?.id ?? '') ? undefined : verification }
}

/** Whether a backup may hold the data of an earlier service with the same name, which another project or cluster had. */
export function mayBeForeign(
  { inherited = [], leftBy, disowned = [] }: BackupRecord,
  id: string,
  project: string | undefined,
): boolean {
  if (disowned.includes(id)) return true
  return inherited.includes(id) && !(leftBy?.project === project && leftBy?.ids.includes(id))
}

/** Returns the newest backup apart from those of a deleted project, whose successor is meant to start empty. */
export function lastOwnBackup({ backups = [], disowned = [] }: Partial<BackupRecord> = {}): ServiceBackup | undefined {
  return backups.find(({ id }) => !disowned.includes(id))
}

/** The state of continuous backups. */
export interface LogRecord {
  /** The chain that is being stored. */
  chain?: string | undefined
  /** Set while the server may have a replication slot. */
  hasSlot?: boolean
  hasSetLimit?: boolean
  /** For each chain, the last change that is stored, and until when there was no later one. The leader knows more recent values. */
  ends: Record<string, LogEnd>
  /** Set while the log's repository is missing. */
  isMissing?: boolean
  gap?: { time: string; reason: string }
}

export interface LogEnd {
  changed?: string | undefined
  checked: string
  /** For each physical backup after which the repository lacks a part of the log, the last time that it reaches. */
  reach?: Record<string, string> | undefined
  /** Like `reach`, for a part that is listed but could not be read. Listing cannot tell whether that has changed. */
  readable?: Record<string, string> | undefined
}

/** Holds the records in memory and in the cluster's store. A record is never changed in place. */
export class BackupRecords {
  readonly #store: ControlStore
  readonly #random: Random
  readonly #records = new Map<string, BackupRecord>()
  readonly #changes = new SerialQueue()

  constructor({ store, random }: { store: ControlStore; random: Random }) {
    this.#store = store
    this.#random = random
  }

  async load(): Promise<void> {
    for (const { key, value } of await this.#store.range(PREFIX))
      this.#records.set(key.slice(PREFIX.length), withInterruption(parseJsonValue(value) as BackupRecord))
  }

  get all(): ReadonlyMap<string, BackupRecord> {
    return this.#records
  }

  /** Returns the key from which the passwords of new repositories are derived, and creates it if there is none. */
  rootKey(): Promise<Uint8Array> {
    return this.#changes.run(async () => {
      const stored = await this.#store.get(ROOT_KEY.entry)
      if (stored) return stored.value
      const key = this.#random.bytes(ROOT_KEY.bytes)
      await put(this.#store, ROOT_KEY.entry, key)
      return key
    })
  }

  /** Returns a first record. A coordinator that was restored from a backup older than the repository derives the same password. */
  async blank(name: string, sinceMs: number): Promise<BackupRecord> {
    const password = createHmac('sha256', await this.rootKey())
      .update(name)
      .digest('hex')
    return { password, backups: [], sinceMs }
  }

  /** @param change must be a complete record if there is none yet */
  update(name: string, change: Partial<BackupRecord>): Promise<void> {
    return this.#change(name, () => change)
  }

  /** Keeps the backups of a deleted project and their key, but ends that project's claim to them. */
  async disown(name: string, nowMs: number): Promise<void> {
    const record = this.#records.get(name)
    if (!record) return

    const disowned = [record, ...(record.former ?? [])].flatMap(({ backups }) => backups.map(({ id }) => id))
    await this.update(name, { disowned, disownedMs: nowMs, leftBy: undefined, pausedFor: undefined })
  }

  /** Lets new data begin without the settings of a deleted project. That project's repository stays readable. */
  async succeedDeleted(name: string): Promise<void> {
    const record = this.#records.get(name)
    if (!record?.settings || !isOfDeletedProject(record)) return

    const { location, installation, backups, log, former = [] } = record
    const { to, credentials } = record.settings
    const left =
      location && backups.length > 0 ? [{ location, installation, backups, settings: { to, credentials } }] : []
    await this.update(name, {
      former: [...left, ...former],
      backups: [],
      location: undefined,
      installation: undefined,
      onDiskOf: undefined,
      isFromFile: false,
      isEmpty: false,
      interim: undefined,
      unfinished: 0,
      failure: undefined,
      warning: undefined,
      verification: undefined,
      log: log && { ends: log.ends },
    })
  }

  /** Its `ends` are added to those of the other chains. */
  updateLog(name: string, change: Partial<LogRecord>): Promise<void> {
    return this.#change(name, ({ log }) => ({ log: { ...log, ...change, ends: { ...log?.ends, ...change.ends } } }))
  }

  updateInterim(name: string, change: InterimRecord): Promise<void> {
    return this.#change(name, ({ interim }) => ({ interim: { ...interim, ...change } }))
  }

  #change(name: string, change: (before: Partial<BackupRecord>) => Partial<BackupRecord>): Promise<void> {
    return this.#changes.run(async () => {
      const before = this.#records.get(name) ?? {}
      const record = { ...before, ...change(before) } as BackupRecord
      await put(this.#store, PREFIX + name, jsonValue(record))
      this.#records.set(name, record)
    })
  }
}

/** A backup that an earlier leader began has failed. */
function withInterruption({ begunMs, ...record }: BackupRecord): BackupRecord {
  if (begunMs === undefined) return record
  const reason = 'It was interrupted, because the coordinator stopped or another one took over'
  return { ...record, failure: { time: isoTime(begunMs), reason } }
}

/** Counts a failed scheduled attempt. The count starts again with the next scheduled backup after the last retry. */
export function withFailedAttempt({ failedAttempts = 0 }: BackupRecord): number {
  return failedAttempts > RETRY.countMax ? 1 : failedAttempts + 1
}

interface Schedule {
  /** When the next backup or retry is due. */
  backupMs: number
  isRetry: boolean
  /** When the first backup after the last good one was due. */
  expectedMs: number
  verifyMs: number
}

/** Evaluating a cron expression is slow, and the list of problems asks often. */
const schedules = new WeakMap<BackupRecord, Schedule>()

export function scheduleOf(record: BackupRecord): Schedule {
  const known = schedules.get(record)
  if (known) return known
  const {
    settings,
    sinceMs,
    attemptedMs = sinceMs,
    failedAttempts = 0,
    failure,
    verification,
    backups,
  } = withoutDisowned(record)
  const { cron = BACKUP_DEFAULTS.cron, 'time-zone': zone = BACKUP_DEFAULTS['time-zone'] } = settings ?? {}
  const after = (ms: number): number => nextRunMs(cron, zone, ms) ?? Infinity
  const goodMs = backups[0] ? Date.parse(backups[0].time) : 0
  const retryMs =
    failure && failedAttempts > 0 && failedAttempts <= RETRY.countMax ? attemptedMs + RETRY.afterMs : Infinity
  const verifiedMs = verification ? Date.parse(verification.time) : sinceMs
  // The first backup is tested as soon as the schedule has made one, and so is the next one after a failed test.
  // Existing data that gets the default has its first backup by request.
  const hasRun = attemptedMs > verifiedMs || (record.isDefault === true && !verification)
  const isTestPending = !verification?.is_good && hasRun && goodMs > verifiedMs
  // Nobody runs the first backup of a schedule that a deploy has set.
  const startsItself = record.isDefault || record.isFromFile
  const isFirst = record.isRelocated || (startsItself && (record.isPending || backups.length === 0))
  const isFirstDue = isFirst && record.attemptedMs === undefined
  // A volume is usually empty at its first deploy, and should not wait for the night once it has files.
  const emptyMs = startsItself && record.isEmpty && !failure ? attemptedMs + RETRY.afterMs : Infinity
  const schedule = {
    backupMs: isFirstDue ? sinceMs : Math.min(after(attemptedMs), retryMs, emptyMs),
    isRetry: retryMs < after(attemptedMs),
    expectedMs: after(Math.max(sinceMs, goodMs)),
    verifyMs: backups.length === 0 ? Infinity : verifiedMs + (isTestPending ? 0 : VERIFY_EVERY_MS),
  }
  schedules.set(record, schedule)
  return schedule
}

/** Returns when the overdue backup should have begun, if there is one. */
export function lateSinceMs(record: BackupRecord, nowMs: number, isRunning: boolean): number | undefined {
  const { expectedMs } = scheduleOf(record)
  return nowMs > expectedMs + (isRunning ? LATE_MS.running : LATE_MS.idle) ? expectedMs : undefined
}

import { join } from 'node:path'
import type { Component } from '../../base/component.ts'
import { getJson, jsonValue, put } from '../../base/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/log.ts'
import type { Recovery } from '../../base/recovery.ts'
import { type Clock, isoTime, type Timer } from '../../base/time.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'
import type { Term } from '../control/term.ts'
import type { BackupJob } from './backup-job.ts'
import type { RunBackup } from './backup-process.ts'
import { type S3CredentialSources, withCredentials } from './s3-credentials.ts'

export interface ScheduledBackupsNeeds {
  clock: Clock
  files: Files
  log: Logger
  /** The cluster's state. */
  state: Pick<Term, 'store' | 'backup'>
  recovery: Pick<Recovery, 'pendingSinceMs'>
  run: RunBackup
  isOnline: (nodeId: string) => boolean
  /** Returns the value of a cluster secret. */
  secretValue: (name: string) => string | undefined
}

export interface ScheduledBackupsOptions extends Omit<BackupJob, 'file'> {
  everyMs: number
  stateDirectory: string
  credentials: S3CredentialSources
}

/** Backup state of one destination. */
interface DestinationState {
  /** Wall time of the last backup that passed its restore drill. */
  lastGoodMs?: number
  /** Number of entries in that backup. */
  entries?: number
  failure?: { reason: string; sinceMs: number }
}

/** Backup status of one destination, as shown to users. */
export interface BackupStatus {
  to: string
  last_good?: string
  entries?: number
  failure?: string
}

export interface ScheduledBackups extends Component {
  status(): BackupStatus[]
  /** Returns the problems that should raise an alert: a backup failed, or the last good backup is too old. */
  findings(): Finding[]
  /** Calls the listener after each backup with the status of every destination. */
  onEnd(listener: (status: BackupStatus[]) => void): void
}

const STATE = 'backup/state'
const FIRST_AFTER_MS = 30_000
/** Maximum delay before retrying a failed backup. */
const RETRY_MS_MAX = 3_600_000
/** How often to check whether a destination that was offline is back. */
const NODE_CHECK_MS = 5_000
/** Maximum age of the last good backup, in backup intervals. */
const PERIODS_MAX = 3

/**
 * Backs up the vault periodically. The vault is first copied to the local disk, so that commits never wait for the network. A separate process
 * then writes that copy to the destinations and verifies it.
 */
export function createScheduledBackups(
  needs: ScheduledBackupsNeeds,
  options: ScheduledBackupsOptions,
): ScheduledBackups {
  return new VaultBackups(needs, options)
}

class VaultBackups implements ScheduledBackups {
  readonly name = 'backups'
  readonly #needs: ScheduledBackupsNeeds
  readonly #options: ScheduledBackupsOptions
  readonly #log: Logger
  readonly #stopped = new AbortController()
  readonly #listeners: ((status: BackupStatus[]) => void)[] = []
  #states: Record<string, DestinationState> = {}
  #startedMs: number
  #timer: Timer | undefined
  #running: Promise<void> = Promise.resolve()

  constructor(needs: ScheduledBackupsNeeds, options: ScheduledBackupsOptions) {
    this.#needs = needs
    this.#options = options
    this.#log = needs.log.child('Backup')
    // Alerts may be evaluated before `start` is called.
    this.#startedMs = needs.clock.wallMs()
  }

  async start(): Promise<void> {
    const { state, clock, recovery } = this.#needs
    const { everyMs } = this.#options
    // The backup status stored inside a backup covers only earlier backups, so discard it after a restore.
    const isRestored = recovery.pendingSinceMs !== undefined
    if (isRestored) await put(state.store, STATE, jsonValue({}))
    const states = (await getJson<Record<string, DestinationState>>(state.store, STATE)) ?? {}
    this.#states = Object.fromEntries(this.#names().map((to) => [to, states[to] ?? {}]))
    this.#startedMs = clock.wallMs()
    // A wrong clock delays the backup by at most one interval.
    const ageMs = Math.max(...Object.values(this.#states).map(({ lastGoodMs = 0 }) => this.#startedMs - lastGoodMs))
    this.#scheduleAfter(Math.min(everyMs, Math.max(FIRST_AFTER_MS, everyMs - Math.max(0, ageMs))))
  }

  async stop(): Promise<void> {
    this.#timer?.cancel()
    this.#stopped.abort()
    await this.#running
  }

  status(): BackupStatus[] {
    return this.#names().map((to) => {
      const { lastGoodMs, entries, failure } = this.#states[to] ?? {}
      return {
        to,
        ...(lastGoodMs !== undefined && { last_good: isoTime(lastGoodMs) }),
        ...(entries !== undefined && { entries }),
        ...(failure && { failure: failure.reason }),
      }
    })
  }

  findings(): Finding[] {
    const nowMs = this.#needs.clock.wallMs()
    const oldestMs = nowMs - PERIODS_MAX * this.#options.everyMs
    return this.#names().flatMap((to) => {
      const { lastGoodMs = this.#startedMs, failure } = this.#states[to] ?? {}
      if (!failure && lastGoodMs >= oldestMs) return []
      return {
        id: `backup/${to}`,
        cause: 'backup',
        severity: 'error',
        title: failure ? `Backup to ${to} failed` : `The last backup in ${to} is too old`,
        detail: failure?.reason ?? `The last verified backup was created at ${isoTime(lastGoodMs)}.`,
        sinceMs: failure?.sinceMs ?? lastGoodMs,
      }
    })
  }

  onEnd(listener: (status: BackupStatus[]) => void): void {
    this.#listeners.push(listener)
  }

  #names(): string[] {
    return this.#options.places.map(({ name }) => name)
  }

  /** @param awaited nodes that have missed a backup, and get one as soon as they are online. In a new cluster, they have not joined yet */
  #scheduleAfter(delayMs: number, awaited: readonly string[] = []): void {
    const stepMs = awaited.length > 0 ? Math.min(delayMs, NODE_CHECK_MS) : delayMs
    this.#timer = this.#needs.clock.after(stepMs, () => {
      if (stepMs === delayMs || awaited.some(this.#needs.isOnline)) this.#running = this.#backUp()
      else this.#scheduleAfter(delayMs - stepMs, awaited)
    })
  }

  /** Never rejects. */
  async #backUp(): Promise<void> {
    const { everyMs } = this.#options
    // Do not back up until the recovery is confirmed. A restored vault may be incomplete, and its backups could displace older backups that
    // are complete.
    if (this.#needs.recovery.pendingSinceMs !== undefined) {
      this.#scheduleAfter(Math.min(everyMs, RETRY_MS_MAX))
      return
    }
    const offline = this.#options.places.flatMap((place) =>
      place.kind === 'node' && !this.#needs.isOnline(place.nodeId) ? place.nodeId : [],
    )
    const { failures, entries } = await this.#runJob()
    if (this.#stopped.signal.aborted) return
    const { state, clock } = this.#needs
    const nowMs = clock.wallMs()
    for (const [to, reason] of failures) {
      const { failure, ...before } = this.#states[to] ?? {}
      this.#states[to] =
        reason === undefined
          ? { lastGoodMs: nowMs, entries }
          : { ...before, failure: { reason, sinceMs: failure?.sinceMs ?? nowMs } }
      if (reason === undefined) this.#log.info('Backup completed and verified', { to, entries })
      else this.#log.warning('Backup failed', { to, reason })
    }
    await put(state.store, STATE, jsonValue(this.#states)).catch((error: unknown) => {
      this.#log.warning('Failed to save backup state', { reason: messageOf(error) })
    })
    for (const listener of this.#listeners) listener(this.status())
    const hasFailed = [...failures.values()].some((reason) => reason !== undefined)
    this.#scheduleAfter(hasFailed ? Math.min(everyMs, RETRY_MS_MAX) : everyMs, hasFailed ? offline : [])
  }

  /** @returns the number of entries, and the failure reason for each destination (undefined if its backup succeeded) */
  async #runJob(): Promise<{ entries: number; failures: Map<string, string | undefined> }> {
    const { state, files, run } = this.#needs
    const { stateDirectory, everyMs: _period, credentials, ...job } = this.#options
    const file = join(stateDirectory, 'backup.vault')
    try {
      await files.removeTree(file)
      const entries = await state.backup(file)
      const places = await withCredentials(job.places, credentials, this.#needs)
      const reported = await run({ ...job, places, file }, this.#stopped.signal)
      for (const { to, warnings = [] } of reported) for (const warning of warnings) this.#log.warning(warning, { to })
      const results = new Map(reported.map((one) => [one.to, one]))
      const late = "Backup timed out. Check whether the destination's disk or network is hanging"
      return {
        entries,
        failures: new Map(this.#names().map((to) => [to, results.has(to) ? results.get(to)?.failure : late])),
      }
    } catch (error) {
      return { entries: 0, failures: new Map(this.#names().map((to) => [to, messageOf(error)])) }
    } finally {
      await files.removeTree(file).catch(() => {})
    }
  }
}

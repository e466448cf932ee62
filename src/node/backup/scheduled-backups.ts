import { join } from 'node:path'
import type { Component } from '../../base/component.ts'
import { getJson, jsonValue, put } from '../../base/store/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { Files } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Recovery } from '../../base/cluster/recovery.ts'
import { type Clock, isoTime, type Timer } from '../../base/time.ts'
import type { Finding } from '../../telemetry/contract/problem.ts'
import type { Term } from '../control/term.ts'
import type { BackupJob, DestinationResult } from './backup-job.ts'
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
  /** Returns a hash of the state that must not wait for the next scheduled backup. */
  essentials: () => string
  /** Set if no destination is configured. It returns the node that gets the backups, given the one that has got them so far. */
  chooseNode?: ((current: string | undefined) => string | undefined) | undefined
}

export interface ScheduledBackupsOptions extends Omit<BackupJob, 'file'> {
  everyMs: number
  stateDirectory: string
  credentials: S3CredentialSources
}

/** Backup state of one destination. */
interface DestinationState {
  /** Wall time at which the last backup that passed its restore drill began. It holds every earlier change. */
  lastGoodMs?: number
  /** Number of entries in that backup. */
  entries?: number
  /** The hash of its essentials. */
  essentials?: string
  /** Set if it was made for a change. The next one replaces it, so that changes do not push the scheduled backups out. */
  interim?: { name: string | undefined; scheduledMs: number }
  failure?: { reason: string; sinceMs: number }
}

/** Backup status of one destination, as shown to users. */
export interface BackupStatus {
  to: string
  last_good?: string
  entries?: number
  failure?: string
}

const STATE = 'backup/state'
const NODE_PREFIX = 'node:'
const FIRST_AFTER_MS = 30_000
/** Maximum delay before retrying a failed backup. */
const RETRY_MS_MAX = 3_600_000
/** How often to check for changes, and whether a destination that was offline is back. */
const CHECK_MS = 5_000
/** Minimum time between a backup and an interim one. */
const INTERIM_GAP_MS = 20_000
/** Maximum age of the last good backup, in backup intervals. */
const PERIODS_MAX = 3

/**
 * Backs up the vault periodically, and soon after essential changes. The vault is first copied to the local disk, so that commits never wait for the network. A separate process
 * then writes that snapshot to the destinations and verifies it.
 */
export class ScheduledBackups implements Component {
  readonly name = 'backups'
  readonly #needs: ScheduledBackupsNeeds
  readonly #options: ScheduledBackupsOptions
  readonly #log: Logger
  readonly #stopped = new AbortController()
  readonly #listeners: ((status: BackupStatus[]) => void)[] = []
  #places: BackupJob['places']
  #states: Record<string, DestinationState> = {}
  #startedMs: number
  #timer: Timer | undefined
  /** When the next scheduled backup is due, and the earliest time for an interim one, by the monotonic clock. */
  #dueMs = 0
  #interimMs = 0
  /** Nodes that have missed a backup, and get one as soon as they are online. In a new cluster, they have not joined yet. */
  #awaited: readonly string[] = []
  /** The essentials of the last attempt at each destination, so that a failing one is not retried at every check. */
  readonly #attempted = new Map<string, string>()
  #running: Promise<void> = Promise.resolve()

  constructor(needs: ScheduledBackupsNeeds, options: ScheduledBackupsOptions) {
    this.#needs = needs
    this.#options = options
    this.#places = options.places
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
    const storedOn = Object.keys(states).findLast((to) => to.startsWith(NODE_PREFIX))
    this.#chooseNode(storedOn?.slice(NODE_PREFIX.length))
    this.#states = Object.fromEntries(this.#names().map((to) => [to, states[to] ?? {}]))
    this.#startedMs = clock.wallMs()
    // A wrong clock delays the backup by at most one interval.
    const ageMs = Math.max(
      this.#places.length === 0 ? Infinity : 0,
      ...Object.values(this.#states).map(
        ({ lastGoodMs = 0, interim }) => this.#startedMs - (interim?.scheduledMs ?? lastGoodMs),
      ),
    )
    this.#dueMs = clock.nowMs() + Math.min(everyMs, Math.max(FIRST_AFTER_MS, everyMs - Math.max(0, ageMs)))
    this.#interimMs = clock.nowMs() + FIRST_AFTER_MS
    this.#wait()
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

  /** Returns the problems that should raise an alert: a backup failed, or the last good backup is too old. */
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
        ...(to.startsWith('node:') && { causedBy: [to.replace(':', '/')] }),
      }
    })
  }

  /** Calls the listener after each scheduled or failed backup with the status of every destination. */
  onEnd(listener: (status: BackupStatus[]) => void): void {
    this.#listeners.push(listener)
  }

  #names(): string[] {
    return this.#places.map(({ name }) => name)
  }

  /** A node that is newly chosen has no backup yet, and so gets one at the next check. */
  #chooseNode(current: string | undefined): void {
    const { chooseNode, clock } = this.#needs
    if (!chooseNode) return

    const nodeId = chooseNode(current)
    this.#places = nodeId === undefined ? [] : [{ kind: 'node', name: NODE_PREFIX + nodeId, nodeId }]
    if (nodeId === current) return

    this.#states = {}
    this.#attempted.clear()
    this.#awaited = []
    this.#startedMs = clock.wallMs()
  }

  #wait(): void {
    const { clock } = this.#needs
    const leftMs = this.#dueMs - clock.nowMs()
    if (this.#stopped.signal.aborted) return
    this.#timer = clock.after(leftMs > 0 ? Math.min(leftMs, CHECK_MS) : CHECK_MS, () => {
      const backup = this.#startDue()
      if (backup) this.#running = backup.then(() => this.#wait())
      else this.#wait()
    })
  }

  #startDue(): Promise<void> | undefined {
    const { clock, recovery, isOnline } = this.#needs
    this.#chooseNode(this.#places.find((place) => place.kind === 'node')?.nodeId)
    const places = this.#places
    if (places.length === 0) return undefined
    // Do not back up until the recovery is confirmed. A restored vault may be incomplete, and its backups could displace older backups that
    // are complete.
    if (recovery.pendingSinceMs !== undefined) return undefined
    if (clock.nowMs() >= this.#dueMs || this.#awaited.some(isOnline)) return this.#backUp(places, false)
    if (clock.nowMs() < this.#interimMs) return undefined
    const essentials = this.#needs.essentials()
    const outdated = places
      .filter((place) => place.kind !== 'node' || isOnline(place.nodeId))
      .filter(({ name }) => (this.#attempted.get(name) ?? this.#states[name]?.essentials) !== essentials)
    return outdated.length > 0 ? this.#backUp(outdated, true) : undefined
  }

  /** Never rejects. */
  async #backUp(places: BackupJob['places'], isInterim: boolean): Promise<void> {
    const { state, clock, isOnline } = this.#needs
    const offline = places.flatMap((place) => (place.kind === 'node' && !isOnline(place.nodeId) ? place.nodeId : []))
    const essentials = this.#needs.essentials()
    const beganMs = clock.wallMs()
    const { results, entries } = await this.#runJob(places, isInterim)
    if (this.#stopped.signal.aborted) return
    const nowMs = clock.wallMs()
    for (const { to, name, failure: reason } of results) {
      const { failure, ...before } = this.#states[to] ?? {}
      const interim = { name, scheduledMs: before.interim?.scheduledMs ?? before.lastGoodMs ?? 0 }
      this.#attempted.set(to, essentials)
      this.#states[to] =
        reason === undefined
          ? { lastGoodMs: beganMs, entries, essentials, ...(isInterim && { interim }) }
          : { ...before, failure: { reason, sinceMs: failure?.sinceMs ?? nowMs } }
      if (reason === undefined) this.#log.info('Backup completed and verified', { to, entries })
      else this.#log.warning('Backup failed', { to, reason })
    }
    await put(state.store, STATE, jsonValue(this.#states)).catch((error: unknown) => {
      this.#log.warning('Failed to save backup state', { reason: messageOf(error) })
    })
    const failed = results.flatMap(({ to, failure }) => (failure === undefined ? [] : to))
    if (!isInterim || failed.length > 0) for (const listener of this.#listeners) listener(this.status())
    // A node may have died during an interim backup.
    const lost = places.flatMap((place) =>
      place.kind === 'node' && failed.includes(place.name) && !isOnline(place.nodeId) ? place.nodeId : [],
    )
    this.#awaited = [...(isInterim ? this.#awaited : []), ...(failed.length > 0 ? offline : []), ...lost]
    this.#interimMs = clock.nowMs() + INTERIM_GAP_MS
    if (!isInterim) this.#dueMs = clock.nowMs() + this.#options.everyMs
    if (failed.length > 0) this.#dueMs = Math.min(this.#dueMs, clock.nowMs() + RETRY_MS_MAX)
  }

  /** @returns the number of entries, and a result for each destination */
  async #runJob(
    targets: BackupJob['places'],
    isInterim: boolean,
  ): Promise<{ entries: number; results: DestinationResult[] }> {
    const { state, files, run } = this.#needs
    const { stateDirectory, everyMs: _period, credentials, ...job } = this.#options
    const file = join(stateDirectory, 'backup.vault')
    const keep = job.keep + Number(isInterim)
    const replaces = Object.fromEntries(targets.map(({ name }) => [name, this.#states[name]?.interim?.name]))
    try {
      await files.removeTree(file)
      const entries = await state.backup(file)
      const places = await withCredentials(targets, credentials, this.#needs)
      const reported = await run({ ...job, keep, replaces, places, file }, this.#stopped.signal)
      for (const { to, warnings = [] } of reported) for (const warning of warnings) this.#log.warning(warning, { to })
      const failure = "Backup timed out. Check whether the destination's disk or network is hanging"
      return {
        entries,
        results: targets.map(({ name: to }) => reported.find((one) => one.to === to) ?? { to, failure }),
      }
    } catch (error) {
      return { entries: 0, results: targets.map(({ name: to }) => ({ to, failure: messageOf(error) })) }
    } finally {
      await files.removeTree(file).catch(() => {})
    }
  }
}

import { cutReason } from '../../../base/cut-text.ts'
import { messageOf } from '../../../base/errors.ts'
import type { NodeId } from '../../../base/identity.ts'
import type { Logger } from '../../../base/log.ts'
import { spanText } from '../../../base/relative-time.ts'
import { SerialQueue } from '../../../base/serial-queue.ts'
import { type Clock, DAY_MS, isoTime, MINUTE_MS } from '../../../base/time.ts'
import { destinationOf } from '../../../data/contract/service-backups.ts'
import type { LogCursor, RepositoryAccess } from '../../../data/index.ts'
import type { ConfiguredRecord } from './backup-maker.ts'
import { newBackupWork, type BackupWork } from './backup-operations.ts'
import type { BackupRecords, LogEnd } from './backup-records.ts'
import type { BackupTasks } from './backup-tasks.ts'
import type { DataDirectory } from './data-directories.ts'
import { isContinuous, latest, type LogPeriod, logRepository, periodsOf } from './log-periods.ts'

/** A lost machine costs the commits of this interval, and of the time that it takes to store a piece. */
export const LOG_EVERY_MS = 15_000
const LAG_MS_MAX = 5 * MINUTE_MS
const FIRST_COPY_RETRY_MS = 2 * MINUTE_MS
/** Most pieces are contained in a later one, and every snapshot slows restic down. */
const PIECES_PER_PRUNE = 40
/** A new leader shows the period as it was last saved. */
const SAVE_EVERY_MS = MINUTE_MS

export interface ContinuousBackupsNeeds {
  clock: Clock
  log: Logger
  records: BackupRecords
  tasks: BackupTasks
  leader: NodeId
  /** Returns the node on which a directory's PostgreSQL should be running now, if there is one. */
  serverNode(directory: DataDirectory): NodeId | undefined
  /** Whether another operation may be reading the directory's log, or adding a chain to it. */
  isBusy: (name: string) => boolean
  startBackup(name: string): void
}

/** What the leader knows beyond the record. */
interface Progress {
  queue: SerialQueue
  isWorking: boolean
  ends: Record<string, LogEnd>
  last?: { chain: string; cursor: LogCursor }
  unpruned: number
  /** The newest backup at the last pruning. Each one may end the retention of an older one, and of its log. */
  lastPrunedFor?: string | undefined
  /** When the log was last stored, or had no reason to be. */
  goodMs: number
  savedMs: number
  attemptedMs: number
  failure?: string | undefined
}

/** Has the nodes store the write-ahead logs of their databases. A node never does that by itself, so one that was given up for lost cannot. */
export class ContinuousBackups {
  readonly #needs: ContinuousBackupsNeeds
  readonly #progress = new Map<string, Progress>()
  readonly #stopping = new AbortController()

  constructor(needs: ContinuousBackupsNeeds) {
    this.#needs = needs
  }

  /** Call this every {@link LOG_EVERY_MS}. */
  tick(directories: () => ReadonlyMap<string, DataDirectory>): void {
    const { clock, records } = this.#needs
    const concerned = [...records.all].filter(([, record]) => isContinuous(record) || record.log?.hasSlot)
    const deployed = concerned.length > 0 ? directories() : undefined
    for (const [name] of concerned) {
      const [directory, progress] = [deployed?.get(name), this.#progressOf(name)]
      const nodeId = directory && this.#needs.serverNode(directory)
      if (!directory || nodeId === undefined) progress.goodMs = clock.nowMs()
      if (!directory || nodeId === undefined || progress.isWorking) continue
      progress.isWorking = true
      void this.#inTurn(name, (operation) => this.#advance(directory, nodeId, operation))
        .catch((error: unknown) => (progress.failure = cutReason(messageOf(error))))
        .finally(() => (progress.isWorking = false))
    }
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error('The coordinator stopped leading'))
    await Promise.all(this.#progress.values().map(({ queue }) => queue.settled))
  }

  periods(name: string): LogPeriod[] {
    const record = this.#needs.records.all.get(name)
    const ends = { ...record?.log?.ends, ...this.#progress.get(name)?.ends }
    return record ? periodsOf(record, ends, this.#needs.clock.wallMs()) : []
  }

  /** Whether a running database has no open period until it gets a physical copy. */
  needsCopy(directory: DataDirectory): boolean {
    const record = this.#needs.records.all.get(directory.name)
    if (!record || !isContinuous(record) || record.log?.chain !== undefined) return false
    // A copy of a new, empty database would become the newest backup, just before the user restores the real one.
    const awaitsRestore = record.inherited?.includes(record.backups[0]?.id ?? '')
    return !awaitsRestore && this.#needs.serverNode(directory) !== undefined
  }

  problem(name: string): string | undefined {
    const { clock, records } = this.#needs
    const record = records.all.get(name)
    if (!record || !isContinuous(record)) return undefined
    const { goodMs = Infinity, failure } = this.#progress.get(name) ?? {}
    const { chain, gap } = record.log ?? {}
    const reason =
      chain === undefined ? (record.failure?.reason ?? `It needs a physical copy: p2p backups run ${name}`) : failure
    if (clock.nowMs() - goodMs > LAG_MS_MAX)
      return `The log has not been stored for ${spanText(clock.nowMs() - goodMs)}${reason ? `. ${reason}` : ''}`
    if (!gap || clock.wallMs() - Date.parse(gap.time) > DAY_MS) return undefined
    return `The log has a gap before ${gap.time.slice(0, 19)}Z, because ${gap.reason}. It starts again with a new physical copy`
  }

  /** Stores what a running server has committed so far. A failure only leaves the period as it is. */
  async flush(directory: DataDirectory | undefined): Promise<void> {
    const nodeId = directory && this.#needs.serverNode(directory)
    if (!directory || nodeId === undefined || !this.#needs.records.all.get(directory.name)?.log?.chain) return
    await this.#inTurn(directory.name, (operation) => this.#store(directory, nodeId, operation)).catch(() => {})
  }

  /** Learns from the repository how far each chain reaches, which an earlier leader may not have recorded. */
  async scan(name: string, nodeId: NodeId, operation: BackupWork): Promise<void> {
    if (this.periods(name).length === 0 || !this.#needs.tasks.supports(nodeId, 'physicalBackups')) return
    const task = { action: 'scan_log', repository: this.#repository(name) } as const
    const { log_ends: found = {} } = await this.#needs.tasks.run(nodeId, task, operation)
    for (const { chain, changed, to } of this.periods(name)) {
      const time = found[chain]
      if (time !== undefined)
        this.#progressOf(name).ends[chain] = { changed: latest(time, changed), checked: latest(time, to) }
    }
    await this.#save(name)
  }

  /** Ends the chain, because the directory now has another history. Data that was set aside may bring the slot of an ended chain back. */
  async replaced(name: string): Promise<void> {
    if (this.#needs.records.all.get(name)?.log === undefined) return
    this.#progressOf(name).attemptedMs = -Infinity
    await this.#save(name, { chain: undefined, hasSlot: true })
  }

  /** Stores the rest of the log, and drops the slot. If the server is unavailable, that is done once it is back. */
  async end(directory: DataDirectory | undefined): Promise<void> {
    const nodeId = directory && this.#needs.serverNode(directory)
    if (!directory || nodeId === undefined || !this.#needs.records.all.get(directory.name)?.log?.hasSlot) return
    await this.#inTurn(directory.name, (operation) => this.#end(directory, nodeId, operation)).catch((error: unknown) =>
      this.#needs.log.warning('Failed to drop a replication slot', {
        service: directory.name,
        reason: messageOf(error),
      }),
    )
  }

  async #advance(directory: DataDirectory, nodeId: NodeId, operation: BackupWork): Promise<void> {
    const { clock, records, isBusy } = this.#needs
    const { name } = directory
    const [record, progress] = [records.all.get(name) as ConfiguredRecord, this.#progressOf(name)]
    if (!isContinuous(record)) return isBusy(name) ? undefined : this.#end(directory, nodeId, operation)
    if (record.log?.chain === undefined) {
      if (!this.needsCopy(directory) || isBusy(name) || clock.nowMs() - progress.attemptedMs < FIRST_COPY_RETRY_MS)
        return
      progress.attemptedMs = clock.nowMs()
      return this.#needs.startBackup(name)
    }
    // A full destination may have room again afterwards, so pruning does not depend on storing.
    await this.#store(directory, nodeId, operation).finally(async () => {
      const newest = record.backups[0]?.id
      if ((progress.unpruned < PIECES_PER_PRUNE && progress.lastPrunedFor === newest) || isBusy(name)) return
      Object.assign(progress, { unpruned: 0, lastPrunedFor: newest })
      await this.#prune(name, nodeId, operation)
    })
    if (clock.nowMs() - progress.savedMs > SAVE_EVERY_MS) await this.#save(name)
  }

  async #store({ name, deployment: { service } }: DataDirectory, nodeId: NodeId, operation: BackupWork): Promise<void> {
    const { clock, records, tasks } = this.#needs
    const { chain } = records.all.get(name)?.log ?? {}
    if (chain === undefined) return
    const progress = this.#progressOf(name)
    const end = progress.ends[chain]
    const task = { action: 'store_log', repository: this.#repository(name), service, chain } as const
    const { log, log_gap: reason } = await tasks
      .run(nodeId, { ...task, ...(progress.last?.chain === chain && progress.last.cursor) }, operation)
      .catch((error: unknown) => {
        progress.unpruned++
        throw error
      })
    if (reason !== undefined && records.all.get(name)?.log?.chain === chain) {
      progress.attemptedMs = -Infinity
      await this.#save(name, { chain: undefined, gap: { time: isoTime(clock.wallMs()), reason } })
    }
    if (!log) return
    const { time, is_changed: isChanged, ...cursor } = log
    progress.ends[chain] = { changed: isChanged ? time : end?.changed, checked: time }
    if (isChanged) progress.unpruned++
    Object.assign(progress, { last: { chain, cursor }, goodMs: clock.nowMs(), failure: undefined })
  }

  async #prune(name: string, nodeId: NodeId, operation: BackupWork): Promise<void> {
    const { tasks, leader, log } = this.#needs
    const repository = this.#repository(name)
    const keep = Object.fromEntries(
      this.periods(name).map(({ chain, bases }) => [chain, bases.at(-1)?.server?.lsn ?? 0]),
    )
    // Only the leader may delete from a repository on a node.
    const pruner = destinationOf(repository.to).kind === 'node' ? leader : nodeId
    await tasks.run(pruner, { action: 'scan_log', repository, keep }, operation).catch((error: unknown) => {
      log.warning('Failed to prune the write-ahead log', { service: name, reason: messageOf(error) })
    })
  }

  async #end(directory: DataDirectory, nodeId: NodeId, operation: BackupWork): Promise<void> {
    const { name, deployment } = directory
    const { hasSetLimit = false } = this.#needs.records.all.get(name)?.log ?? {}
    await this.#store(directory, nodeId, operation).catch(() => {})
    const task = { action: 'end_log', service: deployment.service, resets_limit: hasSetLimit } as const
    await this.#needs.tasks.run(nodeId, task, operation)
    await this.#save(name, { chain: undefined, hasSlot: false, hasSetLimit: false })
  }

  #save(name: string, change: Parameters<BackupRecords['updateLog']>[1] = {}): Promise<void> {
    const progress = this.#progressOf(name)
    progress.savedMs = this.#needs.clock.nowMs()
    return this.#needs.records.updateLog(name, { ...change, ends: { ...progress.ends } })
  }

  #inTurn(name: string, work: (operation: BackupWork) => Promise<void>): Promise<void> {
    return this.#progressOf(name).queue.run(() => work(newBackupWork('backup', '', this.#stopping.signal)))
  }

  #repository(name: string): RepositoryAccess {
    const { settings, password } = this.#needs.records.all.get(name) as ConfiguredRecord
    return logRepository(this.#needs.tasks.access(name, settings, password))
  }

  #progressOf(name: string): Progress {
    const nowMs = this.#needs.clock.nowMs()
    const progress = this.#progress.get(name) ?? {
      queue: new SerialQueue(),
      isWorking: false,
      ends: {},
      unpruned: 0,
      goodMs: nowMs,
      savedMs: nowMs,
      attemptedMs: -Infinity,
    }
    this.#progress.set(name, progress)
    return progress
  }
}

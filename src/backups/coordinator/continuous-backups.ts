import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { spanText } from '../../base/text/relative-time.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { type Clock, DAY_MS, isoTime, MINUTE_MS, type Timer, untilAborted } from '../../base/time.ts'
import { destinationOf } from '../contract/service-backups.ts'
import type { LogCursor, LogDamage, RepositoryAccess, TaskOf, TaskResult } from '../contract/backup-task.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { newBackupWork, type BackupWork } from './backup-work.ts'
import {
  awaitsRestore,
  type BackupRecord,
  type BackupRecords,
  type LogEnd,
  type ConfiguredRecord,
} from './backup-records.ts'
import type { BackupTasks } from './backup-tasks.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import {
  completedAt,
  hasChains,
  isAfter,
  isContinuous,
  latest,
  LOG_SUFFIX,
  logRepository,
  reachOf,
  retainedChains,
} from './log-periods.ts'
import { type Recoverable, recoverable, type RecoverableFacts } from './recoverable.ts'

/** A lost machine costs the commits of this interval, and of the time that it takes to store a piece. */
const LOG_EVERY_MS = 15_000
/** Storing a piece starts several processes, so the databases begin one after another, at most this far apart. */
const STAGGER_MS_MAX = 1_000
const LAG_MS_MAX = 5 * MINUTE_MS
const FIRST_BACKUP_RETRY_MS = 2 * MINUTE_MS
/** Most pieces are contained in a later one, and every snapshot slows restic down. */
const PIECES_PER_PRUNE = 40
/** A new leader shows the period as it was last saved. */
const SAVE_EVERY_MS = MINUTE_MS
/** How soon the periods follow a repository that has lost something, although storing works or the database is idle. */
const LIST_EVERY_MS = 5 * MINUTE_MS

export interface ContinuousBackupsNeeds {
  clock: Clock
  log: Logger
  records: BackupRecords
  tasks: BackupTasks
  reconciler: Pick<Reconciler, 'onChange'>
  leader: NodeId
  /** Returns the node on which a directory's PostgreSQL should be running now, if there is one. */
  serverNode(directory: DataDirectory): NodeId | undefined
  /** Returns a node that can read the log of a directory whose own node is lost. */
  readerOfLost(directory: DataDirectory): NodeId | undefined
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
  /** When the repository was last read, by the wall clock, which also advances while a machine is suspended. */
  listedMs: number
  /** The revision of the copies' roles for which a piece was last requested. */
  revision?: number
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
  /** How many more prunings may begin in this round. A new leader finds one due for every database. */
  #prunesLeft = 0

  constructor(needs: ContinuousBackupsNeeds) {
    this.#needs = needs
  }

  start(directories: () => ReadonlyMap<string, DataDirectory>): Timer {
    const { clock, reconciler } = this.#needs
    const timer = clock.every(LOG_EVERY_MS, () => this.#tick(directories))
    const unsubscribe = reconciler.onChange((changed) => {
      if (changed.length > 0 && this.#progress.size > 0) this.#followRoles(directories)
    })
    return {
      cancel() {
        timer.cancel()
        unsubscribe()
      },
    }
  }

  /** Stores a piece as soon as the roles change. A new primary keeps its log only briefly, and a new clone lacks the log before its own start. */
  #followRoles(directories: () => ReadonlyMap<string, DataDirectory>): void {
    const changed: string[] = []
    const deployed = directories()
    for (const [name, progress] of this.#progress) {
      const { phase, revision = 0, change } = deployed.get(name)?.plan.replication ?? {}
      if (phase !== 'serving' || change || progress.revision === revision) continue
      progress.revision = revision
      changed.push(name)
    }
    this.#stagger(changed, (name) => void this.flush(directories().get(name), this.#stopping.signal).catch(() => {}))
  }

  #tick(directories: () => ReadonlyMap<string, DataDirectory>): void {
    const concerned = [...this.#needs.records.all].filter(([, record]) => needsUpkeep(record)).map(([name]) => name)
    // That is twice the rate at which busy databases need it.
    this.#prunesLeft = Math.ceil((2 * concerned.length) / PIECES_PER_PRUNE)
    this.#stagger(concerned, (name) => this.#visit(name, directories().get(name)))
  }

  /** Begins the work for each name in turn, and for all of them within one interval. */
  #stagger(names: readonly string[], begin: (name: string) => void): void {
    const gapMs = Math.min(STAGGER_MS_MAX, LOG_EVERY_MS / names.length)
    const next = (index: number): void => {
      const name = names[index]
      if (name === undefined || this.#stopping.signal.aborted) return

      begin(name)
      if (index + 1 < names.length) this.#needs.clock.after(gapMs, () => next(index + 1))
    }
    next(0)
  }

  #visit(name: string, directory: DataDirectory | undefined): void {
    const { clock, records } = this.#needs
    if (!needsUpkeep(records.all.get(name))) return

    const progress = this.#progressOf(name)
    const nodeId = directory && this.#needs.serverNode(directory)
    if (!directory || nodeId === undefined) {
      progress.goodMs = clock.nowMs()
      if (directory && progress.listedMs === -Infinity) this.#catchUp(directory)
      return
    }
    if (progress.isWorking) return

    progress.isWorking = true
    void this.#inTurn(name, (operation) => this.#advance(directory, nodeId, operation))
      .catch((error: unknown) => (progress.failure = cutReason(messageOf(error))))
      .finally(() => (progress.isWorking = false))
  }

  /** The previous leader stored more of the log than it recorded, and a lost server will store nothing that corrects the period. */
  #catchUp(directory: DataDirectory): void {
    const { name } = directory
    const nodeId = this.#needs.readerOfLost(directory)
    if (nodeId === undefined) return
    // Long ago, so that the next piece still reads the repository.
    this.#progressOf(name).listedMs = 0
    this.#inTurn(name, (operation) => this.scan(name, nodeId, operation)).catch(() => {})
  }

  /** Runs work that changes the repository, while no piece is being stored. */
  relocating(name: string, work: () => Promise<void>): Promise<void> {
    return this.#inTurn(name, async () => {
      await work()
      Object.assign(this.#progressOf(name), { goodMs: this.#needs.clock.nowMs(), failure: undefined })
      if (this.#needs.records.all.get(name)?.log) await this.#save(name)
    })
  }

  async stop(): Promise<void> {
    this.#stopping.abort(new Error('The coordinator stopped leading'))
    await Promise.all(this.#progress.values().map(({ queue }) => queue.settled))
  }

  /** @param isRunning whether the server can store the rest of its log, as it does before a restore */
  recoverable(
    name: string,
    record: RecoverableFacts['record'],
    receiver: RecoverableFacts['receiver'],
    isRunning: boolean,
  ): Recoverable {
    const nowMs = this.#needs.clock.wallMs()
    const isOpen = isRunning && !record.log?.isMissing
    return recoverable({
      record,
      ends: this.#ends(name),
      receiver,
      nowMs,
      openUntil: isOpen ? isoTime(nowMs) : undefined,
    })
  }

  /** Checks the log's repository before a physical backup. Only the first one creates it. */
  async prepare(directory: DataDirectory, nodeId: NodeId, operation: BackupWork): Promise<void> {
    const { records, tasks } = this.#needs
    const { name } = directory
    // A new primary that has not continued the chain yet would begin another with this backup.
    if (directory.plan.replication?.lastChange) await this.flush(directory, operation.signal)
    const isFirst = !hasChains(records.all.get(name) as ConfiguredRecord)
    if (isFirst)
      await tasks.run(nodeId, { action: 'open', repository: this.#repository(name), if_missing: 'create' }, operation)
    else await this.scan(name, nodeId, operation)
    await records.updateLog(name, { hasSlot: true, ...(isFirst && { isMissing: false }) })
  }

  /** Whether a running database has no open period until it gets a physical backup. */
  needsPhysicalBackup(directory: DataDirectory): boolean {
    const record = this.#needs.records.all.get(directory.name)
    if (!record || !isContinuous(record) || record.isPending || record.log?.chain !== undefined) return false
    // A new primary may still restart, which would fail the backup.
    const { change, isSynchronous, isProtected } = directory.plan.replication ?? {}
    if (change || (isSynchronous && !isProtected)) return false
    return !awaitsRestore(record) && this.#needs.serverNode(directory) !== undefined
  }

  problem(name: string): string | undefined {
    const { clock, records } = this.#needs
    const record = records.all.get(name)
    if (!record || !isContinuous(record)) return undefined
    const { goodMs = Infinity, failure } = this.#progress.get(name) ?? {}
    const { chain, gap, isMissing } = record.log ?? {}
    if (isMissing) return this.#missingText(name)
    const reason =
      chain === undefined ? (record.failure?.reason ?? `It needs a physical backup: p2p backups run ${name}`) : failure
    if (clock.nowMs() - goodMs > LAG_MS_MAX)
      return `The log has not been stored for ${spanText(clock.nowMs() - goodMs)}${reason ? `. ${reason}` : ''}`
    if (!gap || clock.wallMs() - Date.parse(gap.time) > DAY_MS) return undefined
    return `The log has a gap before ${gap.time.slice(0, 19)}Z, because ${gap.reason}. It continues from a later physical backup`
  }

  /** Stores what a running server has committed so far. A failure only leaves the period as it is. */
  async flush(directory: DataDirectory | undefined, signal: AbortSignal): Promise<void> {
    const nodeId = directory && this.#needs.serverNode(directory)
    if (!directory || nodeId === undefined || !this.#needs.records.all.get(directory.name)?.log?.chain) return
    const stored = this.#inTurn(directory.name, (operation) => this.#store(directory, nodeId, operation))
    await untilAborted(
      stored.catch(() => {}),
      signal,
    )
  }

  /** Learns from the repository how far each chain reaches, which may be more or less than was recorded. */
  async scan(name: string, nodeId: NodeId, operation: BackupWork): Promise<void> {
    const { records, tasks } = this.#needs
    if (this.#chains(name).length === 0) return
    const before = this.#ends(name)
    const task = { action: 'scan_log', repository: this.#repository(name) } as const
    await this.#applyRepositoryFindings(name, before, await tasks.run(nodeId, task, operation))
    const record = records.all.get(name) as ConfiguredRecord
    if (record.log?.isMissing && isContinuous(record))
      operation.status.notes.push(`Warning: ${this.#missingText(name)}`)
  }

  /** @param before what was known to be stored before the repository was read */
  async #applyRepositoryFindings(
    name: string,
    before: Readonly<Record<string, LogEnd>>,
    result: TaskResult,
  ): Promise<void> {
    const { log_spans: spans, log_ends: found, is_log_missing: isMissing = false } = result
    if (!spans || !found) return
    const progress = this.#progressOf(name)
    const { chain: current } = this.#needs.records.all.get(name)?.log ?? {}
    // The ends come first, because they decide which backups still have a log.
    for (const { chain } of this.#chains(name)) {
      const known = this.#ends(name)[chain]
      const time = found[chain]
      if (time !== undefined)
        progress.ends[chain] = {
          ...known,
          changed: latest(time, known?.changed),
          checked: latest(time, known?.checked),
        }
    }
    let hasNewHole = false
    let isCurrentCut = false
    for (const { chain, bases } of this.#chains(name)) {
      const known = this.#ends(name)[chain]
      const time = found[chain]
      const expected = time === undefined ? before[chain]?.changed : latest(time, before[chain]?.changed)
      if (!known || expected === undefined) continue
      const own = spans.filter((span) => span.chain === chain)
      const reach = reachOf(bases, own, expected)
      hasNewHole ||= Object.keys(reach).some((id) => known.reach?.[id] === undefined)
      isCurrentCut ||= chain === current && reach[bases[0]?.id ?? ''] !== undefined
      progress.ends[chain] = { ...known, reach }
    }
    // A missing repository may come back, and the slot keeps the log meanwhile.
    if (isMissing) return this.#save(name, { isMissing })
    const gap = this.#gap('its repository has lost a part of it')
    if (isCurrentCut) progress.attemptedMs = -Infinity
    await this.#save(name, {
      isMissing,
      ...((hasNewHole || isCurrentCut) && { gap }),
      ...(isCurrentCut && { chain: undefined }),
    })
  }

  /** Runs work that replays a chain. If a part of it is damaged, the periods end before that part, and a new physical backup follows. */
  async replaying<T>(
    name: string,
    chain: string | undefined,
    operation: BackupWork,
    work: (operation: BackupWork) => Promise<T>,
  ): Promise<T> {
    let damage: LogDamage | undefined
    try {
      return await work({ ...operation, onLogDamage: (found) => (damage = found) })
    } finally {
      if (damage && chain !== undefined) await this.#cut(name, chain, damage)
    }
  }

  async #cut(name: string, chain: string, { after, until }: LogDamage): Promise<void> {
    const progress = this.#progressOf(name)
    const known = this.#ends(name)[chain]
    const { bases = [] } = this.#chains(name).find((each) => each.chain === chain) ?? {}
    const affected = bases.filter(({ time }) => isAfter(until, time))
    if (!known) return
    const readable = Object.fromEntries(affected.map((base) => [base.id, latest(completedAt(base), after)]))
    progress.ends[chain] = { ...known, readable: { ...known.readable, ...readable } }
    const isCurrentCut = this.#needs.records.all.get(name)?.log?.chain === chain && affected[0] === bases[0]
    if (isCurrentCut) progress.attemptedMs = -Infinity
    await this.#save(name, { gap: this.#gap('a part of it is damaged'), ...(isCurrentCut && { chain: undefined }) })
  }

  /** Offers the times after a damaged part again, because the user may have repaired the repository. @returns whether there were any */
  async forgetDamage(name: string): Promise<boolean> {
    const damaged = Object.entries(this.#ends(name)).filter(([, { readable }]) => readable)
    for (const [chain, known] of damaged) this.#progressOf(name).ends[chain] = { ...known, readable: undefined }
    if (damaged.length > 0) await this.#save(name)
    return damaged.length > 0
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
    const record = records.all.get(name) as ConfiguredRecord
    const progress = this.#progressOf(name)
    if (!isContinuous(record)) return isBusy(name) ? undefined : this.#end(directory, nodeId, operation)
    if (record.log?.chain === undefined) {
      if (
        !this.needsPhysicalBackup(directory) ||
        isBusy(name) ||
        clock.nowMs() - progress.attemptedMs < FIRST_BACKUP_RETRY_MS
      )
        return
      progress.attemptedMs = clock.nowMs()
      return this.#needs.startBackup(name)
    }
    // A full destination may have room again afterwards, so pruning does not depend on storing.
    await this.#store(directory, nodeId, operation).finally(async () => {
      const newest = record.backups[0]?.id
      const isDue = progress.unpruned >= PIECES_PER_PRUNE || progress.lastPrunedFor !== newest
      if (!isDue || isBusy(name) || this.#prunesLeft === 0) return

      this.#prunesLeft--
      Object.assign(progress, { unpruned: 0, lastPrunedFor: newest })
      await this.#prune(name, nodeId, operation)
    })
    // If a new primary could not continue the chain, the gap lasts until the next physical backup.
    if (directory.plan.replication && this.needsPhysicalBackup(directory))
      return this.#advance(directory, nodeId, operation)
    if (clock.nowMs() - progress.savedMs > SAVE_EVERY_MS) await this.#save(name)
  }

  /**
   * Has the node store the next piece of the current chain, and records how far the chain reaches or that it broke. A
   * chain is a sequence of pieces of the database's log without a gap, which starts at a physical backup.
   */
  async #store(directory: DataDirectory, nodeId: NodeId, operation: BackupWork): Promise<void> {
    const { records, tasks } = this.#needs
    const { name } = directory
    const record = records.all.get(name)
    const chain = record?.log?.chain
    if (!record || chain === undefined) return

    // The former primary may still add a physical backup to the chain, with log that the new one lacks.
    const primaryChangedMs = lastPrimaryChangeMs(directory)
    const isFormerPrimaryBackingUp = record.begunMs !== undefined && record.begunMs < primaryChangedMs
    if (isFormerPrimaryBackingUp) return

    const progress = this.#progressOf(name)
    const before = this.#ends(name)
    const task = this.#prepareStoreTask(directory, nodeId, record, chain)
    const result = await tasks.run(nodeId, task, operation).catch((error: unknown) => {
      // The piece may have been stored although the task failed.
      progress.unpruned++
      progress.failure = cutReason(messageOf(error))
      throw error
    })

    await this.#applyRepositoryFindings(name, before, result)
    if (result.is_log_missing) progress.failure = this.#missingText(name)

    const isStillCurrent = records.all.get(name)?.log?.chain === chain
    if (result.log_gap !== undefined && isStillCurrent) {
      const hasNewPrimary = primaryChangedMs > lastCheckedMs(before[chain], record)
      const wasAskedToContinue = task.follows_after !== undefined
      // Such a gap needs no alert. Users still see it between the periods that they can restore.
      const isExpected = hasNewPrimary && !wasAskedToContinue
      await this.#endBrokenChain(name, { reason: result.log_gap, isExpected })
    }

    if (result.log) this.#recordPiece(name, chain, result.log)
  }

  /** Builds the task for the next piece. If that makes the node list the repository, it notes the time. */
  #prepareStoreTask(
    directory: DataDirectory,
    nodeId: NodeId,
    { backups }: BackupRecord,
    chain: string,
  ): TaskOf<'store_log'> {
    const { clock } = this.#needs
    const { name, plan } = directory
    const { service } = directory.deployment
    const progress = this.#progressOf(name)

    // A new primary can continue the chain only from a piece that follows the newest physical backup.
    const base = plan.replication && backups.find(({ server }) => server?.chain === chain)
    const baseTime = base && completedAt(base)
    const cursor = this.#cursorFor(name, chain, baseTime)

    // After a failure, the repository may hold a piece more than the cursor says, or be gone.
    const mustList = progress.failure !== undefined || Math.abs(clock.wallMs() - progress.listedMs) > LIST_EVERY_MS
    if (mustList) progress.listedMs = clock.wallMs()

    const repository = this.#repository(name)
    const task: TaskOf<'store_log'> = { action: 'store_log', repository, service, chain, token: cursor?.token }
    if (baseTime !== undefined && mayFollow(plan, nodeId)) task.follows_after = baseTime
    if (!mustList) task.stored = cursor?.stored
    return task
  }

  /**
   * Returns where the chain's last piece ended. Without a cursor, even an idle server stores a piece.
   * @param baseTime if set, there is no cursor until the stored log reaches this time
   */
  #cursorFor(name: string, chain: string, baseTime: string | undefined): LogCursor | undefined {
    const storedUntil = this.#ends(name)[chain]?.changed ?? isoTime(0)
    if (baseTime !== undefined && isAfter(baseTime, storedUntil)) return undefined

    const { last } = this.#progressOf(name)
    return last?.chain === chain ? last.cursor : undefined
  }

  /** Ends the current chain, so that a physical backup is due immediately. Only an unexpected gap is recorded. */
  #endBrokenChain(name: string, { reason, isExpected }: { reason: string; isExpected: boolean }): Promise<void> {
    this.#progressOf(name).attemptedMs = -Infinity
    if (isExpected) return this.#save(name, { chain: undefined })
    return this.#save(name, { chain: undefined, gap: this.#gap(reason) })
  }

  /** Notes in memory that the node has stored a piece, or has found nothing new to store. */
  #recordPiece(name: string, chain: string, piece: NonNullable<TaskResult['log']>): void {
    const { time, is_changed: isChanged, ...cursor } = piece
    const progress = this.#progressOf(name)
    const end = this.#ends(name)[chain]

    if (isChanged) {
      progress.ends[chain] = { ...end, changed: time, checked: time }
      progress.unpruned++
    } else {
      progress.ends[chain] = { ...end, checked: time }
    }

    progress.last = { chain, cursor }
    progress.goodMs = this.#needs.clock.nowMs()
    progress.failure = undefined
  }

  async #prune(name: string, nodeId: NodeId, operation: BackupWork): Promise<void> {
    const { tasks, leader, log } = this.#needs
    const repository = this.#repository(name)
    const keep = Object.fromEntries(
      this.#chains(name).map(({ chain, bases }) => [chain, bases.at(-1)?.server?.lsn ?? 0]),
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

  #ends(name: string): Record<string, LogEnd> {
    return { ...this.#needs.records.all.get(name)?.log?.ends, ...this.#progress.get(name)?.ends }
  }

  #chains(name: string): ReturnType<typeof retainedChains> {
    const record = this.#needs.records.all.get(name)
    return record ? retainedChains(record, this.#ends(name), this.#needs.clock.wallMs()) : []
  }

  #gap(reason: string): { time: string; reason: string } {
    return { time: isoTime(this.#needs.clock.wallMs()), reason }
  }

  #missingText(name: string): string {
    return `The log is not stored, because its repository ${name}${LOG_SUFFIX} is missing. Put it back, or start again with p2p backups set ${name} --new-repository`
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
      listedMs: -Infinity,
      unpruned: 0,
      goodMs: nowMs,
      savedMs: nowMs,
      attemptedMs: -Infinity,
    }
    this.#progress.set(name, progress)
    return progress
  }
}

/** Whether a database has a log to store, or a slot to drop. */
function needsUpkeep(record: BackupRecord | undefined): boolean {
  return record !== undefined && (isContinuous(record) || record.log?.hasSlot === true)
}

/** Whether a new primary may continue the chain. After a forced failover, a restore to the last moments before it would lack confirmed commits without saying so. */
function mayFollow({ replication }: DataDirectory['plan'], nodeId: NodeId): boolean {
  return replication?.lastChange?.to === nodeId && replication.lastChange.kind !== 'forced'
}

/** Returns 0 if the database has never changed its primary. */
function lastPrimaryChangeMs({ plan }: DataDirectory): number {
  return plan.replication?.lastChange?.atMs ?? 0
}

/** Returns when a chain was last known to be complete, or NaN if there is neither a piece nor a backup. */
function lastCheckedMs(end: LogEnd | undefined, { backups }: BackupRecord): number {
  return Date.parse(end?.checked ?? backups[0]?.time ?? '')
}

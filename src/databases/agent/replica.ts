import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { type ReplicaServer, ServerRefusal, type ServerState, standbyName } from '../engines/replication.ts'
import {
  comparePositions,
  type LogPosition,
  type ReplicaReport,
  type Replication,
  type Standby,
  standbyOn,
} from '../contract/replication.ts'
import type { RedundantData, ReplicaMark } from '../contract/replica-mark.ts'
import type { ReplicaRoutes } from '../../base/services/uses.ts'
import { LogAges } from './log-ages.ts'

/** A primary that no standby follows may have been replaced, so after a start it waits this long before it serves reads. */
const ALONE_MS_MAX = 15_000
/** Each epoch leaves room for this many histories, so that a replaced primary that keeps restarting stays behind its successor. */
const HISTORIES_PER_EPOCH = 1_000
/** Older set-aside data is no longer deleted automatically. */
const REDUNDANT_MAX = 32
const OLDER_EPOCH = 'it has taken part in a later failover than the coordinator knows of'

export interface ReplicaNeeds {
  nodeId: NodeId
  nowMs(): number
  /** Returns the roles in this node's stored plan. */
  replication(): Replication | undefined
  mark(): ReplicaMark | undefined
  saveMark(mark: ReplicaMark): Promise<void>
  /** Identifies the present start of the server, once it accepts connections. */
  runId(): string | undefined
}

/** The server's files. The functions from `setAside` on need it to be stopped. */
export interface ReplicaFiles {
  /** Lets requests finish before a planned stop, and makes new ones wait. */
  drain(): Promise<void>
  /** See `ServerConnection.endLog`. */
  endLog(): Promise<number | undefined>
  stop(): Promise<void>
  exist(): Promise<boolean>
  setAside(): Promise<Omit<RedundantData, 'dataId'> | undefined>
  /** Replaces them with the primary's. */
  clone(): Promise<void>
  /** Makes a former primary a standby. @returns false if its log does not end before the position */
  demote(upTo: LogPosition): Promise<boolean>
}

/**
 * Makes this node's copy of a database play its role, and decides who may connect to it. A standby reaches its primary only through the node,
 * so the stored plan is the fence. Calls of `prepare` and `observe` must not overlap.
 */
export class Replica implements ReplicaRoutes {
  readonly #needs: ReplicaNeeds
  #seen: { runId: string; report: ReplicaReport } | undefined
  /** Set once this run of the server has been found to be the primary, with the right data. */
  #leading: { runId: string; dataId: number; sinceMs: number; standbys: readonly NodeId[]; isOpen: boolean } | undefined
  /** The history that this run of the server is writing. */
  #history: { runId: string; number: number } | undefined
  #ages = new LogAges()
  /** Where the primary's log ended when it had applied a revision. */
  #barrier: { runId: string; revision: number; offset: number } | undefined
  /** The data that was not found. This is not stored, so a restart of the node finds a disk that has been mounted since. */
  #lostId: number | undefined
  #restartedEpoch: number | undefined
  #activity: 'cloning' | 'stopped' | undefined

  constructor(needs: ReplicaNeeds) {
    this.#needs = needs
  }

  upstream(): { nodeId: NodeId; ticket: number } | undefined {
    const replication = this.#accepted()
    const standby = standbyOn(replication, this.#needs.nodeId)
    if (!replication || !standby || (replication.phase !== 'serving' && replication.phase !== 'stopping'))
      return undefined
    const mark = this.#needs.mark()
    const mayReceive =
      mark?.dataId === standby.dataId && mark.state === (standby.state === 'following' ? 'complete' : 'cloning')
    return mayReceive ? { nodeId: replication.primary.nodeId, ticket: standby.ticket } : undefined
  }

  hasTicket(nodeId: NodeId, ticket: number): boolean {
    return standbyOn(this.#accepted(), nodeId)?.ticket === ticket
  }

  admitsStandby(nodeId: NodeId, ticket: number): boolean {
    return this.#isLeading() && this.#leading?.standbys.includes(nodeId) === true && this.hasTicket(nodeId, ticket)
  }

  admitsApps(): boolean {
    return this.#isLeading() && this.#leading?.isOpen === true && !this.#accepted()?.awaitsStandby
  }

  report(): ReplicaReport | undefined {
    const replication = this.#needs.replication()
    if (!replication) return undefined
    const { revision } = replication
    if (!this.#accepted()) return { revision, state: 'down', problem: OLDER_EPOCH }
    const data = this.#dataState(replication)
    if (data === 'missing' || data === 'replaced') return { revision, state: data }
    if (this.#activity === 'stopped') return { revision, state: 'stopped', position: endOf(this.#needs.mark()) }
    if (this.#activity) return { revision, state: this.#activity }
    return data === 'complete' && this.#seen && this.#seen.runId === this.#needs.runId()
      ? this.#seen.report
      : { revision, state: 'down' }
  }

  /** Gets the data ready for the role. @returns whether the server should run */
  async prepare(files: ReplicaFiles): Promise<boolean> {
    this.#activity = undefined
    const replication = this.#accepted()
    if (!replication) return files.stop().then(() => false)
    const { epoch, primary, phase } = replication
    const standby = standbyOn(replication, this.#needs.nodeId)
    if (this.#dataState(replication) === 'due')
      await (standby
        ? this.#copy(standby, epoch, files)
        : this.#needs.saveMark({ epoch, dataId: primary.dataId, state: 'complete' }))
    await this.lookForData(files)
    const mark = this.#needs.mark()
    if (mark && mark.epoch < epoch) await this.#amend(mark, { epoch })
    // An import restarts the server itself, to check the new data.
    if (this.#dataState(replication) !== 'missing' && (standby || !replication.change)) return true
    if (phase === 'stopping') await this.#endLog(files)
    await files.stop()
    this.#activity = 'stopped'
    return false
  }

  /** The mark can outlive the data: a disk may be emptied, and a coordinator's backup includes the marks of its own node. */
  async lookForData(files: Pick<ReplicaFiles, 'exist'>): Promise<void> {
    const mark = this.#needs.mark()
    if (mark?.state !== 'complete' || this.#accepted()?.phase === 'adopting') return
    if (!(await files.exist())) this.#lostId = mark.dataId
  }

  /** Asks the running server for its state, and promotes it if it is to be the primary. Never rejects. */
  async observe(server: ReplicaServer): Promise<void> {
    const replication = this.#accepted()
    const mark = this.#needs.mark()
    const runId = this.#needs.runId()
    if (!replication || !mark || runId === undefined || this.#dataState(replication) !== 'complete') return
    const { revision, primary, change } = replication
    const isPrimary = primary.nodeId === this.#needs.nodeId
    if (isPrimary && change) return
    try {
      const state = await server.inspect()
      // A server that finds its directory empty creates another database.
      if ((mark.identity ?? state.identity) !== state.identity || (state.isPrimary && !isPrimary))
        return void (this.#lostId = mark.dataId)
      if (mark.identity === undefined) await this.#amend(mark, { identity: state.identity })
      if (state.isStalled) return await server.restart()
      const report = isPrimary ? await this.#lead(replication, runId, server, state) : await follow(server, state)
      this.#seen = { runId, report: { revision, ...report } }
    } catch (error) {
      const state = isPrimary && error instanceof ServerRefusal ? 'paused' : 'down'
      this.#seen = { runId, report: { revision, state, problem: messageOf(error) } }
    }
  }

  async #endLog(files: ReplicaFiles): Promise<void> {
    await files.drain()
    const history = this.#history
    if (!history || history.runId !== this.#needs.runId()) return
    this.#history = undefined
    const offset = await files.endLog()
    const mark = this.#needs.mark()
    if (mark && offset !== undefined && history.runId === this.#needs.runId())
      await this.#amend(mark, { end: { history: history.number, timeline: 1, offset } })
  }

  /** Begins a history before this run of the server takes a write or has a standby, because its offsets say nothing about earlier ones. */
  async #recordHistory(epoch: number, runId: string, server: ReplicaServer): Promise<void> {
    if (this.#history?.runId === runId) return server.recordHistory?.(this.#history.number, false)
    const mark = this.#needs.mark()
    const number = Math.max((mark?.history ?? 0) + 1, epoch * HISTORIES_PER_EPOCH)
    if (mark) await this.#amend(mark, { history: number, end: undefined })
    await server.recordHistory?.(number, true)
    this.#history = { runId, number }
  }

  async #lead(
    replication: Replication,
    runId: string,
    server: ReplicaServer,
    found: ServerState,
  ): Promise<Omit<ReplicaReport, 'revision'>> {
    const { revision, isSynchronous, primary } = replication
    const nodeIds = replication.standbys.map(({ nodeId }) => nodeId)
    let state = found
    if (state.isSynchronous !== isSynchronous) await server.setSynchronous(isSynchronous)
    // It may no longer need its raised limits, which would stall the other standby.
    const restartsFirst = state.needsRestart && this.#restartedEpoch !== replication.epoch
    this.#restartedEpoch = replication.epoch
    if (!state.isPrimary && !restartsFirst) await server.promote()
    if (state.needsRestart) return server.restart().then(() => ({ state: 'paused' }))
    if (state.isAsynchronous) await this.#recordHistory(replication.epoch, runId, server)
    await server.keepLogFor(nodeIds.map(standbyName))
    if (!state.isPrimary || state.isSynchronous !== isSynchronous) state = await server.inspect()
    if (!state.isPrimary || state.isSynchronous !== isSynchronous)
      return { state: 'down', problem: 'it has not taken its role yet' }
    if (this.#barrier?.revision !== revision || this.#barrier.runId !== runId)
      this.#barrier = { runId, revision, offset: state.offset }
    const { offset } = this.#barrier
    const nowMs = this.#needs.nowMs()
    if (this.#leading?.runId !== runId) this.#ages = new LogAges()
    this.#ages.note(state, nowMs)
    const standbys = nodeIds.flatMap((nodeId) => {
      const own = state.standbys.find(({ name }) => name === standbyName(nodeId))
      if (!own) return []
      const lagMs = Math.max(own.lagMs, this.#ages.ageAfter(state.offset - own.lagBytes, nowMs))
      return { nodeId, isCurrent: own.offset >= offset, lagBytes: own.lagBytes, lagMs }
    })
    const { sinceMs = nowMs, isOpen: wasOpen = false } = this.#leading?.runId === runId ? this.#leading : {}
    const isOpen = wasOpen || !isSynchronous || standbys.length > 0 || nowMs - sinceMs >= ALONE_MS_MAX
    this.#leading = { runId, dataId: primary.dataId, sinceMs, standbys: nodeIds, isOpen }
    const oldestOffset = standbys.length < nodeIds.length ? await server.oldestOffset() : undefined
    const isLossless = !state.isAsynchronous && state.caveat === undefined
    const waitingMs = this.#ages.waitingMs(nowMs)
    return {
      state: 'primary',
      standbys,
      oldestOffset,
      isLossless,
      waitingMs,
      isMemoryFull: state.isMemoryFull,
      problem: state.caveat,
    }
  }

  async #copy({ dataId, reuse, discardsData }: Standby, epoch: number, files: ReplicaFiles): Promise<void> {
    await files.stop()
    const mark = this.#needs.mark()
    const isIntact = mark?.state === 'complete' && mark.dataId !== this.#lostId
    // The primary has changed again before this copy could follow it, so its files are still as they were demoted.
    if (isIntact && reuse && mark.demotedFrom === reuse.dataId) return this.#amend(mark, { epoch, dataId })

    const isFormerPrimary = isIntact && mark.dataId === reuse?.dataId
    if (isFormerPrimary && (mark.end ? comparePositions(reuse.upTo, mark.end) >= 0 : await files.demote(reuse.upTo)))
      return this.#amend(mark, { epoch, dataId, end: undefined, demotedFrom: mark.dataId })

    const isDisposable = isIntact ? discardsData : mark?.state === 'cloning' && mark.dataId === dataId
    const old = !isDisposable && (await files.exist()) ? await files.setAside() : undefined
    const added = old && isFormerPrimary && reuse.isRedundant ? [{ ...old, dataId }] : []
    const redundant = [...(mark?.redundant ?? []), ...added].slice(-REDUNDANT_MAX)
    await this.#needs.saveMark({ epoch, dataId, state: 'cloning', redundant })
    this.#activity = 'cloning'
    await files.clone().finally(() => (this.#activity = undefined))
    await this.#needs.saveMark({ epoch, dataId, state: 'complete', redundant })
  }

  /** A copy gets new data only under a new ID, because the coordinator must know that it has lost what it confirmed. */
  #dataState(replication: Replication): 'complete' | 'due' | 'missing' | 'replaced' {
    const mark = this.#needs.mark()
    const standby = standbyOn(replication, this.#needs.nodeId)
    const state = mark?.dataId === (standby ?? replication.primary).dataId ? mark.state : undefined
    if (state === 'complete') return mark?.dataId === this.#lostId ? 'missing' : state
    if (standby) return standby.state === 'cloning' && (state ?? 'cloning') === 'cloning' ? 'due' : 'missing'
    if (replication.phase === 'adopting' && state === undefined) return 'due'
    return mark?.state === 'replaced' ? 'replaced' : 'missing'
  }

  #accepted(): Replication | undefined {
    const replication = this.#needs.replication()
    return replication && replication.epoch >= (this.#needs.mark()?.epoch ?? 0) ? replication : undefined
  }

  #isLeading(): boolean {
    const replication = this.#accepted()
    if (replication?.primary.nodeId !== this.#needs.nodeId || replication.phase === 'electing') return false
    const { runId, dataId } = this.#leading ?? {}
    return (
      dataId === replication.primary.dataId &&
      runId === this.#needs.runId() &&
      this.#dataState(replication) === 'complete'
    )
  }

  /** Does nothing if an import has replaced the mark meanwhile. */
  async #amend(mark: ReplicaMark, change: Partial<ReplicaMark>): Promise<void> {
    if (this.#needs.mark() === mark) await this.#needs.saveMark({ ...mark, ...change })
  }
}

/** No standby can reach an unknown end, so a switchover is then given up. */
function endOf({ end, history }: Partial<ReplicaMark> = {}): LogPosition | undefined {
  return end ?? (history === undefined ? undefined : { history, timeline: 1, offset: Number.MAX_SAFE_INTEGER })
}

async function follow(server: ReplicaServer, { isStreaming }: ServerState): Promise<Omit<ReplicaReport, 'revision'>> {
  return isStreaming ? { state: 'streaming' } : { state: 'waiting', position: await server.finalPosition() }
}

import { cutReason } from '../../base/text/cut-text.ts'
import { codeOf, DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, waitAtMost } from '../../base/time.ts'
import type { DataMove } from '../contract/deployment.ts'
import type { DataPosition, MoveItem, OnProgress, ServiceData } from '../../data/index.ts'
import type { Assignment, MoveProgress } from '../model.ts'
import type { AgentState } from './agent-state.ts'
import type { AgentClient } from './agent-client.ts'
import type { CurrentPlan } from './current-plan.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import { isRunning } from '../plan/instance-health.ts'

/** Minimum interval between progress reports. */
const PROGRESS_INTERVAL_MS = 1_000
/** Interval between keepalives while the target node waits for the service to stop. */
const KEEPALIVE_MS = 10_000
/** Maximum number of skipped files that the notes on a move list by name. */
const NOTES_MAX = 10
/** The range of positions for each data directory and pass of a move, so that the position keeps rising from one to the next. */
const PART_POSITIONS = 2 ** 46
/** Less data is copied faster than a second pass is set up. */
const AHEAD_BYTES_MIN = 4 * 1024 * 1024
/** A first pass cannot be resumed. If the connection breaks this often, the data is copied in one pass, which can. */
const AHEAD_ATTEMPTS_MAX = 2

/** A request for a service's data. */
export interface DataRequest extends DataPosition {
  to: NodeId
  directory: string
  /** The service's directories whose first pass the requesting node has. */
  ahead?: readonly string[] | undefined
}

type Part = NonNullable<DataMove['carries']>[number]

export interface DataMovesNeeds {
  clock: Clock
  log: Logger
  data: ServiceData
  state: Pick<AgentState, 'arrived' | 'saveArrived'>
  nodeId: NodeId
  plan: Pick<CurrentPlan, 'assignment'>
  client: Pick<AgentClient, 'readData' | 'readAhead'>
  host: Pick<ServiceHost, 'states'>
  /** Whether a `p2p exec` command is running for the service on this node. */
  hasCommands(service: string): boolean
  /** Called before a running service stops for its move. */
  pause(service: string): void
  /** Called when {@link DataMoves.progress} has changed. */
  onChange(): void
  /** Called when the service can take its next step, because the target node has requested the data or the rest of its group has caught up. */
  wake(service: string): void
}

/** The operations that a move performs on the service that runs on this node. */
export interface MovingService {
  readonly isOnHost: boolean
  /** Fetches everything the service needs except its data. @param isImminent whether calls should wait for the service from now on */
  prepare(isImminent: boolean): Promise<void>
  end(): Promise<void>
  /** Called when data starts arriving, so that the error from an earlier attempt can be cleared. */
  onResumed(): void
}

/**
 * What this node should do next about a move. `stays` means that the service keeps running here until the target node is ready and the
 * service's `p2p exec` commands have exited, or that it waits for the rest of its group.
 */
export type MoveOutcome = 'may-run' | 'stays' | 'has-left'

/** Handles this node's side of moving services together with their data. */
export class DataMoves {
  readonly #needs: DataMovesNeeds
  readonly #progress = new Map<string, MoveProgress>()
  /** Callbacks to run when data has been staged for transfer. */
  readonly #readers = new Set<() => void>()
  /** For each service, the ID of the current move. It is set once the target node has requested the data. */
  readonly #requested = new Map<string, string>()
  /** For each service, the ID of the move for which it has been stopped. */
  readonly #stopped = new Map<string, string>()

  /** For each service that leaves, the directories whose first pass the target node has. */
  readonly #ahead = new Map<string, readonly string[]>()
  /** For each service that arrives, how many more first passes may fail. */
  readonly #aheadAttempts = new Map<string, { id: string; left: number }>()

  constructor(needs: DataMovesNeeds) {
    this.#needs = needs
  }

  progress(service: string): MoveProgress | undefined {
    return this.#progress.get(service)
  }

  /** Whether a move has not yet delivered the service's data to its directory on this node, or is about to take the data away. */
  isInTransit({ service, move }: Pick<Assignment, 'service' | 'move'>): boolean {
    return move !== undefined && this.#members(service, move).some((member) => this.#stateOf(member, move) !== 'here')
  }

  /** Lists the services of a move. They may use each other's data directories, so each step waits for all of them. */
  #members(service: string, { id, state, group = [service] }: DataMove): readonly string[] {
    if (state === 'copying') return group
    return group.filter((member) => member === service || this.#needs.plan.assignment(member)?.move?.id === id)
  }

  #wakeOthers(service: string, move: DataMove): void {
    for (const member of this.#members(service, move)) if (member !== service) this.#needs.wake(member)
  }

  /**
   * Performs this node's next step of the service's move.
   * @throws {P2PError} if the transfer fails; data received so far is retained for the next attempt
   */
  async follow({ service, move }: Assignment, local: MovingService, signal: AbortSignal): Promise<MoveOutcome> {
    const { data, nodeId } = this.#needs
    if (move?.state !== 'copying')
      for (const map of [this.#requested, this.#stopped, this.#ahead, this.#aheadAttempts]) map.delete(service)
    if (!move) {
      this.#progress.delete(service)
      return 'may-run'
    }
    if (move.to === nodeId && move.state === 'cancelled') {
      await local.end()
      for (const { directory } of partsOf(service, move)) await data.discard(directory)
      return this.#reached(service, move, 'dropped')
    }
    const members = this.#members(service, move)
    const isWaiting = move.state === 'copying' && members.some((member) => this.#needs.hasCommands(member))
    if (isWaiting && this.#stateOf(service, move) !== 'here') return 'stays'
    if (move.to === nodeId) {
      return this.#fetch(service, move, local, signal).catch((error: unknown) => {
        if (isPermanent(error)) this.#failed(service, move, error)
        throw error
      })
    }
    switch (move.state) {
      case 'copying':
        return this.#stage(service, move, local)
      case 'over':
        for (const { directory } of partsOf(service, move)) await data.drop(directory, move)
        return this.#reached(service, move, 'dropped')
      case 'cancelled':
        for (const { directory } of partsOf(service, move)) await data.takeBack(directory, move)
        return this.#reached(service, move, 'here')
    }
  }

  /** Stops the service, and stages its data once its whole group has stopped. */
  async #stage(service: string, move: DataMove, local: MovingService): Promise<MoveOutcome> {
    const isTrueOfAll = (map: ReadonlyMap<string, string>): boolean =>
      this.#members(service, move).every((member) => map.get(member) === move.id)
    // Keep the service running until the target node requests the data, because that node first fetches the artifact and a first pass.
    if (local.isOnHost && !isTrueOfAll(this.#requested)) return 'stays'
    if (local.isOnHost) this.#needs.pause(service)
    await local.end()
    if (this.#stopped.get(service) !== move.id) {
      this.#stopped.set(service, move.id)
      this.#wakeOthers(service, move)
    }
    if (!isTrueOfAll(this.#stopped)) return 'has-left'
    for (const { directory } of partsOf(service, move)) {
      const isAhead = this.#requested.get(service) === move.id && this.#ahead.get(service)?.includes(directory)
      await this.#needs.data
        .setAside(directory, move, this.#stagingReporter(service, move), isAhead)
        .catch((error: unknown) => {
          this.#failed(service, move, error)
          throw error
        })
    }
    return this.#reached(service, move, 'aside')
  }

  /**
   * Streams the data of a service that is leaving this node. The service is stopped first, but only once the data is requested.
   * @throws {DeployError} P2P_DEPLOY_REFUSED if the plan does not move the data to the requesting node
   */
  send(assignment: Assignment | undefined, request: DataRequest, signal: AbortSignal): AsyncIterable<MoveItem> {
    const { service, move } = this.#requireLeaving(assignment, request.to)
    this.#ahead.set(service, request.ahead ?? [])
    if (this.#requested.get(service) !== move.id) {
      this.#requested.set(service, move.id)
      for (const member of this.#members(service, move)) this.#needs.wake(member)
    }
    return this.#sent(service, move, request, signal)
  }

  /**
   * Streams a first pass of the data, while the service keeps running.
   * @throws {DeployError} like {@link send}; P2P_DEPLOY_INVALID if the data must be copied in one pass
   */
  sendAhead(
    assignment: Assignment | undefined,
    { directory, to }: Pick<DataRequest, 'directory' | 'to'>,
  ): AsyncIterable<MoveItem> {
    const { service, move } = this.#requireLeaving(assignment, to)
    const members = this.#members(service, move)
    if (!this.#needs.host.states().some((state) => members.includes(state.name) && isRunning(state)))
      throw new DeployError('P2P_DEPLOY_INVALID', 'The service is not running')
    return withKeepalives(this.#needs.clock, this.#needs.data.live.sendAhead(directory, move.id))
  }

  #requireLeaving(assignment: Assignment | undefined, to: NodeId): { service: string; move: DataMove } {
    const { nodeId } = this.#needs
    const { service, move } = assignment ?? {}
    const isPlanned = move?.state === 'copying' && move.to === to && move.from === nodeId
    if (service === undefined || !isPlanned) {
      throw new DeployError('P2P_DEPLOY_REFUSED', `${nodeId} has not yet received the plan to move the data to ${to}`)
    }
    return { service, move }
  }

  async *#sent(service: string, move: DataMove, request: DataRequest, signal: AbortSignal): AsyncGenerator<MoveItem> {
    const { directory, entries, offset } = request
    while (this.#stateOf(service, move) !== 'aside') {
      if (this.#requested.get(service) !== move.id)
        throw new DeployError('P2P_DEPLOY_REFUSED', 'The move was cancelled')
      await this.#nextChange(signal)
      yield {}
    }
    const notes: string[] = []
    let count = 0
    const onNote = (note: string): void => {
      notes[Math.min(count, NOTES_MAX)] = count < NOTES_MAX ? cutReason(note) : `And ${count - NOTES_MAX + 1} more`
      count++
      this.#update(service, move, { notes })
    }
    try {
      yield* this.#needs.data.send(directory, move, { entries, offset }, { onNote })
    } catch (error) {
      if (isPermanent(error)) this.#failed(service, move, error)
      throw error
    } finally {
      this.#needs.onChange()
    }
  }

  /** Waits until a move progresses on this node or a keepalive is due. */
  async #nextChange(signal: AbortSignal): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#readers.add(resolve)
    await waitAtMost(this.#needs.clock, KEEPALIVE_MS, promise, signal).finally(() => this.#readers.delete(resolve))
  }

  async #fetch(service: string, move: DataMove, local: MovingService, signal: AbortSignal): Promise<MoveOutcome> {
    const { clock, data, state } = this.#needs
    const parts = partsOf(service, move)
    const missing = parts.filter(({ directory }) => state.arrived(directory) !== move.id)
    const reporter = (part: Part, passesBefore: number): OnProgress => {
      const index = parts.indexOf(part)
      const startBytes = parts.slice(0, index).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
      let reportedMs = clock.nowMs()
      return (bytes, steps) => {
        const position = (passesBefore * parts.length + index) * PART_POSITIONS + steps
        const { position: before = 0, copiedBytes = 0 } = this.#progressOf(service, move) ?? {}
        if (position > before) {
          this.#update(service, move, { copiedBytes: Math.max(copiedBytes, startBytes + bytes), position })
          local.onResumed()
        }
        if (clock.nowMs() - reportedMs < PROGRESS_INTERVAL_MS) return
        reportedMs = clock.nowMs()
        this.#needs.onChange()
      }
    }
    const large = missing.filter(({ sizeBytes }) => sizeBytes >= AHEAD_BYTES_MIN)
    const ahead: string[] = []
    if (missing.length > 0) {
      await local.end()
      // Calls must not wait here while the service still runs on the source node.
      await local.prepare(large.length === 0)
      for (const part of large)
        if (await this.#fetchAhead(service, move, part, (attempt) => reporter(part, attempt), signal))
          ahead.push(part.directory)
      if (large.length > 0) await local.prepare(true)
    }
    for (const part of missing) {
      const { directory, sizeBytes } = part
      const open = (position: DataPosition) =>
        this.#needs.client.readData(directory, move.from, { ...position, ahead }, signal)
      await data.receive(
        directory,
        { ...move, sizeBytes },
        open,
        reporter(part, move.sizeBytes >= AHEAD_BYTES_MIN ? AHEAD_ATTEMPTS_MAX : 0),
      )
      await state.saveArrived(directory, move.id)
      local.onResumed()
    }
    return this.#reached(service, move, 'here')
  }

  /** @returns whether this node has the first pass of the directory @throws if the connection broke, and another attempt is worthwhile */
  async #fetchAhead(
    service: string,
    move: DataMove,
    { directory, sizeBytes }: Part,
    reporter: (attempt: number) => OnProgress,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { data, log } = this.#needs
    if (await data.hasAhead(directory, move)) return true
    const known = this.#aheadAttempts.get(service)
    const attempts = known?.id === move.id ? known : { id: move.id, left: AHEAD_ATTEMPTS_MAX }
    this.#aheadAttempts.set(service, attempts)
    if (attempts.left === 0) return false
    const onProgress = reporter(AHEAD_ATTEMPTS_MAX - attempts.left)
    try {
      await data.receiveAhead(
        directory,
        { ...move, sizeBytes },
        () => this.#needs.client.readAhead(directory, move.from, signal),
        onProgress,
      )
      return true
    } catch (error) {
      if (signal.aborted || codeOf(error) === 'P2P_DEPLOY_REFUSED') throw error
      attempts.left = isPermanent(error) ? 0 : attempts.left - 1
      if (attempts.left > 0) throw error
      log.info('The service stays stopped until all of its data is copied', { service, reason: messageOf(error) })
      return false
    }
  }

  /** Returns a function that reports, at intervals, that staging is still making progress. */
  #stagingReporter(service: string, move: DataMove): () => void {
    const { clock } = this.#needs
    let reportedMs = clock.nowMs()
    return () => {
      if (clock.nowMs() - reportedMs < PROGRESS_INTERVAL_MS) return
      reportedMs = clock.nowMs()
      this.#update(service, move, { position: (this.#progressOf(service, move)?.position ?? 0) + 1 })
      this.#needs.onChange()
    }
  }

  #progressOf(service: string, { id }: DataMove): MoveProgress | undefined {
    const progress = this.#progress.get(service)
    return progress?.id === id ? progress : undefined
  }

  #stateOf(service: string, move: DataMove): MoveProgress['state'] | undefined {
    return this.#progressOf(service, move)?.state
  }

  #update(service: string, move: DataMove, change: Partial<MoveProgress>): void {
    const before = this.#progressOf(service, move) ?? { id: move.id, state: 'copying', copiedBytes: 0 }
    this.#progress.set(service, { ...before, ...change })
  }

  #failed(service: string, move: DataMove, error: unknown): void {
    this.#update(service, move, { failure: cutReason(messageOf(error)) })
    this.#needs.onChange()
  }

  #reached(service: string, move: DataMove, state: MoveProgress['state']): MoveOutcome {
    const isNew = this.#stateOf(service, move) !== state
    this.#update(service, move, { state, copiedBytes: move.sizeBytes })
    for (const read of this.#readers) read()
    this.#needs.onChange()
    if (state !== 'here') return 'has-left'
    if (isNew) this.#wakeOthers(service, move)
    return this.isInTransit({ service, move }) ? 'stays' : 'may-run'
  }
}

/** Lists the data directories that move with a service, beginning with its own. */
function partsOf(service: string, { sizeBytes, carries = [] }: DataMove): Part[] {
  return [
    { directory: service, sizeBytes: carries.reduce((rest, part) => rest - part.sizeBytes, sizeBytes) },
    ...carries,
  ]
}

/** Keeps a stream from timing out while its source lists a large directory or flushes a disk. */
async function* withKeepalives(clock: Clock, items: AsyncGenerator<MoveItem>): AsyncGenerator<MoveItem> {
  let wake = (): void => {}
  const timer = clock.every(KEEPALIVE_MS, () => wake())
  try {
    for (let next = items.next(); ; ) {
      const pending = next
      const result = await new Promise<IteratorResult<MoveItem> | void>((resolve, reject) => {
        wake = resolve
        pending.then(resolve, reject)
      })
      if (result?.done) return
      yield result ? result.value : {}
      if (result) next = items.next()
    }
  } finally {
    timer.cancel()
    await items.return(undefined)
  }
}

/** Whether an error was caused by the data or the disk rather than the network. */
function isPermanent(error: unknown): boolean {
  return codeOf(error) === 'P2P_DEPLOY_INVALID' || codeOf(error) === 'P2P_ARTIFACT_NO_ROOM'
}

import type { NodeId } from '../../base/cluster/identity.ts'
import { HOUR_MS, type Timer } from '../../base/time.ts'
import { type AttemptEnd, type InstanceTasks, serviceOf } from '../../service/index.ts'
import type { Offer, ReportAnswer, RunAnswer, RunOrder, RunReport, TaskStart } from '../run-messages.ts'
import { type AttemptCall, type AttemptCallNeeds, callAttempt } from './attempt-call.ts'
import { InstanceLoad, type Loaded } from './instance-load.ts'
import { assignmentOf, type KeptAttempt, QueueSession } from './queue-session.ts'

/** How many tasks of a method one instance runs at once, unless the method has `concurrency`. */
const PLACES_DEFAULT = 64
/** Attempts whose queue has been silent for this long are aborted, and their outcomes dropped. */
const SILENCE_MS_MAX = HOUR_MS
const REVIEW_MS = 1_000

export interface TaskRunnerNeeds extends AttemptCallNeeds {
  send(nodeId: NodeId, report: RunReport): Promise<ReportAnswer>
}

interface LocalAttempt extends KeptAttempt, Loaded {
  readonly session: QueueSession<LocalAttempt>
  /** Dropped when it begins, because it may be large. */
  start: TaskStart | undefined
  instance: InstanceTasks | undefined
}

/** The attempts of one method on this node, under its current name. */
interface MethodState {
  running: number
  pausedUntilMs: number
}

/**
 * Runs the attempts that queues give this node, and offers each queue as many places as its instances can start. An attempt belongs to its
 * instance, so it goes on while its queue moves or restarts.
 */
export class TaskRunner {
  readonly #needs: TaskRunnerNeeds
  readonly #sessions = new Map<string, QueueSession<LocalAttempt>>()
  readonly #loads = new WeakMap<InstanceTasks, InstanceLoad>()
  readonly #methods = new Map<string, MethodState>()
  /** Attempts that wait for room, because several queues have used the same offer, or because of a suspect. */
  #parked: LocalAttempt[] = []
  readonly #running = new Map<string, LocalAttempt>()
  #timer: Timer | undefined
  #finished: PromiseWithResolvers<void> | undefined
  #isStarting = false
  #isStartDue = false

  constructor(needs: TaskRunnerNeeds) {
    this.#needs = needs
  }

  /** @returns a function that unsubscribes */
  follow(): () => void {
    const unsubscribe = this.#needs.targets.onChange(() => this.#changed())
    return () => {
      unsubscribe()
      this.#timer?.cancel()
    }
  }

  /** The number of attempts that are running on this node. */
  get count(): number {
    return this.#running.size
  }

  order(nodeId: NodeId, order: RunOrder): RunAnswer {
    const session = this.#sessionOf(nodeId, order.database)
    const newerSession = session.accept(nodeId, order)
    if (newerSession !== undefined) return { newerSession }

    const nowMs = this.#needs.clock.nowMs()
    session.heardMs = nowMs
    for (const start of order.starts) {
      const { suspicion, token } = start
      const attempt = {
        session,
        assignment: assignmentOf(start),
        start,
        suspicion,
        sinceMs: nowMs,
        instance: undefined,
        isAborted: false,
      }
      session.attempts.set(token, attempt)
      this.#parked.push(attempt)
      if (suspicion) session.refresh(start.method)
    }
    for (const token of order.aborts) this.#abort(session.attempts.get(token))

    this.#startParked()
    return {}
  }

  /** Takes no more attempts, and lets other nodes take each task over at its next step. Resolves when the queues have every outcome. */
  finish(): Promise<void> {
    this.#finished ??= Promise.withResolvers()
    for (const { instance, assignment } of this.#running.values()) instance?.interrupt(assignment.task, 'hand-over')
    this.#changed()
    this.#checkFinished()
    return this.#finished.promise
  }

  #sessionOf(nodeId: NodeId, database: string | undefined): QueueSession<LocalAttempt> {
    const store = database ?? `/${nodeId}`
    const session: QueueSession<LocalAttempt> =
      this.#sessions.get(store) ??
      new QueueSession({
        send: (queueNode, report) => this.#needs.send(queueNode, { database, ...report }),
        offerOf: (method) => this.#offerOf(method),
        onConfirmed: () => this.#checkFinished(),
      })
    this.#sessions.set(store, session)
    return session
  }

  #instancesOf(method: string): readonly InstanceTasks[] {
    return this.#finished ? [] : this.#needs.targets.instancesOf(serviceOf(method))
  }

  #offerOf(name: string): Offer {
    const { clock, targets } = this.#needs
    const instances = this.#instancesOf(name)
    const method = instances.length > 0 ? targets.find(name) : undefined
    if (!method) return { method: name, isMissing: instances.length > 0 }

    const { concurrency } = method.descriptor
    const { running, pausedUntilMs } = this.#stateOf(method.name)
    const loads = instances.map((instance) => this.#loadOf(instance))
    const room = loads.reduce(
      (sum, load) => sum + load.windowOf(method.name, concurrency ?? PLACES_DEFAULT) - load.runningOf(method.name),
      0,
    )
    const suspects = this.#parked.filter(({ suspicion, assignment }) => suspicion && assignment.method === name)

    // `running` includes the attempts on instances that are being replaced.
    const places = clock.nowMs() < pausedUntilMs ? 0 : Math.min(concurrency ?? Infinity, running + room)
    return {
      method: name,
      places: Math.max(0, places) + Math.min(suspects.length, PLACES_DEFAULT),
      isPrivate: !targets.isPublic(name),
    }
  }

  #changed(): void {
    for (const session of this.#sessions.values()) session.refresh()
    this.#startParked()
  }

  /** An attempt that ends at once calls this again. */
  #startParked(): void {
    this.#isStartDue = true
    if (this.#isStarting) return

    this.#isStarting = true
    while (this.#isStartDue) {
      this.#isStartDue = false
      const emptying = new Set<InstanceLoad>()
      const waiting = this.#parked.filter((attempt) => !this.#tryToStart(attempt, emptying))
      this.#parked = waiting
    }
    this.#isStarting = false
    this.#review()
  }

  /** @param emptying the instances that take nothing more until an earlier suspect has room @returns false if it must wait */
  #tryToStart(attempt: LocalAttempt, emptying: Set<InstanceLoad>): boolean {
    const { clock, targets } = this.#needs
    const { method: name, task } = attempt.assignment
    const instances = this.#instancesOf(name)
    const method = instances.length > 0 && !attempt.isAborted ? targets.find(name) : undefined
    if (!method || clock.nowMs() < this.#stateOf(method.name).pausedUntilMs) {
      this.#report(attempt, { type: 'returned' })
      return true
    }

    const { concurrency } = method.descriptor
    const limit = concurrency ?? PLACES_DEFAULT
    if (this.#running.has(task) || this.#stateOf(method.name).running >= (concurrency ?? Infinity)) return false

    let best: InstanceTasks | undefined
    for (const instance of instances) {
      const load = this.#loadOf(instance)
      const hasRoom =
        load.runningOf(method.name) < load.windowOf(method.name, limit) && load.admits(attempt) && !emptying.has(load)
      if (hasRoom && (!best || load.size < this.#loadOf(best).size)) best = instance
    }
    if (best) this.#start(attempt, method, best)
    else if (attempt.suspicion) {
      const [least] = instances.map((instance) => this.#loadOf(instance)).sort((a, b) => a.size - b.size)
      if (least?.isWorthEmptying(attempt)) emptying.add(least)
    }
    return best !== undefined
  }

  #start(attempt: LocalAttempt, method: AttemptCall['method'], instance: InstanceTasks): void {
    const { clock } = this.#needs
    const { session, assignment } = attempt
    const { token, task } = assignment
    const start = attempt.start as TaskStart
    const load = this.#loadOf(instance)
    const state = this.#stateOf(method.name)

    attempt.start = undefined
    attempt.instance = instance
    attempt.sinceMs = clock.nowMs()
    state.running++
    this.#running.set(task, attempt)
    load.began(method.name, method.descriptor.concurrency ?? PLACES_DEFAULT, attempt)
    if (attempt.suspicion) session.refresh(assignment.method)

    callAttempt(this.#needs, {
      start,
      sender: session.nodeId,
      method,
      instance,
      link: {
        save: (entry) => session.save({ token, entry }),
        progress: (progress) => session.save({ token, progress }),
        timedOut: () => session.tell({ token, isTimedOut: true }),
      },
      isAborted: () => attempt.isAborted,
      onEnd: (end, pauseMs) => {
        state.running--
        attempt.instance = undefined
        this.#running.delete(task)
        load.ended(method.name, attempt, end.type === 'failed')
        if (pauseMs !== undefined) this.#pause(method.name, load, pauseMs)

        this.#report(attempt, end, method.descriptor.retry)
        if (this.#parked.length > 0) this.#startParked()
      },
    })
  }

  #report(
    { session, assignment }: LocalAttempt,
    end: AttemptEnd,
    retry?: AttemptCall['method']['descriptor']['retry'],
  ): void {
    const isFailure = end.type === 'failed' || end.type === 'crashed'
    if (!session.attempts.has(assignment.token)) return

    session.refresh(assignment.method)
    session.tell({ token: assignment.token, end, retry: isFailure ? retry : undefined })
  }

  #pause(method: string, load: InstanceLoad, pauseMs: number): void {
    const { clock } = this.#needs
    const state = this.#stateOf(method)
    load.reset(method)
    if (clock.nowMs() < state.pausedUntilMs) return

    state.pausedUntilMs = Infinity
    clock.after(pauseMs, () => {
      state.pausedUntilMs = 0
      this.#changed()
    })
  }

  #abort(attempt: LocalAttempt | undefined): void {
    if (!attempt) return

    attempt.isAborted = true
    attempt.instance?.interrupt(attempt.assignment.task, 'abort')
  }

  /** While there are attempts, looks for suspects whose isolation is over, and for queues that are gone. */
  #review(): void {
    const { clock } = this.#needs
    if (this.#timer || this.#isEmpty) return

    this.#timer = clock.after(REVIEW_MS, () => {
      this.#timer = undefined
      for (const [store, session] of this.#sessions) {
        if (session.attempts.size === 0 || clock.nowMs() - session.heardMs < SILENCE_MS_MAX) continue

        for (const attempt of session.attempts.values()) this.#abort(attempt)
        session.discard()
        this.#sessions.delete(store)
      }
      this.#startParked()
      this.#checkFinished()
    })
  }

  get #isEmpty(): boolean {
    return this.#sessions.values().every(({ attempts }) => attempts.size === 0)
  }

  #checkFinished(): void {
    if (this.#finished && this.#isEmpty) this.#finished.resolve()
  }

  #stateOf(method: string): MethodState {
    const state = this.#methods.get(method) ?? { running: 0, pausedUntilMs: 0 }
    this.#methods.set(method, state)
    return state
  }

  #loadOf(instance: InstanceTasks): InstanceLoad {
    const load = this.#loads.get(instance) ?? new InstanceLoad(this.#needs.clock, instance, () => this.#changed())
    this.#loads.set(instance, load)
    return load
  }
}

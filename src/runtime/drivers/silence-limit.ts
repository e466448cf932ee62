import type { Clock } from '../../base/time.ts'
import type { MethodDescriptor } from '../../service/definition/descriptor.ts'
import { EVENT_MS_MAX } from '../../service/events/event-relay.ts'
import type { CallFollower } from './call-counter.ts'

/** Tracks work that may block the process for a long time: either the calls to a method that sets `timeoutMs`, or a service's events. */
interface LongCalls {
  readonly timeoutMs: number
  running: number
  /** Deadline of the most recent call. Each stream item extends it. */
  untilMs: number
}

/**
 * Decides how long a process may be unresponsive. A CPU-bound method or event handler may block the process until the call or event times out.
 * A process reads messages in order, so an unanswered ping can be explained only by calls that were sent before the ping.
 */
export class SilenceLimit {
  readonly #clock: Clock
  #methods: ReadonlyMap<string, LongCalls> = new Map()
  readonly #events: LongCalls = { timeoutMs: EVENT_MS_MAX, running: 0, untilMs: -Infinity }
  readonly #tasks: LongCalls = { timeoutMs: 0, running: 0, untilMs: -Infinity }
  #timeoutsMs: ReadonlyMap<string, number> = new Map()
  /** Undefined while no ping is outstanding. */
  #untilMs: number | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Whether an in-flight call explains why the process is not responding. */
  get isExplained(): boolean {
    return this.#untilMs !== undefined && this.#clock.nowMs() < this.#untilMs
  }

  learn(methods: readonly MethodDescriptor[]): void {
    this.#timeoutsMs = new Map(methods.map(({ name, timeoutMs }) => [name, timeoutMs]))
    const own = methods.filter(({ hasOwnTimeout }) => hasOwnTimeout)
    this.#methods = new Map(own.map(({ name, timeoutMs }) => [name, { timeoutMs, running: 0, untilMs: -Infinity }]))
  }

  /**
   * Records a call sent to the process.
   * @param method `<service>/<method>`
   * @returns undefined for a method without an explicit `timeoutMs`
   */
  follow(method: string): CallFollower | undefined {
    if (this.#methods.size === 0) return undefined
    const calls = this.#methods.get(method.slice(method.indexOf('/') + 1))
    return calls && this.#begin(calls)
  }

  /** Records an event sent to the process. */
  followEvent(): CallFollower {
    return this.#begin(this.#events)
  }

  /** Records an attempt of a task. Several may block the process in turn, so each one that moves on allows the others their time again. */
  followTask(method: string): CallFollower {
    const tasks = this.#tasks
    const timeoutMs = this.#timeoutsMs.get(method.slice(method.indexOf('/') + 1)) ?? 0
    const extend = (): void => void (tasks.untilMs = Math.max(tasks.untilMs, this.#clock.nowMs() + timeoutMs))
    const moved = (): void => {
      extend()
      if (this.#untilMs !== undefined) this.#untilMs = Math.max(this.#untilMs, tasks.untilMs)
    }

    tasks.running++
    extend()
    return { moved, ended: () => void (--tasks.running > 0 && moved()) }
  }

  #begin(calls: LongCalls): CallFollower {
    const moved = (): void => {
      calls.untilMs = this.#clock.nowMs() + calls.timeoutMs
    }
    calls.running++
    moved()
    return { moved, ended: () => void calls.running-- }
  }

  onPing(): void {
    this.#untilMs ??= Math.max(...this.#all.map(({ untilMs }) => untilMs))
  }

  /**
   * Called when a ping is answered. Finished calls are not cleared before this point, because a method may keep computing after its caller has
   * cancelled.
   */
  onPong(): void {
    this.#untilMs = undefined
    for (const calls of this.#all) if (calls.running === 0) calls.untilMs = -Infinity
  }

  get #all(): LongCalls[] {
    return [this.#events, this.#tasks, ...this.#methods.values()]
  }
}

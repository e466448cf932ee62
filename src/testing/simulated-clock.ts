import { setImmediate } from 'node:timers'
import type { Clock, Timer } from '../base/time.ts'
import { EventHeap } from './event-heap.ts'

/** Wall time at the start of a simulation, a day in 2026. */
const WALL_MS_START = 1_770_000_000_000

/** Work that may do real I/O, during which the clock must stand still. */
export interface ClockWork {
  /** Returns undefined if none of it is running, and otherwise resolves when that is so. */
  pending(): Promise<void> | undefined
  /** Called by the code that sets a timer. @returns a function to call once the timer has fired or is cancelled */
  onTimer(): (() => void) | undefined
}

/**
 * A virtual clock that only moves when a test advances it. Timers then fire in order at their exact times, without real waiting. Promise
 * callbacks triggered by one event run before the next event.
 */
export class SimulatedClock implements Clock {
  readonly #events = new EventHeap()
  readonly #settled: () => Promise<void>
  readonly #work = new Set<ClockWork>()
  /** Elapsed time, excluding time skipped by {@link leap}. */
  #nowMs = 0
  #skippedMs = 0

  /**
   * @param settled resolves once all work started by the last event is done. By default, it waits only for promises that do not depend on
   * another thread.
   */
  constructor(settled: () => Promise<void> = promisesSettled) {
    this.#settled = settled
  }

  nowMs(): number {
    return this.#nowMs + this.#skippedMs
  }

  wallMs(): number {
    return WALL_MS_START + this.nowMs()
  }

  /** Skips time without firing timers, as if all machines were suspended. Each timer keeps its remaining delay. */
  leap(durationMs: number): void {
    this.#skippedMs += durationMs
  }

  after(delayMs: number, fn: () => void): Timer {
    const atMs = this.#nowMs + Math.max(0, delayMs)
    if (this.#work.size === 0) return this.#events.add(atMs, fn)

    const listeners = [...this.#work].map((work) => work.onTimer())
    const ended = (): void => listeners.splice(0).forEach((listener) => listener?.())
    const timer = this.#events.add(atMs, () => {
      ended()
      fn()
    })
    return {
      cancel() {
        ended()
        timer.cancel()
      },
    }
  }

  /** Makes the clock wait for `work` before each event. `startTestService` does this for its tasks. @returns a function that undoes it */
  waitForWork(work: ClockWork): () => void {
    this.#work.add(work)
    return () => void this.#work.delete(work)
  }

  every(periodMs: number, fn: () => void): Timer {
    let timer: Timer
    let isCancelled = false
    const tick = (): void => {
      fn()
      if (!isCancelled) timer = this.after(periodMs, tick)
    }
    timer = this.after(periodMs, tick)
    return {
      cancel: () => {
        isCancelled = true
        timer.cancel()
      },
    }
  }

  /** Advances the time by `durationMs`. */
  async run(durationMs: number): Promise<void> {
    await this.runUntil(() => false, durationMs)
  }

  /**
   * Advances the clock by at most `withinMs`, until `condition` is true. The condition is checked after each event.
   * @returns whether the condition was met
   */
  async runUntil(condition: () => boolean, withinMs: number): Promise<boolean> {
    const endMs = this.#nowMs + withinMs
    await this.#settled()
    for (const work of this.#work) await work.pending()
    while (!condition()) {
      const event = this.#events.takeUntil(endMs)
      if (!event) {
        this.#nowMs = endMs
        return condition()
      }
      this.#nowMs = event.atMs
      event.fn()
      await this.#settled()
      for (const work of this.#work) await work.pending()
    }
    return true
  }
}

/** Resolves when all pending promise callbacks have run. */
function promisesSettled(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve)
  })
}

import type { Clock } from '../../base/time.ts'
import type { InstanceTasks } from '../../service/index.ts'
import type { CrashSuspicion } from '../task.ts'

/** The attempts that have just begun get this long to block the event loop before it is checked. */
const PROBE_DELAY_MS = 5
const RESPONSIVE_MS = 100
/** A method that has been idle for this long starts slowly again. */
const IDLE_MS = 1_000
/** After this many failures in a row, each further one makes a method start slowly again. */
const FAILURES_MAX = 8
/** A suspect keeps its neighbours few for this long. That is four times as long after each further crash. */
const ISOLATION_MS = 60_000
/** A suspect that has waited this long holds back new tasks even beside long ones. */
const SUSPECT_WAIT_MS_MAX = 10 * 60_000

/** An attempt, as far as its instance's load depends on it. */
export interface Loaded {
  readonly suspicion: CrashSuspicion | undefined
  /** When it began to wait on this node or, once it runs, to run. On the monotonic clock. */
  sinceMs: number
}

interface MethodLoad {
  running: number
  window: number
  limit: number
  /** The number of its latest attempts that have all failed. */
  failures: number
  /** Whether all of the window has been in use since the last probe. */
  wasFull: boolean
  endedMs: number
  hasIdleTimer: boolean
}

/**
 * Decides how many attempts an instance can begin. A method starts with one, and gets twice as many each time the instance responds promptly,
 * so attempts that block the event loop are not sent in bulk. Nor are those of a method that keeps failing, which would slow down the healthy ones.
 * After a crash, it also keeps suspects in small groups.
 */
export class InstanceLoad {
  readonly #clock: Clock
  readonly #instance: InstanceTasks
  readonly #onWindow: () => void
  readonly #methods = new Map<string, MethodLoad>()
  readonly #running = new Set<Loaded>()
  readonly #suspects = new Set<Loaded>()
  #isProbing = false

  constructor(clock: Clock, instance: InstanceTasks, onWindow: () => void) {
    this.#clock = clock
    this.#instance = instance
    this.#onWindow = onWindow
  }

  get size(): number {
    return this.#running.size
  }

  runningOf(method: string): number {
    return this.#methods.get(method)?.running ?? 0
  }

  windowOf(method: string, limit: number): number {
    return this.#instance.ping ? Math.min(limit, this.#methods.get(method)?.window ?? 1) : limit
  }

  /** Whether one more attempt would keep every group within its size. */
  admits({ suspicion }: Loaded): boolean {
    const nowMs = this.#suspects.size > 0 ? this.#clock.nowMs() : 0
    let sizeMax = suspicion?.groupSize ?? Infinity
    for (const { suspicion: other, sinceMs } of this.#suspects)
      if (other && nowMs - sinceMs < ISOLATION_MS * 4 ** (other.crashes - 1))
        sizeMax = Math.min(sizeMax, other.groupSize)
    return this.#running.size < sizeMax
  }

  /** Whether to hold other attempts back until a suspect has room. A long task would make them all wait for it. */
  isWorthEmptying(suspect: Loaded): boolean {
    const nowMs = this.#clock.nowMs()
    return (
      nowMs - suspect.sinceMs >= SUSPECT_WAIT_MS_MAX ||
      this.#running.values().every(({ sinceMs }) => nowMs - sinceMs < ISOLATION_MS)
    )
  }

  began(method: string, limit: number, attempt: Loaded): void {
    const load = this.#methods.get(method) ?? {
      running: 0,
      window: 1,
      limit,
      failures: 0,
      wasFull: false,
      endedMs: 0,
      hasIdleTimer: false,
    }
    this.#methods.set(method, load)
    this.#running.add(attempt)
    if (attempt.suspicion) this.#suspects.add(attempt)

    load.running++
    if (load.running >= load.window && load.window < limit) this.#probeFor(load)
  }

  ended(method: string, attempt: Loaded, hasFailed: boolean): void {
    const load = this.#methods.get(method) as MethodLoad
    this.#running.delete(attempt)
    this.#suspects.delete(attempt)
    load.running--
    load.failures = hasFailed ? load.failures + 1 : 0
    if (load.failures > FAILURES_MAX) this.reset(method)
    if (load.running > 0 || load.window === 1) return

    load.endedMs = this.#clock.nowMs()
    if (!load.hasIdleTimer) this.#resetWhenIdle(load, IDLE_MS)
  }

  /** Starts slowly again. The window grows beside the attempts that still run, because those may be long. */
  reset(method: string): void {
    const load = this.#methods.get(method)
    if (!load) return

    load.window = 1
    if (load.running > 0) this.#probeFor(load)
  }

  #resetWhenIdle(load: MethodLoad, delayMs: number): void {
    load.hasIdleTimer = true
    this.#clock.after(delayMs, () => {
      const leftMs = load.endedMs + IDLE_MS - this.#clock.nowMs()
      load.hasIdleTimer = false
      if (load.running > 0) return
      if (leftMs > 0) return this.#resetWhenIdle(load, leftMs)

      load.window = 1
      this.#onWindow()
    })
  }

  #probeFor(load: MethodLoad): void {
    const { ping, isOpen } = this.#instance
    load.wasFull = true
    if (this.#isProbing || !ping || !isOpen) return

    this.#isProbing = true
    this.#clock.after(PROBE_DELAY_MS, () => {
      const sentMs = this.#clock.nowMs()
      void ping().then(() => this.#probed(this.#clock.nowMs() - sentMs < RESPONSIVE_MS))
    })
  }

  #probed(isResponsive: boolean): void {
    this.#isProbing = false
    for (const load of this.#methods.values()) {
      if (!load.wasFull) continue

      load.wasFull = false
      load.window = isResponsive ? Math.min(load.limit, load.window * 2) : Math.ceil(load.window / 2)
      if (load.running >= load.window && load.window < load.limit) this.#probeFor(load)
      this.#onWindow()
    }
  }
}

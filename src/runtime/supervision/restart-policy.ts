import { backoffMs } from '../../base/async/backoff.ts'
import { isPlannedExit } from '../../base/services/planned-exit.ts'

/** Determines when an instance is restarted after it exits. */
export interface RestartRule {
  /** `on-failure` restarts unless the exit code is 0. `never` does not restart at all. */
  policy: 'always' | 'on-failure' | 'never'
  /** Delay before the first restart. The delay doubles with each exit, up to `backoffMsMax`. Jitter then shortens the delay by up to half. */
  backoffMsMin: number
  backoffMsMax: number
  /** The instance is no longer restarted after this many crashes within `windowMs`. If undefined, there is no limit. */
  endsMax: number | undefined
  windowMs: number
  /** The exit counters are reset once an instance has run this long. */
  healthyMs: number
}

/**
 * Why a run finished. `done`: it exited with code 0. `fault`: it crashed. `killed`: it received an external signal. `fatal`: its code
 * cannot be loaded, so a restart would not help.
 */
export type ExitCause = 'done' | 'fault' | 'killed' | 'fatal'

export type Verdict =
  /** Restart after `delayMs`. In a crash loop, `loop` holds the message for users, and `isKnown` is set if the loop was already reported. */
  | { kind: 'again'; delayMs: number; loop?: { reason: string; isKnown: boolean } }
  /** The instance has exited on purpose after some work. It is restarted promptly, and has not failed. */
  | { kind: 'renew'; delayMs: number }
  /** The instance has finished its work. */
  | { kind: 'done' }
  | { kind: 'give-up'; reason: string }

/** Maximum restart delay after an instance was killed by an external signal, regardless of how often that happens. */
const KILLED_BACKOFF_MS_MAX = 1_000
/** Calls wait for a restart only while the instance has had at most this many quick exits in a row. */
const CALLS_WAIT_EXITS_MAX = 3
/** Number of consecutive quick crashes at which a crash loop is reported. Later crashes are not reported again. */
const CRASH_LOOP_EXITS = 10

/** Counts the exits of one instance and decides whether to restart it. */
export class RestartPolicy {
  readonly #rule: RestartRule
  /** Times of the crashes within the window. */
  #crashTimesMs: number[] = []
  #consecutiveCrashes = 0
  #consecutiveExits = 0

  constructor(rule: RestartRule) {
    this.#rule = rule
  }

  /**
   * @param nowMs time on the monotonic clock
   * @param end `ranMs` is the time spent in the state `running`; `reason` is quoted in the verdict
   * @param jitter random number in [0, 1), used for jitter
   */
  onExit(nowMs: number, end: { cause: ExitCause; ranMs: number; reason: string }, jitter: number): Verdict {
    const { policy, endsMax, windowMs, healthyMs } = this.#rule
    const { cause, ranMs, reason } = end
    if (cause === 'fatal') return { kind: 'give-up', reason }
    if (cause === 'done' && policy !== 'always') return { kind: 'done' }
    if (policy === 'never') return { kind: 'give-up', reason }
    if (cause === 'done' && isPlannedExit(ranMs)) {
      this.reset()
      return { kind: 'renew', delayMs: this.#rule.backoffMsMin }
    }

    if (ranMs >= healthyMs) this.reset()
    this.#consecutiveExits++
    if (cause === 'killed') return { kind: 'again', delayMs: Math.min(this.#delayMs(jitter), KILLED_BACKOFF_MS_MAX) }
    const delayMs = this.#delayMs(jitter)
    if (endsMax === undefined) return this.#restartIndefinitely(delayMs, loopText(end))
    this.#crashTimesMs = [...this.#crashTimesMs.filter((atMs) => atMs > nowMs - windowMs), nowMs]
    if (this.#crashTimesMs.length < endsMax) return { kind: 'again', delayMs }
    const crashes = `Exited ${endsMax} times within ${Math.round(windowMs / 1_000)} s`
    return { kind: 'give-up', reason: `${loopText(end)} ${crashes}; no further automatic restarts.` }
  }

  /** Whether the instance keeps exiting soon after it starts. If so, calls should not wait for the next restart. */
  get isFlapping(): boolean {
    return this.#consecutiveExits > CALLS_WAIT_EXITS_MAX
  }

  /** Resets the counters after a manual start or a sufficiently long run. */
  reset(): void {
    this.#crashTimesMs = []
    this.#consecutiveCrashes = 0
    this.#consecutiveExits = 0
  }

  #restartIndefinitely(delayMs: number, loop: string): Verdict {
    this.#consecutiveCrashes++
    if (this.#consecutiveCrashes < CRASH_LOOP_EXITS) return { kind: 'again', delayMs }
    const restarts = `Restarted ${this.#consecutiveCrashes - 1} times; next attempt in ${Math.ceil(delayMs / 1_000)} s.`
    const message = `${loop} ${restarts}`
    return { kind: 'again', delayMs, loop: { reason: message, isKnown: this.#consecutiveCrashes > CRASH_LOOP_EXITS } }
  }

  #delayMs(jitter: number): number {
    const { backoffMsMin, backoffMsMax } = this.#rule
    return backoffMs({ minMs: backoffMsMin, maxMs: backoffMsMax }, this.#consecutiveExits, jitter)
  }
}

/** Returns the first sentence of a crash-loop message. The program's own error comes before its exit code. */
function loopText({ cause, reason }: { cause: ExitCause; reason: string }): string {
  const text = reason.replace(/^exited with code (\d+): (.+)$/s, '$2 (exit code $1)')
  return `${cause === 'done' ? 'Restart' : 'Crash'} loop: ${text.replace(/\.$/, '')}.`
}

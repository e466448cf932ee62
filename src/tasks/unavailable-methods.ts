import { backoffMs, type BackoffLimits } from '../base/async/backoff.ts'
import type { Random } from '../base/random.ts'
import type { Clock } from '../base/time.ts'

const BACKOFF: BackoffLimits = { minMs: 500, maxMs: 30_000 }

interface Absence {
  failures: number
  reason: string
  isPause: boolean
}

/**
 * Tracks methods that are currently unavailable because the service is being updated or the service's node is down. All tasks of such a method
 * are paused together, with growing backoff. A pause does not use up any of a task's attempts.
 */
export class UnavailableMethods {
  readonly #clock: Clock
  readonly #random: Random
  readonly #absent = new Map<string, Absence>()

  constructor({ clock, random }: { clock: Clock; random: Random }) {
    this.#clock = clock
    this.#random = random
  }

  /** Returns the methods that are currently paused. */
  paused(): string[] {
    return [...this.#absent].filter(([, { isPause }]) => isPause).map(([method]) => method)
  }

  reasonOf(method: string): string | undefined {
    return this.#absent.get(method)?.reason
  }

  /**
   * Pauses a method. Concurrent calls that fail together count as one failure.
   * @param onEnd called when the pause is over
   */
  failed(method: string, reason: string, onEnd: () => void): void {
    const { failures = 0, isPause = false } = this.#absent.get(method) ?? {}
    if (isPause) return
    const absence: Absence = { failures: failures + 1, reason, isPause: true }
    this.#absent.set(method, absence)
    this.#clock.after(backoffMs(BACKOFF, absence.failures, this.#random.float()), () => {
      absence.isPause = false
      onEnd()
    })
  }

  markAvailable(method: string): void {
    this.#absent.delete(method)
  }

  /** Evicts methods that no longer have waiting tasks. */
  keepOnly(methods: readonly string[]): void {
    const waiting = new Set(methods)
    for (const method of this.#absent.keys()) if (!waiting.has(method)) this.#absent.delete(method)
  }

  clear(): void {
    this.#absent.clear()
  }
}

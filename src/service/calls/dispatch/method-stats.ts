import { addDuration, type DurationHistogram } from '../../../base/duration-histogram.ts'
import type { MethodMetrics } from '../../definition/descriptor.ts'

/** Histogram bucket bounds in milliseconds. They range from the duration of an inline call to the default timeout. */
const BOUNDS_MS = [0.25, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 30_000, Infinity] as const

/** Call, error and duration statistics for one method, in bounded memory. */
export class MethodStats {
  readonly #counts = new Float64Array(BOUNDS_MS.length)
  readonly #fineDurations: DurationHistogram = []
  #errors = 0
  #throttled = 0
  #durationMsTotal = 0
  #inFlight = 0

  begin(): void {
    this.#inFlight++
  }

  end(durationMs: number, isError: boolean): void {
    this.#inFlight--
    this.count(durationMs, isError)
  }

  /** Counts a call that was rejected before it started. */
  count(durationMs: number, isError: boolean): void {
    if (isError) this.#errors++
    this.#durationMsTotal += durationMs
    addDuration(this.#fineDurations, durationMs)
    let bucket = 0
    while (durationMs > (BOUNDS_MS[bucket] as number)) bucket++
    ;(this.#counts[bucket] as number)++
  }

  /** Marks one of the errors as a refusal by the method's own `rate` or `concurrency`. */
  throttle(): void {
    this.#throttled++
  }

  get calls(): number {
    return this.#counts.reduce((sum, count) => sum + count, 0)
  }

  metrics(service: string, method: string): MethodMetrics {
    return {
      service,
      method,
      calls: this.calls,
      errors: this.#errors,
      ...(this.#throttled > 0 && { throttled: this.#throttled }),
      inFlight: this.#inFlight,
      durationMsTotal: this.#durationMsTotal,
      durations: BOUNDS_MS.map((upToMs, i) => ({ upToMs, count: this.#counts[i] as number })),
      fineDurations: [...this.#fineDurations],
    }
  }
}

import type { ServiceMetricsSnapshot } from '../definition/descriptor.ts'

/** Maximum number of metric names of each kind. Values for additional names are dropped and counted. */
export const METRIC_NAMES_MAX = 256
/** Maximum length of a metric name. Values for longer names are dropped and counted. */
export const METRIC_NAME_CHARACTERS_MAX = 128

/** Records custom metrics, which appear in `get_service_info` and `/metrics`. */
export interface ServiceMetrics {
  /** Increments a counter, by 1 unless `by` is set. */
  increment(name: string, by?: number): void
  /** Sets a gauge to `value`. */
  gauge(name: string, value: number): void
  /** Records a duration in milliseconds. */
  timing(name: string, durationMs: number): void
  /** Runs `work` and records its duration, even if it fails. */
  time<T>(name: string, work: () => T | Promise<T>): Promise<T>
  snapshot(): ServiceMetricsSnapshot
}

/**
 * @param nowMs a monotonic clock
 * @param onNoNumber called for the first value that was dropped because it is not a number
 */
export function createServiceMetrics(nowMs: () => number, onNoNumber?: (name: string) => void): ServiceMetrics {
  return new BoundedServiceMetrics(nowMs, onNoNumber)
}

interface Timer {
  count: number
  totalMs: number
  minMs: number
  maxMs: number
}

const NAMES_DROPPED = 'metric_names_dropped'
const VALUES_DROPPED = 'metric_values_dropped'

class BoundedServiceMetrics implements ServiceMetrics {
  readonly #nowMs: () => number
  readonly #counters = new Map<string, number>()
  readonly #gauges = new Map<string, number>()
  readonly #timers = new Map<string, Timer>()
  readonly #onNoNumber: ((name: string) => void) | undefined

  constructor(nowMs: () => number, onNoNumber?: (name: string) => void) {
    this.#nowMs = nowMs
    this.#onNoNumber = onNoNumber
  }

  increment(name: string, by = 1): void {
    const step = this.#numberOf(name, by)
    if (step === undefined || !this.#hasCapacity(this.#counters, name)) return
    this.#counters.set(name, (this.#counters.get(name) ?? 0) + step)
  }

  gauge(name: string, value: number): void {
    const current = this.#numberOf(name, value)
    // Remove the gauge if the new value is invalid. Otherwise its old value would be mistaken for the current value.
    if (current === undefined) this.#gauges.delete(name)
    else if (this.#hasCapacity(this.#gauges, name)) this.#gauges.set(name, current)
  }

  timing(name: string, durationMs: number): void {
    if (this.#numberOf(name, durationMs) === undefined || !this.#hasCapacity(this.#timers, name)) return
    const timer = this.#timers.get(name)
    if (!timer) {
      this.#timers.set(name, { count: 1, totalMs: durationMs, minMs: durationMs, maxMs: durationMs })
      return
    }
    timer.count++
    timer.totalMs += durationMs
    timer.minMs = Math.min(timer.minMs, durationMs)
    timer.maxMs = Math.max(timer.maxMs, durationMs)
  }

  async time<T>(name: string, work: () => T | Promise<T>): Promise<T> {
    const startedMs = this.#nowMs()
    try {
      return await work()
    } finally {
      this.timing(name, this.#nowMs() - startedMs)
    }
  }

  snapshot(): ServiceMetricsSnapshot {
    const timers = [...this.#timers].map(([name, { count, totalMs, minMs, maxMs }]) => [
      name,
      { count, avg_ms: totalMs / count, min_ms: minMs, max_ms: maxMs },
    ])
    return {
      counters: Object.fromEntries(this.#counters),
      gauges: Object.fromEntries(this.#gauges),
      timers: Object.fromEntries(timers),
    }
  }

  /** Converts a number or bigint to a number. Any other value, such as the NaN from averaging an empty list, is dropped and counted. */
  #numberOf(name: string, value: unknown): number | undefined {
    const number = typeof value === 'bigint' ? Number(value) : value
    if (typeof number === 'number' && Number.isFinite(number)) return number
    const dropped = this.#counters.get(VALUES_DROPPED) ?? 0
    this.#counters.set(VALUES_DROPPED, dropped + 1)
    if (dropped === 0) this.#onNoNumber?.(name)
    return undefined
  }

  #hasCapacity(names: Map<string, unknown>, name: string): boolean {
    if (names.has(name)) return true
    if (names.size < METRIC_NAMES_MAX && name.length <= METRIC_NAME_CHARACTERS_MAX) return true
    this.#counters.set(NAMES_DROPPED, (this.#counters.get(NAMES_DROPPED) ?? 0) + 1)
    return false
  }
}

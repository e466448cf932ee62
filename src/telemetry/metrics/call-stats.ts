import { addHistogram, countOf, type DurationHistogram, percentileMs } from '../../base/duration-histogram.ts'
import { roundTo } from '../../base/text/rounded.ts'
import type { HostReport, ServiceReport } from '../contract/dashboard-schemas.ts'

/** After an upgrade, the last few requests of the older gateway process must not blur a whole day. */
const FINE_SHARE_MIN = 0.999

/** Call counts, failures and durations over an interval. */
export interface CallSums {
  calls: number
  errors: number
  /** Non-cumulative histogram, keyed by upper bound in milliseconds. The last bound is Infinity. */
  durations: Map<number, number>
  fineDurations: DurationHistogram
  /** Calls per second. */
  callsPerS: number
  /** Failed calls per second. */
  errorsPerS: number
}

export function emptySums(): CallSums {
  return { calls: 0, errors: 0, durations: new Map(), fineDurations: [], callsPerS: 0, errorsPerS: 0 }
}

/**
 * Compact form of a service report that uses a tenth as much memory as the original. `durations` is a flat list of pairs, each consisting of
 * an upper bound (possibly Infinity) and a count.
 */
export type CompactService = Omit<ServiceReport, 'durations' | 'methods'> & { durations: readonly number[] }

export function compactService({ methods: _methods, ...report }: ServiceReport): CompactService {
  return { ...report, ...compactCalls(report) }
}

export function compactCalls({ calls, errors, durations, fine_durations }: HostReport): CompactCalls {
  return {
    calls,
    errors,
    durations: durations.flatMap(([upToMs, count]) => [upToMs ?? Infinity, count]),
    fine_durations,
  }
}

/** Compact form of a report's calls. */
export type CompactCalls = Pick<CompactService, 'calls' | 'errors' | 'durations' | 'fine_durations'>

/** Adds one node's report for an interval of `seconds`. */
export function addCalls(
  sums: CallSums,
  { calls, errors, durations, fine_durations }: CompactCalls,
  seconds: number,
): void {
  sums.calls += calls
  sums.errors += errors
  sums.callsPerS += calls / seconds
  sums.errorsPerS += errors / seconds
  addHistogram(sums.fineDurations, fine_durations)
  for (let at = 0; at < durations.length; at += 2) {
    const bound = durations[at] as number
    const count = durations[at + 1] as number
    sums.durations.set(bound, (sums.durations.get(bound) ?? 0) + count)
  }
}

/** Returns the call statistics shown on the dashboard. */
export function callStats({ calls, errors, durations, fineDurations, callsPerS }: Omit<CallSums, 'errorsPerS'>) {
  return {
    calls_per_s: roundTo(callsPerS),
    error_ratio: calls === 0 ? 0 : Math.round((errors / calls) * 10_000) / 10_000,
    p50_ms: quantileMs(durations, 0.5, fineDurations),
    p99_ms: quantileMs(durations, 0.99, fineDurations),
  }
}

/**
 * Returns the `q` quantile of the durations, or null if there are no calls. If an older release has counted some of
 * them, `fine` is incomplete. The result is then interpolated within a wide bucket, like Prometheus's histogram_quantile.
 */
export function quantileMs(
  durations: ReadonlyMap<number, number>,
  q: number,
  fine: readonly number[] = [],
): number | null {
  const buckets = [...durations].filter(([, count]) => count > 0).sort(([a], [b]) => a - b)
  const total = buckets.reduce((sum, [, count]) => sum + count, 0)
  if (total === 0) return null
  if (countOf(fine) >= FINE_SHARE_MIN * total) return percentileMs(fine, q) ?? null

  const bounds = [...durations.keys()].sort((a, b) => a - b)
  let before = 0
  for (const [upToMs, count] of buckets) {
    if (before + count >= q * total) {
      const fromMs = bounds[bounds.indexOf(upToMs) - 1] ?? 0
      if (!Number.isFinite(upToMs)) return fromMs
      return roundTo(fromMs + ((upToMs - fromMs) * (q * total - before)) / count)
    }
    before += count
  }
  return null
}

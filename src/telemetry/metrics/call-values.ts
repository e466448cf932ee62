import { roundTo } from '../../base/text/rounded.ts'
import type { ServicePoint } from '../contract/dashboard-schemas.ts'
import { type CallSums, callStats } from './call-stats.ts'
import type { MetricKind } from './metric-history.ts'
import type { MetricValues } from './metric-ring.ts'

/** History of a service's calls across all nodes: calls and failures per second, and p50 and p99 duration. */
export const CALLS: MetricKind<ServicePoint> = {
  fields: { count: 4, peak: 3 },
  pointOf,
}

/** Converts call statistics into the values of a history row. The durations are NaN if there were no calls. */
export function callValuesOf(sums: CallSums): MetricValues {
  const { p50_ms: median, p99_ms: high } = callStats(sums)
  return [sums.callsPerS, sums.errorsPerS, median ?? Number.NaN, high ?? Number.NaN]
}

function pointOf(timeMs: number, values: MetricValues): ServicePoint {
  const [calls, errors, median, high] = values as readonly [number, number, number, number]
  return {
    timestamp: new Date(timeMs).toISOString(),
    calls_per_s: roundTo(calls, 4),
    errors_per_s: roundTo(errors, 4),
    p50_ms: Number.isNaN(median) ? null : roundTo(median, 4),
    p99_ms: Number.isNaN(high) ? null : roundTo(high, 4),
  }
}

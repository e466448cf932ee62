import { addHistogram, type DurationHistogram, percentileMs } from '../../base/duration-histogram.ts'
import { roundTo } from '../../base/text/rounded.ts'
import type { HostReport, ServiceReport } from '../contract/dashboard-schemas.ts'

/** Call counts, failures and durations over an interval. */
export interface CallSums {
  calls: number
  errors: number
  durations: DurationHistogram
  /** Calls per second. */
  callsPerS: number
  /** Failed calls per second. */
  errorsPerS: number
}

export function emptySums(): CallSums {
  return { calls: 0, errors: 0, durations: [], callsPerS: 0, errorsPerS: 0 }
}

/** A service report without the parts that are needed only when it arrives, which take most of its memory. */
export type CompactService = Omit<ServiceReport, 'durations' | 'methods'>

export function compactService({ methods: _methods, durations: _durations, ...report }: ServiceReport): CompactService {
  return report
}

export type CompactCalls = Omit<HostReport, 'durations'>

export function compactCalls({ durations: _durations, ...calls }: HostReport): CompactCalls {
  return calls
}

/** Adds one node's report for an interval of `seconds`. */
export function addCalls(sums: CallSums, { calls, errors, fine_durations }: CompactCalls, seconds: number): void {
  sums.calls += calls
  sums.errors += errors
  sums.callsPerS += calls / seconds
  sums.errorsPerS += errors / seconds
  addHistogram(sums.durations, fine_durations)
}

/** Returns the call statistics shown on the dashboard. */
export function callStats({ calls, errors, durations, callsPerS }: Omit<CallSums, 'errorsPerS'>) {
  return {
    calls_per_s: roundTo(callsPerS),
    error_ratio: calls === 0 ? 0 : Math.round((errors / calls) * 10_000) / 10_000,
    p50_ms: percentileMs(durations, 0.5) ?? null,
    p99_ms: percentileMs(durations, 0.99) ?? null,
  }
}

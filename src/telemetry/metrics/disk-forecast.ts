import type { NodeId } from '../../base/cluster/identity.ts'
import { DAY_MS, HOUR_MS } from '../../base/time.ts'
import type { HistoryPoint } from '../contract/machine-metrics.ts'
import { linearFit } from './linear-fit.ts'
import { DISK_PERCENT } from './machine-values.ts'
import type { PersistedRing, MetricHistory } from './metric-history.ts'

/** For each trend, how far back to look and the minimum number of rows needed. */
const SHORT_TERM = { ring: 'minutes', ms: 3 * HOUR_MS, rowsMin: 30 } as const
const LONG_TERM = { ring: 'hours', ms: 14 * DAY_MS, rowsMin: 24 } as const

/** A linear forecast is neither useful nor reliable beyond this horizon. */
const FORECAST_MS_MAX = 180 * DAY_MS

/** Returns the growth of disk usage over the last three hours, in percentage points per hour; 0 if it is not growing. */
export function diskPercentPerHour(history: MetricHistory<HistoryPoint>, nowMs: number): number {
  return trend(history, nowMs, SHORT_TERM)
}

/**
 * Returns the disk that is expected to fill up first, based on the last two weeks. Returns undefined if no disk will fill up within six
 * months.
 */
export function nextFullDisk(
  histories: Iterable<readonly [NodeId, MetricHistory<HistoryPoint>]>,
  nowMs: number,
): { nodeId: NodeId; fullAtMs: number } | undefined {
  let next: { nodeId: NodeId; fullAtMs: number } | undefined
  for (const [nodeId, history] of histories) {
    const rise = trend(history, nowMs, LONG_TERM)
    const percent = history.rows('hours', nowMs - DAY_MS).at(-1)?.values[DISK_PERCENT]
    if (rise === 0 || percent === undefined) continue
    const fullAtMs = nowMs + ((100 - percent) / rise) * HOUR_MS
    if (fullAtMs < Math.min(next?.fullAtMs ?? Number.POSITIVE_INFINITY, nowMs + FORECAST_MS_MAX))
      next = { nodeId, fullAtMs }
  }
  return next
}

function trend(
  history: MetricHistory<HistoryPoint>,
  nowMs: number,
  { ring, ms, rowsMin }: { ring: PersistedRing; ms: number; rowsMin: number },
): number {
  const rows = history.rows(ring, nowMs - ms)
  if (rows.length < rowsMin) return 0
  const { slope, span } = linearFit(
    rows.map(({ timeMs, values }) => [timeMs / HOUR_MS, values[DISK_PERCENT] as number]),
  )
  // Ignore growth of less than half a percentage point, because temporary files alone can cause that much.
  return slope * span >= 0.5 ? slope : 0
}

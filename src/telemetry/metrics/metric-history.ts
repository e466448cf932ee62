import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../base/time.ts'
import type { HistoryRange } from '../contract/machine-metrics.ts'
import { type MetricFields, type MetricRow, MetricRing, type MetricValues } from './metric-ring.ts'

/** Defines which values a history stores and how they are converted to API points. */
export interface MetricKind<Point> {
  fields: MetricFields
  pointOf(timeMs: number, values: MetricValues): Point
}

const SECOND_MS = 1_000

const MINUTES_MAX = DAY_MS / MINUTE_MS
const HOURS_MAX = (30 * DAY_MS) / HOUR_MS

/** Period and capacity of a history's highest-resolution ring buffer. */
export interface FinestRing {
  periodMs: number
  rowsMax: number
}

/** A node's samples of its own machine: one per second for two minutes. */
export const OWN_SAMPLES: FinestRing = { periodMs: SECOND_MS, rowsMax: 120 }

/** Reports that a coordinator receives: one every four seconds for fifteen minutes. */
export const REPORTS: FinestRing = { periodMs: SECOND_MS, rowsMax: 225 }

const RANGES: Readonly<Record<HistoryRange, { ms: number; ring: 'finest' | 'minutes' | 'hours' }>> = {
  '15m': { ms: 15 * MINUTE_MS, ring: 'finest' },
  '1h': { ms: HOUR_MS, ring: 'minutes' },
  '6h': { ms: 6 * HOUR_MS, ring: 'minutes' },
  '1d': { ms: DAY_MS, ring: 'minutes' },
  '7d': { ms: 7 * DAY_MS, ring: 'hours' },
  '30d': { ms: 30 * DAY_MS, ring: 'hours' },
}

/** The ring buffers that are persisted across restarts. */
export type PersistedRing = 'minutes' | 'hours'

/**
 * Measurements of one machine or service. They are kept at full resolution for a few minutes, at one row per minute for 24 hours, and at one
 * row per hour for 30 days.
 */
export class MetricHistory<Point> {
  readonly #kind: MetricKind<Point>
  readonly #rings: Readonly<Record<'finest' | PersistedRing, MetricRing>>
  /** From this time onwards, hourly rows are rebuilt from the restored minutes. */
  #restoredHoursMs: number | undefined

  constructor(kind: MetricKind<Point>, finest: FinestRing) {
    this.#kind = kind
    const { fields } = kind
    this.#rings = {
      finest: new MetricRing(fields, finest),
      minutes: new MetricRing(fields, { periodMs: MINUTE_MS, rowsMax: MINUTES_MAX }),
      hours: new MetricRing(fields, { periodMs: HOUR_MS, rowsMax: HOURS_MAX }),
    }
  }

  get bytes(): number {
    return Object.values(this.#rings).reduce((sum, ring) => sum + ring.bytes, 0)
  }

  /** Start of the newest period with data, in Unix milliseconds; 0 if the history is empty. */
  get newestMs(): number {
    return Math.max(...Object.values(this.#rings).map((ring) => ring.newest(1)[0]?.timeMs ?? 0))
  }

  add(timeMs: number, values: MetricValues): void {
    for (const ring of Object.values(this.#rings)) ring.add(timeMs, values)
  }

  /**
   * Restores a row that was saved before the restart. Callers must restore all rows before the first call to `add`. Hourly rows must come
   * before per-minute rows, and the rows of each kind must be in order, oldest first.
   */
  restore(ring: PersistedRing, timeMs: number, values: MetricValues): void {
    this.#rings[ring].add(timeMs, values)
    if (ring === 'hours') return
    if (this.#restoredHoursMs === undefined) {
      const newest = this.#rings.hours.newest(1)[0]
      this.#restoredHoursMs = newest ? newest.timeMs + HOUR_MS : 0
    }
    if (timeMs >= this.#restoredHoursMs) this.#rings.hours.add(timeMs, values)
  }

  /** Appends the highest-resolution samples of another, more recent history. */
  addAll(later: MetricHistory<Point>): void {
    for (const { timeMs, values } of later.#rings.finest.since(0)) this.add(timeMs, values)
  }

  /** Returns the rows since the given time. The newest row may be incomplete. */
  rows(ring: PersistedRing, sinceMs: number): MetricRow[] {
    return this.#rings[ring].since(sinceMs)
  }

  /** @returns at most `points` points, oldest first. If there are more rows than that, adjacent rows are merged. */
  points(range: HistoryRange, nowMs: number, points: number): Point[] {
    const { ms, ring } = RANGES[range]
    return this.#pointsOf(downsample(this.#rings[ring].since(nowMs - ms), points, this.#kind.fields))
  }

  /** Returns at most `points` of the newest points after `afterMs`, oldest first. */
  recent(afterMs: number, points: number): Point[] {
    return this.#pointsOf(this.#rings.finest.newest(points).filter((row) => row.timeMs > afterMs))
  }

  #pointsOf(rows: readonly MetricRow[]): Point[] {
    return rows.map(({ timeMs, values }) => this.#kind.pointOf(timeMs, values))
  }
}

/** Downsamples to at most `rowsMax` rows by merging equal-sized groups. The last group may be smaller. */
function downsample(rows: readonly MetricRow[], rowsMax: number, fields: MetricFields): readonly MetricRow[] {
  if (rows.length <= rowsMax) return rows
  const perRow = Math.ceil(rows.length / rowsMax)
  return Array.from({ length: Math.ceil(rows.length / perRow) }, (_, index) =>
    mergeRows(rows.slice(index * perRow, (index + 1) * perRow), fields),
  )
}

function mergeRows(rows: readonly MetricRow[], { peak }: MetricFields): MetricRow {
  const [first] = rows as [MetricRow]
  const values = first.values.map((_, field) => {
    const column = rows.map((row) => row.values[field] as number).filter((value) => !Number.isNaN(value))
    if (column.length === 0) return Number.NaN
    return field === peak ? Math.max(...column) : column.reduce((sum, value) => sum + value, 0) / column.length
  })
  return { timeMs: first.timeMs, values }
}

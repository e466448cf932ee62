import { useQuery } from '@tanstack/react-query'
import { useNavigate, useParams } from '@tanstack/react-router'
import type { ReactNode } from 'react'
import type { ApiQuery, ApiHostHistory, ApiNodeHistory, ApiServiceHistory } from '../../../../src/api/types.ts'
import { isRejected, pollEvery } from '../../api/polling.ts'
import { call, messageOf } from '../../api/http.ts'
import { RANGES, useRange } from '../../live/range.ts'
import { Empty } from '../empty.tsx'
import { toUnixMs } from '../format.ts'
import { type Point, withGaps } from './gaps.ts'
import { Graph } from './graph.tsx'
import { type Axis, Flag, Lanes, Shade } from './lanes.tsx'
import { Segments } from '../segments.tsx'
import { useNow } from '../time.tsx'

/** Definition of a metrics graph. Each line plots one field of the data points. */
export interface GraphOf<P extends Point> {
  title: string
  lines: readonly { name: string; field: keyof P; isFailure?: boolean }[]
  format: (value: number | null) => string
  /** Upper bound of the scale. By default, the scale is fitted to the values. */
  max?: number
  /** Factor between the scale's units: 1,024 for bytes, otherwise 1,000. */
  base?: number
  /** Whether the values come from a counter. For a counter, the graph shows the increase since the start of the time range. */
  isCounter?: boolean
  tone?: 'bad' | 'warn' | undefined
  isTall?: boolean
  /** Label at the right end. Defaults to the maximum value. */
  end?: ReactNode
}

/** Graphs that share the same data points. */
export interface GraphGroup<P extends Point> {
  points: readonly P[]
  graphs: readonly GraphOf<P>[]
}

/** A deployment marker on the time axis. */
export interface Mark {
  atMs: number
  text: string
}

/** How often the selected range is refetched. The newest points arrive over the live connection. */
const HISTORY_EVERY_MS = 15_000
const POINTS = 300
/** Minimum distance between the labels of two markers, as a fraction of the axis. */
const LABEL_GAP = 0.3

interface HistoryByKind {
  node: ApiNodeHistory
  service: ApiServiceHistory
  host: ApiHostHistory
}
type HistoryOptions = { query: ApiQuery<'GET /api/dashboard/history/{node}'>; signal: AbortSignal }
const READ_HISTORY: {
  [Kind in keyof HistoryByKind]: (name: string, options: HistoryOptions) => Promise<HistoryByKind[Kind]>
} = {
  node: (node, options) => call('GET /api/dashboard/history/{node}', { params: { node }, ...options }),
  service: (service, options) =>
    call('GET /api/dashboard/services/{service}/history', { params: { service }, ...options }),
  host: (host, options) => call('GET /api/dashboard/hosts/{host}/history', { params: { host }, ...options }),
}

/** Returns the metrics of a node, service or host for the selected time range. */
export function useMetricsHistory<Kind extends keyof HistoryByKind>(
  kind: Kind,
  name: string,
): { data: HistoryByKind[Kind] | undefined; error: Error | null } {
  const [range] = useRange()
  return useQuery({
    queryKey: ['history', kind, name, range],
    queryFn: ({ signal }) => READ_HISTORY[kind](name, { query: { range, points: POINTS }, signal }),
    refetchInterval: pollEvery(HISTORY_EVERY_MS),
    placeholderData: (before) => before,
  })
}

/** Stacked graphs over a selectable time range. Clicking a point opens the logs at that time. */
export function GraphLanes<A extends Point, B extends Point>(props: {
  groups: readonly [GraphGroup<A>, GraphGroup<B>?]
  /** Log filter to apply when a point is clicked. */
  log: { node: string } | { service: string } | { host: string }
  marks?: readonly Mark[]
  /** Start time of the current problem. */
  troubleMs?: number | undefined
  error: Error | null
  /** Shown while there is no data. */
  empty: string
}) {
  const { groups, log, marks = [], troubleMs, error, empty } = props
  const [range, setRange] = useRange()
  const now = useNow()
  const navigate = useNavigate()
  const { project } = useParams({ strict: false })
  const { ms, gapMs } = RANGES.find(({ value }) => value === range) ?? RANGES[0]
  const axis = { fromMs: now - ms, toMs: now }
  const toLog = (time: number): void => {
    const at = new Date(time * 1000).toISOString()
    if (project === undefined) void navigate({ to: '/logs', search: { ...log, at } })
    else
      void navigate({
        to: '/projects/$project/logs',
        params: { project },
        search: { ...('service' in log && log), at },
      })
  }
  const lanes = (groups as readonly (GraphGroup<Point> | undefined)[]).flatMap((group) => {
    if (!group?.points.length) return []
    const points = withGaps(group.points, gapMs)
    return group.graphs.map((graph) => ({ graph, points }))
  })
  return (
    <Lanes
      label={`Graphs of ${Object.values(log).join()}`}
      className="lanes-plots"
      axis={axis}
      head={<Segments label="Time range" options={RANGES} value={range} onChange={setRange} />}
    >
      {lanes.length === 0 && (
        <Empty title={error && !isRejected(error) ? 'Failed to load the metrics' : 'No metrics yet'}>
          {error ? messageOf(error) : empty}
        </Empty>
      )}
      {lanes.map(({ graph: { lines, end, isCounter, ...graph }, points }, index) => {
        const times = points.map(({ timestamp }) => toUnixMs(timestamp) / 1000)
        const series = lines.map(({ name, field, isFailure }) => {
          const values = points.map((point) => (point[field] as unknown as number | null | undefined) ?? null)
          return { name, isFailure, values: isCounter ? counterIncrease(values) : values }
        })
        const max = Math.max(...(series[0]?.values.map((value) => value ?? 0) ?? []))
        return (
          <Graph
            key={graph.title}
            {...graph}
            axis={axis}
            times={times}
            series={series}
            onChoose={toLog}
            end={end ?? (isCounter ? '' : `max ${graph.format(max)}`)}
          >
            {troubleMs !== undefined && troubleMs > axis.fromMs && <Shade fromMs={troubleMs} />}
            {withSpacedLabels(marks, axis).map(({ atMs, text }) => (
              <Flag key={`${atMs}${text}`} atMs={atMs} text={index === 0 ? text : undefined} />
            ))}
          </Graph>
        )
      })}
    </Lanes>
  )
}

/** Labels only the newest of several markers that are close together, and adds the number of the others to its label. */
function withSpacedLabels(marks: readonly Mark[], { fromMs, toMs }: Axis): { atMs: number; text?: string }[] {
  const groups: [Mark, ...Mark[]][] = []
  for (const mark of marks.filter(({ atMs }) => atMs >= fromMs).sort((a, b) => b.atMs - a.atMs)) {
    const group = groups.at(-1)
    if (group && group[0].atMs - mark.atMs < (toMs - fromMs) * LABEL_GAP) group.push(mark)
    else groups.push([mark])
  }
  return groups.flatMap(([{ atMs, text }, ...older]) => [
    ...older.map((mark) => ({ atMs: mark.atMs })),
    { atMs, text: older.length > 0 ? `${text} +${older.length}` : text },
  ])
}

/** Returns a counter's increase since its first value. A decrease is treated as a counter reset. */
function counterIncrease(values: readonly (number | null)[]): (number | null)[] {
  let sum = 0
  let before: number | null = null
  return values.map((value) => {
    if (value === null) return null
    if (before !== null) sum += value >= before ? value - before : value
    before = value
    return Math.round(sum)
  })
}

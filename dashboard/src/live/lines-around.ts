import { useInfiniteQuery } from '@tanstack/react-query'
import { useMemo } from 'react'
import type { ApiQuery, ApiLogLine, ApiLogs } from '../../../src/api/types.ts'
import { fetchLogs } from './fetch-cluster.ts'
import { byTime } from './log-buffer.ts'
import { logQueryOf, type LogFilter } from './log-filter.ts'

const PAGE_LINES = 1_000
/**
 * Length of the first time window. Lines after the selected time are fetched one window at a time, because the node returns the newest lines
 * first, whereas we need the lines that immediately follow the selected time.
 */
const SPAN_MS_FIRST = 60_000
const SPAN_MS_MAX = 3_600_000
const TRIES_MAX = 8

/** The lines of one time window after the selected time, and the start of the next window. */
interface LaterLines {
  lines: ApiLogLine[]
  untilMs: number
  spanMs: number
}

/** Returns the matching lines before and after a point in time, oldest first, with callbacks to load more on either side. */
export function useLinesAround(filter: LogFilter, at: string) {
  const atMs = Date.parse(at)
  const earlier = useInfiniteQuery({
    queryKey: ['lines-before', filter, at],
    queryFn: ({ signal, pageParam }) => ask(filter, { until: at, cursor: pageParam }, signal),
    initialPageParam: undefined as number | undefined,
    getNextPageParam: ({ next_cursor: next }) => next ?? undefined,
    staleTime: Number.POSITIVE_INFINITY,
  })
  const later = useInfiniteQuery({
    queryKey: ['lines-after', filter, at],
    queryFn: ({ signal, pageParam }) => linesFrom(filter, pageParam, signal),
    initialPageParam: { fromMs: atMs + 1, spanMs: SPAN_MS_FIRST },
    getNextPageParam: ({ untilMs, spanMs }) =>
      untilMs < Date.now() ? { fromMs: untilMs + 1, spanMs: Math.min(SPAN_MS_MAX, spanMs * 2) } : undefined,
    staleTime: Number.POSITIVE_INFINITY,
  })
  const lines = useMemo(
    () =>
      [
        ...(earlier.data?.pages ?? []).flatMap(({ logs }) => logs),
        ...(later.data?.pages ?? []).flatMap((page) => page.lines),
      ].sort(byTime),
    [earlier.data, later.data],
  )
  return {
    lines,
    isPending: earlier.isPending || later.isPending,
    error: earlier.error ?? later.error,
    onEarlier: () => void (earlier.hasNextPage && !earlier.isFetching && earlier.fetchNextPage()),
    onLater: () => void (later.hasNextPage && !later.isFetching && later.fetchNextPage()),
  }
}

function ask(filter: LogFilter, range: ApiQuery<'GET /api/logs'>, signal: AbortSignal): Promise<ApiLogs> {
  return fetchLogs({ ...logQueryOf(filter), limit: PAGE_LINES, ...range }, signal)
}

/** Fetches all lines in a time window, shrinking the window if they do not fit on one page. */
async function linesFrom(
  filter: LogFilter,
  from: { fromMs: number; spanMs: number },
  signal: AbortSignal,
): Promise<LaterLines> {
  const since = new Date(from.fromMs).toISOString()
  let { spanMs } = from
  for (let tries = 1; ; tries++) {
    const untilMs = from.fromMs + Math.max(0, Math.floor(spanMs))
    const page = await ask(filter, { since, until: new Date(untilMs).toISOString() }, signal)
    const isComplete = typeof page.next_cursor !== 'number'
    if (isComplete || tries === TRIES_MAX || spanMs < 1)
      return { lines: page.logs, untilMs, spanMs: Math.max(1, spanMs) }
    spanMs *= Math.min(0.5, PAGE_LINES / Math.max(1, page.total) / 2)
  }
}

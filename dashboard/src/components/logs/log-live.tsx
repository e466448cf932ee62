import { Button } from '@mantine/core'
import { useInfiniteQuery } from '@tanstack/react-query'
import { type ReactNode, useCallback, useState } from 'react'
import type { ApiLogLine } from '../../../../src/api/types.ts'
import { messageOf } from '../../api/http.ts'
import { fetchLogs } from '../../live/fetch-cluster.ts'
import { logQueryOf, type LogFilter } from '../../live/log-filter.ts'
import { useFilteredLines } from '../../live/use-filtered-lines.ts'
import { useCluster, useLive } from '../../live/use-live.ts'
import { PageHeader } from '../page-header.tsx'
import { StyledButton } from '../confirm-button.tsx'
import { Empty, ErrorMessage } from '../empty.tsx'
import { formatCount } from '../format.ts'
import { saveLines } from './log-detail.tsx'
import { LogView } from './log-view.tsx'

const PAGE_LINES = 1_000

/** Live log tail. Earlier lines load as the user scrolls up. */
export function LogLive(props: {
  filters: ReactNode
  filter: LogFilter
  selected: ApiLogLine | undefined
  onSelect: (line: ApiLogLine) => void
}) {
  const { filters, filter, selected, onSelect } = props
  const [paused, setPaused] = useState<readonly ApiLogLine[]>()
  const [isFollowing, setFollowing] = useState(true)
  const { cluster } = useLive()
  const { fetchNextPage, hasNextPage, isFetching, ...earlier } = useInfiniteQuery({
    queryKey: ['lines', filter],
    queryFn: async ({ signal, pageParam }) => {
      const query = { ...logQueryOf(filter), limit: PAGE_LINES, cursor: pageParam }
      const { logs, next_cursor: next } = await fetchLogs(query, signal)
      cluster.logs.add(logs)
      return { next }
    },
    initialPageParam: undefined as number | undefined,
    getNextPageParam: ({ next }) => next ?? undefined,
    staleTime: 0,
    gcTime: 0,
  })
  const live = useFilteredLines(filter)
  const dropped = useCluster((view) => view.droppedLines)
  const [pausedOf, setPausedOf] = useState(filter)
  // The filter has changed, so the paused lines no longer apply.
  if (pausedOf !== filter) {
    setPausedOf(filter)
    setPaused(undefined)
  }
  const lines = paused ?? live.lines
  const onEarlier = useCallback(() => {
    if (hasNextPage && !isFetching && !paused) void fetchNextPage()
  }, [hasNextPage, isFetching, paused, fetchNextPage])
  return (
    <>
      <PageHeader
        title="Logs"
        action={
          <>
            <span className="muted small">
              {formatCount(lines.length, 'line')}
              {hasNextPage && <span className="wide">, more available</span>}
            </span>
            <Button
              variant="default"
              aria-pressed={paused !== undefined}
              onClick={() => setPaused(paused ? undefined : [...live.lines])}
            >
              {paused ? `Resume (${Math.max(0, live.lines.length - paused.length).toLocaleString('en')} new)` : 'Pause'}
            </Button>
            <Button variant="default" disabled={lines.length === 0} onClick={() => saveLines(lines)}>
              Export
            </Button>
          </>
        }
      >
        <div className="filters">{filters}</div>
        {earlier.error && lines.length > 0 && <ErrorMessage>{messageOf(earlier.error)}</ErrorMessage>}
        {dropped > 0 && (
          <div className="note" role="status">
            {formatCount(dropped, 'line')} {dropped === 1 ? 'was' : 'were'} dropped because logs arrived too fast or
            this page was disconnected for too long.{' '}
            <StyledButton
              appearance="link"
              onClick={() => {
                cluster.clearLines()
                void earlier.refetch()
              }}
            >
              Reload latest lines
            </StyledButton>
          </div>
        )}
      </PageHeader>
      {lines.length === 0 && !earlier.isPending ? (
        <div className="page">
          <Empty title="No matching lines" query={earlier}>
            {Object.keys(logQueryOf(filter)).length === 0
              ? 'Lines appear here as nodes log them.'
              : 'Try a lower level or a shorter search. New matching lines appear here.'}
          </Empty>
        </div>
      ) : (
        <LogView
          className="log-tall"
          lines={lines}
          version={paused ? 0 : live.version}
          isFollowing={isFollowing && !paused}
          onFollow={setFollowing}
          onEarlier={onEarlier}
          selected={selected}
          onSelect={onSelect}
        />
      )}
    </>
  )
}

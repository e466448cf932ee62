import { Button } from '@mantine/core'
import { useQuery } from '@tanstack/react-query'
import { type ReactNode, useMemo } from 'react'
import type { ApiLogLine } from '../../../../src/api/types.ts'
import { call, messageOf } from '../../api/http.ts'
import { useLinesAround } from '../../live/lines-around.ts'
import type { LogFilter } from '../../live/log-filter.ts'
import { PageHeader } from '../page-header.tsx'
import { Empty, ErrorMessage } from '../empty.tsx'
import { formatCount, dateTime, shortTime } from '../format.ts'
import { LogDensity } from './log-density.tsx'
import { saveLines } from './log-detail.tsx'
import { LogView } from './log-view.tsx'
import { useNow } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

/** If an event occurred within this many milliseconds of the selected time, we assume that the user is investigating that event. */
const NEAR_MS = 2_000
const NOTHING = (): void => {}

/** Shows the logs before and after a point in time. */
export function LogAround(props: {
  filters: ReactNode
  filter: LogFilter
  at: string
  selected: ApiLogLine | undefined
  onSelect: (line: ApiLogLine) => void
  onMoment: (at: string | undefined) => void
}) {
  const { filters, filter, at, selected, onSelect, onMoment } = props
  const now = useNow()
  const { lines, isPending, error, onEarlier, onLater } = useLinesAround(filter, at)
  const first = useMemo(() => lines.find(({ timestamp }) => timestamp >= at) ?? lines.at(-1), [lines, at])
  const event = useEventAt(at, filter)
  const moment = dateTime(at)
  const isToday = moment.slice(0, 10) === dateTime(now).slice(0, 10)
  return (
    <>
      <PageHeader
        title={`Logs at ${isToday ? moment.slice(11) : shortTime(at, now)}`}
        {...(event !== undefined && { since: escapeInvisible(event) })}
        action={
          <>
            <Button variant="default" disabled={lines.length === 0} onClick={() => saveLines(lines)}>
              Export
            </Button>
            <Button onClick={() => onMoment(undefined)}>Go live</Button>
          </>
        }
      >
        <div className="filters">{filters}</div>
        <LogDensity lines={lines} at={at} onChoose={onMoment} />
        {error && lines.length > 0 && <ErrorMessage>{messageOf(error)}</ErrorMessage>}
      </PageHeader>
      {lines.length === 0 && !isPending ? (
        <div className="page">
          <Empty title="No logs at this time" query={{ isPending, error }}>
            No matching lines were logged around this time, or they are no longer retained.
          </Empty>
        </div>
      ) : (
        <LogView
          className="log-tall"
          lines={lines}
          version={0}
          isFollowing={false}
          onFollow={NOTHING}
          onEarlier={onEarlier}
          onLater={onLater}
          at={first}
          selected={selected}
          onSelect={onSelect}
        />
      )}
      <p className="log-foot muted small">
        {formatCount(lines.length, 'line')} around {moment.slice(5)}, in your time zone. Scroll to load more.
      </p>
    </>
  )
}

/** Returns the title of the problem that started at this time. */
function useEventAt(at: string, { nodeId, service }: LogFilter): string | undefined {
  const atMs = Date.parse(at)
  const query = {
    since: new Date(atMs - NEAR_MS).toISOString(),
    until: new Date(atMs + NEAR_MS).toISOString(),
    ...(nodeId !== '' && { node_id: nodeId }),
    ...(service !== '' && { service }),
  }
  const events = useQuery({
    queryKey: ['events-at', query],
    queryFn: ({ signal }) => call('GET /api/events', { query, signal }),
    staleTime: Number.POSITIVE_INFINITY,
  })
  return events.data?.events.find(({ severity, kind }) => severity !== 'info' && kind !== 'alert')?.title
}

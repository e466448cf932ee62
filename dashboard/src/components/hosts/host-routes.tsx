import { keepPreviousData, useQuery } from '@tanstack/react-query'
import type { ReactNode } from 'react'
import type { ApiResult } from '../../../../src/api/types.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { useRange } from '../../live/range.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { duration, formatAmount, milliseconds, percent } from '../format.ts'
import { Section } from '../section.tsx'
import { escapeInvisible } from '../visible-text.ts'

type Route = ApiResult<'GET /api/hosts/{host}/routes'>['routes'][number]

const EVERY_MS = 5_000
const ROWS = 8

const COLUMNS: Column<Route>[] = [
  { title: 'Route', kind: 'fits', cell: ({ route }) => escapeInvisible(route) },
  { title: 'Rate', kind: 'num wide', cell: ({ requests_per_s: rate }) => rateText(rate) },
  {
    title: 'Errors',
    kind: 'num',
    cell: ({ errors, requests }) => countCell(errors, requests, 'bad'),
  },
  { title: '4xx', kind: 'num', cell: ({ client_errors: count, requests }) => countCell(count, requests, 'warn') },
  { title: 'p95', kind: 'num', cell: (route) => milliseconds(route.p95_ms) },
]

/** A host's slowest and most failing routes, in the range of its graphs. Gateways keep them for a day. */
export function HostRoutes({ host }: { host: string }) {
  const [chosen] = useRange()
  const range = chosen === '7d' || chosen === '30d' ? '1d' : chosen
  const query = useQuery({
    queryKey: ['host-routes', host, range],
    queryFn: ({ signal }) => call('GET /api/hosts/{host}/routes', { params: { host }, query: { range }, signal }),
    refetchInterval: pollEvery(EVERY_MS),
    placeholderData: keepPreviousData,
  })
  const { routes = [], span_ms: spanMs, missing_gateways: missing = [] } = query.data ?? {}
  const table = (title: string, empty: string, rankOf: (route: Route) => number) => (
    <Section title={title} note={spanMs ? `last ${duration(spanMs)}` : undefined}>
      <DataTable
        label={title}
        className="table-lines"
        rows={routes
          .filter((route) => rankOf(route) > 0)
          .sort((a, b) => rankOf(b) - rankOf(a))
          .slice(0, ROWS)}
        keyOf={({ route }) => route}
        columns={COLUMNS}
        empty={<Empty title={missing.length > 0 ? 'Unknown' : empty} query={query} />}
      />
    </Section>
  )
  return (
    <>
      {missing.length > 0 && (
        <p className="note note-warn">
          The routes omit the requests of gateways that are offline or need an upgrade:{' '}
          {escapeInvisible(missing.join(', '))}
        </p>
      )}
      <div className="split split-even">
        {table('Slowest routes', 'No requests', (route) => route.p95_ms ?? 0)}
        {table('Most failing routes', 'No failed requests', failureRank)}
      </div>
    </>
  )
}

function countCell(count: number | undefined, requests: number, tone: 'bad' | 'warn'): ReactNode {
  if (count === undefined) return '–'
  return count === 0 ? '0' : <span className={tone}>{`${count} (${percent((100 * count) / requests)})`}</span>
}

/** Routes that only have 4xx responses come after all that have errors, because scanners cause many. */
function failureRank({ errors, client_errors: count }: Route): number {
  return errors + count / (count + 1)
}

function rateText(perSecond: number): string {
  if (perSecond >= 1) return `${formatAmount(perSecond)}/s`
  return perSecond * 60 >= 1 ? `${formatAmount(perSecond * 60)}/min` : `${formatAmount(perSecond * 3_600)}/h`
}

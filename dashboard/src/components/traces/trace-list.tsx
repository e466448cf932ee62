import { useQuery } from '@tanstack/react-query'
import { Link } from '@tanstack/react-router'
import type { KeptTrace } from '../../../../src/telemetry/contract/trace-schemas.ts'
import { call } from '../../api/http.ts'
import { pollEvery } from '../../api/polling.ts'
import { useSearchParams } from '../../live/search-params.ts'
import { type Column, DataTable } from '../data-table.tsx'
import { Empty } from '../empty.tsx'
import { milliseconds } from '../format.ts'
import { Section } from '../section.tsx'
import { Segments } from '../segments.tsx'
import { State } from '../state.tsx'
import { Ago } from '../time.tsx'
import { escapeInvisible } from '../visible-text.ts'

const EVERY_MS = 5_000
const REASONS = [
  { value: 'all', text: 'All' },
  { value: 'failed', text: 'Failed' },
  { value: 'slow', text: 'Slow' },
] as const

const COLUMNS: Column<KeptTrace>[] = [
  {
    title: 'Request',
    cell: ({ trace_id: traceId, name }) => (
      <Link className="link" to="/traces/$traceId" params={{ traceId }}>
        {escapeInvisible(name)}
      </Link>
    ),
  },
  { title: 'Result', cell: ({ reason }) => <State tone={reason === 'failed' ? 'bad' : 'warn'} word={reason} /> },
  { title: 'Count', kind: 'num', cell: ({ count = 1 }) => count, sortBy: ({ count = 1 }) => count },
  { title: 'Error', kind: 'wide grow fits', cell: ({ message = '' }) => escapeInvisible(message) },
  { title: 'Where', kind: 'widest', cell: ({ host, service }) => escapeInvisible(host ?? service) },
  { title: 'Took', kind: 'num wide', cell: (row) => milliseconds(row.duration_ms), sortBy: (row) => row.duration_ms },
  { title: 'When', kind: 'num', cell: ({ timestamp }) => <Ago at={timestamp} />, sortBy: ({ timestamp }) => timestamp },
]

/** The kept traces. @param service names separated by commas */
export function TraceList({ service }: { service?: string }) {
  const [search, change] = useSearchParams()
  const chosen = REASONS.find(({ value }) => value === search['reason'])?.value ?? 'all'
  const reason = chosen === 'all' ? undefined : chosen
  const query = useQuery({
    queryKey: ['traces', service, reason],
    queryFn: ({ signal }) => call('GET /api/traces', { query: { service, reason, group: 'true' }, signal }),
    refetchInterval: pollEvery(EVERY_MS),
  })

  const choose = (value: string): void => void change({ reason: value === 'all' ? undefined : value })
  return (
    <Section
      title="Failed and slow requests"
      actions={<Segments label="Result" options={REASONS} value={chosen} onChange={choose} />}
    >
      <DataTable
        label="Kept traces"
        columns={COLUMNS}
        rows={query.data?.traces ?? []}
        keyOf={(trace) => trace.trace_id}
        empty={
          <Empty title="No traces" query={query}>
            A request is kept if it fails, or takes a second or more.
          </Empty>
        }
      />
      {query.data?.has_more && <p className="trace-note muted small">Older traces are not listed or counted.</p>}
    </Section>
  )
}

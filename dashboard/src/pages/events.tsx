import { Button, NativeSelect } from '@mantine/core'
import { keepPreviousData, useInfiniteQuery, useQuery } from '@tanstack/react-query'
import { getRouteApi } from '@tanstack/react-router'
import type { ApiQuery, ApiTimelineEvent } from '../../../src/api/types.ts'
import { actionText, targetText } from '../../../src/telemetry/contract/audit-text.ts'
import { pollEvery, isRejected } from '../api/polling.ts'
import { call } from '../api/http.ts'
import { hasRole } from '../api/session.ts'
import { AlertsPanel } from '../components/alerts/alerts.tsx'
import { PageHeader } from '../components/page-header.tsx'
import { DataTable } from '../components/data-table.tsx'
import { Empty } from '../components/empty.tsx'
import { dateTime } from '../components/format.ts'
import { PanelLoading } from '../components/loading.tsx'
import { Segments } from '../components/segments.tsx'
import { State } from '../components/state.tsx'
import { TimelineRows } from '../components/alerts/timeline.tsx'
import { escapeInvisible } from '../components/visible-text.ts'
import { useSearchParams } from '../live/search-params.ts'
import { useCluster, useLive } from '../live/use-live.ts'

const route = getRouteApi('/events')
const EVERY_MS = 4_000
const PAGE = 100
const LIMIT = 200
const KINDS = [
  { value: 'deploy', label: 'Deployments' },
  { value: 'health', label: 'Health' },
  { value: 'member', label: 'Nodes' },
  { value: 'certificate', label: 'Certificates' },
  { value: 'person', label: 'Users' },
  { value: 'log', label: 'Log errors' },
  { value: 'alert', label: 'Alerts' },
]
const VIEWS = [
  { value: 'timeline', text: 'Timeline' },
  { value: 'alerts', text: 'Alerts' },
  { value: 'audit', text: 'Audit log' },
] as const

/** Events page: the timeline, alerts and the audit log. */
export function EventsPage() {
  const { session } = useLive()
  const [search, change] = useSearchParams()
  const view = VIEWS.find(({ value }) => value === search['view'])?.value ?? 'timeline'
  const mayAudit = hasRole(session.me, 'admin')
  return (
    <>
      <PageHeader
        title="Events"
        action={
          <Segments
            label="View"
            options={VIEWS.filter(({ value }) => value !== 'audit' || mayAudit)}
            value={view}
            onChange={(chosen) => void change({ view: chosen === 'timeline' ? '' : chosen })}
          />
        }
      />
      <div className="page">
        {view === 'timeline' && <Timeline />}
        {view === 'alerts' && <AlertsPanel />}
        {view === 'audit' && mayAudit && <Audit />}
        {view === 'audit' && !mayAudit && (
          <Empty title="Only admins can read the audit log">The timeline also shows what users have changed.</Empty>
        )}
      </div>
    </>
  )
}

interface Chosen {
  kind: string
  node: string
  service: string
}

function Timeline() {
  const { kind = '', node = '', service = '' } = route.useSearch()
  const [, change] = useSearchParams()
  const chosen: Chosen = { kind, node, service }
  const nodes = useCluster((view) => view.nodes)
  const services = useCluster((view) => view.services)
  const pushed = useCluster((view) => view.events)
  const events = useInfiniteQuery({
    // Refetch everything if pushed events were missed.
    queryKey: ['events', chosen, pushed === undefined],
    queryFn: ({ pageParam, signal }) => call('GET /api/events', { query: queryOf(chosen, pageParam), signal }),
    initialPageParam: '',
    getNextPageParam: ({ cursor }) => cursor,
    // Do not poll if events are pushed, or if the user is browsing older pages.
    refetchInterval: ({ state }) =>
      pushed !== undefined || isRejected(state.error) || (state.data?.pages.length ?? 0) > 1 ? false : EVERY_MS,
    placeholderData: keepPreviousData,
  })
  const loaded = events.data?.pages.flatMap((page) => page.events) ?? []
  const known = new Set(loaded.map(({ id }) => id))
  const rows = [...(pushed ?? []).filter((event) => !known.has(event.id) && isChosen(event, chosen)), ...loaded]
  const isFiltered = chosen.kind !== '' || chosen.node !== '' || chosen.service !== ''
  return (
    <>
      <div className="filters">
        <NativeSelect
          aria-label="Type"
          value={chosen.kind}
          onChange={(event) => void change({ kind: event.currentTarget.value })}
          data={[{ value: '', label: 'All types' }, ...KINDS]}
        />
        <NativeSelect
          aria-label="Node"
          value={chosen.node}
          onChange={(event) => void change({ node: event.currentTarget.value })}
          data={[{ value: '', label: 'All nodes' }, ...nodes.map(({ node_id }) => node_id)]}
        />
        <NativeSelect
          aria-label="Service"
          value={chosen.service}
          onChange={(event) => void change({ service: event.currentTarget.value })}
          data={[{ value: '', label: 'All services' }, ...services.map(({ name }) => name)]}
        />
      </div>
      {events.isPending ? (
        <PanelLoading />
      ) : (
        <section className="section" aria-label="Timeline">
          {rows.length === 0 ? (
            <Empty title={isFiltered ? 'No matching events' : 'No events yet'} query={events}>
              {isFiltered
                ? 'Try a different type, node or service.'
                : 'Deployments, node changes, health changes, certificate events and alerts appear here.'}
            </Empty>
          ) : (
            <TimelineRows events={rows} />
          )}
        </section>
      )}
      {events.hasNextPage && (
        <div>
          <Button variant="default" loading={events.isFetchingNextPage} onClick={() => void events.fetchNextPage()}>
            Load earlier events
          </Button>
        </div>
      )}
    </>
  )
}

function isChosen(event: ApiTimelineEvent, { kind, node, service }: Chosen): boolean {
  return (
    (kind === '' || event.kind === kind) &&
    (node === '' || event.node_id === node) &&
    (service === '' || event.service === service)
  )
}

function queryOf({ kind, node, service }: Chosen, cursor: string | null): ApiQuery<'GET /api/events'> {
  return {
    limit: PAGE,
    kind: kind || undefined,
    node_id: node || undefined,
    service: service || undefined,
    cursor: cursor || undefined,
  }
}

/** Returns the newest records of this node and of its mirrors of other coordinators' audit logs. */
async function auditRecords(signal: AbortSignal) {
  const own = await call('GET /api/audit', { query: { limit: LIMIT }, signal })
  const mirrors = await Promise.all(
    (own.copies ?? []).map((mirror) => call('GET /api/audit', { query: { limit: LIMIT, copy: mirror }, signal })),
  )
  if (mirrors.length === 0) return own.records
  return [own, ...mirrors]
    .flatMap(({ records }) => records)
    .sort((a, b) => b.time.localeCompare(a.time))
    .slice(0, LIMIT)
}

function Audit() {
  const audit = useQuery({
    queryKey: ['audit'],
    queryFn: ({ signal }) => auditRecords(signal),
    refetchInterval: pollEvery(EVERY_MS),
  })
  if (audit.isPending) return <PanelLoading />
  return (
    <DataTable
      label="Audit log"
      rows={audit.data ?? []}
      keyOf={({ node_id: node, seq, time }) => `${node} ${seq} ${time}`}
      empty={
        <Empty title="No audit records yet" query={audit}>
          Actions by operators and admins are recorded here before they run.
        </Empty>
      }
      columns={[
        { title: '#', kind: 'num', cell: ({ seq }) => <span className="muted">{seq}</span> },
        { title: 'Time', cell: ({ time }) => <span className="mono">{dateTime(time)}</span> },
        { title: 'Node', cell: ({ node_id: node }) => node },
        { title: 'Actor', cell: ({ who }) => escapeInvisible(who) },
        {
          title: 'Action',
          kind: 'fits',
          cell: (record) => (
            <>
              {escapeInvisible(record.outcome === 'succeeded' ? actionText(record) : targetText(record))}
              <div className="mono muted">{escapeInvisible(record.act)}</div>
            </>
          ),
        },
        {
          title: 'Outcome',
          cell: ({ phase, outcome }) => (outcome ? <State word={outcome} /> : <span className="muted">{phase}</span>),
        },
        { title: 'Details', kind: 'wide grow', cell: ({ detail }) => escapeInvisible(detail ?? '') },
      ]}
    />
  )
}

import { Link } from '@tanstack/react-router'
import type { ApiLiveNode } from '../../../src/api/types.ts'
import { PageHeader } from '../components/page-header.tsx'
import { Calls, Meter } from '../components/services/calls.tsx'
import { type Column, DataTable } from '../components/data-table.tsx'
import { Empty } from '../components/empty.tsx'
import { formatCount, duration, toUnixMs, percent } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { NewDeployButton } from '../components/deploy/new-deploy-button.tsx'
import { LastDay, LastHour } from '../components/graphs/overview-lanes.tsx'
import { usePending } from '../components/nodes/pending.tsx'
import { BY_PROJECT } from '../components/projects/project-link.tsx'
import { Section } from '../components/section.tsx'
import { callsColumn, FAILED, LATENCY, RUNNING, SERVICE_NAME, VERSION } from '../components/services/service-table.tsx'
import { Mark, toneOf } from '../components/state.tsx'
import { useNow } from '../components/time.tsx'
import { WorstProblem } from '../components/alerts/worst-problem.tsx'
import type { ClusterView } from '../live/cluster-view.ts'
import { isUnhealthy, type ShownService } from '../live/shown-service.ts'
import { isQuiet, type Problem, problemOfNode } from '../live/problems.ts'
import { useAlerts } from '../live/use-alerts.ts'
import { useDeployments } from '../live/use-deployments.ts'
import { useCluster } from '../live/use-live.ts'
import { useServices } from '../live/use-services.ts'
import { useIsStatusKnown, useProblems } from '../live/use-problems.ts'
import { FirstDeployHint } from '../components/deploy/first-deploy-hint.tsx'

/** Maximum number of rows per table. The Services and Nodes pages have the full lists. */
const ROWS_MAX = 12

/** The cluster's overview: the most important status as a headline, then its timeline, services and nodes. */
export function OverviewPage() {
  const view = useCluster((view) => view)
  const troubles = useProblems()
  const isKnown = useIsStatusKnown()
  const services = useServices()
  const recovered = useAlerts()?.alerts.filter((alert) => alert.is_cleared) ?? []
  const pending = usePending()
  const deployments = useDeployments().data ?? []
  if (!view.isLoaded) return <PageLoading />
  const members = view.nodes.filter(({ status }) => status !== 'left')
  const userServices = services.filter((service) => !service.isBuiltIn || isUnhealthy(service))
  const isBusy = deployments.some(({ rollout }) => rollout?.state === 'running')
  const timeline =
    troubles.length + recovered.length + pending.length > 0 || isBusy ? (
      <LastHour troubles={troubles} recovered={recovered} pending={pending} services={services} />
    ) : (
      <LastDay services={services} nodes={members} />
    )
  return (
    <>
      {troubles.length > 0 ? (
        <WorstProblem problems={troubles} />
      ) : !isKnown ? (
        <PageHeader
          title="Status unknown"
          tone="off"
          lead="Only the leading coordinator knows the state of the cluster, and this page has no connection to it."
        />
      ) : (
        <HealthyHeader services={services} nodes={members.length} />
      )}
      <div className="page">
        {timeline}
        <div className="split">
          <Section
            title="Services"
            actions={
              <Link className="link" to="/services">
                View all {services.filter(({ isBuiltIn }) => !isBuiltIn).length}
              </Link>
            }
          >
            <DataTable
              label="Services"
              className="table-overview"
              grouping={BY_PROJECT}
              rows={userServices.sort(busiestFirst).slice(0, ROWS_MAX)}
              keyOf={({ name }) => name}
              columns={[SERVICE_NAME, RUNNING, VERSION, callsColumn(view.callRates), FAILED, LATENCY]}
              empty={
                <Empty title="No services yet">
                  <FirstDeployHint />
                </Empty>
              }
            />
          </Section>
          <Section
            title="Nodes"
            actions={
              <Link className="link" to="/nodes">
                View all {members.length}
              </Link>
            }
          >
            <DataTable
              label="Nodes"
              rows={members
                .toSorted((a, b) => urgencyOf(b, troubles, view) - urgencyOf(a, troubles, view))
                .slice(0, ROWS_MAX)}
              keyOf={({ node_id }) => node_id}
              columns={nodeColumns(troubles, view.metrics)}
              empty={null}
            />
          </Section>
        </div>
        <Calls calls={view.calls} nodes={members.map(({ node_id }) => node_id)} />
      </div>
    </>
  )
}

const DAY_MS = 86_400_000

function HealthyHeader({ services, nodes }: { services: readonly ShownService[]; nodes: number }) {
  const alerts = useAlerts()
  const watchedSince = useCluster((view) => view.watchedSince)
  const nextFull = useCluster((view) => view.nextFullDisk)
  const now = useNow()
  // Resolved alerts are retained for one day.
  const resolved = alerts?.alerts
    .flatMap(({ resolved_at: at }) => at ?? [])
    .sort()
    .at(-1)
  const since = alerts ? (resolved ?? watchedSince) : undefined
  const quietMs = since === undefined ? 0 : now - toUnixMs(since)
  const userServices = services.filter(({ isBuiltIn }) => !isBuiltIn).length
  return (
    <PageHeader
      title="All systems operational"
      tone="ok"
      action={<NewDeployButton />}
      {...(quietMs > 60_000 && {
        since: quietMs >= DAY_MS ? 'no problems in the last 24 h' : `no problems for ${duration(quietMs)}`,
      })}
      lead={
        <>
          {formatCount(userServices, 'service')} on {formatCount(nodes, 'node')}.
          {nextFull && (
            <>
              {' '}
              The disk on{' '}
              <Link className="link" to="/nodes/$nodeId" params={{ nodeId: nextFull.node_id }}>
                {nextFull.node_id}
              </Link>{' '}
              will be full in about {longTime(toUnixMs(nextFull.full_at) - now)}.
            </>
          )}
        </>
      }
    />
  )
}

/** Formats a forecast with suitably low precision: `5 hours`, `9 days`, `7 weeks`. */
function longTime(ms: number): string {
  const days = ms / DAY_MS
  if (days < 2) return formatCount(Math.max(1, Math.round(days * 24)), 'hour')
  return days < 21 ? formatCount(Math.round(days), 'day') : formatCount(Math.round(days / 7), 'week')
}

/** Sorts unhealthy services first, then by call rate. */
function busiestFirst(a: ShownService, b: ShownService): number {
  const rank = (service: ShownService): number => (isUnhealthy(service) ? (service.tone === 'bad' ? 0 : 1) : 2)
  return rank(a) - rank(b) || (b.calls_per_s ?? 0) - (a.calls_per_s ?? 0) || (a.name < b.name ? -1 : 1)
}

function urgencyOf(
  { node_id: nodeId, status }: ApiLiveNode,
  troubles: readonly Problem[],
  { metrics }: ClusterView,
): number {
  const trouble = problemOfNode(troubles, nodeId)
  const rank = trouble && !isQuiet(trouble) ? (trouble.tone === 'bad' ? 2_000 : 1_000) : status === 'alive' ? 0 : 500
  return rank + (metrics[nodeId]?.cpu_percent ?? 0)
}

const FULL_PERCENT = 90

function nodeColumns(troubles: readonly Problem[], metrics: ClusterView['metrics']): Column<ApiLiveNode>[] {
  const meter = (
    title: string,
    of: (nodeId: string) => number | undefined,
    kind = 'num',
    warnsWhenFull = false,
  ): Column<ApiLiveNode> => ({
    title,
    kind,
    cell: ({ node_id: nodeId, status }) => {
      // Hide the metrics of a dead node, because they are stale.
      const value = status === 'dead' ? undefined : of(nodeId)
      if (value === undefined) return <span className="muted">–</span>
      const isWarning = warnsWhenFull && value >= FULL_PERCENT
      return (
        <>
          <Meter percent={value} isWarning={isWarning} />
          <span className={isWarning ? 'warn' : ''}>{percent(value)}</span>
        </>
      )
    },
  })
  return [
    {
      title: 'Node',
      kind: 'grow',
      cell: ({ node_id: nodeId, status }) => {
        const trouble = problemOfNode(troubles, nodeId)
        const tone = trouble && !isQuiet(trouble) ? trouble.tone : toneOf(status)
        return (
          <span className="state">
            <Mark tone={tone} />
            <Link to="/nodes/$nodeId" params={{ nodeId }} className="name">
              {nodeId}
            </Link>
            {status !== 'alive' && <span className="muted small">{status}</span>}
          </span>
        )
      },
    },
    meter('CPU', (nodeId) => metrics[nodeId]?.cpu_percent),
    meter('Memory', (nodeId) => metrics[nodeId]?.memory.percent),
    meter('Disk', (nodeId) => metrics[nodeId]?.disk?.percent, 'num wide', true),
  ]
}

import { Link } from '@tanstack/react-router'
import { PageHeader } from '../components/page-header.tsx'
import { Calls } from '../components/services/calls.tsx'
import { formatCount, duration, toUnixMs } from '../components/format.ts'
import { PageLoading } from '../components/loading.tsx'
import { NewDeployButton } from '../components/deploy/new-deploy-button.tsx'
import { LastDay, LastHour } from '../components/graphs/overview-lanes.tsx'
import { usePending } from '../components/nodes/pending.tsx'
import { NodesSection } from '../components/nodes/nodes-section.tsx'
import { ServicesSection } from '../components/services/services-section.tsx'
import { useNow } from '../components/time.tsx'
import { WorstProblem } from '../components/alerts/worst-problem.tsx'
import { isUnhealthy, type ShownService } from '../live/shown-service.ts'
import { useAlerts } from '../live/use-alerts.ts'
import { useDeployments } from '../live/use-deployments.ts'
import { useCluster } from '../live/use-live.ts'
import { useServices } from '../live/use-services.ts'
import { useIsStatusKnown, useProblems } from '../live/use-problems.ts'

/** The Nodes page has the full list. */
const NODES_MAX = 12

/** The cluster's overview: the most important status as a headline, then its timeline, services and nodes. */
export function OverviewPage() {
  const view = useCluster((view) => view)
  const troubles = useProblems()
  const isKnown = useIsStatusKnown()
  const services = useServices()
  const past = useAlerts()?.past_problems ?? []
  const pending = usePending()
  const deployments = useDeployments().data ?? []
  if (!view.isLoaded) return <PageLoading />
  const members = view.nodes.filter(({ status }) => status !== 'left')
  const userServices = services.filter((service) => service.origin !== 'builtin' || isUnhealthy(service))
  const isBusy = deployments.some(({ rollout }) => rollout?.state === 'running')
  const timeline =
    troubles.length + pending.length > 0 || isBusy ? (
      <LastHour troubles={troubles} past={past} pending={pending} services={services} />
    ) : (
      <LastDay past={past} services={services} nodes={members} />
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
          <ServicesSection title="Services" services={userServices} />
          <NodesSection rowsMax={NODES_MAX} />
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
  // Nothing is known about the time before the coordinator started.
  const times = alerts ? [alerts.past_problems?.[0]?.until, watchedSince].flatMap((time) => time ?? []) : []
  const quietMs = times.length === 0 ? 0 : now - Math.max(...times.map((time) => toUnixMs(time)))
  const userServices = services.filter(({ origin }) => origin !== 'builtin').length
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

import type { ApiResult, ApiDeploymentStatus } from '../../../api/types.ts'
import type { Session } from '../../../client/session/connect.ts'

export type ClusterState = Pick<ApiResult<'GET /api/deployments'>, 'deployments'> &
  Pick<ApiResult<'GET /cluster/nodes'>, 'nodes'> &
  Pick<ApiResult<'GET /api/gateways'>, 'gateways'> & { control: ApiResult<'GET /api/coordinators'> }

type CopiesProblem = NonNullable<NonNullable<ApiDeploymentStatus['replication']>['problem']>

export async function readState(session: Pick<Session, 'call'>): Promise<ClusterState> {
  // The first request moves the session to the leader, which alone knows the drains.
  const { deployments } = await session.call('GET /api/deployments')
  const { nodes } = await session.call('GET /cluster/nodes')
  const { gateways } = await session.call('GET /api/gateways')
  return { deployments, nodes, gateways, control: await session.call('GET /api/coordinators') }
}

/** Says why the cluster cannot spare a machine now. Services and gateways only have to be as healthy as they were before. */
export function obstaclesIn(now: ClusterState, before: ClusterState): string[] {
  const { leader, coordinators, failures_tolerated: tolerated } = now.control
  const isControlWeak =
    leader === null ||
    tolerated < Math.max(before.control.failures_tolerated, coordinators.length >= 3 ? 1 : 0) ||
    coordinators.some(({ state }) => state === 'unreachable' || state === 'joining')
  const healthyBefore = new Map(before.deployments.map(({ deployment, healthy }) => [deployment.service, healthy]))
  return [
    ...now.nodes.flatMap(({ node_id: id, status, drain }) =>
      status === 'alive' || drain !== undefined ? [] : `${id} is not online. See: p2p why ${id}`,
    ),
    ...(isControlWeak ? ['Not all coordinators are healthy. See: p2p coordinators'] : []),
    ...now.gateways.flatMap(({ node_id: id, state, plan_state: plan }) =>
      (state !== 'running' || plan === 'pending') && runningGateways(before).includes(id)
        ? `The gateway on ${id} is not ready. See: p2p gateways`
        : [],
    ),
    ...now.deployments.flatMap(
      ({
        deployment: { service, is_stopped: isStopped },
        job,
        healthy,
        wanted,
        rollout,
        move,
        replication,
        bucket,
      }) => {
        if (bucket?.problem && bucket.problem.kind !== 'full') return copiesText(service, bucket.problem)
        if (replication?.problem && !isHarmless(replication.problem)) return copiesText(service, replication.problem)
        if (move) return `${service} is being moved. Wait for that: p2p operations`
        if (rollout?.state === 'running') return `${service} is rolling out. Wait for that: p2p services ${service}`
        const needed = job || isStopped ? 0 : Math.min(wanted, healthyBefore.get(service) ?? 0)
        return healthy < needed
          ? `${service} has ${healthy} of ${wanted} healthy instances. See: p2p why ${service}`
          : []
      },
    ),
  ]
}

/** Finds a full disk under a database, which no waiting cures. */
export function lastingObstacle({ deployments }: ClusterState): string | undefined {
  return deployments.flatMap(({ deployment, replication }) =>
    replication?.problem?.cause === 'disk' ? copiesText(deployment.service, replication.problem) : [],
  )[0]
}

/** Lists the databases that a failure would harm, although a reboot does not. */
export function copyWarnings({ deployments }: ClusterState): string[] {
  return deployments.flatMap(({ deployment, replication }) =>
    replication?.problem && isHarmless(replication.problem) ? copiesText(deployment.service, replication.problem) : [],
  )
}

/** A switchover needs no clone, and loses no commit with any setting. */
function isHarmless({ cause }: CopiesProblem): boolean {
  return cause === 'memory' || cause === 'room' || cause === 'settings'
}

function copiesText(service: string, { text, remedy }: Pick<CopiesProblem, 'text' | 'remedy'>): string {
  return `${service} tolerates no failure. ${text}. ${remedy}`
}

export function runningGateways({ gateways }: ClusterState): string[] {
  return gateways.flatMap(({ node_id: id, state }) => (state === 'running' ? id : []))
}

/** Lists the services whose only healthy instances are on a node. */
export function onlyOn({ deployments }: ClusterState, nodeId: string): string[] {
  return deployments.flatMap(({ deployment, job, instances }) => {
    if (deployment.database?.copies) return []
    const healthy = instances.filter(({ state, health }) => state === 'running' && health === 'healthy')
    return !job && healthy.length > 0 && healthy.every(({ node_id: id }) => id === nodeId) ? deployment.service : []
  })
}

/** Names a job, backup or restore that a reboot of the node would interrupt. */
export async function workOn(session: Pick<Session, 'call'>, nodeId: string): Promise<string | undefined> {
  const { deployments } = await session.call('GET /api/deployments')
  const job = deployments.find((one) => one.job?.runs.some((run) => run.node_id === nodeId && run.state === 'running'))
  if (job) return `The job ${job.deployment.service} is running`
  const busy = (await session.call('GET /api/backups')).directories.find(
    ({ node_id: id, settings, operations }) =>
      (id === nodeId || settings?.to === `node:${nodeId}`) && operations.some(({ state }) => state === 'running'),
  )
  return busy && `A backup of ${busy.name} is being made, tested or restored`
}

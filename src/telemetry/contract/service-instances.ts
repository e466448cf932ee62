import { isOnline, type MemberStatus, type ServiceRecord } from '../../base/cluster/member.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { ClusterInstance, ClusterServiceState } from './cluster-service.ts'
import type { NodeService } from './dashboard-schemas.ts'

/** What is known about one service on one node. */
export interface ServiceOnNode {
  nodeId: string
  nodeStatus: MemberStatus
  /** Its entry in the node's gossip record, which changes within a second and outlasts the node. */
  record: Pick<ServiceRecord, 'name' | 'version' | 'description' | 'health' | 'isStopped' | 'isDeployed'>
  /** From the node's last metrics report, which may be a few seconds older than the record. */
  report?: Pick<NodeService, 'status' | 'restarts' | 'reason' | 'next_start'> | undefined
}

type Origin = ClusterServiceState['origin']
type State = ClusterInstance['state']
type Instance = Omit<ClusterInstance, 'actions'>

const ACTIONS: Readonly<Record<State, ClusterInstance['actions']>> = {
  starting: ['restart', 'stop'],
  healthy: ['restart', 'stop'],
  failing: ['restart', 'stop'],
  restarting: ['restart', 'stop'],
  failed: ['restart', 'stop'],
  stopping: [],
  stopped: ['start'],
  lost: [],
}

/** Lists the instances of a service that has no deployment. Each node that has the service has one. */
export function localInstances(origin: Origin, places: readonly ServiceOnNode[]): ClusterInstance[] {
  return places.flatMap((place): ClusterInstance | [] => {
    const { nodeId, nodeStatus, record } = place
    if (isOnline({ status: nodeStatus })) {
      const instance = recordedInstance(place)
      return { ...instance, actions: origin === 'builtin' ? [] : ACTIONS[instance.state] }
    }

    // An offline node still lists a deployed service that has been removed since.
    if (record.isDeployed) return []
    if (nodeStatus === 'dead') return lostInstance(place)
    if (origin === 'builtin') return []
    return { ...recordedInstance(place), state: 'stopped', reason: `${nodeId} was shut down`, actions: [] }
  })
}

/** Lists the instances that the nodes have reported to the orchestrator, and those that only gossip knows: lost, stopped or standby. */
export function deployedInstances(status: DeploymentStatus, places: readonly ServiceOnNode[]): ClusterInstance[] {
  const { deployment, instances, job, hold, replication } = status
  // The coordinator decides when these run, so a start on one node would not last.
  const isControllable = !deployment.isStopped && !hold && !job
  const withActions = (instance: Instance): ClusterInstance => ({
    ...instance,
    actions: isControllable ? ACTIONS[instance.state] : [],
  })

  const placeOf = new Map(places.map((place) => [place.nodeId, place]))
  const reported = instances.map(({ nodeId, state, health, ...facts }): Instance => {
    const nextStart = state === 'backoff' ? placeOf.get(nodeId)?.report?.next_start : undefined
    const shown = state === 'running' ? health : state === 'backoff' ? 'restarting' : state
    return { node_id: nodeId, ...facts, state: shown as State, ...(nextStart && { next_start: nextStart }) }
  })

  const reporting = new Set(instances.map(({ nodeId }) => nodeId))
  const others = places.filter(({ nodeId }) => !reporting.has(nodeId))
  const lost = others.filter(
    ({ nodeStatus, record }) => nodeStatus === 'dead' && !(job && record.health === 'stopping'),
  )
  const recorded = others.flatMap((place): Instance | [] => {
    if (!isOnline({ status: place.nodeStatus })) return []

    const isStandby = replication?.copies.some(({ nodeId, role }) => nodeId === place.nodeId && role === 'standby')
    if (isStandby) return { ...recordedInstance(place), is_standby: true }
    return isControllable && place.record.isStopped ? recordedInstance(place) : []
  })
  return [...lost.map(lostInstance), ...[...recorded, ...reported].map(withActions)]
}

function lostInstance({ nodeId, record, report }: ServiceOnNode): ClusterInstance {
  return {
    node_id: nodeId,
    version: record.version,
    state: 'lost',
    restarts: report?.restarts ?? 0,
    reason: `${nodeId} is not responding`,
    actions: [],
  }
}

function recordedInstance(place: ServiceOnNode): Instance {
  const { restarts = 0, reason, next_start: nextStart } = place.report ?? {}
  const state = recordedState(place)
  return {
    node_id: place.nodeId,
    version: place.record.version,
    state,
    restarts,
    ...(state !== 'healthy' && state !== 'stopped' && reason !== undefined && { reason }),
    ...(state === 'restarting' && { next_start: nextStart }),
  }
}

/** The record decides, and the report only refines it. */
function recordedState({ record: { health, isStopped }, report }: ServiceOnNode): State {
  // A node of 3.20 says only in its report that a service has stopped.
  if (health === 'stopping') return isStopped || report?.status === 'stopped' ? 'stopped' : 'stopping'
  if (health !== 'failing' || report?.status !== 'error') return health
  return report.next_start === undefined ? 'failed' : 'restarting'
}

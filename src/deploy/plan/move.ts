import type { NodeId } from '../../base/cluster/identity.ts'
import type { DataMove, Deployment } from '../contract/deployment.ts'
import { lostData } from './data-problem.ts'
import { isJobRunning } from './job.ts'
import { NodeCapacity } from './node-capacity.ts'
import { isPreview, outdatedRemedy, outdatedText, type PlanNode } from './plan-node.ts'
import { deploymentOf, type ServicePlan } from './service-plan.ts'

/** Returns a clone of the plan without the move and its progress fields. */
export function withoutMove(plan: ServicePlan): ServicePlan {
  const {
    move: _move,
    movedForMs: _ms,
    moveWatch: _watch,
    hasRunAfterMove: _hasRun,
    hasMovedLabel: _label,
    ...rest
  } = plan
  return rest
}

type Route = Pick<DataMove, 'from' | 'to'>

/**
 * Starts moving the service between nodes. If its `node` label names the source, the label moves with it.
 * @param move if absent, the service starts without its data, possibly on the same node
 */
export function beginMove(plan: ServicePlan, route: Route, move?: DataMove): ServicePlan {
  const moved = withPlacesMoved(plan, route, move)
  // Even a stopped service must remember where its volumes are created anew.
  if (!moved.data && plan.data && deploymentOf(plan).volumes) moved.data = [{ nodeId: route.to, instances: 1 }]
  if (deploymentOf(plan).placement.labels['node'] !== route.from) return moved
  return { ...withLabelMoved(moved, route), ...(move && { hasMovedLabel: true }) }
}

/** Whether the service's data directory on a node is in use, even if the service is stopped. */
export function usesDataOn({ nodes, data = [] }: ServicePlan, nodeId: NodeId): boolean {
  return [...nodes, ...data].some((place) => place.nodeId === nodeId)
}

function withLabelMoved(plan: ServicePlan, route: Route): ServicePlan {
  return { ...plan, deployments: plan.deployments.map((deployment) => relabel(deployment, route)) }
}

function relabel(deployment: Deployment, { from, to }: Route): Deployment {
  const { placement } = deployment
  if (placement.labels['node'] !== from) return deployment
  return { ...deployment, placement: { ...placement, labels: { ...placement.labels, node: to } } }
}

/** A database that continues with other data gets new standbys. */
function withPlacesMoved(plan: ServicePlan, { from, to }: Route, move?: DataMove): ServicePlan {
  const { data = [], lastMove: _, replication: _replication, ...rest } = withoutMove(plan)
  const elsewhere = data.filter(({ nodeId }) => nodeId !== from)
  const moved = data.filter(({ nodeId }) => nodeId === from).map(({ instances }) => ({ nodeId: to, instances }))
  const nodes = plan.nodes.map((node) => (node.nodeId === from ? { ...node, nodeId: to } : node))
  const next = move ? [...elsewhere, ...moved] : elsewhere
  return {
    ...rest,
    nodes: nodes.sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1)),
    ...(next.length > 0 && { data: next }),
    ...(move && { move }),
  }
}

/** Cancels a move that is still copying data. */
export function cancelMove(plan: ServicePlan, move: DataMove, reason: string): ServicePlan {
  const { id, from, to } = move
  const notes = [`The service has already run on ${to}. Anything it wrote remains in its data directory on ${to}`]
  const back = { from: to, to: from }
  return {
    ...withPlacesMoved(plan.hasMovedLabel ? withLabelMoved(plan, back) : plan, back, { ...move, state: 'cancelled' }),
    lastMove: { id, from, to, failure: reason, ...(plan.hasRunAfterMove && { notes }) },
  }
}

export interface MoveCheck {
  plan: ServicePlan
  from: NodeId
  to: NodeId
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  withoutData: boolean
  /** Whether the service moves as a member of a group, which also takes its jobs and stopped services along. */
  isInGroup?: boolean
}

/** Returns a human-readable reason why a service cannot move between two nodes, or undefined if it can. */
export function moveRefusal(check: MoveCheck): string | undefined {
  const { plan, from, to, nodes, withoutData, isInGroup } = check
  const source: MoveSource = {
    status: nodes.find(({ nodeId }) => nodeId === from)?.status,
    hasLostData: plan.data?.some((place) => place.nodeId === from && place.isLost) ?? false,
  }

  const refusal = immovableRefusal(check) ?? busyRefusal(check, source) ?? sourceRefusal(check, source)
  if (refusal !== undefined) return refusal

  // After the service or its group has lost data, a move to the same node starts it there empty. That node only has to
  // be up. Any other move to the same node is refused below.
  const startsEmptyInPlace = from === to && (source.hasLostData || (isInGroup && withoutData))
  if (startsEmptyInPlace) return source.status === 'alive' ? undefined : `${to} is not responding`

  return targetRefusal(check)
}

/** The node that a service would leave. */
interface MoveSource {
  /** Undefined if the cluster does not know the node. */
  status: PlanNode['status'] | undefined
  hasLostData: boolean
}

/**
 * Jobs and services that run on every node move only with their group, the services that share their volumes. A
 * running job cannot take its data along.
 */
function immovableRefusal({ plan, withoutData, isInGroup }: MoveCheck): string | undefined {
  if (plan.job && !isInGroup) return 'jobs are not tied to a node; they run wherever there is capacity'
  if (plan.job && isJobRunning(plan.job) && !withoutData) return 'the job is running. Wait for it to finish'
  if (deploymentOf(plan).count === 'every' && !isInGroup) return 'it runs on every node'
  return undefined
}

/** Checks for a rollout or an earlier move that has to finish first. */
function busyRefusal({ plan, withoutData }: MoveCheck, source: MoveSource): string | undefined {
  const { service, rollout, move } = plan

  // A rollout that waits for lost data would never finish.
  const isRescue = withoutData && (source.hasLostData || source.status !== 'alive')
  if (rollout.state === 'running' && !isRescue) return 'a rollout is in progress. Wait for it to finish'

  if (move?.state === 'copying') {
    return `it is already moving to ${move.to}. Wait for the move to finish, or cancel it with p2p move ${service} ${move.from}`
  }
  // The source node may not have put the staged data back yet.
  if (move?.state === 'cancelled' && !withoutData) {
    return `its last move is still being rolled back to ${move.from}. Try again when p2p services ${service} shows no move`
  }
  return undefined
}

/** Checks that the service is on the source node, and that this node can send the data if it is needed. */
function sourceRefusal({ plan, from, withoutData, isInGroup }: MoveCheck, source: MoveSource): string | undefined {
  const places = [...plan.nodes, ...(plan.data ?? [])].map(({ nodeId }) => nodeId)
  const isUnplacedGroupMember = isInGroup && places.length === 0
  if (!places.includes(from) && !isUnplacedGroupMember)
    return `it is not on ${from} (current nodes: ${[...new Set(places)].join(', ') || 'none'})`

  if (withoutData) return undefined

  if (source.status === 'suspect') return `${from} has its data but is not responding. Try again in a few seconds`
  if (source.status !== 'alive')
    return `${from} has its data but is not responding. Start ${from} again, or use --without-data to start without the data`
  if (source.hasLostData) {
    const { text, remedy } = lostData(plan.service, from)
    return `${text}: ${remedy}`
  }
  return undefined
}

/** Checks that the target node is available and can run the service. */
function targetRefusal({ plan, from, to, plans, nodes }: MoveCheck): string | undefined {
  if (usesDataOn(plan, to)) return `it already runs on ${to}`

  const node = nodes.find(({ nodeId }) => nodeId === to)
  if (!node) return `unknown node ${to}. Known nodes: ${nodes.map(({ nodeId }) => nodeId).join(', ')}`
  if (node.status !== 'alive') return `${to} is not responding`
  if (node.isDraining) return `${to} is being drained. Run p2p undrain ${to}`

  const deployment = relabel(deploymentOf(plan), { from, to })
  const tooOld = outdatedText(node, deployment)
  if (tooOld !== undefined) return `${tooOld}. ${outdatedRemedy([node], deployment)}`

  const capacity = remainingCapacity(node, plans, deployment)
  const missing = capacity.missingLabels(deployment.placement.labels).join(', ')
  if (missing !== '') return `${to} lacks the required label ${missing}`

  const taken = capacity.takenPort(deployment)
  if (taken) return `port ${taken.port} on ${to} is in use by ${taken.service ?? 'the node itself'}`
  if (!capacity.fits(deployment)) return `${to} lacks ${capacity.lack(deployment).join(' and ')}`
  return undefined
}

/** Returns the capacity that a node has left for a deployment. Previews count only against other previews. */
function remainingCapacity(node: PlanNode, plans: readonly ServicePlan[], deployment: Deployment): NodeCapacity {
  const capacity = new NodeCapacity(node)
  for (const plan of plans) {
    const other = deploymentOf(plan)
    if (isPreview(other) && !isPreview(deployment)) continue

    const instances = plan.nodes.find(({ nodeId }) => nodeId === node.nodeId)?.instances ?? 0
    for (let i = 0; i < instances; i++) capacity.take(other)
  }
  return capacity
}

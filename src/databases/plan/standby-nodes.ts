import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import { NodeCapacity } from '../../deploy/plan/node-capacity.ts'
import { isEligible, isPreview, lacksEngine, type PlanNode } from '../../deploy/plan/plan-node.ts'
import { deploymentOf, runningStandbys, type ServicePlan } from '../../deploy/plan/service-plan.ts'

/** An empty database with its log takes about half of this. */
const EMPTY_COPY_BYTES = 256 * 2 ** 20
/** A copy also needs room for its log, and for what is written while it is filled. */
const COPY_GROWTH = 1.5

export type CopyNeeds = Pick<Deployment, 'service' | 'placement' | 'reserve' | 'requires' | 'ports'>

/**
 * Lists the nodes that could take another copy of a database, best first.
 * @param taken the nodes that have one, beginning with the primary's
 */
export function standbyNodes(
  deployment: CopyNeeds,
  taken: readonly NodeId[],
  { nodes, plans }: { nodes: readonly PlanNode[]; plans: readonly ServicePlan[] },
): NodeId[] {
  const capacities = new Map(nodes.map((node) => [node.nodeId, new NodeCapacity(node)]))
  for (const plan of plans.filter((each) => !isPreview(deploymentOf(each))))
    for (const { nodeId, instances } of [...plan.nodes, ...runningStandbys(plan)])
      for (let i = 0; i < instances; i++) capacities.get(nodeId)?.take(deploymentOf(plan))
  // The files of a database depend on the processor.
  const platform = capacities.get(taken[0] ?? '')?.node.platform
  const zoneOf = (capacity: NodeCapacity | undefined): string | undefined =>
    capacity?.label(deployment.placement.spreadBy ?? 'node')
  const neighbours = (capacity: NodeCapacity): number =>
    taken.filter((nodeId) => zoneOf(capacities.get(nodeId)) === zoneOf(capacity)).length
  return [...capacities.values()]
    .filter(({ node }) => node.status === 'alive' && !taken.includes(node.nodeId) && node.platform === platform)
    .filter((each) => isEligible(each.node, deployment) && !lacksEngine(each.node, deployment) && each.fits(deployment))
    .sort(
      (a, b) =>
        Number(hasDiskFor(b.node)) - Number(hasDiskFor(a.node)) || neighbours(a) - neighbours(b) || a.load - b.load,
    )
    .map(({ node }) => node.nodeId)
}

/** Returns the free disk space that a new copy of some data needs. */
export function diskForCopy(dataBytes = 0): number {
  return EMPTY_COPY_BYTES + COPY_GROWTH * dataBytes
}

/** A node that has not reported its disk gets the benefit of the doubt. */
export function hasDiskFor({ freeDiskBytes = Infinity }: PlanNode, dataBytes?: number): boolean {
  return freeDiskBytes >= diskForCopy(dataBytes)
}

export function onlyCoordinator(nodes: readonly PlanNode[]): NodeId | undefined {
  const [first, other] = nodes.filter(({ role }) => role === 'coordinator')
  return other ? undefined : first?.nodeId
}

/** Says why the copy on a node should not be the primary. */
export function primaryObstacle(
  nodeId: NodeId,
  deployment: Deployment,
  nodes: readonly PlanNode[],
): string | undefined {
  const node = nodes.find((each) => each.nodeId === nodeId)
  if (!node || !isOnline(node)) return `${nodeId} is offline`
  if (!isEligible(node, deployment)) return `${nodeId} ${node.isDraining ? 'is drained' : 'lacks its labels'}`
  return onlyCoordinator(nodes) === nodeId
    ? `${nodeId} is the only coordinator, so nothing could fail over from there`
    : undefined
}

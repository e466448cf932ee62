import type { NodeId } from '../../base/cluster/identity.ts'
import { lacksEngine, outdatedText, type PlanNode, isEligible } from './plan-node.ts'
import { deploymentOf, type ServicePlan } from './service-plan.ts'

/**
 * Chooses the node on which to run a command for a stopped service. Prefers the node that has the service's data, then the node where the
 * service last ran, then any eligible node.
 */
export function commandNode(
  plan: ServicePlan,
  nodes: readonly PlanNode[],
  requested: NodeId | undefined,
): { nodeId: NodeId } | { refusal: string } {
  const alive = nodes.filter(({ status }) => status === 'alive')
  const isAlive = (id: NodeId): boolean => alive.some(({ nodeId }) => nodeId === id)
  const withData = (plan.data ?? []).map(({ nodeId }) => nodeId)
  const used = [...(plan.job?.ended ?? []), ...plan.nodes].map(({ nodeId }) => nodeId)
  const suitable = alive.filter((node) => isEligible(node, deploymentOf(plan))).map(({ nodeId }) => nodeId)
  const choices = withData.length > 0 ? withData : [...used.filter(isAlive), ...suitable]
  if (requested === undefined && withData.length > 1) {
    return { refusal: `it has data on ${withData.join(', ')}. Choose one with --node` }
  }
  const hasEngine = (id: NodeId): boolean =>
    !alive.some((node) => node.nodeId === id && lacksEngine(node, deploymentOf(plan)))
  const nodeId = requested ?? choices.find(hasEngine) ?? choices[0]
  if (nodeId === undefined) return { refusal: 'no available node matches its placement labels' }
  if (!choices.includes(nodeId) && !used.includes(nodeId)) {
    const why = withData.length > 0 ? `its data is on ${withData.join(', ')}, not` : 'it cannot run'
    return { refusal: `${why} on ${nodeId}. Omit --node` }
  }
  return isAlive(nodeId) ? { nodeId } : { refusal: `${nodeId}, which has its data, is not responding. Start that node` }
}

/**
 * Chooses the node for a release command: one with the service's data, or else one that will run the new version.
 * @param targets the nodes on which the new version is placed
 */
export function releaseCommandNode(
  plan: ServicePlan,
  targets: readonly NodeId[],
  nodes: readonly PlanNode[],
): { nodeId: NodeId } | { reason: string } {
  if (plan.move?.state === 'copying') return { reason: 'the service is being moved' }
  const deployment = deploymentOf(plan)
  const capableNodes = nodes.filter((node) => node.status === 'alive' && outdatedText(node, deployment) === undefined)
  const { data = [] } = plan
  const withData = data.filter(({ isLost }) => !isLost).map(({ nodeId }) => nodeId)
  const suitable = capableNodes.filter((node) => isEligible(node, deployment)).map(({ nodeId }) => nodeId)
  const choices = data.length > 0 ? withData : targets.length > 0 ? targets : suitable
  const capable = choices.flatMap((id) => capableNodes.find((node) => node.nodeId === id) ?? [])
  const nodeId = capable.find((node) => !lacksEngine(node, deployment))?.nodeId
  if (nodeId !== undefined) return { nodeId }
  if (capable[0]) return { reason: `the container engine of ${capable[0].nodeId} is down` }
  const places = data.map((place) => place.nodeId).join(', ')
  return { reason: data.length > 0 ? `the data on ${places} is unavailable` : 'no node is available' }
}

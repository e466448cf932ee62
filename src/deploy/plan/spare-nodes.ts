import type { NodeId } from '../../base/cluster/identity.ts'
import type { Deployment } from '../contract/deployment.ts'
import { isEligible, isGone, isPreview, type PlanNode, type SpareNodes } from './plan-node.ts'
import { tieBreak } from './ranked-queue.ts'
import { deploymentOf, lastGood, type ServicePlan } from './service-plan.ts'
import { usedServices } from './uses.ts'

const SPARES_MAX = 2

/** @param isStatelessSite whether a version has hosts and no data, and already runs twice during each update */
export function spareNodes(
  plans: readonly ServicePlan[],
  nodes: readonly PlanNode[],
  isStatelessSite: (deployment: Deployment) => boolean,
): SpareNodes {
  const replications = new Map(plans.map(({ service, replication }) => [service, replication]))
  const copyNodesOf = (service: string): NodeId[] => {
    const replication = replications.get(service)
    return replication ? [replication.primary, ...replication.standbys].map(({ nodeId }) => nodeId) : []
  }
  const isReplaceable = (deployment: Deployment): boolean => isLoneInstance(deployment) && isStatelessSite(deployment)

  const spares = new Map<string, NodeId[]>()
  for (const plan of plans) {
    const running = lastGood(plan)
    if (!running || plan.data || ![...new Set([running, deploymentOf(plan)])].every(isReplaceable)) continue

    const home = plan.nodes.find(({ instances, temporary = 0 }) => instances > temporary)?.nodeId
    const others = nodes.filter((node) => node.nodeId !== home && !isGone(node))
    spares.set(plan.service, chooseSpares(running, others, usedServices(running).flatMap(copyNodesOf)))
  }
  return spares
}

function isLoneInstance(deployment: Deployment): boolean {
  const { count, job, network, volumes } = deployment
  return count === 1 && !job && network === undefined && !volumes && !isPreview(deployment)
}

/** @param copyNodes the nodes with a copy of a database that the service uses */
function chooseSpares(deployment: Deployment, nodes: readonly PlanNode[], copyNodes: readonly NodeId[]): NodeId[] {
  // Either standby may become the primary, and the replacement should run beside it.
  const besideCopies = nodes.filter((node) => copyNodes.includes(node.nodeId) && isEligible(node, deployment))
  if (besideCopies.length > 0) return besideCopies.slice(0, SPARES_MAX).map(({ nodeId }) => nodeId)

  // Unlike the load, a hash gives the same node in every pass, so the bundle is fetched only once.
  let best: { nodeId: NodeId; hash: number } | undefined
  for (const node of nodes) {
    const hash = tieBreak(deployment.service, node.nodeId)
    if (hash < (best?.hash ?? Infinity) && isEligible(node, deployment)) best = { nodeId: node.nodeId, hash }
  }
  return best ? [best.nodeId] : []
}

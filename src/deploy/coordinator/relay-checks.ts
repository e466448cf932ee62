import type { NodeId } from '../../base/cluster/identity.ts'
import { nodeList, onlyRelay } from '../../base/cluster/peer-paths.ts'
import type { Deployment } from '../contract/deployment.ts'
import { deploymentOf, needsWitnesses, type PlanNode, type ServicePlan, usedServices } from '../plan/index.ts'

const REMEDY = 'To avoid this, open the port of another node, so that it can relay too'

interface Change {
  deployment: Deployment
  /** The nodes that will run the service. */
  placed: readonly NodeId[]
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
}

/** Warns if a singleton or a `uses` entry would stop working while one relay is down. That relay is usually the coordinator. */
export function relayWarnings(change: Change): string[] {
  const { deployment, placed, plans } = change
  if (!change.nodes.some(({ paths }) => paths?.some(({ relay }) => relay !== undefined))) return []
  const alive = { ...change, nodes: change.nodes.filter(({ status }) => status === 'alive') }
  const nodesOf = (plan: ServicePlan | undefined): NodeId[] => plan?.nodes.map(({ nodeId }) => nodeId) ?? []
  const others = plans.filter(({ service }) => service !== deployment.service)
  const { service } = deployment
  return [
    ...(deployment.isSingleton ? placed.flatMap((holder) => singletonWarning(holder, alive)) : []),
    ...[...new Set(usedServices(deployment))].flatMap((used) =>
      useWarning([service, placed], [used, nodesOf(others.find((plan) => plan.service === used))], alive.nodes),
    ),
    ...others
      .filter((plan) => usedServices(deploymentOf(plan)).includes(service))
      .flatMap((plan) => useWarning([plan.service, nodesOf(plan)], [service, placed], alive.nodes)),
  ]
}

type Placed = [service: string, nodeIds: readonly NodeId[]]

function useWarning([user, from]: Placed, [used, to]: Placed, nodes: readonly PlanNode[]): string[] {
  const relayOf = (nodeId: NodeId): NodeId | undefined => {
    const [first] = to
    const relay = first === undefined ? undefined : onlyRelay(nodes, nodeId, first)
    return relay !== undefined && to.every((other) => onlyRelay(nodes, nodeId, other) === relay) ? relay : undefined
  }
  return [...Map.groupBy(from, relayOf)].flatMap(([relay, nodeIds]) =>
    relay === undefined
      ? []
      : `${user} on ${nodeList(nodeIds)} cannot reach ${used} while ${relay} is down, because ${relay} is the only relay between their nodes. ${REMEDY}`,
  )
}

function singletonWarning(holder: NodeId, { deployment, plans, nodes }: Change): string[] {
  const data = plans.find(({ service }) => service === deployment.service)?.data
  if (!needsWitnesses(deployment, data, holder, nodes)) return []
  const others = nodes.filter(({ nodeId }) => nodeId !== holder)
  // A renewal needs half of the witnesses. The relay takes itself and the nodes behind it away.
  return [...Map.groupBy(others, ({ nodeId }) => onlyRelay(nodes, holder, nodeId))].flatMap(([relay, behind]) =>
    relay === undefined || behind.length + 1 <= others.length / 2
      ? []
      : `This singleton stops on ${holder} while ${relay} is down, because ${relay} is the only relay to the other witnesses of its lease. ${REMEDY}`,
  )
}

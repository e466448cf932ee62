import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { LimitUse } from '../../base/cluster/limit-use.ts'
import type { ProjectMembers } from '../../base/services/project-index.ts'
import { deploymentOf, isEligible, place, type PlanNode, type ServicePlan } from '../plan/index.ts'
import { PlanRoom } from '../plan/plan-room.ts'
import { placeableDeployment, placedInstances } from '../plan/service-plan.ts'
import type { DesiredState } from './desired-state.ts'
import type { Reconciler } from './reconciler.ts'
import { isPlacedAlike } from '../plan/placement-cache.ts'

interface PlanSizeNeeds {
  state: Pick<DesiredState, 'plan' | 'plans'>
  reconciler: Pick<Reconciler, 'planNodes'>
  members?: ProjectMembers | undefined
}

/** Refuses the commands that would take a node over its limits. The planner keeps failovers within them. */
export class PlanSizeLimit {
  readonly #needs: PlanSizeNeeds

  constructor(needs: PlanSizeNeeds) {
    this.#needs = needs
  }

  limitUses(): LimitUse[] {
    const rooms = roomsOf(this.#needs.state.plans(), this.#needs.reconciler.planNodes())
    return [...rooms.values()].flatMap((room) => room.limitUses())
  }

  /**
   * Checks that the nodes have room if this plan replaces the service's current plan.
   * @param plans all services before the change
   * @throws {DeployError} P2P_DEPLOY_REFUSED
   */
  checkChange(plan: ServicePlan, refusal: string, plans = this.#needs.state.plans()): void {
    const { state, reconciler, members } = this.#needs
    const next = deploymentOf(plan)
    const current = state.plan(plan.service)
    if (current && isPlacedAlike(deploymentOf(current), next)) return

    const nodes = reconciler.planNodes()
    const rooms = roomsOf(plans, nodes)
    // Placement takes time, and is irrelevant if every node has room.
    if (rooms.values().every((room) => room.refusalOf(next, members) === undefined)) return

    const after = [...plans.filter(({ service }) => service !== plan.service), plan]
    for (const nodeId of wantedNodes(after, nodes)(plan))
      refuseIf(rooms.get(nodeId)?.refusalOf(next, members), refusal, nodeId)
  }

  /** Checks that the other nodes have room for the services of a drained node. @throws {DeployError} P2P_DEPLOY_REFUSED */
  checkDrain(drained: NodeId): void {
    const { state, reconciler } = this.#needs
    const nodes = reconciler.planNodes().map((node) => (node.nodeId === drained ? { ...node, isDraining: true } : node))
    const rooms = roomsOf(state.plans(), nodes)
    const nodesOf = wantedNodes(state.plans(), nodes)

    for (const plan of state.plans().filter((each) => each.nodes.some(({ nodeId }) => nodeId === drained))) {
      // A drain is an admin's decision, so the shares of projects do not apply.
      const { project: _project, ...deployment } = deploymentOf(plan)
      for (const nodeId of nodesOf(plan)) {
        refuseIf(rooms.get(nodeId)?.refusalOf(deployment, undefined), `Node ${drained} is not drained`, nodeId)
        rooms.get(nodeId)?.add(deployment)
      }
    }
  }
}

function roomsOf(plans: readonly ServicePlan[], nodes: readonly PlanNode[]): Map<NodeId, PlanRoom> {
  const rooms = new Map(nodes.map((node) => [node.nodeId, new PlanRoom(node)]))
  for (const plan of plans) {
    for (const { nodeId } of placedInstances([plan])) rooms.get(nodeId)?.add(deploymentOf(plan))
  }
  return rooms
}

/** Returns a function that lists where a service would run. If instances found no place, it lists every candidate. */
function wantedNodes(plans: readonly ServicePlan[], nodes: readonly PlanNode[]): (plan: ServicePlan) => NodeId[] {
  const { services } = place({ deployments: plans.map(placeableDeployment), nodes, placed: placedInstances(plans) })

  return (plan) => {
    const { nodes: counts = new Map<NodeId, number>(), wanted = 0 } = services[plans.indexOf(plan)] ?? {}
    const standbys = plan.replication?.standbys.map(({ nodeId }) => nodeId) ?? []
    if (counts.values().reduce((sum, count) => sum + count, 0) >= wanted) return [...counts.keys(), ...standbys]

    const candidates = nodes.filter((node) => node.status === 'alive' && isEligible(node, deploymentOf(plan)))
    return candidates.map(({ nodeId }) => nodeId)
  }
}

function refuseIf(reason: string | undefined, refusal: string, nodeId: NodeId): void {
  if (reason !== undefined) throw new DeployError('P2P_DEPLOY_REFUSED', `${refusal}. ${reason}`, { node: nodeId })
}

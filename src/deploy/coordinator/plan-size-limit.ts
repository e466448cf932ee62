import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { type Layout, overfullPlan, type ServicePlan } from '../plan/index.ts'
import { PLAN_BYTES_MAX } from '../signed-plan.ts'
import type { DesiredState } from './desired-state.ts'
import type { Reconciler } from './reconciler.ts'

/** Number of services to list when a node's plan is too large. */
const LARGEST_NAMED = 3

/** Keeps every node's plan within the size limit, because a node would reject a larger plan. */
export class PlanSizeLimit {
  readonly #state: Pick<DesiredState, 'plans'>
  readonly #reconciler: Pick<Reconciler, 'planNodes'>

  constructor(needs: { state: Pick<DesiredState, 'plans'>; reconciler: Pick<Reconciler, 'planNodes'> }) {
    this.#state = needs.state
    this.#reconciler = needs.reconciler
  }

  /** Checks that all node plans still fit if this plan replaces the service's current plan. @throws {DeployError} P2P_DEPLOY_REFUSED */
  checkChange(plan: ServicePlan, refusal: string): void {
    const others = this.#state.plans().filter(({ service }) => service !== plan.service)
    this.#check({ plans: [...others, plan], nodes: this.#reconciler.planNodes() }, refusal)
  }

  /** Checks that all node plans still fit after a node is drained or undrained. @throws {DeployError} P2P_DEPLOY_REFUSED */
  checkDrain(nodeId: NodeId, isDraining: boolean): void {
    const nodes = this.#reconciler.planNodes().map((node) => (node.nodeId === nodeId ? { ...node, isDraining } : node))
    const refusal = `Node ${nodeId} is ${isDraining ? 'not drained' : 'still drained'}`
    this.#check({ plans: this.#state.plans(), nodes }, refusal)
  }

  #check(after: Layout, refusal: string): void {
    const before = { plans: this.#state.plans(), nodes: this.#reconciler.planNodes() }
    const found = overfullPlan(before, after, PLAN_BYTES_MAX)
    if (!found) return
    const { nodeId, bytes, services } = found
    const largest = services.slice(0, LARGEST_NAMED).map((part) => `${part.service} (${part.bytes})`)
    const message = `${refusal}: the deployments on node ${nodeId} would total ${bytes} bytes, and the limit is ${PLAN_BYTES_MAX}. The largest are ${largest.join(', ')}. Shorten their configuration, move large values into files in the bundle, or add a node`
    throw new DeployError('P2P_DEPLOY_REFUSED', message, { node: nodeId, bytes, limit: PLAN_BYTES_MAX })
  }
}

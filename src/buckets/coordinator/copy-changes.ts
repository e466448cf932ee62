import type { NodeId } from '../../base/cluster/identity.ts'
import { DeployError } from '../../base/errors.ts'
import { knownPlan } from '../../deploy/coordinator/deployed-services.ts'
import type { MoveStepNeeds } from '../../deploy/coordinator/operations/move-steps.ts'
import type { ServicePlan } from '../../deploy/plan/index.ts'
import type { BucketRepairs } from '../contract/bucket-repairs.ts'
import { type BucketLayout, copyOn } from '../contract/layout.ts'
import {
  intactCopies,
  isReplaceable,
  nodeForCopy,
  type ReportSource,
  reportsOn,
  withReplacement,
  withSingleCopy,
} from '../plan/bucket-copies.ts'

type CopyChangesNeeds = Pick<MoveStepNeeds, 'state' | 'reconciler'>

/** Starts the changes of a bucket's copies that users ask for. The planner finishes them. */
export class CopyChanges implements BucketRepairs {
  readonly #needs: CopyChangesNeeds

  constructor(needs: CopyChangesNeeds) {
    this.#needs = needs
  }

  recover(service: string, acceptsLoss: boolean): Promise<void> {
    return this.#change(service, 'recover', (plan, _layout, reportOf) => {
      const [intact, other] = intactCopies(plan, reportOf)
      if (!intact)
        return `no node that is online has a complete copy. ${this.#needs.reconciler.advice.bestSourceText(service) ?? 'Start one'}`
      if (other)
        return `its copies on ${intact.nodeId} and ${other.nodeId} are enough. See: p2p bucket status ${service}`
      if (!acceptsLoss)
        return `its copy on ${intact.nodeId} may lack the latest uploads. To continue with it anyway, use --accept-loss`
      return withSingleCopy(plan, intact.nodeId)
    })
  }

  rebuild(service: string, nodeId: NodeId): Promise<void> {
    return this.#change(service, 'rebuild a copy of', (plan, layout, reportOf) => {
      const copy = copyOn(layout, nodeId)
      if (!copy) return `${nodeId} has none. Choose from ${layout.copies.map((each) => each.nodeId).join(', ')}`
      if (!isReplaceable(plan, copy, reportOf))
        return `the other two must work first. See: p2p bucket status ${service}`
      return withReplacement(plan, layout, copy, nodeId)
    })
  }

  /** Moves a copy off a node, if that is safe and another node can take it. */
  vacate(service: string, nodeId: NodeId): Promise<void> {
    const { state, reconciler } = this.#needs
    return this.#change(service, 'move a copy of', (plan, layout, reportOf) => {
      const copy = copyOn(layout, nodeId)
      if (!copy || !isReplaceable(plan, copy, reportOf)) return plan

      const taken = layout.copies.map((each) => each.nodeId)
      const to = nodeForCopy(plan, taken, { nodes: reconciler.planNodes(), plans: state.plans() })
      return to === undefined ? plan : withReplacement(plan, layout, copy, to)
    })
  }

  /** @param change returns the new plan, or why it refuses */
  #change(
    service: string,
    verb: string,
    change: (plan: ServicePlan, layout: BucketLayout, reportOf: ReportSource) => ServicePlan | string,
  ): Promise<void> {
    const { state, reconciler } = this.#needs
    const refusal = (reason: string): DeployError =>
      new DeployError('P2P_DEPLOY_REFUSED', `Cannot ${verb} ${service}: ${reason}`, { service })

    return reconciler.inTurn(async () => {
      const plan = knownPlan(state, service)
      if (!plan.bucketLayout) throw refusal(`it is not a bucket with copies. See: p2p why ${service}`)
      if (plan.nodes.length === 0) throw refusal(plan.hold?.reason ?? `it is stopped. Run p2p start ${service}`)

      const next = change(plan, plan.bucketLayout, reportsOn(service, reconciler.reports()))
      if (typeof next === 'string') throw refusal(next)
      await state.setPlan(next)
      await reconciler.passOrRetry()
    })
  }
}

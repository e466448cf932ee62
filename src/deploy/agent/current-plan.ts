import type { NodeVerifier } from '../../base/secrets/credentials.ts'
import { DeployError } from '../../base/errors.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import { type Assignment, deploymentsIn, type NodePlan } from '../model.ts'
import { PLAN_BYTES_MAX, planOf, type SignedPlan, verifiedPlan } from '../signed-plan.ts'
import type { AgentState } from './agent-state.ts'
import { requiredSecrets } from './deployment-spec.ts'

/** Number of rejected plans, by reason. */
export interface RejectedPlans {
  forged: number
  foreign: number
  older: number
}

export interface CurrentPlanNeeds {
  log: Logger
  identity: NodeIdentity
  state: AgentState
  verifier: NodeVerifier
  /** Called when a new plan has been stored. */
  onChange(): void
}

/** Holds this node's plan, and replaces it only with a newer plan that a coordinator signed for this node. */
export class CurrentPlan {
  readonly rejected: RejectedPlans = { forged: 0, foreign: 0, older: 0 }
  readonly #needs: CurrentPlanNeeds
  #plan: NodePlan | undefined

  constructor(needs: CurrentPlanNeeds) {
    this.#needs = needs
  }

  get value(): NodePlan | undefined {
    return this.#plan
  }

  get signed(): SignedPlan | undefined {
    return this.#plan && this.#needs.state.plan
  }

  assignment(service: string): Assignment | undefined {
    return this.#plan?.assignments.find((assignment) => assignment.service === service)
  }

  vouchesFor(digest: ArtifactDigest): boolean {
    const { signed } = this
    const plan = signed && verifiedPlan(this.#needs.verifier, signed, this.#needs.identity.cluster)
    return plan?.assignments.flatMap(deploymentsIn).some(({ artifact }) => artifact === digest) ?? false
  }

  /**
   * Loads the stored plan without verifying it again, because the signer's certificate may have expired while this node was down. A plan that
   * was issued for a different node name or cluster is ignored, because its services now run elsewhere.
   */
  load(): void {
    const plan = this.#needs.state.plan && planOf(this.#needs.state.plan)
    const { cluster, nodeId } = this.#needs.identity
    if (plan?.cluster === cluster && plan.nodeId === nodeId) this.#plan = plan
  }

  async accept(signed: SignedPlan): Promise<{ revision: number }> {
    const plan = this.#verify(signed)
    if (signed.plan !== this.#needs.state.plan?.plan) {
      const secrets = plan.assignments.flatMap(deploymentsIn).flatMap(requiredSecrets)
      await this.#needs.state.savePlan(signed, secrets)
      this.#plan = plan
      this.#needs.onChange()
    }
    return { revision: plan.revision }
  }

  #verify(signed: SignedPlan): NodePlan {
    const { cluster, nodeId } = this.#needs.identity
    if (signed.plan.length > PLAN_BYTES_MAX) throw this.#reject('forged', `it is larger than ${PLAN_BYTES_MAX} bytes`)
    const plan = verifiedPlan(this.#needs.verifier, signed, cluster)
    if (!plan) throw this.#reject('forged', `it is not signed by a coordinator of cluster ${cluster}`)
    if (plan.cluster !== cluster || plan.nodeId !== nodeId) {
      throw this.#reject('foreign', `it is for node ${plan.nodeId} of cluster ${plan.cluster}`)
    }
    const { revision = 0 } = this.#plan ?? {}
    const isOlder =
      plan.revision < revision || (plan.revision === revision && signed.plan !== this.#needs.state.plan?.plan)
    if (isOlder)
      throw this.#reject('older', `its revision is ${plan.revision}, but the node already has revision ${revision}`, {
        revision,
      })
    return plan
  }

  #reject(kind: keyof RejectedPlans, reason: string, details: { revision?: number } = {}): DeployError {
    this.rejected[kind]++
    this.#needs.log.warning('Plan rejected', { reason, ...this.rejected })
    const { nodeId } = this.#needs.identity
    return new DeployError('P2P_DEPLOY_PLAN_REJECTED', `Node ${nodeId} rejected a plan: ${reason}`, {
      node: nodeId,
      ...details,
    })
  }
}

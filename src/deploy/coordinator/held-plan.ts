import type { NodeVerifier } from '../../base/secrets/credentials.ts'
import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { NodePlan } from '../model.ts'
import { type SignedPlan, verifiedPlan } from '../signed-plan.ts'
import { type AgentCallNeeds, callAgent } from './call-agent.ts'

const CALL_TIMEOUT_MS = 10_000

/**
 * Requests a node's current plan.
 * @returns undefined if the node has no plan
 * @throws {DeployError} P2P_DEPLOY_PLAN_REJECTED if the plan was not signed for that node by a coordinator of this cluster
 */
export async function heldPlan(
  needs: AgentCallNeeds & { verifier: NodeVerifier },
  nodeId: NodeId,
): Promise<NodePlan | undefined> {
  const response = await callAgent(needs, nodeId, 'get_plan', {}, CALL_TIMEOUT_MS)
  const { signed } = response as { signed: SignedPlan | null }
  if (!signed) return undefined
  const plan = verifiedPlan(needs.verifier, signed, needs.identity.cluster, { isFormerAllowed: true })
  if (plan?.nodeId === nodeId) return plan
  throw new DeployError('P2P_DEPLOY_PLAN_REJECTED', 'its plan is not signed by a coordinator of this cluster')
}

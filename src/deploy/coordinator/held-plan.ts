import type { NodeVerifier } from '../../base/secrets/credentials.ts'
import { DeployError } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { type Caller, contextOfNode } from '../../service/index.ts'
import type { NodePlan } from '../model.ts'
import { type SignedPlan, verifiedPlan } from '../signed-plan.ts'

const CALL_TIMEOUT_MS = 10_000

/**
 * Requests a node's current plan.
 * @returns undefined if the node has no plan
 * @throws {DeployError} P2P_DEPLOY_PLAN_REJECTED if the plan was not signed for that node by a coordinator of this cluster
 */
export async function heldPlan(
  needs: { clock: Clock; random: Random; calls: Caller; verifier: NodeVerifier },
  identity: NodeIdentity,
  nodeId: NodeId,
): Promise<NodePlan | undefined> {
  const context = contextOfNode(needs, identity, 'orchestrator', CALL_TIMEOUT_MS, new AbortController().signal)
  const response = await needs.calls.call('deploy_agent/get_plan', {}, context, nodeId)
  const { signed } = response as { signed: SignedPlan | null }
  if (!signed) return undefined
  const plan = verifiedPlan(needs.verifier, signed, identity.cluster, { isFormerAllowed: true })
  if (plan?.nodeId === nodeId) return plan
  throw new DeployError('P2P_DEPLOY_PLAN_REJECTED', 'its plan is not signed by a coordinator of this cluster')
}

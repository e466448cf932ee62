/* What a restore or a major upgrade does when the node that it works on goes offline. */
import type { NodeId } from '../../base/cluster/identity.ts'
import { DeployError } from '../../base/errors.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import { type StepContext, stepsOf, type StoredOperation } from '../../deploy/coordinator/operations/operation.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { ServicePlan } from '../../deploy/plan/index.ts'
import { isLost } from '../../deploy/plan/plan-node.ts'
import { hasEnoughCopies } from '../plan/best-source.ts'

interface OfflineNodeNeeds {
  state: Pick<DesiredState, 'plan'>
  reconciler: Pick<Reconciler, 'planNodes' | 'advice' | 'reports'>
}

/** Whether waiting for a node would only keep a database down, because its other copies have every commit. */
export function delaysFailover(needs: OfflineNodeNeeds, operation: StoredOperation, nodeId: NodeId): boolean {
  if (hasSwapBegun(operation) || !isNodeLost(needs, nodeId)) return false
  return plansOf(needs, operation).some(({ replication }) => replication?.isProtected)
}

/**
 * Ends the wait for an offline node if the standbys of a database are to take over, or the other copies of a bucket.
 * @throws {DeployError} P2P_DEPLOY_REFUSED, which fails the step
 */
export function requireWorthWaiting(needs: OfflineNodeNeeds, operation: StoredOperation, nodeId: NodeId): void {
  const isGivenUp = operation.isUndoing && isNodeLost(needs, nodeId) && hasStandbys(needs, operation, nodeId)
  const onNode = plansOf(needs, operation).filter(({ data }) => data?.some((place) => place.nodeId === nodeId))
  const isSpare = onNode.length > 0 && onNode.every((plan) => isSpareCopyLost(needs, plan, nodeId))
  if (isGivenUp || isSpare || delaysFailover(needs, operation, nodeId))
    throw new DeployError('P2P_DEPLOY_REFUSED', `${nodeId} is offline`)
}

/** Whether a node is lost, but the other copies of a bucket have all of its previous objects. */
export function isSpareCopyLost(needs: OfflineNodeNeeds, plan: ServicePlan | undefined, nodeId: NodeId): boolean {
  return (
    plan?.bucketLayout !== undefined && isNodeLost(needs, nodeId) && hasEnoughCopies(plan, needs.reconciler.reports())
  )
}

/** Tells the user which node a step waits for, and how to continue without it. */
export function reportOffline(
  needs: OfflineNodeNeeds,
  context: Pick<StepContext, 'operation' | 'report'>,
  nodeId: NodeId,
): void {
  context.report(`Waiting for ${nodeId}, which is offline. ${adviceFor(needs, context.operation(), nodeId)}`)
}

function adviceFor(needs: OfflineNodeNeeds, operation: StoredOperation, nodeId: NodeId): string {
  const cancel = `p2p operations cancel ${operation.id}`
  // A standby cannot take over until the hold has ended and the version fits its data again.
  if (!operation.isUndoing && hasStandbys(needs, operation, nodeId))
    return `The standbys still have the previous data. If ${nodeId} is lost, go back to that data: ${cancel}`

  const plans = plansOf(needs, operation).filter(({ data }) => data?.some((place) => place.nodeId === nodeId))
  const advice = plans.flatMap(({ service }) => needs.reconciler.advice.bestSourceText(service, 'time') ?? [])
  if (advice.length > 0) return [...new Set(advice)].join('. ')
  return `If it is lost, end this operation: ${cancel}${operation.isUndoing ? ' --force' : ''}`
}

/** Whether a primary is on the node, and a standby still has the data from before the operation. */
function hasStandbys(needs: OfflineNodeNeeds, operation: StoredOperation, nodeId: NodeId): boolean {
  return plansOf(needs, operation).some(({ replication }) => {
    if (replication?.primary.nodeId !== nodeId) return false
    const isUnchanged = replication.phase === 'suspended' || replication.phase === 'adopting'
    return isUnchanged && replication.standbys.some(({ state }) => state === 'following')
  })
}

function plansOf({ state }: OfflineNodeNeeds, operation: StoredOperation): ServicePlan[] {
  return stepsOf(operation, 'hold').flatMap(({ service }) => state.plan(service) ?? [])
}

function hasSwapBegun(operation: StoredOperation): boolean {
  return stepsOf(operation, 'swap').some(({ hasBegun }) => hasBegun)
}

function isNodeLost({ reconciler }: OfflineNodeNeeds, nodeId: NodeId): boolean {
  return isLost(reconciler.planNodes().find((node) => node.nodeId === nodeId))
}

/* What a restore does differently for a bucket. One node gets the new store, and the planner then fills the other copies from it. */
import type { NodeId } from '../../base/cluster/identity.ts'
import { completeNodes } from '../../buckets/contract/layout.ts'
import { afterBucketRollout } from '../../buckets/coordinator/copy-steps.ts'
import { withLayout } from '../../buckets/plan/bucket-copies.ts'
import { knownPlan } from '../../deploy/coordinator/deployed-services.ts'
import type { MoveStepNeeds } from '../../deploy/coordinator/operations/move-steps.ts'
import { JOB_WAIT_MS_MAX, type StepContext, type StepResult } from '../../deploy/coordinator/operations/operation.ts'
import { placesOf, type ServicePlan } from '../../deploy/plan/index.ts'
import type { BucketCopies } from './data-actions.ts'
import { reportOffline } from './offline-node.ts'

/** Gives a held bucket its earlier copies back. Their data is untouched for as long as it has not started again. */
export function returnToCopies(
  { state, reconciler }: MoveStepNeeds,
  service: string,
  { layout, data }: BucketCopies,
): Promise<void> {
  return reconciler.inTurn(async () => {
    await state.setPlan(withLayout({ ...knownPlan(state, service), data }, layout))
    await reconciler.passOrRetry()
  })
}

/** Waits until a restored bucket has its copies again. It never fails the restore, because an undo would lose the uploads since. */
export async function untilBucketIsCopied(
  needs: MoveStepNeeds,
  service: string,
  context: Pick<StepContext, 'operation' | 'until' | 'report'>,
): Promise<StepResult> {
  const { state, reconciler } = needs
  const { message, notes } = (await afterBucketRollout(needs, service, context)) ?? {}

  await context.until(() => {
    const holders = holdersOf(knownPlan(state, service))
    if (holders[0] === undefined || holders.some((nodeId) => reconciler.reports().has(nodeId))) return true

    reportOffline(needs, context, holders[0])
    return false
  }, JOB_WAIT_MS_MAX)
  return { state: 'succeeded', notes: message === undefined ? notes : [`Warning: ${service}: ${message}`] }
}

function holdersOf(plan: ServicePlan): NodeId[] {
  return plan.bucketLayout ? completeNodes(plan.bucketLayout) : placesOf([plan])
}

/* How operations wait for the copies of a bucket. */
import type { NodeId } from '../../base/cluster/identity.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { MoveStepNeeds } from '../../deploy/coordinator/operations/move-steps.ts'
import {
  JOB_WAIT_MS_MAX,
  type PlannedStep,
  type Step,
  type StepContext,
  type StepResult,
} from '../../deploy/coordinator/operations/operation.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { type BucketStatus, hasBucketCopies, missingObjectsText, survivesWithout } from '../contract/bucket-schemas.ts'
import { completeNodes } from '../contract/layout.ts'
import { CopyChanges } from './copy-changes.ts'

declare module '../../deploy/coordinator/operations/operation.ts' {
  interface FeatureActions {
    /** Waits until a bucket with copies works without a drained node. */
    'hand-over-bucket': { bucket: string; nodeId: NodeId; keepsData: boolean }
  }
}

/** A server on a busy machine may miss a few requests, which must not fail an operation. */
const FAILING_MS_MAX = 30_000

/** Copying more takes minutes or hours, for which the project could get no other deploy. */
const AWAITED_BYTES_MAX = 2 ** 30

type Waiting = Pick<StepContext, 'until' | 'report'>

/** Waits until a bucket has the copies that it should have, or will not without a user. @returns undefined for other services */
export async function afterBucketRollout(
  needs: MoveStepNeeds,
  service: string,
  context: Waiting,
): Promise<StepResult | undefined> {
  const plan = needs.state.plan(service)
  const bucket = plan && deploymentOf(plan).bucket
  if (!bucket) return undefined
  // After a restart, complete copies catch up while they serve.
  if (completeNodes(plan.bucketLayout).length === bucket.copies) return { state: 'succeeded' }

  // The planner changes the copies only in a pass that begins once the rollout has ended and the first copy serves.
  await untilSettled(needs, service, context, (status) => !isFirstStarting(status))
  await needs.reconciler.inTurn(() => needs.reconciler.passOrRetry())
  const fillsForLong = ({ sizeBytes = 0 }: BucketStatus): boolean =>
    sizeBytes > AWAITED_BYTES_MAX &&
    bucket.copies !== undefined &&
    needs.state.plan(service)?.bucketLayout?.phase === 'joined'
  const { copies, missing, problem } = await untilSettled(needs, service, context, fillsForLong)

  if (problem?.kind === 'down') return { state: 'failed', message: `${problem.text}. ${problem.remedy}` }

  const warnings = [problem ?? [], missing ? missingObjectsText(service, missing) : []].flat()
  const notes = warnings.map(({ text, remedy }) => `Warning: ${service}: ${text}. ${remedy}`)
  if (problem || copies.length <= 1) return { state: 'succeeded', notes }

  const nodes = copies.map(({ nodeId }) => nodeId).join(', ')
  return {
    state: 'succeeded',
    notes: [...notes, `${service} tolerates the loss of a machine. Its copies are on ${nodes}`],
  }
}

export function bucketHandOverSteps(
  nodeId: NodeId,
  statuses: readonly DeploymentStatus[],
  keepsData: boolean,
): PlannedStep[] {
  return statuses
    .filter((status) => hasBucketCopies(status) && status.data?.nodeIds.includes(nodeId))
    .map(({ deployment: { service } }) => ({
      action: 'hand-over-bucket',
      title: `Hand ${service} over to its other copies`,
      bucket: service,
      nodeId,
      keepsData,
    }))
}

export async function handOverBucket(
  needs: MoveStepNeeds,
  { bucket, nodeId, keepsData }: Step<'hand-over-bucket'>,
  context: Waiting,
): Promise<StepResult> {
  const before = await untilSettled(needs, bucket, context)
  if (before.copies.length === 0)
    return { state: 'succeeded', notes: [`${bucket} is stopped, so its copy stays on ${nodeId}`] }
  if (!keepsData && before.copies.length > 1) await new CopyChanges(needs).vacate(bucket, nodeId)

  const status = await untilSettled(needs, bucket, context)
  if (!survivesWithout(status, [nodeId]))
    return { state: 'failed', message: `${bucket} does not work without ${nodeId}. See: p2p bucket status ${bucket}` }
  if (status.copies.every((copy) => copy.nodeId !== nodeId)) return { state: 'succeeded' }

  const reason = keepsData ? '' : ', because no other node can take it'
  return {
    state: 'succeeded',
    notes: [`${bucket} keeps a copy on ${nodeId}${reason}. That machine may be switched off`],
  }
}

function isFirstStarting({ copies }: BucketStatus): boolean {
  return copies.length === 1 && copies[0]?.state === 'starting'
}

function untilSettled(
  { orchestrator, clock }: MoveStepNeeds,
  service: string,
  context: Waiting,
  isEnough = (_status: BucketStatus): boolean => false,
): Promise<BucketStatus> {
  let failingSinceMs: number | undefined
  return context.until(() => {
    const status = orchestrator.list([service])[0]?.bucket ?? { copies: [] }
    if (isEnough(status)) return status

    const isFailing = status.copies.some(({ state }) => state === 'failing')
    if (isFailing) failingSinceMs ??= clock.nowMs()

    const mayRecover = isFailing && clock.nowMs() - (failingSinceMs ?? 0) < FAILING_MS_MAX
    if (status.problem?.kind !== 'changing' && !isFirstStarting(status) && !mayRecover) return status

    context.report(`${service}: ${status.problem?.text ?? 'It is starting'}`)
    return undefined
  }, JOB_WAIT_MS_MAX)
}

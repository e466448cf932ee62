/* How operations wait for the copies of a database. */
import type { NodeId } from '../../base/cluster/identity.ts'
import type { ReplicationStatus } from '../contract/database-schemas.ts'
import { DATABASE_COPIES } from '../../base/services/databases.ts'
import { type Clock, MINUTE_MS } from '../../base/time.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { primaryObstacle } from '../plan/standby-nodes.ts'
import type { MoveStepNeeds } from '../../deploy/coordinator/operations/move-steps.ts'
import {
  JOB_WAIT_MS_MAX,
  type PlannedStep,
  type Step,
  type StepContext,
  type StepResult,
  WAIT_MS_MAX,
} from '../../deploy/coordinator/operations/operation.ts'
import { RoleChanges } from './role-changes.ts'

declare module '../../deploy/coordinator/operations/operation.ts' {
  interface FeatureActions {
    /** Waits until a database with copies works without a drained node. */
    'hand-over': { database: string; nodeId: NodeId; keepsData: boolean; warning?: string | undefined }
  }
}

/** A primary on a busy machine may miss a query or two, which must not fail its deploy. */
const NO_PRIMARY_MS_MAX = MINUTE_MS

type Needs = Pick<MoveStepNeeds, 'orchestrator'>
type Context = Pick<StepContext, 'until' | 'report'>

/** Waits until a database tolerates a failure, or will not without a user. Other services succeed at once. */
export async function untilCopiesSettle(needs: Needs, service: string, context: Context): Promise<StepResult> {
  return settledResult(service, await untilSettled(needs, service, context, () => true))
}

function settledResult(service: string, status: Partial<ReplicationStatus>): StepResult {
  const { problem, failuresTolerated, copies = [] } = status
  if (failuresTolerated)
    return {
      state: 'succeeded',
      notes: [`${service} tolerates the loss of a machine. Its primary is on ${copies[0]?.nodeId}`],
    }
  if (!problem) return { state: 'succeeded' }
  return { state: 'succeeded', notes: [`Warning: ${service} tolerates no failure. ${problem.text}. ${problem.remedy}`] }
}

/** Like {@link untilCopiesSettle}, but fails if the primary was lost after its rollout, and nothing can take over. */
export async function afterDatabaseRollout(
  needs: Needs & { clock: Clock },
  service: string,
  context: Context,
): Promise<StepResult> {
  let deadlineMs: number | undefined
  const status = await untilSettled(needs, service, context, ({ problem }) => {
    if (problem?.kind !== 'no-primary') return true

    context.report(`${service}: ${problem.text}`)
    deadlineMs ??= needs.clock.nowMs() + NO_PRIMARY_MS_MAX
    return needs.clock.nowMs() >= deadlineMs
  })

  const { problem } = status
  if (problem?.kind === 'no-primary') return { state: 'failed', message: `${problem.text}. ${problem.remedy}` }
  return settledResult(service, status)
}

export function handOverSteps(
  nodeId: NodeId,
  databases: readonly DeploymentStatus[],
  keepsData: boolean,
): PlannedStep[] {
  return databases
    .filter(({ replication }) => replication?.copies.some((copy) => copy.nodeId === nodeId))
    .map(({ deployment: { service }, replication }) => ({
      action: 'hand-over',
      title: `Hand ${service} over to its other copies`,
      database: service,
      nodeId,
      keepsData,
      warning: replication?.copies[0]?.nodeId === nodeId ? replication.switchoverWarning : undefined,
    }))
}

/** Waits until a database no longer needs a drained node. The planner switches over by itself. */
export async function handOver(
  needs: MoveStepNeeds,
  { database, nodeId, keepsData, warning }: Step<'hand-over'>,
  context: Context,
): Promise<StepResult> {
  const plan = needs.state.plan(database)
  if (!plan?.replication) return { state: 'skipped' }
  if (plan.nodes.length === 0)
    return { state: 'succeeded', notes: [`${database} is stopped, so its copy stays on ${nodeId}`] }
  if (!keepsData) await new RoleChanges(needs).vacate(database, nodeId)
  const isOther = (other: NodeId): boolean => !needs.state.drained().has(other)
  const canLead = (other: NodeId): boolean => !primaryObstacle(other, deploymentOf(plan), needs.reconciler.planNodes())
  const { copies = [], problem } = await untilSettled(
    needs,
    database,
    context,
    ({ copies: [primary, ...standbys], problem: lasting }) => {
      const others = standbys.filter(
        (copy) => isOther(copy.nodeId) && copy.state !== 'offline' && copy.state !== 'failing',
      )
      // The planner does not switch over while a standby stays behind, or cannot store the log.
      const isStuck = lasting?.cause === 'lag' || standbys.some((copy) => copy.isDiskFull)
      if (primary?.nodeId === nodeId)
        return isStuck || !others.some((copy) => canLead(copy.nodeId)) || primary.state !== 'serving'
      return keepsData || others.length < DATABASE_COPIES - 1 || standbys.every((copy) => copy.nodeId !== nodeId)
    },
  )
  const own = copies.find((copy) => copy.nodeId === nodeId)
  const emptied = warning === undefined ? [] : [`Warning: ${warning}`]
  if (!own) return { state: 'succeeded', ...(emptied.length > 0 && { notes: emptied }) }
  const hasOther = copies.some((copy) => copy !== own && copy.state === 'streaming')
  if (own.role === 'primary' || !hasOther || own.writesIfLost !== 'continue')
    return {
      state: 'failed',
      message: `${database} takes no writes without ${nodeId}. ${problem ? `${problem.text}. ${problem.remedy}` : 'Undrain the node of a standby'}`,
    }
  const kept = `${database} has its primary on ${copies[0]?.nodeId}, and keeps a standby on ${nodeId}`
  return {
    state: 'succeeded',
    notes: [
      `${kept}${keepsData ? '' : ', because no other node can take it'}. That machine may be switched off`,
      ...emptied,
    ],
  }
}

async function untilSettled(
  { orchestrator }: Needs,
  service: string,
  context: Context,
  isDone: (status: ReplicationStatus) => boolean,
): Promise<Partial<ReplicationStatus>> {
  const read = (): ReplicationStatus | undefined => orchestrator.list([service])[0]?.replication
  if (!read()) return {}
  return context.until(
    () => {
      const status = read()
      if (status?.problem?.kind === 'changing') return void context.report(`${service}: ${status.problem.text}`)
      return status ? isDone(status) && status : {}
    },
    () => (read()?.copies.some(({ state }) => state === 'cloning') ? JOB_WAIT_MS_MAX : WAIT_MS_MAX),
  )
}

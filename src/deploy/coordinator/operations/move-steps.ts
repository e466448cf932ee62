import type { NodeId } from '../../../base/cluster/identity.ts'
import { isOnline } from '../../../base/cluster/member.ts'
import { codeOf, messageOf } from '../../../base/errors.ts'
import { finishingText } from '../../../base/services/running-work.ts'
import type { Clock } from '../../../base/time.ts'
import { hasBucketCopies } from '../../../buckets/contract/bucket-schemas.ts'
import type { DeploymentStatus } from '../../contract/deployment.ts'
import type { HostRouter } from '../../contract/host-steps.ts'
import { moveProgress, placesOf } from '../../contract/move-progress.ts'
import { targetOf } from '../../contract/operation.ts'
import { isJobRunning, type ServicePlan } from '../../plan/index.ts'
import { groupPlans } from '../../plan/move-group.ts'
import type { DesiredState } from '../desired-state.ts'
import type { Reconciler } from '../reconciler.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import {
  JOB_WAIT_MS_MAX,
  OWN_LIMIT,
  type Step,
  type StepContext,
  type StepResult,
  type StepRunners,
  WAIT_MS_MAX,
} from './operation.ts'

/** Added to a service's own deadline, because its new node may have to load an image first. */
const START_MARGIN_MS = 60_000

export interface MoveStepNeeds {
  clock: Clock
  state: DesiredState
  orchestrator: StoredOrchestrator
  reconciler: Reconciler
  router: () => Pick<HostRouter, 'zones'>
}

/** The steps that take services off a node. */
export function moveSteps(needs: MoveStepNeeds): Pick<StepRunners, 'move' | 'evacuate' | 'undrain'> {
  return {
    move: { run: (step, context) => move(needs, step, context) },
    evacuate: { run: (step, context) => evacuate(needs, step, context) },
    undrain: {
      async run({ nodeId }, context) {
        const { by, cancellation } = context.operation()
        await needs.orchestrator.undrain(nodeId, cancellation?.by ?? by)
        return { state: 'succeeded' }
      },
    },
  }
}

async function move(needs: MoveStepNeeds, step: Step<'move'>, context: StepContext<'move'>): Promise<StepResult> {
  const { clock, state, orchestrator } = needs
  const { service, previousMove } = step
  let { request, notes = [] } = step
  const lastMoveOf = ({ move, lastMove }: ServicePlan): string => move?.id ?? lastMove?.id ?? ''
  const plan = state.plan(service)
  if (!plan) return { state: 'skipped', message: `${service} was removed` }
  const hasLeft = (): boolean => !placesOf(orchestrator.get(service)).includes(request.from ?? '')
  const hasBegun = step.hasBegun ?? (previousMove !== undefined && (lastMoveOf(plan) !== previousMove || hasLeft()))
  if (!hasBegun) {
    const isDrain = context.operation().kind === 'drain'
    if (isDrain) await context.claim(targetOf(orchestrator.get(service).deployment))
    await context.until(() => {
      const obstacle = obstacleTo(needs, service, request)
      if (obstacle !== undefined) context.report(`Waiting: ${obstacle}`)
      return obstacle === undefined
    }, JOB_WAIT_MS_MAX)
    const { data, group = [service] } = orchestrator.get(service)
    // A drain chooses again on a retry, because its first destination may have failed since.
    const canChoose = isDrain && !step.isUndo && data?.problem?.nodeId === request.from
    const to = (canChoose ? data?.problem?.moveTo : undefined) ?? request.to
    const [suspected] = to === undefined && !hasLeft() ? suspectedNodes(needs) : []
    // That node may be the only destination, so the step is retried.
    if (suspected !== undefined) throw new Error(`no node can take it, and ${suspected} is not responding`)
    // The drain's last step reports what is left on the node.
    if (to === undefined || (hasLeft() && !request.withoutData)) return { state: 'skipped' }
    request = { ...request, to }
    const announcement = `Moving ${group.join(', ')} to ${to}${data && !request.withoutData ? ', with the data' : ''}`
    await context.save({ request, previousMove: lastMoveOf(state.plan(service) ?? plan), message: announcement })
    const moving = orchestrator.move(service, { ...request, to }, context.operation().by)
    const { warnings = [] } = await context.complete(moving).catch((error: unknown) => {
      const isSuspected = suspectedNodes(needs).some((nodeId) => nodeId === request.from || nodeId === to)
      // A job may have become due while the data was being measured.
      const hasObstacle = obstacleTo(needs, service, request) !== undefined
      const isTemporary = isSuspected || hasObstacle
      if (!isTemporary || codeOf(error) !== 'P2P_DEPLOY_REFUSED') throw error
      // Unlike a refusal, a plain error is retried.
      throw new Error(messageOf(error), { cause: error })
    })
    notes = [announcement, ...warnings]
    await context.save({ notes, hasBegun: true })
  }
  const { to = '' } = request
  let movingMs = clock.nowMs()
  // The planner neither finishes nor rolls back a move while a node that may have newer data is offline.
  const offlineNode = (): NodeId | undefined => {
    const { move: current } = state.plan(service) ?? {}
    const awaited =
      current?.state === 'cancelled' ? current.from : current?.state === 'copying' ? current.to : undefined
    return isOnline(needs.reconciler.planNodes().find(({ nodeId }) => nodeId === awaited)) ? undefined : awaited
  }
  return context.until(
    (): StepResult | undefined => {
      const status = orchestrator.get(service)
      const { deployment, lastMove } = status
      const { state: outcome, text } = moveProgress(status, to)
      if (outcome !== 'running') return { state: outcome, message: text, notes: [...notes, ...(lastMove?.notes ?? [])] }
      context.report(offlineNode() === undefined ? text : `Waiting for ${offlineNode()}, which is offline`)
      // A move with data has its own time limits.
      if (status.move && status.move.state !== 'over') movingMs = clock.nowMs()
      if (clock.nowMs() - movingMs < deployment.deadlineMs + START_MARGIN_MS) return undefined
      return { state: 'failed', message: `${service} is not healthy on ${to}. For the cause, run: p2p why ${service}` }
    },
    () => (offlineNode() === undefined ? OWN_LIMIT : WAIT_MS_MAX),
  )
}

/** Within seconds, such a node is either alive again or declared dead. */
function suspectedNodes({ reconciler }: MoveStepNeeds): NodeId[] {
  return reconciler.planNodes().flatMap(({ nodeId, status }) => (status === 'suspect' ? nodeId : []))
}

/** Returns what a move has to wait for. A rollout that waits for lost data would never finish. */
function obstacleTo(
  { state }: MoveStepNeeds,
  service: string,
  { to, withoutData }: Step<'move'>['request'],
): string | undefined {
  // Moving back cancels a move.
  const current = state.plan(service)?.move
  if (current?.state === 'copying' && current.from === to) return undefined
  const group = groupPlans(service, state.plans()) ?? [state.plan(service) ?? []].flat()
  for (const { service: member, rollout, job, move } of withoutData ? [] : group) {
    if (rollout.state === 'running') return `${member} is rolling out`
    if (job && isJobRunning(job)) return `the job ${member} is running`
    if (move?.state === 'copying') return `${member} is being moved`
  }
  return undefined
}

/** Waits until only the services that cannot simply start elsewhere are left on a drained node. */
async function evacuate(
  { orchestrator, router }: MoveStepNeeds,
  { nodeId, isLast, keepsData, warnings }: Step<'evacuate'>,
  context: StepContext<'evacuate'>,
): Promise<StepResult> {
  const left = await context.until(() => {
    const present = servicesOn(orchestrator, nodeId)
    const withData = new Set(
      orchestrator.list().flatMap(({ deployment, data }) => (data?.nodeIds.includes(nodeId) ? deployment.service : [])),
    )
    const isKept = ({ deployment, group = [deployment.service] }: DeploymentStatus): boolean =>
      keepsData === true && group.some((service) => withData.has(service))
    const isSettled = (status: DeploymentStatus): boolean =>
      status.job ? !hasRunOn(status, nodeId) : status.stays?.includes(nodeId) === true || isKept(status)
    const names = present
      .filter((status) => (status.job ? hasRunOn(status, nodeId) : !isKept(status)))
      .map((status) => (isKept(status) ? status.deployment.service : withProblems(status, nodeId, isLast)))
    if (names.length > 0) context.report(`Still running: ${names.join(', ')}`)
    return present.every(isSettled) && present.filter((status) => !isKept(status))
  }, JOB_WAIT_MS_MAX)
  if (isLast) await untilFinished(orchestrator, nodeId, context)

  const stuck = isLast ? await leaveDns(router(), nodeId, context) : []
  const notes = stuck.length > 0 ? [...(warnings ?? []), ...stuck] : warnings
  if (!isLast || left.length === 0) return { state: 'succeeded', notes }
  return {
    state: 'failed',
    notes,
    message: `Still running: ${left.map((each) => withProblems(each, nodeId, true)).join(', ')}`,
  }
}

/** Waits for the old instances on a node, because whoever drains it is about to shut it down. */
async function untilFinished(
  orchestrator: StoredOrchestrator,
  nodeId: NodeId,
  context: StepContext<'evacuate'>,
): Promise<void> {
  await context.until(() => {
    const instance = orchestrator
      .list()
      .flatMap(({ finishing = [] }) => finishing)
      .find((each) => each.nodeId === nodeId)
    if (instance) context.report(finishingText(instance, nodeId))
    return instance === undefined
  }, JOB_WAIT_MS_MAX)
}

/** Waits until DNS sends no more clients to the node's gateway. @returns a warning if that cannot be achieved now */
function leaveDns(
  { zones }: Pick<HostRouter, 'zones'>,
  nodeId: NodeId,
  context: StepContext<'evacuate'>,
): Promise<string[]> {
  return context.until(() => {
    const withdrawal = zones?.withdrawalOf(nodeId)
    if (!withdrawal) return []
    if (withdrawal.isStuck) return [`The gateway keeps serving. ${withdrawal.text}`]
    context.report(withdrawal.text)
    return undefined
  }, JOB_WAIT_MS_MAX)
}

/** Lists the services that need an instance on a node. A job keeps its instance between runs, which counts only if its data is there. */
export function servicesOn(orchestrator: StoredOrchestrator, nodeId: NodeId): DeploymentStatus[] {
  return orchestrator
    .list()
    .filter((status) => status.instances.some((each) => each.nodeId === nodeId) && !hasBucketCopies(status))
    .filter((status) => !status.job || hasRunOn(status, nodeId) || status.data?.nodeIds.includes(nodeId))
}

/** The instance counts too, because the plan drops the run of a stopped job before its process has exited. */
function hasRunOn({ job, instances }: DeploymentStatus, nodeId: NodeId): boolean {
  return [...(job?.runs ?? []), ...instances].some(
    (each) => each.nodeId === nodeId && (each.state === 'running' || each.state === 'stopping'),
  )
}

function withProblems({ deployment, problems, data }: DeploymentStatus, nodeId: NodeId, isLast: boolean): string {
  // The problems of such a service advise the move that is about to follow.
  const willMove = !isLast && data?.problem?.nodeId === nodeId && data.problem.moveTo !== undefined
  return `${deployment.service}${problems.length === 0 || willMove ? '' : ` (${problems.join(' ')})`}`
}

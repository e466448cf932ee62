import type { NodeId } from '../../base/cluster/identity.ts'
import type { DataMove, DeploymentStatus } from '../contract/deployment.ts'
import type { AssignmentReport, MoveProgress } from '../model.ts'
import { healthyCount } from './instance-health.ts'
import { cancelMove, withoutMove } from './move.ts'
import { isKeptStopped } from './rollout.ts'
import { deploymentOf, type ServicePlan } from './service-plan.ts'

/**
 * How long a move may make no progress before it is rolled back. The limit depends on whether a node is reporting an error, the data is being
 * copied, or the move is still being prepared.
 */
const IDLE_MS_MAX = { failing: 30_000, copying: 300_000, preparing: 3_600_000 }
/** Interval between progress checks. */
const CHECK_MS = 5_000

export interface MoveFacts {
  report(nodeId: NodeId, service: string): AssignmentReport | undefined
  isGone(nodeId: NodeId): boolean
}

type Phase = NonNullable<NonNullable<DeploymentStatus['move']>['phase']>

const PHASES: readonly Phase[] = ['preparing', 'copying', 'starting']

/** Derives the phase of a move from the reports of its two nodes. */
export function movePhase(move: DataMove, source?: AssignmentReport, target?: AssignmentReport): Phase {
  if (progressOf(move, target)?.state === 'here') return 'starting'
  const isRunning = source?.instances.some(({ state }) => state === 'running')
  return isRunning || (source?.commands ?? 0) > 0 ? 'preparing' : 'copying'
}

function progressOf({ id }: DataMove, report: AssignmentReport | undefined): MoveProgress | undefined {
  return report?.move?.id === id ? report.move : undefined
}

/**
 * Advances every move, or rolls it back if it cannot finish. The old data is deleted only after the service has been healthy on the target node
 * for `healthyMs`. The services of a group take each of these steps together.
 */
export function stepMoves(plans: readonly ServicePlan[], facts: MoveFacts, elapsedMs: number): readonly ServicePlan[] {
  const moving = plans.filter((plan): plan is MovingPlan => plan.move !== undefined)
  if (moving.length === 0) return plans
  const together = Map.groupBy(moving, ({ service, move }) => `${move.id} ${move.group?.join() ?? service}`)
  const next = new Map(
    [...together.values()]
      .flatMap((members) => stepTogether(members, facts, elapsedMs))
      .map((plan) => [plan.service, plan]),
  )
  return plans.map((plan) => next.get(plan.service) ?? plan)
}

type MovingPlan = ServicePlan & { move: DataMove }

/** The members' plans are stored one by one, so a coordinator that was killed may find them in different states. It completes the step then. */
function stepTogether(members: readonly MovingPlan[], facts: MoveFacts, elapsedMs: number): readonly ServicePlan[] {
  const copying = members.filter(({ move }) => move.state === 'copying')
  if (copying.length === 0) return members.every((plan) => hasEnded(plan, facts)) ? members.map(withoutMove) : members
  const change = (to: (plan: MovingPlan) => ServicePlan): ServicePlan[] =>
    members.map((plan) => (copying.includes(plan) ? to(plan) : plan))
  const cancel = (reason: string): ServicePlan[] => change((plan) => cancelMove(plan, plan.move, reason))
  const ahead = members.find((plan) => !copying.includes(plan))
  if (ahead?.move.state === 'over') return change((plan) => finishMove(plan, facts))
  if (ahead || members.some(({ move }) => (move.group?.length ?? 1) > members.length))
    return cancel(ahead?.lastMove?.failure ?? 'The coordinator restarted while the move began')

  const reportsOf = ({ service, move }: MovingPlan) =>
    [facts.report(move.from, service), facts.report(move.to, service)] as const
  const ranks = members.map((plan) => PHASES.indexOf(movePhase(plan.move, ...reportsOf(plan))))
  const hasRun = members.some(({ hasRunAfterMove }) => hasRunAfterMove)
  // The target node may be running a service even though it is unreachable. Rolling back could then lose the data written there.
  if (hasRun && ranks.some((rank) => PHASES[rank] !== 'starting'))
    return members.map(({ movedForMs: _ms, moveWatch: _watch, ...rest }) => rest)
  const steps = members.map((plan, i) => {
    const { waitsFor } = reportsOf(plan)[1] ?? {}
    // A member that waits for another one has no deadline of its own.
    const isWaiting =
      ranks.some((rank) => rank < (ranks[i] as number)) ||
      members.some((other) => other.service === waitsFor && !isIdle(other, reportsOf(other)[1]))
    return stepCopying(plan, facts, isWaiting ? 0 : elapsedMs)
  })
  const failed = steps.find(({ failure }) => failure !== undefined)
  if (failed) return cancel(`${members.length > 1 ? `${failed.plan.service}: ` : ''}${failed.failure}`)
  return steps.every(({ isReady }) => isReady)
    ? change((plan) => finishMove(plan, facts))
    : steps.map(({ plan }) => plan)
}

function finishMove(plan: MovingPlan, facts: MoveFacts): ServicePlan {
  const { move, service } = plan
  const { id, from, to } = move
  const { notes } = progressOf(move, facts.report(from, service)) ?? {}
  const lastMove = { id, from, to, ...(notes && { notes: [...notes] }) }
  return { ...withoutMove(plan), move: { ...move, state: 'over' }, lastMove }
}

/** Whether the service is not meant to run on the target node now. */
function isIdle(plan: ServicePlan, target: AssignmentReport | undefined): boolean {
  const { isStopped, count, job } = deploymentOf(plan)
  return isStopped || count === 0 || job !== undefined || isKeptStopped(plan.rollout) || target?.isStoppedHere === true
}

/** Whether both nodes have cleaned up after a move that is over or cancelled. */
function hasEnded({ move, service }: MovingPlan, facts: MoveFacts): boolean {
  const source = facts.report(move.from, service)
  const target = facts.report(move.to, service)
  const isTargetDone = progressOf(move, target)?.state === 'dropped' || facts.isGone(move.to) || !!target?.failure
  const sourceState = progressOf(move, source)?.state
  // If the target is lost before the source has deleted its data, that may be all that is left. Ending the move leaves it on the source.
  const isUnconfirmed = target !== undefined && progressOf(move, target)?.state !== 'here'
  const isTargetLost =
    facts.isGone(move.to) || (isUnconfirmed && (target.failure !== undefined || source !== undefined))
  return move.state === 'over' ? sourceState === 'dropped' || isTargetLost : sourceState === 'here' && isTargetDone
}

interface CopyStep {
  plan: ServicePlan
  /** Whether the service no longer needs its old data. */
  isReady?: boolean
  failure?: string | undefined
}

function stepCopying(plan: MovingPlan, facts: MoveFacts, elapsedMs: number): CopyStep {
  const { movedForMs, moveWatch, ...rest } = plan
  const { move } = plan
  const { from, to } = move
  const source = facts.report(from, plan.service)
  const target = facts.report(to, plan.service)
  const { healthyMs, deadlineMs } = deploymentOf(plan)
  const phase = movePhase(move, source, target)
  if (phase === 'starting' && isIdle(plan, target)) return { plan: rest, isReady: true }
  const { copiedBytes = 0, position: steps = copiedBytes } = progressOf(move, target) ?? {}
  // While the target downloads the artifact and a first pass of the data, the position rises from -1 towards 0, where copying begins.
  const preparing = -1 / (1 + (target?.fetchedBytes ?? 0) + steps)
  const copying = steps + (progressOf(move, source)?.position ?? 0)
  const position = { preparing, copying, starting: Number.MAX_SAFE_INTEGER }[phase]
  const waitsForCommand = phase !== 'starting' && [source, target].some((report) => report?.commands)
  const watch =
    !moveWatch || position > moveWatch.position || waitsForCommand
      ? { position, idleMs: 0 }
      : { ...moveWatch, idleMs: moveWatch.idleMs + elapsedMs }

  if (phase === 'starting' && healthyCount(target, undefined) > 0) {
    const forMs = movedForMs === undefined ? 0 : movedForMs + elapsedMs
    return {
      plan: { ...rest, movedForMs: forMs, moveWatch: watch, hasRunAfterMove: true },
      isReady: forMs >= healthyMs,
    }
  }
  const nodes = [
    { nodeId: from, report: source },
    { nodeId: to, report: target },
  ]
  const failure =
    phase === 'starting'
      ? startFailure(to, target, watch.idleMs >= deadlineMs + healthyMs)
      : copyFailure(move, nodes, facts, { phase, idleMs: watch.idleMs })
  return { plan: { ...rest, moveWatch: watch }, failure }
}

function startFailure(nodeId: NodeId, report: AssignmentReport | undefined, isLate: boolean): string | undefined {
  if (!isLate) return undefined
  const { failure, waitsFor, instances = [] } = report ?? {}
  const reason =
    instances.find((each) => each.reason)?.reason ?? failure ?? (waitsFor && `it is waiting for ${waitsFor}`)
  return `The service did not become healthy on ${nodeId}${reason ? `: ${reason}` : ''}`
}

function copyFailure(
  move: DataMove,
  nodes: readonly { nodeId: NodeId; report: AssignmentReport | undefined }[],
  facts: MoveFacts,
  { phase, idleMs }: { phase: Exclude<Phase, 'starting'>; idleMs: number },
): string | undefined {
  for (const { nodeId, report } of nodes) {
    const failure = progressOf(move, report)?.failure
    if (failure !== undefined) return `${nodeId}: ${failure}`
    if (facts.isGone(nodeId)) return `${nodeId} stopped responding`
  }
  const failing = nodes.find(({ report }) => report?.failure !== undefined)
  if (failing && idleMs >= IDLE_MS_MAX.failing) return `${failing.nodeId}: ${failing.report?.failure}`
  return idleMs >= IDLE_MS_MAX[phase] ? `No progress for ${IDLE_MS_MAX[phase] / 60_000} minutes` : undefined
}

/** Time until a move must be checked again, even without a new report. */
export function moveDueMs(plan: ServicePlan): number | undefined {
  const restMs = plan.movedForMs === undefined ? 0 : deploymentOf(plan).healthyMs - plan.movedForMs
  if (restMs > 0) return restMs
  return plan.move && plan.move.state !== 'over' ? CHECK_MS : undefined
}

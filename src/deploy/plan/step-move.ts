import type { NodeId } from '../../base/identity.ts'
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
 * Advances a move, or rolls it back if it cannot finish. The old copy is deleted only after the service has been healthy on the target node
 * for `healthyMs`.
 */
export function stepMove(plan: ServicePlan, facts: MoveFacts, elapsedMs: number): ServicePlan {
  const { move, service } = plan
  if (!move) return plan
  if (move.state === 'copying') return stepCopying(plan, move, facts, elapsedMs)
  const [source, target] = [facts.report(move.from, service), facts.report(move.to, service)]
  const isTargetDone = progressOf(move, target)?.state === 'dropped' || facts.isGone(move.to) || !!target?.failure
  const sourceState = progressOf(move, source)?.state
  // If the target is lost before the source has deleted its copy, that copy may be the last one. Ending the move leaves it on the source.
  const isUnconfirmed = target !== undefined && progressOf(move, target)?.state !== 'here'
  const isTargetLost =
    facts.isGone(move.to) || (isUnconfirmed && (target.failure !== undefined || source !== undefined))
  const isDone =
    move.state === 'over' ? sourceState === 'dropped' || isTargetLost : sourceState === 'here' && isTargetDone
  return isDone ? withoutMove(plan) : plan
}

function stepCopying(plan: ServicePlan, move: DataMove, facts: MoveFacts, elapsedMs: number): ServicePlan {
  const { movedForMs, moveWatch, ...rest } = plan
  const { id, from, to } = move
  const [source, target] = [facts.report(from, plan.service), facts.report(to, plan.service)]
  const { healthyMs, deadlineMs, isStopped, count } = deploymentOf(plan)
  const phase = movePhase(move, source, target)
  const finishMove = (): ServicePlan => {
    const { notes } = progressOf(move, source) ?? {}
    const lastMove = { id, from, to, ...(notes && { notes: [...notes] }) }
    return { ...withoutMove(plan), move: { ...move, state: 'over' }, lastMove }
  }
  const isIdle = isStopped || count === 0 || isKeptStopped(plan.rollout) || target?.isStoppedHere
  if (phase === 'starting' && isIdle) return finishMove()

  // The target node may be running the service even though it is unreachable. Rolling back could then lose the data written there.
  if (plan.hasRunAfterMove && phase !== 'starting') return rest
  const { copiedBytes = 0, position: steps = copiedBytes } = progressOf(move, target) ?? {}
  // While the target downloads the artifact, the position rises from -1 towards 0, where copying begins.
  const preparing = -1 / (1 + (target?.fetchedBytes ?? 0))
  const copying = steps + (progressOf(move, source)?.position ?? 0)
  const position = { preparing, copying, starting: Number.MAX_SAFE_INTEGER }[phase]
  const waitsForCommand = phase !== 'starting' && [source, target].some((report) => report?.commands)
  const watch =
    !moveWatch || position > moveWatch.position || waitsForCommand
      ? { position, idleMs: 0 }
      : { ...moveWatch, idleMs: moveWatch.idleMs + elapsedMs }

  if (phase === 'starting' && healthyCount(target, undefined) > 0) {
    const forMs = movedForMs === undefined ? 0 : movedForMs + elapsedMs
    return forMs < healthyMs ? { ...rest, movedForMs: forMs, moveWatch: watch, hasRunAfterMove: true } : finishMove()
  }
  const nodes = [
    { nodeId: from, report: source },
    { nodeId: to, report: target },
  ]
  const failure =
    phase === 'starting'
      ? startFailure(to, target, watch.idleMs >= deadlineMs + healthyMs)
      : copyFailure(move, nodes, facts, { phase, idleMs: watch.idleMs })
  return failure === undefined ? { ...rest, moveWatch: watch } : cancelMove(plan, move, failure)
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
  if (plan.movedForMs !== undefined) return deploymentOf(plan).healthyMs - plan.movedForMs
  return plan.move && plan.move.state !== 'over' ? CHECK_MS : undefined
}

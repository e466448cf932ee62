import {
  type ChangeEffect,
  type Cleared,
  type UndoActor,
  type UndoVerdict,
  undoVerdict,
  UNKNOWN_EFFECTS,
} from '../../contract/undo-verdict.ts'
import {
  allOf,
  type PlannedStep,
  type Step,
  stepsOf,
  type StoredOperation,
  withAwaited,
} from '../operations/operation.ts'

/* Takes back the rollouts of an operation that has failed or was cancelled. */

type Rollout = Step<'deploy' | 'start' | 'restart' | 'renew'>

interface FinishedRollout {
  step: Rollout
  /** The generation that ran before. */
  from: number
  verdict: UndoVerdict
}

/** After these, the data that all the services share may be newer. Any other effect concerns only its own service. */
const SHARED_KINDS: readonly ChangeEffect['kind'][] = ['runs-release', 'runs-job']

/** Returns the effects that an operation has had so far. Undefined means that they are unknown. */
function effectsSoFar(operation: StoredOperation): ChangeEffect[] | undefined {
  if (!operation.effects) return undefined

  const begun = begunRollouts(operation)
  const planned = operation.effects.filter(({ kind, service }) => {
    const step = begun.find((each) => each.service === service)
    if (!step) return service === undefined
    return kind !== 'runs-release' || !('isDataUnchanged' in step)
  })

  // A plan expects a repeated release command to change nothing, but with another variable it may.
  const changing = begun.filter((step) => 'isDataChanged' in step)
  return withReleaseCommands(planned, changing, 'changed data')
}

/**
 * Returns the effects that an operation's revision has had. An undo would repeat a release command with the earlier values, which may drop what it
 * has just created. So each run counts, unless PostgreSQL has shown that it changed nothing. The operation's own way back runs no command.
 */
export function effectsOfRevision(operation: StoredOperation): ChangeEffect[] | undefined {
  const effects = effectsSoFar(operation)
  const releasing = stepsOf(operation, 'deploy').filter(({ releasedAtMs }) => releasedAtMs !== undefined)
  return effects && withReleaseCommands(effects, releasing, 'may have migrated data')
}

function withReleaseCommands(
  effects: readonly ChangeEffect[],
  steps: readonly Rollout[],
  outcome: string,
): ChangeEffect[] {
  const added = steps
    .filter((step) => !effects.some(({ kind, service }) => kind === 'runs-release' && service === step.service))
    .map(({ service }): ChangeEffect => {
      return { kind: 'runs-release', service, text: `ran the release command of ${service}, which ${outcome}` }
    })
  return [...effects, ...added]
}

/** Cancels the rollouts that were interrupted. They have not replaced the previous version, so they need no verdict. */
export function cancelSteps(operation: StoredOperation): PlannedStep[] {
  return begunRollouts(operation)
    .filter(({ state }) => state === 'failed')
    .map((step) => revertStep(step, undefined))
}

/** Like {@link cancelSteps}, and then returns each finished service that the verdict clears, clients first. */
export function revertSteps(operation: StoredOperation, actor: UndoActor): PlannedStep[] {
  const steps = cancelSteps(operation)
  for (const { step, from, verdict } of finishedRollouts(operation, actor).toReversed()) {
    if (verdict.answer !== 'go') continue

    const after = allOf(steps).map((index) => operation.steps.length + index)
    steps.push({ ...revertStep(step, verdict.clear(from)), after })
  }
  return steps
}

/** Says which finished services the verdict leaves as they are, or returns undefined if there is none. */
export function keptText(operation: StoredOperation, actor: UndoActor): string | undefined {
  const kept = finishedRollouts(operation, actor).flatMap(({ step, verdict }) =>
    verdict.answer === 'go' ? [] : { service: step.service, reason: verdict.reason },
  )
  if (!kept[0]) return undefined
  return `The change stays in ${kept.map(({ service }) => service).join(', ')}, because ${kept[0].reason}`
}

/** Plans the return to the previous versions, if the operation or its last check of the pages has asked for it. */
export function stepsAfterFailure(operation: StoredOperation): PlannedStep[] | undefined {
  const isAsked = operation.isAtomic || stepsOf(operation, 'check-pages').some((step) => step.isReversible)
  return isAsked ? revertSteps(operation, 'failure') : undefined
}

function finishedRollouts(operation: StoredOperation, actor: UndoActor): FinishedRollout[] {
  const { steps } = operation
  const effects = effectsSoFar(operation) ?? UNKNOWN_EFFECTS
  const finished = begunRollouts(operation).flatMap((step): FinishedRollout[] => {
    const from = 'from' in step ? step.from : undefined
    if (step.state !== 'succeeded' || from === undefined) return []

    const own = effects.filter(
      ({ kind, service = step.service }) => service === step.service || SHARED_KINDS.includes(kind),
    )
    return [{ step, from, verdict: undoVerdict(own, actor) }]
  })

  // A service that stays may call a method that only the new version of another has, so whatever had to change before it stays too.
  const kept = finished.filter(({ verdict }) => verdict.answer !== 'go')
  return finished.map((rollout) => {
    const follower = kept.find(({ step }) => withAwaited(steps, [steps.indexOf(step)]).has(steps.indexOf(rollout.step)))
    return follower && rollout.verdict.answer === 'go' ? { ...rollout, verdict: follower.verdict } : rollout
  })
}

function begunRollouts(operation: StoredOperation): Rollout[] {
  return stepsOf(operation, 'deploy', 'start', 'restart', 'renew').filter(({ generation }) => generation !== undefined)
}

function revertStep({ service, generation }: Rollout, to: Cleared<number> | undefined): PlannedStep {
  return { action: 'revert', title: `Undo the change of ${service}`, service, undone: generation as number, to }
}

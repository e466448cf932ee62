import { toSnakeCase } from '../../../base/json/field-names.ts'
import { pageFailure } from '../../../base/services/pages.ts'
import { placesOf } from '../../contract/move-progress.ts'
import type { ProjectDeploy, ProjectStatus, RevisionStatus } from '../../contract/project.ts'
import { revisionText } from '../../contract/source.ts'
import type { SiteFailure } from '../../contract/trial.ts'
import { deploymentOf } from '../../plan/index.ts'
import type { OperationRunnerNeeds } from '../operations/operation-runner.ts'
import { firstFailure } from '../operations/operation-text.ts'
import {
  type OperationRules,
  releaseCommandTimeOf,
  type Step,
  stepsOf,
  type StoredOperation,
} from '../operations/operation.ts'
import { hasTakenOver } from '../operations/service-steps.ts'
import type { ProjectNeeds } from './project-needs.ts'
import { plansOf } from './project-services.ts'
import { withResults } from './project-features.ts'
import { isScheduled, restartSteps, returnSteps } from './project-steps.ts'
import type { Revision, StoredDeploy } from './project-store.ts'
import { runningRevision } from './revisions.ts'
import { cancelSteps, effectsOfRevision, keptText, revertSteps } from '../undo/revert-steps.ts'

export type ResultNeeds = Pick<ProjectNeeds, 'state' | 'records' | 'orchestrator' | 'features'>
export type WithdrawalNeeds = Pick<ProjectNeeds, 'state' | 'secrets'> & Pick<OperationRunnerNeeds, 'reconciler'>
type RuleNeeds = ResultNeeds &
  WithdrawalNeeds &
  Pick<OperationRunnerNeeds, 'restoreCommands'> & {
    isPreview: (project: string) => boolean
  }
export type ProjectKind = 'deploy' | 'rollback' | 'stop' | 'start' | 'restart' | 'move' | 'remove'

const FAILURES = { countMax: 8, charactersMax: 2_000 }

/** Records and words the results of a project's operations. */
export function projectRules(needs: RuleNeeds): Record<ProjectKind, OperationRules> {
  const { records, orchestrator } = needs
  const deploy: OperationRules = {
    cancel: (operation) => (hasUnfinishedRollout(operation) ? revertSteps(operation, 'cancellation') : []),
    finish: (operation) => finishDeploy(needs, operation),
  }
  const start: OperationRules = {
    cancel: (operation) => cancelSteps(operation),
    finish: (operation) =>
      operation.state === 'succeeded'
        ? `${operation.subject} was ${operation.kind}ed. ${runningText(needs, operation.subject)}`
        : `Not ${operation.kind}ed: ${servicesLeft(operation.steps)}`,
  }
  return {
    deploy,
    rollback: deploy,
    start,
    restart: start,
    stop: {
      cancel: restartSteps,
      finish: ({ subject, state, steps, cancellation }) =>
        state === 'succeeded'
          ? `${subject} is stopped on all nodes. To start it again: p2p start ${subject}`
          : `Not stopped: ${cancellation ? subject : servicesLeft(steps)}`,
    },
    move: {
      undo: (operation) => returnSteps(operation, ({ state }) => state === 'succeeded'),
      cancel: (operation) => returnSteps(operation, ({ state }) => state !== 'skipped'),
      finish({ subject, state }) {
        const statuses = orchestrator.list(plansOf(subject, needs.state.plans()).map(({ service }) => service))
        const byPlace = Map.groupBy(statuses, (status) => placesOf(status).join(', '))
        const places = [...byPlace]
          .filter(([nodes]) => nodes !== '')
          .map(([nodes, some]) => `${some.map(({ deployment }) => deployment.service).join(', ')} on ${nodes}`)
        return `${state === 'succeeded' ? '' : `Not moved: `}${subject} has ${places.join('; ') || 'no service on any node'}`
      },
    },
    remove: {
      async finish({ subject, state, steps }) {
        if (state !== 'succeeded') return `Not removed: ${servicesLeft(steps)}. ${firstFailure(steps)}`
        await records.update(subject, () => ({ deploy: undefined, removedHosts: [] }))
        await records.forgetRevisions(subject)
        return needs.isPreview(subject)
          ? `${subject} is removed. Its volumes and secrets are deleted with the preview`
          : `${subject} is removed. Its volumes and secrets are kept for the next deploy`
      },
    },
  }
}

/** Once every rollout has succeeded, hosts may have changed hands and services may be gone, so the new versions stay. */
function hasUnfinishedRollout(operation: StoredOperation): boolean {
  return stepsOf(operation, 'deploy').some(({ state }) => state !== 'succeeded')
}

async function finishDeploy(needs: RuleNeeds, operation: StoredOperation): Promise<string> {
  const { state, orchestrator } = needs
  const { kind, subject, by, steps, cancellation } = operation
  const rollouts = stepsOf(operation, 'deploy')
  // The hold ends with this operation, and a predecessor that could not be pruned must not run beside its successor.
  for (const { service, replaces, generation } of rollouts) {
    const successor = state.plan(service)
    if (generation === undefined || !successor) continue
    for (const old of replaces.flatMap((name) => state.plan(name) ?? []).map((plan) => deploymentOf(plan))) {
      const isReplaced = hasTakenOver(needs, service) || (isScheduled(deploymentOf(successor)) && isScheduled(old))
      if (isReplaced && !old.isStopped) await orchestrator.stop(old.service, by)
    }
  }
  const revision = await finishRevision(needs, operation)
  if (revision?.state === 'failed') {
    // A service that has never started keeps its first values, which the user may complete with variables.
    const replaced = Object.entries(revision.secrets).filter(([name]) => needs.secrets.values(name).length > 1)
    await withdrawUnusedSecrets(needs, Object.fromEntries(replaced))
  }
  if (operation.state === 'succeeded') return runningText(needs, subject)
  if (operation.isAtomic) return refusedUpdateText(needs, operation)
  const left = servicesLeft(rollouts)
  const again = kind === 'deploy' ? 'deploy' : 'roll back'
  const problem = left === '' ? firstFailure(steps) : `Not ${kind === 'deploy' ? 'deployed' : 'rolled back'}: ${left}`
  const result = `${runningText(needs, subject)}${undoReleaseCommandText(needs, operation)}`
  if (!cancellation) return `${problem}. Fix the cause and ${again} again to continue. ${result}`

  const kept = hasUnfinishedRollout(operation) && keptText(operation, 'cancellation')
  return [firstFailure(steps.filter(({ isUndo }) => isUndo)), kept, result].filter(Boolean).join('. ')
}

function refusedUpdateText(needs: RuleNeeds, operation: StoredOperation): string {
  const { subject, steps } = operation
  const failure = firstFailure(steps.filter(({ isUndo }) => !isUndo))
  const undoFailure = firstFailure(steps.filter(({ isUndo }) => isUndo))
  const kept = keptText(operation, operation.cancellation ? 'cancellation' : 'failure')
  const sentences = [
    `${subject} was ${kept ? 'only partly' : 'not'} updated`,
    failure,
    undoFailure,
    kept,
    runningText(needs, subject),
  ]
  return sentences.filter(Boolean).join('. ') + undoReleaseCommandText(needs, operation)
}

/** Stores the result of an operation in its revision, if it has one. */
export async function finishRevision(needs: ResultNeeds, operation: StoredOperation): Promise<Revision | undefined> {
  const { records, features } = needs
  const { subject } = operation
  const planned = records.revisions(subject).find(({ number }) => number === operation.revision)
  if (!planned) return undefined

  const deploy = storedDeployOf(needs, operation)
  const revision: Revision = {
    ...withResults(features, operation, planned),
    state: deploy.state,
    cancelledBy: deploy.cancelledBy,
    failures: failuresOf(deploy),
    endedAtMs: operation.endedAtMs,
    releasedAtMs: releaseCommandTimeOf(operation),
    effects: effectsOfRevision(operation),
  }
  const siteFailure = deploy.state === 'succeeded' ? failedPageOf(needs, operation, planned) : undefined
  if (siteFailure) revision.siteFailure = siteFailure
  if (records.releaseCommandLog.historyOf(operation).some((event) => event.operation === operation.id))
    revision.hasMigrated = true
  await records.saveRevision(subject, revision)

  // Both give services other bundles without changing how they were made.
  if (revision.kind === 'update' || (revision.kind === 'service' && isShownAsDeploy(operation))) {
    const { definitions } = revision.state === 'succeeded' ? revision : records.get(subject)
    await records.update(subject, () => ({ deploy, definitions }))
  } else if (isShownAsDeploy(operation))
    await records.update(subject, ({ definitions }) => ({
      deploy,
      definitions: definitions && withResults(features, operation, { ...planned, definitions }).definitions,
    }))
  return revision
}

/** A page that fails does not stop a first deploy, nor one that finds it failing already. */
function failedPageOf(needs: ResultNeeds, operation: StoredOperation, planned: Revision): SiteFailure | undefined {
  const { kind, subject, atMs, endedAtMs = atMs } = operation
  const services = plansOf(subject, needs.state.plans()).map(({ service }) => service)

  for (const { deployment, rollout, pages } of needs.orchestrator.list(services)) {
    const { service } = deployment
    // Only a deploy waits until the services that it has not changed are checked again.
    const isChecked = kind === 'deploy' || planned.changedServices.includes(service)
    const failed = pages?.results.find(({ verdict }) => verdict === 'fails')
    if (!isChecked || !failed || !pageFailure(rollout?.pages)) continue

    const { host, url, text } = failed
    const detail = `It ${text.slice(0, FAILURES.charactersMax).replace(/\.$/, '')}.`
    return { atMs: endedAtMs, service, host, isOfPage: true, title: `${url} failed its page check`, detail }
  }
  return undefined
}

/** A change of one service or secret must not hide that the project's last deploy has failed. */
export function isShownAsDeploy({ kind, service, revision }: StoredOperation): boolean {
  return revision !== undefined && service === undefined && kind !== 'secret'
}

/**
 * Forgets the values of a refused change, so that no later change applies them.
 * @returns the secrets whose values stay, because a service runs with them or the cluster itself uses them
 */
export function withdrawUnusedSecrets(
  { state, secrets, reconciler }: WithdrawalNeeds,
  versions: Readonly<Record<string, number | null>>,
): Promise<string[]> {
  return reconciler.inTurn(async () => {
    const kept: string[] = []
    for (const [name, version] of Object.entries(versions)) {
      if (version === null) continue
      const isUsed = state.plans().some((plan) => deploymentOf(plan).secretVersions?.[name] === version)
      if (isUsed || secrets.clusterUseOf(name) !== undefined) kept.push(name)
      else await secrets.withdraw(name, version)
    }
    return kept
  })
}

/** Returns the sentences to append to the result of a failed operation, if it ran a release command that a restore can undo. */
export function undoReleaseCommandText(
  { restoreCommands }: Pick<RuleNeeds, 'restoreCommands'>,
  operation: StoredOperation,
): string {
  const atMs = releaseCommandTimeOf(operation)
  const commands = atMs === undefined ? [] : restoreCommands(operation.subject, atMs)
  if (commands.length === 0)
    return atMs !== undefined && operation.cancellation ? '. Whatever its release command has changed stays' : ''
  return `. A release command may have changed the database. Only if you must undo that, at the cost of every later change: ${commands.join('; ')}`
}

/** Returns the progress of a deploy in the form of the project's status. */
export function storedDeployOf({ features }: ResultNeeds, operation: StoredOperation): StoredDeploy {
  const { revision: number = 0, by, atMs } = operation
  const optional = features.flatMap(({ optionalSteps = [] }) => optionalSteps)
  const steps = operation.steps.filter(({ action, isUndo }) => !optional.includes(action) && !isUndo)
  const result = steps.every(({ state }) => state === 'succeeded') ? 'succeeded' : 'failed'
  const reason = operation.message ?? firstFailure(steps.filter(({ action }) => action !== 'deploy'))
  const cancelledBy = result === 'failed' ? operation.cancellation?.by : undefined
  const stepOf = ({ service, state, from, generation, message }: Step<'deploy'>): ProjectDeploy['steps'][number] => {
    const isWaiting = state === 'running' && generation === undefined
    return { service, state: isWaiting ? 'waiting' : state, from, generation, reason: message }
  }
  return {
    number,
    by,
    atMs,
    reason,
    cancelledBy,
    state: operation.state === 'running' ? 'running' : result,
    steps: stepsOf(operation, 'deploy').map(stepOf),
    last: { pruned: stepsOf(operation, 'remove').map(({ service }) => service) },
  }
}

/** Says why a deploy has failed, briefly enough to store that with its revision. */
export function failuresOf({ state, cancelledBy, steps, reason }: StoredDeploy): RevisionStatus['failures'] {
  if (state !== 'failed' || cancelledBy !== undefined) return undefined
  const failed = steps.filter((step) => step.state === 'failed')
  return [{ service: undefined, reason }, ...failed]
    .flatMap(({ service, reason: text }) => (text ? { service, message: text.slice(0, FAILURES.charactersMax) } : []))
    .slice(0, FAILURES.countMax)
}

/** Returns the revision that a project runs, as its status shows it. */
export function revisionOf({ state, records }: ResultNeeds, project: string): ProjectStatus['revision'] {
  const running = runningRevision(records.revisions(project), plansOf(project, state.plans()))
  if (!running) return undefined
  const { number, rollbackTo, source } = running.revision
  return { number, rollbackTo, source, differingServices: running.differing }
}

function runningText(needs: ResultNeeds, project: string): string {
  const revision = revisionOf(needs, project)
  if (!revision) return `No revision of ${project} is running`
  const stopped = plansOf(project, needs.state.plans()).filter((plan) => deploymentOf(plan).isStopped)
  const rest = stopped.length > 0 ? `. Stopped: ${stopped.map(({ service }) => service).join(', ')}` : ''
  return `${project} runs ${revisionText(toSnakeCase(revision))}${rest}`
}

function servicesLeft(steps: readonly Step[]): string {
  return steps
    .flatMap((step) => (step.state !== 'succeeded' && !step.isUndo && 'service' in step ? step.service : []))
    .join(', ')
}

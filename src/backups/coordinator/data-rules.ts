import { isDeepStrictEqual } from 'node:util'
import { type OperationTarget, targetOf } from '../../deploy/contract/operation.ts'
import { dataAgeIn } from '../../deploy/coordinator/projects/project-state.ts'
import { missingReleaseCommandText } from '../../deploy/coordinator/release-command.ts'
import type { ReleaseCommandLog } from '../../deploy/coordinator/release-command-log.ts'
import type { DataHistory, ReplacementEvent } from '../../deploy/plan/data-history.ts'
import type { BackupSource } from './data-actions.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import {
  allOf,
  type OperationRules,
  type PlannedStep,
  type Step,
  stepsOf,
  type StoredOperation,
} from '../../deploy/coordinator/operations/operation.ts'

/* Undoes failed or cancelled restores and major upgrades, and words their results. */

export function restoreRules(state: DesiredState, releaseCommandLog: ReleaseCommandLog): OperationRules {
  return {
    undo: undoSteps,
    async finish(operation) {
      const events = replacementsOf(operation)
      for (const event of events) await releaseCommandLog.add(operation, event)
      const advice =
        events.length > 0 ? releaseCommandAdvice(state, operation, releaseCommandLog.historyOf(operation)) : []
      return [restoreResult(state, operation), ...advice].join('. ')
    },
  }
}

/** Only a directory's own backup goes back to a time in its history. */
export function replacementEvent(
  { directory, backup }: { directory: string; backup?: BackupSource | undefined },
  { id, atMs }: Pick<StoredOperation, 'id' | 'atMs'>,
): ReplacementEvent {
  const time = backup?.name === directory ? (backup.until ?? backup.time) : undefined
  return {
    kind: 'replacement',
    operation: id,
    atMs,
    directory,
    restoredToMs: time === undefined ? undefined : Date.parse(time),
  }
}

/** Lists the directories that have other data after a restore, or may have. */
function replacementsOf(operation: StoredOperation): ReplacementEvent[] {
  const swaps = stepsOf(operation, 'swap')
  if (operation.state !== 'succeeded' && !keepsRestoredData(operation)) {
    const uncertain = notPutBack(operation) === undefined ? [] : swaps
    return uncertain.map(({ directory }) => replacementEvent({ directory }, operation))
  }

  // Staging knows how far the log really reaches.
  const staged = stepsOf(operation, 'stage').filter(({ copy }) => copy)
  return swaps.map((swap) =>
    replacementEvent(staged.find((step) => step.directory === swap.directory) ?? swap, operation),
  )
}

/** Names the release commands that the restored data lacks. */
function releaseCommandAdvice(
  state: DesiredState,
  { scope, subject }: OperationTarget,
  dataHistory: DataHistory,
): string[] {
  const all = state.plans().map((plan) => deploymentOf(plan))
  const deployments = all.filter((each) => isDeepStrictEqual(targetOf(each), { scope, subject }))
  return deployments.flatMap((deployment) => {
    const age = dataAgeIn({ deployments, dataHistory }, deployment)
    return deployment.release && age.kind === 'older' ? missingReleaseCommandText(deployment, age.cause) : []
  })
}

function restoreResult(state: DesiredState, operation: StoredOperation): string {
  const { steps } = operation
  const swaps = stepsOf(operation, 'swap')
  const failed = steps.filter((step) => step.state === 'failed')
  const [cause] = failed.map(failureText)
  if (operation.state === 'succeeded') {
    const parts = swaps.flatMap(({ backup, directory, nodeId }) => {
      if (!backup) return []
      const staged = stepsOf(operation, 'stage').find((step) => step.directory === directory && step.copy)
      const { until } = staged?.backup ?? backup
      const log = until === undefined ? '' : ` and its log up to ${until}`
      const isRewound = backup.isBucket && until !== undefined
      const what = isRewound
        ? `the objects of ${backup.name} as of ${until}`
        : `backup ${backup.id} of ${backup.name}${log}`
      return `${what}${backup.name === directory ? '' : ` into ${directory}`} on ${nodeId}`
    })
    const stopped = stepsOf(operation, 'resume').flatMap(({ service }) => {
      const plan = state.plan(service)
      return plan && deploymentOf(plan).isStopped ? service : []
    })
    const names = stopped.length > 1 && operation.scope === 'project' ? operation.subject : stopped[0]
    const next = names === undefined ? '' : `. Start it with: p2p start ${names}`
    return `Restored ${parts.join(', ') || `the data of ${operation.subject}`}${next}`
  }
  if (keepsRestoredData(operation)) return `The data was restored, but a later step failed. ${cause}`
  const title = operation.cancellation ? 'Not restored' : `Not restored: ${cause}`
  const left = notPutBack(operation)
  if (left !== undefined) return `${title}. ${left}`
  const down = failed.filter(({ action, isUndo }) => action === 'resume' && isUndo)
  const rest = down.map((step) => `. ${failureText(step)}`).join('')
  return `${title}. ${operation.subject} has its previous data${rest}`
}

export const upgradeRules: OperationRules = {
  undo: undoSteps,
  finish(operation) {
    const [cause] = operation.steps.filter(({ state }) => state === 'failed').map(failureText)
    const service = stepsOf(operation, 'swap')[0]?.directory
    if (cause === undefined)
      return `${service} has the new version. Its ALTER SYSTEM settings were not carried over. Deploy again for any other changes`
    if (keepsRestoredData(operation)) return `The data was converted, but a later step failed. ${cause}`
    const undo = operation.steps.filter(({ isUndo }) => isUndo)
    const failure = undo.find(({ state }) => state === 'failed')
    const isBack = operation.isUndoing && undo.every(({ state }) => state === 'succeeded')
    const rest = isBack
      ? `${service} has its previous version and data`
      : failure
        ? `Going back failed too: ${failureText(failure)}`
        : `Not everything was undone. Check p2p history ${service} and p2p data ${service}`
    return `Not upgraded${operation.cancellation ? '' : `: ${cause}`}. ${rest}`
  },
}

/** Says which directories may still have the new data, after a restore that did not succeed. */
function notPutBack(operation: StoredOperation): string | undefined {
  const undo = stepsOf(operation, 'unswap', 'place').filter(({ isUndo }) => isUndo)
  const changed = stepsOf(operation, 'swap', 'place').filter((step) =>
    step.action === 'swap' ? step.hasBegun : step.state === 'succeeded' && step.previous !== step.to,
  )
  const left = operation.isUndoing ? undo.filter(({ state }) => state !== 'succeeded') : changed
  if (left.length === 0) return undefined
  const directories = [...new Set(left.map(({ directory }) => directory))].join(', ')
  const cause = undo.find(({ state }) => state === 'failed')?.message
  return `The previous data of ${directories} ${cause === undefined ? 'was not put back' : `could not be put back: ${cause}`}. Find it with: p2p data`
}

function failureText(step: Step): string {
  return `${'service' in step ? `${step.service}: ` : ''}${step.message}`
}

/** Going back would not help a service that was already down, or whose previous data is lost. */
function keepsRestoredData({ steps }: StoredOperation): boolean {
  const failed = steps.find(({ state }) => state === 'failed')
  return failed?.action === 'start' || (failed?.action === 'resume' && !failed.wasHealthy)
}

function undoSteps(operation: StoredOperation): PlannedStep[] {
  if (keepsRestoredData(operation)) return []
  const steps: PlannedStep[] = []
  const add = (step: PlannedStep): void =>
    void steps.push({ ...step, after: [operation.steps.length + steps.length - 1] })
  const hasRun = ({ state }: Step): boolean => state !== 'skipped'
  const holds = stepsOf(operation, 'hold').filter(hasRun)
  if (stepsOf(operation, 'resume').some(hasRun))
    for (const { service, swapsOn } of holds)
      add({ action: 'hold', title: `Stop ${service} again`, service, swapsOn, waitsFor: swapsOn })
  for (const step of stepsOf(operation, 'place').flatMap((place) => undoPlace(operation, place) ?? [])) add(step)
  // A service that cannot return to its node must not start with the empty directory that the other node had before.
  const needs = allOf(steps).map((index) => operation.steps.length + index)
  for (const { directory, nodeId, copy, hasBegun, earlierCopies } of stepsOf(operation, 'swap'))
    if (hasBegun)
      add({
        action: 'unswap',
        title: `Put the previous data of ${directory} back`,
        directory,
        nodeId,
        swapped: copy as string,
        earlierCopies,
        needs,
      })
  for (const { service, back: request, generation } of stepsOf(operation, 'deploy'))
    if (generation !== undefined)
      add({ action: 'deploy', title: 'Change the image back', service, request, replaces: [] })
  for (const { service, wasHealthy } of stepsOf(operation, 'resume'))
    if (holds.some((hold) => hold.service === service))
      add({ action: 'resume', title: `Start ${service} again`, service, wasHealthy, isUnchecked: !wasHealthy })
  for (const { directory, nodeId, copy, backup } of stepsOf(operation, 'stage', 'swap'))
    if (backup && copy !== undefined && !steps.some((step) => step.action === 'discard' && step.copy === copy))
      add({ action: 'discard', title: `Delete the prepared data of ${directory}`, directory, nodeId, copy })
  return steps
}

function undoPlace(operation: StoredOperation, step: Step<'place'>): PlannedStep | undefined {
  const { directory, to, previous, state, isBucket, copies } = step
  const hasStarted = stepsOf(operation, 'resume').some((each) => each.service === directory && each.state !== 'skipped')
  if (copies && !hasStarted)
    return { action: 'place', title: `Use the copies of ${directory} again`, directory, to, copies }
  if (state !== 'succeeded' || previous === undefined) return undefined

  const back = { action: 'place', title: `Use ${directory} on ${previous} again`, directory, to: previous } as const
  if (previous !== to) return { ...back, from: to }
  // A bucket that has started may have new copies, which hold the restored objects.
  return isBucket && back
}

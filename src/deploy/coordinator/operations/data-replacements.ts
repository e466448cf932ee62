import { DeployError } from '../../../base/errors.ts'
import type { NodeId } from '../../../base/identity.ts'
import { isOnline } from '../../../base/member.ts'
import type { DeployRequest } from '../../contract/deployment.ts'
import { type OperationStatus, targetOf } from '../../contract/operation.ts'
import { deploymentOf, type ServicePlan, stopOrderOf } from '../../plan/index.ts'
import { directoriesIn, groupPlans } from '../../plan/move-group.ts'
import { usesDataOn } from '../../plan/move.ts'
import { isKeptStopped } from '../../plan/rollout.ts'
import type { DesiredState } from '../desired-state.ts'
import { indexesOf } from '../projects/project-steps.ts'
import type { Reconciler } from '../reconciler.ts'
import type { ServiceMover } from '../service-mover.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import type { OperationRunner } from './operation-runner.ts'
import {
  allOf,
  type BackupSource,
  type OperationRules,
  type PlannedStep,
  type Step,
  stepsOf,
  type StoredOperation,
} from './operation.ts'

/* Replaces data directories: stages the new data, holds the services, swaps, checks, and on failure swaps everything back. See ADR 37. */

/** The new data of a directory: a backup, or a copy that its node already has. */
export interface Replacement {
  directory: string
  nodeId: NodeId
  backup?: BackupSource
  /** Absent as well if the directory itself holds the data, which its services have left behind. */
  copy?: string | undefined
  /** The node to leave, if the services are on several. */
  from?: NodeId | undefined
  /** Converts the directory's own data for the deployment `next`. */
  upgrade?: { next: DeployRequest; back: DeployRequest }
}

export interface DataReplacementsNeeds {
  state: DesiredState
  reconciler: Reconciler
  orchestrator: StoredOrchestrator
  mover: ServiceMover
  runner: OperationRunner
}

export class DataReplacements {
  readonly #needs: DataReplacementsNeeds

  constructor(needs: DataReplacementsNeeds) {
    this.#needs = needs
  }

  /** @throws {DeployError} whatever {@link begin} would */
  preview(replacements: readonly Replacement[]): { services: string[]; warnings: string[] } {
    const { plans, obsolete } = this.#check(replacements)
    const warnings = obsolete ? [`This ends the ${obsolete.kind} of ${obsolete.subject}, which is still running`] : []
    return { services: plans.map(({ service }) => service), warnings }
  }

  /** @param plan is called while no other operation is being planned */
  begin(plan: () => readonly Replacement[], by: string): Promise<OperationStatus> {
    const { runner } = this.#needs
    return runner.exclusively(async () => {
      const replacements = plan()
      const { plans, target, obsolete } = this.#check(replacements)
      const steps = this.#steps(replacements, plans)
      if (obsolete) await runner.cancel(obsolete.id, 'A restore of its lost data replaced it')
      const kind = replacements.some(({ upgrade }) => upgrade) ? 'upgrade' : 'restore'
      return runner.begin({ ...target, kind, by, steps })
    })
  }

  #check(replacements: readonly Replacement[]) {
    const { state, mover, runner } = this.#needs
    const held = new Set<ServicePlan>()
    for (const { directory, nodeId, from } of replacements) {
      mover.checkPlace(directory, { to: nodeId, from })
      for (const user of state.plans().filter((plan) => directoriesIn(plan).includes(directory)))
        for (const plan of usesDataOn(user, nodeId) ? [user] : (groupPlans(user.service, state.plans()) ?? [user]))
          held.add(plan)
    }
    const plans = [...held]
    const moving = plans.find(({ move }) => move?.state === 'copying')?.service
    if (moving !== undefined) {
      const message = `${moving} is being moved. Try again when p2p services ${moving} shows no move`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service: moving })
    }
    const target = targetOf(deploymentOf(plans[0] as ServicePlan))
    const obsolete = runner.workingOn(target)
    // An operation that waits for lost data would otherwise prevent the restore of that data.
    const returnsTo = obsolete ? stepsOf(obsolete, 'place').filter((step) => step.state === 'running') : []
    const isStuck = plans.some((plan) => !this.#hasItsData(plan)) || returnsTo.some(({ to }) => !this.#isOnline(to))
    if (!isStuck || obsolete?.scope === 'node') runner.requireIdle(target)
    return { plans, target, obsolete }
  }

  #hasItsData({ data = [] }: ServicePlan): boolean {
    return data.every(({ nodeId, isLost }) => !isLost && this.#isOnline(nodeId))
  }

  #isOnline(nodeId: NodeId): boolean {
    return this.#needs.reconciler.planNodes().some((node) => node.nodeId === nodeId && isOnline(node))
  }

  #steps(replacements: readonly Replacement[], plans: readonly ServicePlan[]): PlannedStep[] {
    const { state, orchestrator } = this.#needs
    const steps: PlannedStep[] = []
    for (const { directory, nodeId, backup } of replacements)
      if (backup)
        steps.push({
          action: 'stage',
          title: `Prepare backup ${backup.id} of ${backup.name}`,
          directory,
          nodeId,
          backup,
        })
    const staged = allOf(steps)
    const swapsOn = [...new Set(replacements.map(({ nodeId }) => nodeId))]
    const clientsOf = stopOrderOf(plans.map((plan) => deploymentOf(plan)))
    // A job may need any of the services to finish its run.
    const jobs = plans.flatMap(({ service, job }) => (job ? service : []))
    for (const service of new Set([...jobs, ...clientsOf.keys()])) {
      const first = jobs.includes(service) ? [] : [...jobs, ...(clientsOf.get(service) ?? [])]
      const { nodes, data = [] } = state.plan(service) as ServicePlan
      const places = [...new Set([...nodes, ...data].map(({ nodeId }) => nodeId))]
      const waitsFor = [...new Set([...places.filter((nodeId) => this.#isOnline(nodeId)), ...swapsOn])]
      const needs = [...staged, ...indexesOf(steps, first)]
      steps.push({ action: 'hold', title: `Stop ${service}`, service, waitsFor, swapsOn, needs })
    }
    for (const { directory, nodeId, upgrade } of replacements) {
      if (!upgrade) continue
      const add = (step: PlannedStep): void => void steps.push({ ...step, needs: allOf(steps) })
      const { next: request, back } = upgrade
      add({ action: 'convert', title: 'Dump the data with the old version', half: 'dump_old', directory, nodeId })
      add({ action: 'deploy', title: 'Change the image', service: directory, request, back, replaces: [] })
      add({ action: 'convert', title: 'Load and check it with the new version', half: 'load_new', directory, nodeId })
    }
    const stopped = allOf(steps)
    for (const { directory, nodeId, backup, copy, upgrade } of replacements) {
      const title = `Replace the data of ${directory}`
      // A node changes only one of a service's directories at a time.
      const related = plans
        .map((plan) => directoriesIn(plan))
        .filter((own) => own.includes(directory))
        .flat()
      const after = steps.flatMap((step, index) =>
        step.action === 'swap' && related.includes(step.directory) ? index : [],
      )
      if (backup ?? copy ?? upgrade)
        steps.push({ action: 'swap', title, directory, nodeId, backup, copy, after, needs: stopped })
    }
    for (const { directory, nodeId: to, from } of replacements) {
      const [user] = plans.filter((plan) => directoriesIn(plan).includes(directory))
      const previous = from ?? user?.data?.[0]?.nodeId ?? user?.nodes[0]?.nodeId
      steps.push({
        action: 'place',
        title: `Use ${directory} on ${to}`,
        directory,
        to,
        from,
        previous,
        needs: allOf(steps),
      })
    }
    const placed = allOf(steps)
    const canReturn = plans.every((plan) => this.#hasItsData(plan))
    const starts = new Map<string, number>()
    for (const service of [...clientsOf.keys()].toReversed()) {
      const used = [...starts].flatMap(([other, index]) => (clientsOf.get(other)?.includes(service) ? index : []))
      const wasHealthy = canReturn && orchestrator.get(service).healthy > 0
      steps.push({ action: 'resume', title: `Start ${service}`, service, wasHealthy, needs: [...placed, ...used] })
      // Its version may have failed only because of the data.
      if (isKeptStopped((state.plan(service) as ServicePlan).rollout))
        steps.push({ action: 'start', title: `Try ${service} again`, service, needs: [steps.length - 1] })
      starts.set(service, steps.length - 1)
    }
    return steps
  }
}

export function restoreRules(state: DesiredState): OperationRules {
  return {
    undo: undoSteps,
    finish(operation) {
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
          return `backup ${backup.id} of ${backup.name}${log}${backup.name === directory ? '' : ` into ${directory}`} on ${nodeId}`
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
      const stuck = stepsOf(operation, 'unswap', 'place').filter(
        (step) => step.state === 'failed' && step !== failed[0],
      )
      if (stuck.length > 0)
        return `Not restored: ${cause}. The previous data of ${stuck.map(({ directory }) => directory).join(', ')} could not be put back: ${stuck[0]?.message}. Find it with: p2p data`
      const down = failed.slice(1).filter(({ action }) => action === 'resume')
      const rest = down.map((step) => `. ${failureText(step)}`).join('')
      return `Not restored: ${cause}. ${operation.subject} has its previous data${rest}`
    },
  }
}

export const upgradeRules: OperationRules = {
  undo: undoSteps,
  finish(operation) {
    const [cause, ...others] = operation.steps.filter(({ state }) => state === 'failed').map(failureText)
    const service = stepsOf(operation, 'swap')[0]?.directory
    if (cause === undefined)
      return `${service} has the new version. Its ALTER SYSTEM settings were not carried over. Deploy again for any other changes`
    if (keepsRestoredData(operation)) return `The data was converted, but a later step failed. ${cause}`
    const rest =
      others.length > 0 ? `Going back failed too: ${others[0]}` : `${service} has its previous version and data`
    return `Not upgraded: ${cause}. ${rest}`
  },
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
  for (const { directory, to, previous, state } of stepsOf(operation, 'place'))
    if (state === 'succeeded' && previous !== undefined && previous !== to)
      add({ action: 'place', title: `Use ${directory} on ${previous} again`, directory, to: previous, from: to })
  // A service that cannot return to its node must not start with the empty directory that the other node had before.
  const needs = allOf(steps).map((index) => operation.steps.length + index)
  for (const { directory, nodeId, copy, hasBegun } of stepsOf(operation, 'swap'))
    if (hasBegun)
      add({
        action: 'unswap',
        title: `Put the previous data of ${directory} back`,
        directory,
        nodeId,
        swapped: copy as string,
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

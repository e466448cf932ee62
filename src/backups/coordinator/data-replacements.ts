import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import type { Clock } from '../../base/time.ts'
import type { ComparisonRow } from '../../deploy/contract/comparison.ts'
import type { PartialChanges } from '../../deploy/coordinator/projects/partial-changes.ts'
import type { DeployRequest } from '../../deploy/contract/deployment.ts'
import { type OperationStatus, type OperationTarget, targetOf } from '../../deploy/contract/operation.ts'
import { deploymentOf, type ServicePlan, stopOrderOf } from '../../deploy/plan/index.ts'
import { directoriesIn, groupPlans } from '../../deploy/plan/move-group.ts'
import { usesDataOn } from '../../deploy/plan/move.ts'
import { isKeptStopped } from '../../deploy/plan/rollout.ts'
import type { ClusterBackups } from './cluster-backups.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import { indexesOf } from '../../deploy/coordinator/projects/project-steps.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { ServiceMover } from '../../deploy/coordinator/service-mover.ts'
import type { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'
import { isWaitedFor, type OperationRunner } from '../../deploy/coordinator/operations/operation-runner.ts'
import { busyError } from '../../deploy/coordinator/operations/operation-text.ts'
import {
  allOf,
  type PlannedStep,
  stepsOf,
  type StoredOperation,
} from '../../deploy/coordinator/operations/operation.ts'
import type { BackupSource } from './data-actions.ts'
import { replacementEvent } from './data-rules.ts'
import { hasEnoughCopies } from '../plan/best-source.ts'

/* Replaces data directories: stages the new data, holds the services, swaps, checks, and on failure swaps everything back. See ADR 37. */

/** The new data of a directory: a backup, or unused data that its node already has. */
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
  clock: Clock
  state: DesiredState
  reconciler: Reconciler
  orchestrator: StoredOrchestrator
  mover: ServiceMover
  runner: OperationRunner
  partialChanges: Pick<PartialChanges, 'compareRestore' | 'holdsTasks'>
  backups: Pick<ClusterBackups, 'standbyAdvice'>
}

export class DataReplacements {
  readonly #needs: DataReplacementsNeeds

  constructor(needs: DataReplacementsNeeds) {
    this.#needs = needs
  }

  /** @throws {DeployError} whatever {@link begin} would */
  preview(replacements: readonly Replacement[]): {
    services: string[]
    warnings: string[]
    comparison?: ComparisonRow[]
  } {
    const { plans, target } = this.#check(replacements)
    const running = this.#needs.runner.workingOn(target)
    const isObsolete = running !== undefined && this.#isObsolete(running, plans)
    if (running && !isObsolete && !isWaitedFor(running)) throw busyError(running)
    const warnings = isObsolete ? [`This ends the ${running.kind} of ${running.subject}, which is still running`] : []
    const { backups } = this.#needs
    for (const { directory } of replacements) {
      const advice = backups.standbyAdvice(directory)
      const others = this.#needs.state.plan(directory)?.bucketLayout ? 'other copies' : 'standbys'
      if (advice !== undefined)
        warnings.push(`Warning: this restore also replaces the data of the ${others}. ${advice}`)
      if (this.#needs.partialChanges.holdsTasks(directory))
        warnings.push(
          `Warning: the tasks in ${directory} are replaced too. Those that were queued after the backup are dropped, and those that have run since may run again`,
        )
    }
    const services = plans.map(({ service }) => service)
    if (target.scope !== 'project') return { services, warnings }

    const events = replacements.map((each) => replacementEvent(each, { id: 0, atMs: this.#needs.clock.wallMs() }))
    return { services, warnings, comparison: this.#needs.partialChanges.compareRestore(target.subject, events) }
  }

  /** @param plan is called again when the operation has its turn */
  async begin(plan: () => readonly Replacement[], by: string): Promise<OperationStatus> {
    const { runner } = this.#needs
    const { target } = this.#check(plan())
    const begin = async (obsolete: StoredOperation | undefined): Promise<OperationStatus> => {
      const replacements = plan()
      const steps = this.#steps(replacements, this.#check(replacements).plans)
      if (obsolete) await runner.abandon(obsolete.id, 'A restore of its lost data replaced it')
      const kind = replacements.some(({ upgrade }) => upgrade) ? 'upgrade' : 'restore'
      return runner.begin({ ...target, kind, by, steps })
    }
    return runner.enter(target, begin, (running) => this.#isObsolete(running, this.#check(plan()).plans))
  }

  #check(replacements: readonly Replacement[]): { plans: ServicePlan[]; target: OperationTarget } {
    const { state, mover } = this.#needs
    const held = new Set<ServicePlan>()
    for (const { directory, nodeId, from } of replacements) {
      mover.checkPlace(directory, { to: nodeId, from })
      for (const user of state.plans().filter((plan) => directoriesIn(plan).includes(directory)))
        for (const plan of usesDataOn(user, nodeId) ? [user] : (groupPlans(user.service, state.plans()) ?? [user]))
          held.add(plan)
    }
    const plans = [...held]
    const moving = plans.find(({ move }) => move?.state === 'copying')
    if (moving?.move) {
      const { service, move } = moving
      const message = `${service} is being moved. Wait for the move to finish, or cancel it with p2p move ${service} ${move.from}`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    return { plans, target: targetOf(deploymentOf(plans[0] as ServicePlan)) }
  }

  /** An operation that waits for lost data must not prevent the restore of that data. */
  #isObsolete(running: StoredOperation, plans: readonly ServicePlan[]): boolean {
    const returnsTo = stepsOf(running, 'place').filter((step) => step.state === 'running')
    const isStuck = plans.some((plan) => !this.#hasItsData(plan)) || returnsTo.some(({ to }) => !this.#isOnline(to))
    return isStuck && running.scope !== 'node'
  }

  #hasItsData(plan: ServicePlan): boolean {
    if (plan.bucketLayout) return hasEnoughCopies(plan, this.#needs.reconciler.reports())
    return (plan.data ?? []).every(({ nodeId, isLost }) => !isLost && this.#isOnline(nodeId))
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
      add({ action: 'convert', title: 'Prepare the old version', half: 'dump_old', directory, nodeId })
      add({ action: 'deploy', title: 'Change the image', service: directory, request, back, replaces: [] })
      add({ action: 'convert', title: 'Convert and check the data', half: 'load_new', directory, nodeId })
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
      steps.push({
        action: 'place',
        title: `Use ${directory} on ${to}`,
        directory,
        to,
        from,
        previous: from ?? (user && previousNode(user, to)),
        ...(user && deploymentOf(user).bucket && { isBucket: true }),
        needs: allOf(steps),
      })
    }
    const placed = allOf(steps)
    const canReturn = plans.every((plan) => this.#hasItsData(plan))
    const starts = new Map<string, number>()
    const databases = plans.flatMap((plan) => (deploymentOf(plan).database ? plan.service : []))
    const buckets = plans.flatMap((plan) => (plan.bucketLayout ? plan.service : []))
    // Once a bucket has started, its former copies are set aside. So it waits to see whether a database causes an undo.
    const waitsFor = (service: string, other: string): boolean =>
      clientsOf.get(other)?.includes(service) || (buckets.includes(service) && databases.includes(other))
    for (const service of new Set([...(buckets.length > 0 ? databases : []), ...[...clientsOf.keys()].toReversed()])) {
      const used = [...starts].flatMap(([other, index]) => (waitsFor(service, other) ? index : []))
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

/** Returns the node whose data an undo would use. */
function previousNode(plan: ServicePlan, to: NodeId): NodeId | undefined {
  if (plan.bucketLayout) return usesDataOn(plan, to) ? to : plan.bucketLayout.kept
  const isSeparate = plan.nodes.length > 1 || (plan.data?.length ?? 0) > 1
  if (isSeparate && usesDataOn(plan, to)) return to
  return plan.data?.[0]?.nodeId ?? plan.nodes[0]?.nodeId
}

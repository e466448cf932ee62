import { DeployError } from '../../../base/errors.ts'
import { toSnakeCase } from '../../../base/json/field-names.ts'
import type {
  DeploymentStatus,
  DeployPlan,
  DeployRequest,
  MoveRequest,
  RolloutStatus,
} from '../../contract/deployment.ts'
import type { HostSteps } from '../../contract/host-steps.ts'
import { placesOf } from '../../contract/move-progress.ts'
import { type OperationKind, type OperationStatus, type OperationTarget, targetOf } from '../../contract/operation.ts'
import type { RollbackPreview, RollbackRequest } from '../../contract/rollback.ts'
import type { DesiredState } from '../desired-state.ts'
import type { SecretStore } from '../../secrets/secret-store.ts'
import type { PartialChanges } from '../projects/partial-changes.ts'
import type { ProjectStore, Revision } from '../projects/project-store.ts'
import { deploySteps } from '../projects/project-steps.ts'
import { isRefusedAddition } from '../projects/revisions.ts'
import type { StoredOrchestrator } from '../stored-orchestrator.ts'
import { isWaitedFor, type OperationRunner } from './operation-runner.ts'
import type { OperationStore } from './operation-store.ts'
import { actorOf, busyText } from './operation-text.ts'
import {
  hasEnded,
  type PlannedStep,
  REPLACEABLE,
  secretsOf,
  type Step,
  stepsOf,
  type StoredOperation,
} from './operation.ts'
import { TAKES_BACK } from '../../contract/undo-verdict.ts'

export interface ServiceChangesNeeds {
  state: DesiredState
  orchestrator: StoredOrchestrator
  runner: OperationRunner
  store: Pick<OperationStore, 'running'>
  records: Pick<ProjectStore, 'prepareRevision' | 'revisions'>
  secrets: Pick<SecretStore, 'version'>
  partialChanges: PartialChanges
}

/** The step that finishes a change. Only a change of code or settings has a revision; scaling and restarts have none. */
type PlannedChange = PlannedStep & { revision?: Revision | undefined }

interface Change {
  service: string
  kind: OperationKind
  by: string
  /** The project that a new service joins. */
  project?: string | undefined
  /** The kinds of operation on this same service that the change takes over from, instead of waiting. */
  replaces?: readonly OperationKind[]
}

/**
 * Turns each change of one service into an operation on its project. A change that needs no preparation is made in the project's turn, so its
 * refusal reaches the caller, and the operation then follows it to its end.
 */
export class ServiceChanges {
  readonly #needs: ServiceChangesNeeds

  constructor(needs: ServiceChangesNeeds) {
    this.#needs = needs
  }

  async plan(request: DeployRequest): Promise<DeployPlan> {
    const { orchestrator, runner, partialChanges } = this.#needs
    const { preview: plan, deployment, release } = await orchestrator.plan(request)
    const comparison = plan.refusals.length === 0 && partialChanges.compareService(deployment, release, request)
    if (comparison) plan.comparison = comparison

    const running = runner.workingOn(this.targetOf(request))
    if (!running || isWaitedFor(running)) return plan
    // `force` replaces a rollout, but not the operation of a whole project.
    const others = plan.refusals.filter(({ code }) => code !== 'P2P_DEPLOY_BUSY')
    return { ...plan, refusals: [...others, { code: 'P2P_DEPLOY_REFUSED', message: busyText(running) }] }
  }

  /** Resolves once the rollout has begun. A release command may first have to wait for its restore point. */
  async deploy(request: DeployRequest, by: string): Promise<RolloutStatus> {
    const { state, orchestrator, runner } = this.#needs
    const { service, project, force } = request
    const running = runner.workingOn(this.targetOf(request))
    // Like its plan, the deploy is refused while the service is rolling out, because the user may want to replace that rollout.
    if (running?.service === service && !force && state.plan(service)?.rollout.state === 'running')
      await orchestrator.check(request)
    const change = { service, project, kind: 'deploy', by, replaces: force ? REPLACEABLE : [] } as const
    const { id } = await this.#begin(change, async () => {
      const { deployment, release } = await orchestrator.check(request)
      const revision = this.#needs.partialChanges.serviceRevision(deployment, by, release, request)
      const from = state.plan(service)?.generation
      return {
        action: 'deploy',
        title: `Deploy ${service}`,
        service,
        request,
        replaces: [],
        revision,
        ...(from && { from }),
      }
    })
    const stepOf = (operation: StoredOperation): Step<'deploy'> => operation.steps[0] as Step<'deploy'>
    const operation = await runner.reached(id, (current) => stepOf(current).request === undefined)
    const { rollout } = orchestrator.list([service])[0] ?? {}
    const { generation, message } = stepOf(operation)
    if (rollout && rollout.generation === generation) return rollout
    throw new DeployError('P2P_DEPLOY_REFUSED', message ?? `Service ${service} was not deployed`, { service })
  }

  scale(service: string, count: number | 'every', by: string): Promise<RolloutStatus> {
    return this.#rollOut({ service, kind: 'scale', by }, 'Scale', (engine) => engine.scale(service, count, by))
  }

  start(service: string, by: string, runsJob?: boolean): Promise<RolloutStatus> {
    return this.#rollOut({ service, kind: 'start', by }, 'Start', (engine) => engine.start(service, by, runsJob))
  }

  restart(service: string, by: string): Promise<RolloutStatus> {
    return this.#rollOut({ service, kind: 'restart', by }, 'Restart', (engine) => engine.restart(service, by))
  }

  async previewRollback(service: string, request?: RollbackRequest): Promise<RollbackPreview> {
    const { orchestrator, partialChanges } = this.#needs
    const { preview, outcome } = await orchestrator.previewRollback(service, request)
    if (!outcome || !('deployment' in outcome)) return preview

    const comparison = partialChanges.compareService(outcome.deployment, undefined)
    return comparison ? { ...preview, comparison: toSnakeCase(comparison) } : preview
  }

  /** Without a generation, a rollout in progress is cancelled. That needs no turn: it fails a step of the running operation. */
  async rollback(service: string, by: string, request: RollbackRequest = {}): Promise<RolloutStatus> {
    const { orchestrator } = this.#needs
    const cancelled = request.generation === undefined && (await orchestrator.cancelRollout(service, by, request))
    const change = { service, kind: 'rollback', by, replaces: request.generation ? REPLACEABLE : [] } as const
    if (cancelled) return cancelled

    const revisionOf = async (): Promise<Revision | undefined> => {
      const { outcome } = await orchestrator.previewRollback(service, request)
      if (!outcome || !('deployment' in outcome)) return undefined

      const revision = this.#needs.partialChanges.serviceRevision(outcome.deployment, by)
      return revision && { ...revision, effects: [TAKES_BACK, ...(revision.effects ?? [])] }
    }
    return this.#rollOut(change, 'Roll back', (engine) => engine.rollback(service, by, request), revisionOf)
  }

  async stop(service: string, by: string): Promise<void> {
    const { orchestrator } = this.#needs
    await this.#begin({ service, kind: 'stop', by, replaces: REPLACEABLE }, async () => {
      const wasRunning = !orchestrator.get(service).deployment.isStopped
      await orchestrator.stop(service, by)
      return { action: 'stop', title: `Stop ${service}`, service, wasRunning }
    })
  }

  async remove(service: string, by: string): Promise<void> {
    await this.#begin({ service, kind: 'remove', by, replaces: [...REPLACEABLE, 'move'] }, async () => {
      await this.#needs.orchestrator.remove(service, by)
      return { action: 'remove', title: `Remove ${service}`, service, isPruned: false }
    })
  }

  async move(service: string, request: MoveRequest, by: string): Promise<DeploymentStatus> {
    const { orchestrator, runner } = this.#needs
    const { move, rollout } = orchestrator.get(service)
    const isCancellation = move?.state === 'copying' && move.from === request.to
    const isOwnRollout =
      rollout?.state === 'running' && runner.workingOn(this.targetOf({ service }))?.service === service
    // These decide the result of the running operation, so they need no turn. A rollout that waits for lost data continues on the new node.
    if (isCancellation || (isOwnRollout && request.withoutData)) return orchestrator.move(service, request, by)
    let moving: DeploymentStatus | undefined
    await this.#begin({ service, kind: 'move', by, replaces: ['move'] }, async () => {
      const from = request.from ?? placesOf(orchestrator.get(service))[0]
      moving = await orchestrator.move(service, request, by)
      const title = `Move ${(moving.group ?? [service]).join(', ')} to ${request.to}`
      return { action: 'move', title, service, request: { ...request, from }, hasBegun: true }
    })
    return moving as DeploymentStatus
  }

  /** Rolls out secrets to each project that uses an earlier value, once per service. The operation waits for its turn, however long that takes. */
  async renewSecrets(names: readonly string[], by: string): Promise<void> {
    const { orchestrator, runner, store, state, records } = this.#needs
    const queued = store
      .running()
      .flatMap((operation) => stepsOf(operation, 'renew'))
      .filter((step) => !step.claimed && !hasEnded(step))
    const dueFor = (service: string): string[] =>
      orchestrator
        .outdatedSecrets(service, names)
        .filter((name) => !queued.some((step) => step.service === service && secretsOf(step).includes(name)))
    const stepOf = (service: string): PlannedStep => {
      const [secret = '', ...others] = dueFor(service)
      const title = `Roll out ${others.length > 0 ? `${others.length + 1} secrets` : secret} to ${service}`
      const version = this.#needs.secrets.version(secret)
      return { action: 'renew', title, service, secret, version, ...(others.length > 0 && { others }) }
    }
    const isRefused = (service: string): boolean =>
      isRefusedAddition(records.revisions(this.targetOf({ service }).subject), state.plan(service))
    const services = [...new Set(names.flatMap((name) => orchestrator.usersOf(name)))].filter(
      (service) => dueFor(service).length > 0 && !isRefused(service),
    )
    const isServer = (service: string): boolean => {
      const { database, bucket } = orchestrator.get(service).deployment
      return database !== undefined || bucket !== undefined
    }

    // An app that signs in as it starts would fail with a password that its database or bucket does not have yet.
    services.sort((a, b) => Number(isServer(b)) - Number(isServer(a)))
    for (const users of Map.groupBy(services, (service) => JSON.stringify(this.targetOf({ service }))).values()) {
      const [service = ''] = users
      const needs = [...users.filter(isServer).keys()]
      const steps = users.map((user) => ({ ...stepOf(user), ...(needs.length > 0 && !isServer(user) && { needs }) }))
      const only = users.length === 1 && { service }
      await runner.begin({ ...this.targetOf({ service }), ...only, kind: 'secret', by, steps })
    }
  }

  /** @see ServiceRoutes.routeAfter */
  async routeAfter(
    { service, generation }: { service: string; generation?: number },
    hosts: Pick<HostSteps, 'first' | 'last'>,
    by: string,
  ): Promise<OperationStatus> {
    const { runner, store } = this.#needs
    for (const { id } of store.running().filter((other) => other.kind === 'route' && other.service === service))
      await runner.abandon(id, `Superseded: a newer deployment of ${service} replaced this one`)
    const rollouts = generation === undefined ? [] : [followStep('Wait for', service, generation)]
    const steps = deploySteps({
      rollouts,
      hosts: { ...hosts, removed: [] },
      owners: [service],
      pruned: [],
    })
    return runner.begin({ ...this.targetOf({ service }), kind: 'route', service, by, steps })
  }

  async #rollOut(
    change: Change,
    verb: string,
    start: (engine: StoredOrchestrator) => Promise<RolloutStatus>,
    revisionOf?: () => Promise<Revision | undefined>,
  ): Promise<RolloutStatus> {
    let rollout: RolloutStatus | undefined
    await this.#begin(change, async () => {
      const revision = await revisionOf?.()
      rollout = await start(this.#needs.orchestrator)
      return { ...followStep(verb, change.service, rollout.generation), revision }
    })
    return rollout as RolloutStatus
  }

  /** @param plan makes or checks the change, and returns the step that finishes it */
  #begin({ replaces = [], ...change }: Change, plan: () => Promise<PlannedChange>): Promise<OperationStatus> {
    const { runner } = this.#needs
    const { service, kind, by } = change
    const target = this.targetOf(change)
    const begin = async (replaced: StoredOperation | undefined): Promise<OperationStatus> => {
      const { revision, ...step } = await plan()
      if (replaced)
        await runner.abandon(replaced.id, `Superseded: ${actorOf(by)} has changed ${service} in the meantime`)
      const skipsPageCheck = step.action === 'deploy' && step.request?.skipsCheck
      const operation = { ...target, kind, service, by, steps: [step], skipsPageCheck }
      if (!revision) return runner.begin(operation)
      return runner.begin(
        { ...operation, revision: revision.number, effects: revision.effects },
        ...this.#needs.records.prepareRevision(target.subject, revision),
      )
    }
    return runner.enter(target, begin, (running) => running.service === service && replaces.includes(running.kind))
  }

  targetOf({ service, project }: Pick<Change, 'service' | 'project'>): OperationTarget {
    const current = this.#needs.state.deployment(service)
    return targetOf({ ...current, service, project: current?.project ?? project })
  }
}

function followStep(verb: string, service: string, generation: number): PlannedStep {
  return { action: 'deploy', title: `${verb} ${service}`, service, generation, replaces: [] }
}

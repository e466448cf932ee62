import { assert } from '../../base/assert.ts'
import { DeployError, NetworkError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { UnusedDataAdmin } from '../../data/contract/unused-data.ts'
import type { Deployment, DeploymentStatus, DeployRequest, MoveRequest, RolloutStatus } from '../contract/deployment.ts'
import { targetOf } from '../contract/operation.ts'
import type { Orchestrator } from '../contract/orchestrator.ts'
import { releaseCommandEventOf } from '../plan/data-history.ts'
import { changeTo, deploymentOf, dueNow, isContainer, isJobRunning, type ServicePlan } from '../plan/index.ts'
import { withKeptMounts } from '../plan/kept-paths.ts'
import { groupPlans } from '../plan/move-group.ts'
import type { RollbackRequest } from '../contract/rollback.ts'
import { rememberedLayout } from '../plan/volume-directories.ts'
import { requirePreviewLimit } from './limited-deploy.ts'
import type { PreparedDeployment } from './prepare-deployment.ts'
import type { StepContext } from './operations/operation.ts'
import { drainStoredTasks } from './scopes/waiting-tasks.ts'
import { type AssumedState, DeploymentPreview } from './deployment-preview.ts'
import { splitNetworkWarnings } from './container-checks.ts'
import { PlanSizeLimit } from './plan-size-limit.ts'
import { dataAgeIn } from './projects/project-state.ts'
import type { Cleared } from '../contract/undo-verdict.ts'
import { databaseNamedBy } from './undo/service-values.ts'
import { type PreparedRollback, prepareRollback, secretVersionsOf } from './rollback.ts'
import type { ServiceMover } from './service-mover.ts'
import { rolloutStatus } from './service-status.ts'
import { releaseCommandStopReason } from './shared-data.ts'
import { singletonRefusal } from './singleton-refusal.ts'
import { checkGroup } from './volume-checks.ts'
import { type DeployRights, limitsOf } from '../contract/rights.ts'
import { DeployedServices, knownPlan } from './deployed-services.ts'
import { DeployPlanner, type DeployPlannerNeeds, refuse } from './deploy-planner.ts'
import type { Revision } from './projects/project-store.ts'
import { prepareCommand } from './prepare-command.ts'
import { type ServiceRemovalNeeds, removeOldBundles, removeService } from './remove-service.ts'
import { withCurrentVariables } from './variables/inheritance.ts'
import { withProcessGeneration } from './next-deployment.ts'
import { mayStartEmpty, bucketCountRefusal } from '../../buckets/contract/bucket-schemas.ts'

export interface StoredOrchestratorNeeds extends DeployPlannerNeeds, ServiceRemovalNeeds {
  mover: ServiceMover
  /** Says which data of a service's group is on the node that stores its backups. */
  backupWarnings: (service: string) => string[]
  /** Number of versions of each service for which the bundle is retained. */
  versionsKept: number
  revisionsOf: (project: string) => readonly Revision[]
}

interface ChangeOptions {
  /** Runs a job immediately instead of waiting for its next scheduled time. */
  runsJob?: boolean
  /** See `changeTo`. */
  release?: 'run' | 'skip' | undefined
  /** Set if the change may give the service other volumes. See `checkGroup`. */
  regroup?: Pick<DeployRequest, 'force' | 'emptyVolumes' | 'dataNode'>
  /** Set if the change was checked against the project's limits as part of a larger one. */
  isProjectStep?: boolean | undefined
  /** See `Rollout`. */
  skipsPageCheck?: boolean | undefined
}

interface Reversal {
  undone: number
  to?: Cleared<number> | undefined
  rights: DeployRights
}

const ROLLBACK: ChangeOptions = { release: 'skip', regroup: { force: false } }

/**
 * Changes the desired state of one service. Each change durably stores a new generation before responding, and triggers a reconciliation pass
 * that starts the rollout. Only operations call the methods that change a service; users reach them through `ServiceChanges`.
 */
export class StoredOrchestrator
  extends DeployedServices
  implements Omit<Orchestrator, 'requireStableData' | 'prepareImport' | 'plan' | 'previewRollback' | 'deploy'>
{
  readonly #needs: StoredOrchestratorNeeds
  readonly #sizeLimit: PlanSizeLimit
  readonly #preview: DeploymentPreview
  readonly #planner: DeployPlanner

  constructor(needs: StoredOrchestratorNeeds) {
    super(needs)
    this.#needs = needs
    this.#sizeLimit = new PlanSizeLimit(needs)
    this.#preview = new DeploymentPreview(needs, this.#sizeLimit)
    this.#planner = new DeployPlanner(needs, this.#preview)
  }

  get unusedData(): UnusedDataAdmin {
    return this.#needs.unusedData
  }

  plan(request: DeployRequest): Promise<PreparedDeployment> {
    return this.#planner.plan(request)
  }

  prepare(request: DeployRequest, assumed?: AssumedState): Promise<PreparedDeployment> {
    return this.#planner.prepare(request, assumed)
  }

  contractsFor(request: DeployRequest): ReturnType<DeploymentPreview['contractsFor']> {
    return this.#preview.contractsFor(request)
  }

  /** @throws {DeployError} the refusal that {@link deploy} would throw now */
  async check(request: DeployRequest): Promise<PreparedDeployment> {
    const prepared = await this.plan(request)
    refuse(prepared.preview)
    return prepared
  }

  /**
   * Lets the running version finish the stored tasks that the requested one could not run.
   * @returns why some are left, or undefined if the deploy may be tried
   */
  async drainTasks(
    request: DeployRequest,
    context: Pick<StepContext, 'signal' | 'report' | 'waitFor'>,
  ): Promise<string | undefined> {
    if (request.force || request.rollback) return undefined

    const changes = this.#preview.taskChangesOf(request, await this.#preview.contractsFor(request))
    if (changes.length === 0) return undefined

    const left = await context.waitFor(drainStoredTasks(this.#needs, request.service, changes, context))
    // The deploy itself refuses to strand other tasks, but it cannot tell earlier events from later ones.
    return changes.some(({ topics }) => topics.length > 0) ? left : undefined
  }

  /** @param operation under which a release command is logged */
  async deploy(request: DeployRequest, by: string, operation: number): Promise<RolloutStatus> {
    // Load the contracts before taking the lock, so that other commands do not wait for the code to load.
    const gathered = await this.#preview.gather(request, !request.force && !request.rollback)
    const { artifacts, state } = this.#needs
    const current = state.deployment(request.service)
    const requested = artifacts.get(request.artifact ?? current?.artifact ?? '')
    if (requested?.isSource)
      throw new DeployError('P2P_DEPLOY_INVALID', 'The bundle is source that has not been built. Deploy its p2p.yaml')
    if (requested?.manifest.kind === 'container' || limitsOf(request.rights))
      refuse((await this.#planner.checked(request, gathered)).preview)
    if (request.artifact !== undefined && artifacts.get(request.artifact)) await artifacts.replicate?.(request.artifact)
    return this.#serialise(async () => {
      const { preview, deployment, release } = this.#preview.prepare(request, by, gathered)
      refuse(preview)
      for (const feature of this.#needs.features) await feature.beforeDeploy?.({ request, deployment, preview })
      if (release?.runs && release.reason !== 'repeat') await this.#logReleaseCommand(deployment, operation)
      const status = await this.#change(deployment, {
        release: request.rollback ? 'skip' : release?.runs ? 'run' : undefined,
        regroup: request,
        isProjectStep: request.isProjectStep,
        skipsPageCheck: request.skipsCheck || (request.rollback && request.force),
      })
      await removeOldBundles(this.#needs)
      return status
    })
  }

  /** The log is written first: a command that ran without an entry would let older code run over its changes. */
  #logReleaseCommand(deployment: Deployment, operation: number): Promise<void> {
    const { state, releaseCommandLog } = this.#needs
    return releaseCommandLog.add(
      targetOf(deployment),
      releaseCommandEventOf(deployment, state.deployments(), operation),
    )
  }

  scale(service: string, count: number | 'every', by: string): Promise<RolloutStatus> {
    return this.#vary(service, by, () => ({
      count,
      reason: count === 'every' ? 'on every node' : `scaled to ${count}`,
    }))
  }

  start(service: string, by: string, runsJob = true): Promise<RolloutStatus> {
    const beginning = (): Partial<Deployment> => {
      this.#refuseSecondRun(service)
      return { isStopped: false, reason: 'started' }
    }
    return this.#vary(service, by, beginning, { runsJob })
  }

  async stop(service: string, by: string): Promise<void> {
    await this.#vary(service, by, () => ({ isStopped: true, reason: 'stopped' }))
  }

  restart(service: string, by: string): Promise<RolloutStatus> {
    const restarted = (generation: number) => ({
      processGeneration: generation,
      isStopped: false,
      reason: 'restarted',
    })
    return this.#vary(service, by, restarted, { runsJob: true })
  }

  async previewRollback(service: string, request: RollbackRequest = {}): Promise<PreparedRollback> {
    const prepared = await this.#serialise(() => this.#prepareRollback(service, 'a preview', request))
    const { preview, outcome } = prepared
    if (!outcome || preview.refusals.length > 0) return prepared

    const { artifact } = 'cancelled' in outcome ? deploymentOf(outcome.cancelled) : outcome.deployment
    const notes = await this.#preview.rollbackTaskNotes(service, artifact)
    return { ...prepared, preview: { ...preview, notes: [...preview.notes, ...notes] } }
  }

  rollback(service: string, by: string, request: RollbackRequest = {}): Promise<RolloutStatus> {
    return this.#serialise(() => this.#rollBack(service, by, request))
  }

  /** Cancels the rollout in progress. @returns undefined if there is none */
  cancelRollout(service: string, by: string, request: RollbackRequest): Promise<RolloutStatus | undefined> {
    return this.#serialise(async () =>
      this.#known(service).rollout.state === 'running' ? this.#rollBack(service, by, request) : undefined,
    )
  }

  /**
   * Cancels the rollout of the generation `undone`, or returns to exactly the generation `to` if that rollout has succeeded. Does nothing if the
   * service has changed since, if `to` never worked, or if it is a one-off job, which would run again.
   */
  revert(service: string, by: string, { undone, to, rights }: Reversal): Promise<void> {
    return this.#serialise(async () => {
      const { rollout } = this.#needs.state.plan(service) ?? {}
      if (rollout?.to !== undone) return
      if (rollout.state === 'running') return void (await this.#rollBack(service, by, { rights }))
      const earlier = (await this.history(service)).find(({ deployment }) => deployment.generation === to)
      if (rollout.state === 'succeeded' && earlier?.state === 'succeeded' && earlier.deployment.job?.kind !== 'once')
        await this.#rollBack(service, by, { rights, generation: to, isExact: true })
    })
  }

  async #rollBack(service: string, by: string, request: RollbackRequest): Promise<RolloutStatus> {
    const { preview, outcome } = await this.#prepareRollback(service, by, request)
    if (request.fingerprint !== undefined && request.fingerprint !== preview.fingerprint) {
      const message = `Service ${service} was not rolled back, because it has changed since the preview. Review the rollback again`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    refuse(preview, 'rolled back')
    assert(outcome, 'a rollback without a target must be refused')
    if ('cancelled' in outcome) return this.#save(outcome.cancelled)
    return this.#change(outcome.deployment, { ...ROLLBACK, skipsPageCheck: request.force || request.isExact })
  }

  /** Adds the checks that apply to every change. */
  async #prepareRollback(service: string, by: string, request: RollbackRequest): Promise<PreparedRollback> {
    const history = await this.history(service)
    const { preview, outcome } = prepareRollback(this.#needs, this.#known(service), history, { ...request, by })
    try {
      if (outcome && 'deployment' in outcome && preview.refusals.length === 0)
        this.#changedPlan(outcome.deployment, ROLLBACK)
      return { preview, outcome }
    } catch (error) {
      if (!(error instanceof DeployError)) throw error
      return { preview: { ...preview, refusals: [{ code: error.code, message: error.message }] } }
    }
  }

  /** @param isPruned whether a deploy of its project removes it, which may be a mistake that the next one corrects */
  remove(service: string, by: string, isPruned = false): Promise<void> {
    return removeService(this.#needs, service, by, isPruned)
  }

  async move(service: string, request: MoveRequest, by: string): Promise<DeploymentStatus> {
    const plan = this.#known(service)
    await this.#checkMovable(plan, request)
    const { mover, state, artifacts } = this.#needs
    const warnings = [
      ...(await mover.move(this.#known(service), request, by)),
      ...this.#needs.backupWarnings(service),
      ...splitNetworkWarnings(plan, request.to, state.plans(), (one) => artifacts.get(deploymentOf(one).artifact)),
    ]
    return { ...this.get(service), ...(warnings.length > 0 && { warnings }) }
  }

  /** Checks the moves of several groups to one node before the first begins. @throws the same errors as {@link move} */
  async checkMoves(services: readonly string[], request: MoveRequest): Promise<void> {
    for (const service of services) await this.#checkMovable(this.#known(service), request)
    await this.#needs.mover.check(
      services.map((service) => this.#known(service)),
      request,
    )
  }

  async #checkMovable(plan: ServicePlan, { to, withoutData }: MoveRequest): Promise<void> {
    const { service } = plan
    const copies = plan.replication && this.get(service).replication?.copies
    if (copies?.some(({ state }) => state !== 'offline' && state !== 'failing')) {
      const message = `Cannot move service ${service}: it has copies. To change its primary, run p2p db switchover ${service} --to NODE. To take a copy off a node, drain that node`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { service })
    }
    if (plan.bucketLayout && !(withoutData && mayStartEmpty(this.get(service).bucket, to))) {
      const message = `Cannot move service ${service}: it has copies. To take a copy off a node, drain that node`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { service })
    }
    const group = groupPlans(service, this.#needs.state.plans()) ?? [plan]
    // Moving back to the source cancels a move, which must always be possible.
    const needsEngine = group.some((member) => isContainer(deploymentOf(member))) && plan.move?.state !== 'copying'
    const [problem] = needsEngine ? await this.#needs.checkEngines([to]) : []
    if (problem !== undefined)
      throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot move service ${service} to ${problem}`, { service })
  }

  prepareCommand(service: string, node?: NodeId): ReturnType<Orchestrator['prepareCommand']> {
    return prepareCommand(this.#needs, service, node)
  }

  drain(nodeId: NodeId, by: string): Promise<void> {
    return this.#setDrained(nodeId, true, by)
  }

  undrain(nodeId: NodeId, by: string): Promise<void> {
    return this.#setDrained(nodeId, false, by)
  }

  /** Starts a rollout with the latest values of the secrets. */
  renewSecrets(service: string, names: readonly string[], by: string): Promise<RolloutStatus> {
    const { secrets } = this.#needs
    const renewed = (generation: number): Partial<Deployment> => {
      const outdated = this.outdatedSecrets(service, names)
      const latest = Object.fromEntries(outdated.map((name) => [name, secrets.version(name) ?? 0]))
      return {
        processGeneration: generation,
        secretVersions: { ...secretVersionsOf(deploymentOf(this.#known(service)), secrets), ...latest },
        reason: `secret ${outdated.join(', ')} updated`,
      }
    }
    return this.#vary(service, by, renewed, {
      release: this.#repeatsReleaseCommand(service, names) ? 'run' : undefined,
    })
  }

  /** A new password needs no migration, but another database does. */
  #repeatsReleaseCommand(service: string, names: readonly string[]): boolean {
    const { state, secrets, releaseCommandLog } = this.#needs
    const deployment = deploymentOf(this.#known(service))
    const isOtherDatabase = (name: string): boolean => {
      const previous = databaseNamedBy(secrets.value(name, deployment.secretVersions?.[name] ?? 0))
      return (databaseNamedBy(secrets.values(name)[0]) ?? previous) !== previous
    }
    if (!this.outdatedSecrets(service, names).some(isOtherDatabase)) return false

    const deployments = state.deployments()
    const dataHistory = releaseCommandLog.historyOf(targetOf(deployment))
    return dataAgeIn({ deployments, dataHistory }, deployment).kind === 'current'
  }

  /** Changes some fields of a deployment and keeps the rest. */
  #vary(
    service: string,
    by: string,
    vary: (generation: number) => Partial<Deployment>,
    options?: ChangeOptions,
  ): Promise<RolloutStatus> {
    return this.#serialise(async () => {
      const plan = this.#known(service)
      const generation = this.#needs.state.lastGeneration(service) + 1
      const atMs = this.#needs.clock.wallMs()
      const varied = { ...deploymentOf(plan), generation, by, atMs, ...vary(generation) }
      // One-off jobs and previews may have missed a change of their variables.
      const next = options?.runsJob ? withCurrentVariables(this.#needs, varied) : varied
      return this.#change(withProcessGeneration(varied, { ...next, processGeneration: generation }), options)
    })
  }

  /** @throws {DeployError} P2P_DEPLOY_BUSY if the job is running, because starting a run stops the current one */
  #refuseSecondRun(service: string): void {
    const { job } = this.#known(service)
    if (!job || !isJobRunning(job)) return
    const message = `Job ${service} is already running. Wait for it to finish (see "p2p jobs"), or run "p2p restart ${service}" to stop it and start a new run`
    throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
  }

  async #change(deployment: Deployment, options?: ChangeOptions): Promise<RolloutStatus> {
    const { service, generation, version, by, reason } = deployment
    requirePreviewLimit(deployment)
    const plan = this.#changedPlan(this.#needs.limitChecks.withInstanceLimits(deployment), options)
    this.#needs.log.info('A deployment was changed', { service, generation, version, by, reason })
    return this.#save(plan)
  }

  /** Returns the plan that a change would store. @throws {DeployError} if the change is not possible */
  #changedPlan(deployment: Deployment, options: ChangeOptions = {}): ServicePlan {
    const { runsJob = false, release, regroup, isProjectStep } = options
    const { clock, state, reconciler, limitChecks } = this.#needs
    const { service, project } = deployment
    const refusal = singletonRefusal(deployment) ?? bucketCountRefusal(deployment)
    if (refusal !== undefined) throw new DeployError('P2P_DEPLOY_INVALID', `Service ${refusal}`, { service })
    const cluster = () => ({ plans: state.plans(), nodes: reconciler.planNodes(), directories: state.directories() })
    const { place, refusals = [] } = regroup ? checkGroup(deployment, cluster(), regroup) : {}
    refuse({ service, refusals }, 'changed')
    if (!isProjectStep) refuse({ service, ...limitChecks.check({ project, deployments: [deployment] }) }, 'changed')
    const changed = {
      ...changeTo(state.plan(service), deployment, clock.wallMs(), release),
      ...(place && { data: [place] }),
    }
    if (deployment.bucket && !state.plan(service))
      changed.bucketLayout = rememberedLayout(deployment, state.directories())
    if (regroup?.dataNode !== undefined) changed.data ??= [{ nodeId: regroup.dataNode, instances: 1 }]
    if (changed.rollout.release && this.#sharesFilesWithReleaseCommand(deployment))
      changed.rollout.stopsForRelease = true
    if (options.skipsPageCheck) changed.rollout.skipsPageCheck = true
    const plan = runsJob && changed.job ? { ...changed, job: dueNow(changed.job, clock.wallMs()) } : changed
    this.#sizeLimit.checkChange(plan, `Service ${service} was not changed`)
    return plan
  }

  #sharesFilesWithReleaseCommand(deployment: Deployment): boolean {
    const { artifacts, state } = this.#needs
    const manifest = withKeptMounts(artifacts.get(deployment.artifact)?.manifest ?? {}, deployment)
    return releaseCommandStopReason({ deployment, manifest }, state.plan(deployment.service)) !== undefined
  }

  async #save(plan: ServicePlan): Promise<RolloutStatus> {
    await this.#needs.state.setPlan(plan)
    // The change is already durable, so a failed pass is retried and does not fail the command.
    await this.#needs.reconciler.passOrRetry()
    return rolloutStatus(this.#known(plan.service), this.#needs.reconciler.reports())
  }

  /** Removes the bundles of versions that are no longer retained. Never rejects. */
  async removeOldVersions(): Promise<void> {
    await this.#serialise(() => removeOldBundles(this.#needs)).catch(() => {})
  }

  async #setDrained(nodeId: NodeId, isDrained: boolean, by: string): Promise<void> {
    const { membership, state, log } = this.#needs
    const isKnown = membership.get(nodeId) !== undefined || state.sent(nodeId) !== undefined
    if (!isKnown) {
      const known = membership.members().map(({ record }) => record.nodeId)
      const message = `Unknown node ${nodeId}. Known nodes: ${known.join(', ')}`
      throw new NetworkError('P2P_NETWORK_NODE_UNKNOWN', message, { node: nodeId })
    }
    await this.#serialise(async () => {
      if (isDrained) this.#sizeLimit.checkDrain(nodeId)
      await state.setDrained(nodeId, isDrained)
      log.info(isDrained ? 'Draining node' : 'Node undrained', { node: nodeId, by })
      await this.#needs.reconciler.passOrRetry()
    })
  }

  #known(service: string): ServicePlan {
    return knownPlan(this.#needs.state, service)
  }

  #serialise<T>(work: () => Promise<T>): Promise<T> {
    return this.#needs.reconciler.inTurn(work)
  }
}

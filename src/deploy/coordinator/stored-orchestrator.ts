import { assert } from '../../base/assert.ts'
import { DeployError, messageOf, NetworkError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isOnline } from '../../base/cluster/member.ts'
import type { DataCopies } from '../../data/contract/data-copies.ts'
import type {
  Deployment,
  DeploymentStatus,
  DeployPlan,
  DeployRequest,
  HistoryEntry,
  MoveRequest,
  RolloutStatus,
} from '../contract/deployment.ts'
import type { DrainState, Orchestrator } from '../contract/orchestrator.ts'
import {
  changeTo,
  commandNode,
  deploymentOf,
  usedServices,
  dueNow,
  isContainer,
  isJobRunning,
  type ServicePlan,
} from '../plan/index.ts'
import { groupPlans } from '../plan/move-group.ts'
import type { RollbackPreview, RollbackRequest } from '../contract/rollback.ts'
import type { RetainedBundles } from './retained-versions.ts'
import { requirePreviewLimit } from './limited-deploy.ts'
import { assumedPlan, type PreparedDeployment } from './prepare-deployment.ts'
import {
  type AssumedState,
  type BundleContracts,
  DeploymentPreview,
  type DeploymentPreviewNeeds,
} from './deployment-preview.ts'
import type { EngineCheck } from './engine-check.ts'
import { splitNetworkWarnings } from './container-checks.ts'
import { PlanSizeLimit } from './plan-size-limit.ts'
import { startsRelease } from './release-command.ts'
import { type PreparedRollback, prepareRollback, secretVersionsOf } from './rollback.ts'
import type { ServiceMover } from './service-mover.ts'
import { rolloutStatus, serviceStatus, stillWanted } from './service-status.ts'
import { singletonRefusal } from './singleton-refusal.ts'
import { checkGroup, earlierRecord, withEmptyStart, withOnlyBackups } from './volume-checks.ts'
import { type DeployRights, limitsOf } from '../contract/rights.ts'

export interface StoredOrchestratorNeeds extends DeploymentPreviewNeeds {
  log: Logger
  mover: ServiceMover
  /** Adds what can be said only about the whole cluster. @param plans all services, as they would be after the deploy */
  reviewPlan: (previews: readonly DeployPlan[], plans: readonly ServicePlan[]) => Promise<DeployPlan[]>
  /** Says which data of a service's group is on the node that stores its backups. */
  backupWarnings: (service: string) => string[]
  copies: DataCopies
  retained: RetainedBundles
  checkEngines: EngineCheck
  /** Ends the backup schedules of a service that is about to be removed. */
  releaseBackups(service: string, isPruned: boolean): Promise<void>
  /** Number of versions of each service for which the bundle is retained. */
  versionsKept: number
}

interface ChangeOptions {
  /** Runs a job immediately instead of waiting for its next scheduled time. */
  runsJob?: boolean
  /** See `changeTo`. */
  release?: 'run' | 'skip' | undefined
  /** Set if the change may give the service other volumes. See `checkGroup`. */
  regroup?: Pick<DeployRequest, 'force' | 'emptyVolumes'>
}

interface Reversal {
  undone: number
  to?: number | undefined
  rights: DeployRights
}

const ROLLBACK: ChangeOptions = { release: 'skip', regroup: { force: false } }
/** Maximum time to wait for nodes to apply a plan. On removal, a service gets 5 s to finish its calls and 5 s to clean up. */
const APPLY_WAIT_MS_MAX = 15_000
/**
 * Changes the desired state of one service. Each change durably stores a new generation before responding, and triggers a reconciliation pass
 * that starts the rollout. Only operations call the methods that change a service; users reach them through `ServiceChanges`.
 */
export class StoredOrchestrator implements Omit<Orchestrator, 'requireStableData' | 'prepareImport'> {
  readonly #needs: StoredOrchestratorNeeds
  readonly #sizeLimit: PlanSizeLimit
  readonly #preview: DeploymentPreview

  constructor(needs: StoredOrchestratorNeeds) {
    this.#needs = needs
    this.#sizeLimit = new PlanSizeLimit(needs)
    this.#preview = new DeploymentPreview(needs, this.#sizeLimit)
  }

  get copies(): DataCopies {
    return this.#needs.copies
  }

  list(services?: readonly string[]): DeploymentStatus[] {
    const { state, reconciler } = this.#needs
    const plans = services?.flatMap((service) => state.plan(service) ?? []) ?? state.plans()
    const reports = reconciler.reports()
    return plans.map((plan) => this.#statusOf(withoutReleaseOutput(plan), reports))
  }

  wanted(): ReadonlyMap<string, number> {
    const { state, reconciler } = this.#needs
    const reports = reconciler.reports()
    const countOf = (service: string): number => stillWanted(service, reconciler.placement(service).wanted, reports)
    return new Map(state.plans().map((plan) => [plan.service, deploymentOf(plan).job ? 0 : countOf(plan.service)]))
  }

  get(service: string): DeploymentStatus {
    return this.#statusOf(this.#known(service))
  }

  variables(service: string): Readonly<Record<string, string>> {
    return deploymentOf(this.#known(service)).env ?? {}
  }

  async plan(request: DeployRequest): Promise<DeployPlan> {
    const { clock, state, reviewPlan } = this.#needs
    const prepared = await this.prepare(request)
    if (prepared.preview.refusals.length > 0) return prepared.preview
    const current = state.plan(request.service)
    const plans = [...state.plans().filter((plan) => plan !== current), assumedPlan(current, prepared, clock.wallMs())]
    return (await reviewPlan([prepared.preview], plans))[0] as DeployPlan
  }

  async prepare(request: DeployRequest, assumed?: AssumedState): Promise<PreparedDeployment> {
    return this.#checked(request, await this.#preview.contractsFor(request), assumed)
  }

  /** Previews a request, and checks the engines of the nodes that would run its containers. */
  async #checked(
    request: DeployRequest,
    contracts: BundleContracts,
    assumed?: AssumedState,
  ): Promise<PreparedDeployment> {
    const prepared = await this.#serialise(async () => this.#preview.prepare(request, 'a plan', contracts, assumed))
    if (prepared.preview.refusals.length === 0 && (await this.#hasLostLeftData(request.service)))
      prepared.preview = withEmptyStart(
        prepared.preview,
        withOnlyBackups(prepared.deployment, request.service),
        request,
      )
    const { preview, deployment } = prepared
    if (preview.refusals.some(({ code, approver }) => code === 'P2P_RPC_ACCESS_DENIED' && !approver)) {
      await this.#serialise(() => this.#discardUpload(request))
      return prepared
    }
    if (!isContainer(deployment) || deployment.isStopped) return prepared
    const problems = await this.#needs.checkEngines(
      preview.nodes.filter(({ to }) => to > 0).map(({ nodeId }) => nodeId),
    )
    if (request.force) return { deployment, preview: { ...preview, warnings: [...preview.warnings, ...problems] } }
    const refusals = problems.map((message) => ({ code: 'P2P_DEPLOY_REFUSED', message }))
    return { deployment, preview: { ...preview, refusals: [...preview.refusals, ...refusals] } }
  }

  /** Whether a removed service has backups, but its nodes no longer have its data. In a project, the directory's record detects a reinstalled node. */
  async #hasLostLeftData(service: string): Promise<boolean> {
    const { state, lastBackupOf } = this.#needs
    const left = state.dataLeftOn(service)
    if (state.plan(service) || state.formerProjectOf(service) || left.length === 0 || !lastBackupOf(service))
      return false
    const { copies, silent_nodes: silent } = await this.copies.list(service)
    return ![...copies, ...silent].some(({ node_id: nodeId }) => left.includes(nodeId))
  }

  /** Removes the bundle of a request that the caller was not allowed to make, unless a retained version uses it. */
  async #discardUpload({ service, artifact }: DeployRequest): Promise<void> {
    const { artifacts, retained } = this.#needs
    if (artifact === undefined || artifacts.get(artifact)?.service !== service) return
    if (!(await retained.all()).kept.has(artifact)) await artifacts.discard(artifact)
  }

  /** @throws {DeployError} the refusal that {@link deploy} would throw now */
  async check(request: DeployRequest): Promise<void> {
    refuse(await this.plan(request))
  }

  async deploy(request: DeployRequest, by: string): Promise<RolloutStatus> {
    // Load the contracts before taking the lock, so that other commands do not wait for the code to load.
    const contracts = await this.#preview.contractsFor(request)
    const { artifacts, state } = this.#needs
    const current = state.plan(request.service)
    const requested = artifacts.get(request.artifact ?? (current ? deploymentOf(current).artifact : ''))
    if (requested?.isSource)
      throw new DeployError('P2P_DEPLOY_INVALID', 'The bundle is source that has not been built. Deploy its p2p.yaml')
    if (requested?.manifest.kind === 'container' || limitsOf(request.rights))
      refuse((await this.#checked(request, contracts)).preview)
    if (request.artifact !== undefined && artifacts.get(request.artifact)) await artifacts.replicate?.(request.artifact)
    return this.#serialise(async () => {
      const { preview, deployment } = this.#preview.prepare(request, by, contracts)
      refuse(preview)
      for (const feature of this.#needs.features) await feature.beforeDeploy?.({ request, deployment, preview })
      const isNew = request.repeatsRelease ?? startsRelease(this.#needs.state.plan(request.service), deployment)
      const status = await this.#change(deployment, {
        release: request.rollback ? 'skip' : isNew ? 'run' : undefined,
        regroup: request,
      })
      await this.#collect()
      return status
    })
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

  previewRollback(service: string, request: RollbackRequest = {}): Promise<RollbackPreview> {
    return this.#serialise(async () => (await this.#prepareRollback(service, 'a preview', request)).preview)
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
    return 'cancelled' in outcome ? this.#save(outcome.cancelled) : this.#change(outcome.deployment, ROLLBACK)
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
  async remove(service: string, by: string, isPruned = false): Promise<void> {
    const holders = await this.#serialise(async () => {
      const { state, callers, log } = this.#needs
      const { nodes, move } = this.#known(service)
      // The others of a group would start before this service's data directory is back in place.
      if (move?.state === 'copying' || (move?.state === 'cancelled' && (move.group ?? move.carries))) {
        const message = `Service ${service} is being moved to ${move.to} and has data on both nodes. Wait for the move to finish`
        throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
      }
      const users = state.plans().filter((plan) => {
        const deployment = deploymentOf(plan)
        return (
          deployment.dependsOn.some((needed) => needed.service === service) ||
          usedServices(deployment).includes(service)
        )
      })
      if (users.length > 0) {
        const names = users.map((plan) => plan.service)
        const message = `Service ${service} is required by ${names.join(', ')}. Remove ${names.length > 1 ? 'those services' : 'that service'} first`
        throw new DeployError('P2P_DEPLOY_REFUSED', message, { service, needed_by: names })
      }
      const manifestOf = ({ artifact }: Deployment) => this.#needs.artifacts.get(artifact)?.manifest
      const earlier = earlierRecord(this.#known(service), { directories: state.directories(), manifestOf })
      if (earlier) await state.setDirectory(earlier)
      const { database, secrets } = deploymentOf(this.#known(service))
      const own = state.directories().find(({ directory }) => directory === service)
      if (own && (database ?? own.database)) await state.setDirectory({ ...own, database, secrets })
      await this.#needs.releaseBackups(service, isPruned)
      await state.removePlan(service)
      await callers.forget(service)
      log.info('Deployment removed', { service, by })
      await this.#passNow()
      await this.#collect()
      return nodes.map(({ nodeId }) => nodeId)
    })
    await this.#untilStopped(service, holders)
  }

  async move(service: string, request: MoveRequest, by: string): Promise<DeploymentStatus> {
    const plan = this.#known(service)
    await this.#checkMovable(plan, request.to)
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
    for (const service of services) await this.#checkMovable(this.#known(service), request.to)
    await this.#needs.mover.check(
      services.map((service) => this.#known(service)),
      request,
    )
  }

  async #checkMovable(plan: ServicePlan, to: NodeId): Promise<void> {
    const { service } = plan
    const copies = plan.replication && this.get(service).replication?.copies
    if (copies?.some(({ state }) => state !== 'offline' && state !== 'failing')) {
      const message = `Cannot move service ${service}: it has copies. To change its primary, run p2p db switchover ${service} --to NODE. To take a copy off a node, drain that node`
      throw new DeployError('P2P_DEPLOY_REFUSED', message, { service })
    }
    const group = groupPlans(service, this.#needs.state.plans()) ?? [plan]
    // Moving back to the source cancels a move, which must always be possible.
    const needsEngine = group.some((member) => isContainer(deploymentOf(member))) && plan.move?.state !== 'copying'
    const [problem] = needsEngine ? await this.#needs.checkEngines([to]) : []
    if (problem !== undefined)
      throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot move service ${service} to ${problem}`, { service })
  }

  async prepareCommand(service: string, node?: NodeId): ReturnType<Orchestrator['prepareCommand']> {
    const { reconciler, mover, log } = this.#needs
    const { nodeId, takeBack } = await this.#serialise(async () => {
      const chosen = commandNode(this.#known(service), reconciler.planNodes(), node)
      if ('refusal' in chosen) {
        throw new DeployError('P2P_DEPLOY_REFUSED', `Cannot run a command for ${service}: ${chosen.refusal}`, {
          service,
        })
      }
      const takeBack = reconciler.lend(chosen.nodeId, service)
      await this.#passNow()
      return { ...chosen, takeBack }
    })
    if (!(await this.#until(() => reconciler.isCurrent(nodeId)))) {
      takeBack()
      const message = `Cannot run a command for ${service}: ${nodeId} has not accepted its plan. Check it with p2p why ${nodeId}`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    const release = (): Promise<void> =>
      mover
        .noteData(service, nodeId)
        .catch((error: unknown) =>
          log.warning('Cannot check whether a command created data', { service, reason: messageOf(error) }),
        )
        .finally(takeBack)
    return { nodeId, release }
  }

  drain(nodeId: NodeId, by: string): Promise<void> {
    return this.#setDrained(nodeId, true, by)
  }

  undrain(nodeId: NodeId, by: string): Promise<void> {
    return this.#setDrained(nodeId, false, by)
  }

  drains(): ReadonlyMap<NodeId, DrainState> {
    const { state, reconciler } = this.#needs
    return new Map([...state.drained()].map((nodeId) => [nodeId, reconciler.mayRun(nodeId) ? 'draining' : 'drained']))
  }

  async history(service: string): Promise<HistoryEntry[]> {
    this.#known(service)
    return this.#needs.state.history(service)
  }

  async *follow(service: string, signal: AbortSignal): AsyncGenerator<RolloutStatus, void, undefined> {
    this.#known(service)
    let wake = Promise.withResolvers<void>()
    const unsubscribe = this.onChange(() => wake.resolve())
    const onAbort = (): void => wake.resolve()
    signal.addEventListener('abort', onAbort, { once: true })
    try {
      let shown = ''
      while (!signal.aborted) {
        wake = Promise.withResolvers<void>()
        const plan = this.#needs.state.plan(service)
        if (!plan) return
        const status = rolloutStatus(plan)
        const text = JSON.stringify(status)
        if (text !== shown) yield status
        shown = text
        if (status.state !== 'running') return
        await wake.promise
      }
    } finally {
      unsubscribe()
      signal.removeEventListener('abort', onAbort)
    }
  }

  onChange(listener: (changed: readonly string[]) => void): () => void {
    return this.#needs.reconciler.onChange(listener)
  }

  /** Lists the services whose deployments reference the secret. */
  usersOf(secret: string): string[] {
    return this.#needs.state
      .plans()
      .filter((plan) => Object.values(deploymentOf(plan).secrets).includes(secret))
      .map(({ service }) => service)
  }

  /** Returns those of the secrets of which a service uses an earlier value. A one-off job has none, because it would run again. */
  outdatedSecrets(service: string, names: readonly string[]): string[] {
    const plan = this.#needs.state.plan(service)
    if (!plan || deploymentOf(plan).job?.kind === 'once') return []
    const { secrets: used, secretVersions } = deploymentOf(plan)
    return [...new Set(names)].filter(
      (name) => Object.values(used).includes(name) && secretVersions?.[name] !== this.#needs.secrets.version(name),
    )
  }

  /** Starts a rollout with the latest values of the secrets. */
  renewSecrets(service: string, names: readonly string[], by: string): Promise<RolloutStatus> {
    const { secrets } = this.#needs
    return this.#vary(service, by, (generation) => {
      const outdated = this.outdatedSecrets(service, names)
      const latest = Object.fromEntries(outdated.map((name) => [name, secrets.version(name) ?? 0]))
      return {
        processGeneration: generation,
        secretVersions: { ...secretVersionsOf(deploymentOf(this.#known(service)), secrets), ...latest },
        reason: `secret ${outdated.join(', ')} updated`,
      }
    })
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
      const generation = this.#nextGeneration(service)
      const atMs = this.#needs.clock.wallMs()
      return this.#change({ ...deploymentOf(plan), generation, by, atMs, ...vary(generation) }, options)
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
    const plan = this.#changedPlan(deployment, options)
    this.#needs.log.info('A deployment was changed', { service, generation, version, by, reason })
    return this.#save(plan)
  }

  /** Returns the plan that a change would store. @throws {DeployError} if the change is not possible */
  #changedPlan(deployment: Deployment, { runsJob = false, release, regroup }: ChangeOptions = {}): ServicePlan {
    const { clock, state, reconciler } = this.#needs
    const { service } = deployment
    const refusal = singletonRefusal(deployment)
    if (refusal !== undefined) throw new DeployError('P2P_DEPLOY_INVALID', `Service ${refusal}`, { service })
    const cluster = () => ({ plans: state.plans(), nodes: reconciler.planNodes(), directories: state.directories() })
    const { place, refusals = [] } = regroup ? checkGroup(deployment, cluster(), regroup) : {}
    refuse({ service, refusals }, 'changed')
    const changed = {
      ...changeTo(state.plan(service), deployment, clock.wallMs(), release),
      ...(place && { data: [place] }),
    }
    const plan = runsJob && changed.job ? { ...changed, job: dueNow(changed.job, clock.wallMs()) } : changed
    this.#sizeLimit.checkChange(plan, `Service ${service} was not changed`)
    return plan
  }

  async #save(plan: ServicePlan): Promise<RolloutStatus> {
    await this.#needs.state.setPlan(plan)
    await this.#passNow()
    return rolloutStatus(this.#known(plan.service))
  }

  /**
   * Runs a reconciliation pass after a command. The command's change is already durable, so a failed pass is retried and does not fail the
   * command.
   */
  async #passNow(): Promise<void> {
    await this.#needs.reconciler.passOrRetry()
  }

  /** Removes the bundles of versions that are no longer retained. Never rejects. */
  async removeOldVersions(): Promise<void> {
    await this.#serialise(() => this.#collect()).catch(() => {})
  }

  async #collect(): Promise<void> {
    const { retained, artifacts, log } = this.#needs
    try {
      const { kept, needed } = await retained.all()
      await artifacts.keepOnly(kept, needed)
    } catch (error) {
      log.warning('Failed to remove old bundles', { reason: messageOf(error) })
    }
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
      this.#sizeLimit.checkDrain(nodeId, isDrained)
      await state.setDrained(nodeId, isDrained)
      log.info(isDrained ? 'Draining node' : 'Node undrained', { node: nodeId, by })
      await this.#passNow()
    })
  }

  /** Waits, with a timeout, until every online node reports that the service is gone. */
  async #untilStopped(service: string, holders: readonly NodeId[]): Promise<void> {
    const { reconciler, log } = this.#needs
    const left = (): NodeId[] => holders.filter((nodeId) => reconciler.mayHave(nodeId, service))
    if (await this.#until(() => left().length === 0)) return
    log.warning('Timed out waiting for nodes to stop a removed service', { service, nodes: left() })
  }

  /** Waits, with a timeout, until the nodes' reports meet a condition. @returns whether the condition was met */
  async #until(isMet: () => boolean): Promise<boolean> {
    const { clock, reconciler } = this.#needs
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const check = (): void => {
      if (isMet()) resolve(true)
    }
    const unsubscribe = reconciler.onChange(check)
    const timer = clock.after(APPLY_WAIT_MS_MAX, () => resolve(false))
    check()
    const hasMet = await promise
    unsubscribe()
    timer.cancel()
    return hasMet
  }

  #nextGeneration(service: string): number {
    return this.#needs.state.lastGeneration(service) + 1
  }

  #statusOf(plan: ServicePlan, reports = this.#needs.reconciler.reports()): DeploymentStatus {
    const { reconciler, state } = this.#needs
    const placement = reconciler.placement(plan.service)
    return serviceStatus({
      plan,
      reports,
      features: this.#needs.features,
      drained: state.drained(),
      placement,
      group: state.index().groups.get(plan.service),
      manifest: this.#needs.artifacts.get(deploymentOf(plan).artifact)?.manifest,
      leases: this.#needs.state.leases().leases,
      isExpected: (nodeId) => isOnline(this.#needs.membership.get(nodeId)),
      leaseObstacle: (nodeId) => reconciler.leaseObstacle(plan.service, nodeId),
    })
  }

  #known(service: string): ServicePlan {
    const plan = this.#needs.state.plan(service)
    if (plan) return plan
    const known = this.#needs.state.plans().map((other) => other.service)
    const message = `Service ${service} is not deployed. Deployed services: ${known.join(', ') || 'none'}`
    throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', message, { service })
  }

  #serialise<T>(work: () => Promise<T>): Promise<T> {
    return this.#needs.reconciler.inTurn(work)
  }
}

/** Keeps the list of deployments small, because dashboards receive it after every change. */
function withoutReleaseOutput(plan: ServicePlan): ServicePlan {
  if (!plan.rollout.release?.output) return plan
  const { output: _output, ...release } = plan.rollout.release
  return { ...plan, rollout: { ...plan.rollout, release } }
}

/** Throws if the plan has refusals. If there is only one refusal, the error uses that refusal's code. @throws {DeployError} */
function refuse({ service, refusals }: Pick<DeployPlan, 'service' | 'refusals'>, action = 'deployed'): void {
  const [first] = refusals
  if (!first) return
  const message = `Service ${service} was not ${action}: ${refusals.map((refusal) => refusal.message).join('; ')}`
  const code = OWN_CODES.find((candidate) => candidate === first.code)
  throw new DeployError(refusals.length === 1 && code ? code : 'P2P_DEPLOY_REFUSED', message, { service, refusals })
}

const OWN_CODES = [
  'P2P_DEPLOY_BUSY',
  'P2P_DEPLOY_ARTIFACT_UNKNOWN',
  'P2P_DEPLOY_INVALID',
  'P2P_DEPLOY_NO_EARLIER',
  'P2P_DEPLOY_SECRET_UNKNOWN',
] as const

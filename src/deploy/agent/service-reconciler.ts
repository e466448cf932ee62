import { backoffMs } from '../../base/async/backoff.ts'
import { runsProgram } from '../../base/services/service-name.ts'
import { DEPLOYED_SERVICE } from '../../base/services/bounds.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf, P2PError } from '../../base/errors.ts'
import { isOnline, type Member, type Membership } from '../../base/cluster/member.ts'
import { causeOfOutput, type FailureCause } from '../../base/services/failure-cause.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, type Timer, waitAtMost } from '../../base/time.ts'
import type { MethodCallers, RunLease, ServiceHost, ServiceSpec, ServiceState } from '../../runtime/index.ts'
import type { Assignment, AssignmentReport } from '../model.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import type { Deployment } from '../contract/deployment.ts'
import { isImageFailure } from '../../bundles/index.ts'
import { isRunning } from '../plan/instance-health.ts'
import { usedServices } from '../plan/uses.ts'
import type { LocalJobRun, AgentState } from './agent-state.ts'
import type { DataMoves } from './data-moves.ts'
import { specOf, type SpecNeeds } from './deployment-spec.ts'
import type { AgentReplicas } from './agent-features.ts'

/** Backoff after failed attempts. */
const RETRY = { minMs: 1_000, maxMs: 60_000 }
const RUN_STOPPED = 'stopped before it finished'
/** Maximum run time of a TypeScript job, unless its manifest sets `startTimeoutMs`. */
const RUN_MS_MAX = 86_400_000
const LEASE_LOST = 'stopped because the node lost its singleton lease'
/** How long a first start waits for the services that it uses, if they are starting on the same node. */
const USED_START_MS_MAX = 20_000
const PROGRESS_INTERVAL_MS = 30_000
const UNPACK_PROGRESS_INTERVAL_MS = 1_000

/** `replicaDuty` is set for a database with copies, and for a bucket. */
type Target = Assignment & { replicaDuty?: string | undefined }

export interface ServiceReconcilerNeeds extends SpecNeeds {
  clock: Clock
  random: Random
  host: ServiceHost
  state: Pick<AgentState, 'run' | 'saveRun' | 'artifacts'>
  membership: Pick<Membership, 'members'>
  /** Records that the artifact now runs here. */
  onInUse(service: string, digest: ArtifactDigest): Promise<void>
  moves: Pick<DataMoves, 'follow' | 'progress'>
  replicas: Pick<AgentReplicas, 'prepare'>
  /** Returns this node's right to run the service as a singleton. */
  lease(): RunLease
  /** Whether the service's data on this node has been lost. */
  lacksData(target: Assignment): Promise<boolean>
  /** Whether the instances of a service that has left this node may finish their work. */
  mayFinish(service: string): boolean
  /** Recent callers of the service on this node. */
  callers(service: string): MethodCallers | undefined
  /** Returns the number of running `p2p exec` commands for the service, if any. */
  commands(service: string): number | undefined
  /** Returns the reconciler of another service on this node. */
  reconcilerOf(service: string): ServiceReconciler | undefined
  /** Called when {@link ServiceReconciler.report} has changed. */
  onChange(): void
}

/** Brings one service on this node to the planned state, retrying until it succeeds. A newer plan cancels the current attempt. */
export class ServiceReconciler {
  readonly service: string
  readonly #needs: ServiceReconcilerNeeds
  #target: Target | undefined
  #isStale = false
  #hasStopped = false
  #attempt: AbortController | undefined
  #running: Promise<void> | undefined
  #retry: Timer | undefined
  #failures = 0
  #failure: string | undefined
  #failureCause: FailureCause = 'start-failed'
  #waitsFor: string | undefined
  #lacksData = false
  #hasFoundData = false
  /** Whether the host may have a process that was started under the lease. */
  #isLeased = false
  /** Whether the service has left this node, and its instances are finishing their work. */
  #isFinishing = false
  /** The bundles that the host's instances may have, by process generation. */
  readonly #artifacts = new Map<number | undefined, ArtifactDigest>()
  /** Whether the artifact and secrets for the current assignment have been fetched. */
  #isFetched = false
  #isInstalling = false
  /** Progress of the current download, as last reported. */
  #fetchedBytes: number | undefined
  #progressDueMs: number | undefined
  #unpacking: { dueMs: number; percent?: number } | undefined
  /** Notifies the service host that the start attempt has finished. The host then releases the calls that were waiting for the service. */
  #settle: (() => void) | undefined

  constructor(service: string, needs: ServiceReconcilerNeeds) {
    this.service = service
    this.#needs = needs
  }

  /** Why the last attempt failed. The attempt will be retried. */
  get failure(): string | undefined {
    return this.#failure
  }

  /** Name of the dependency that this service is waiting for. */
  get waitsFor(): string | undefined {
    return this.#waitsFor
  }

  /** Whether the service's data on this node has been lost. */
  get lacksData(): boolean {
    return this.#lacksData
  }

  /** Whether a process that depends on the singleton lease may be running. */
  get usesLease(): boolean {
    const state = this.#isLeased ? this.#hostState() : undefined
    return state !== undefined && isRunning(state)
  }

  /** Whether the service is a singleton that should run here, but this node does not hold its lease. */
  get waitsForLease(): boolean {
    const { deployment, instances = 0, run } = this.#target ?? {}
    const isDue = deployment?.job
      ? run !== undefined && run.id !== this.#needs.state.run(this.service)?.id
      : instances > 0
    return deployment?.isSingleton === true && isDue && !this.#needs.lease().isHeld()
  }

  /** Whether the service is waiting for another node, either for a dependency or for its data. */
  get waitsForOthers(): boolean {
    return this.#waitsFor !== undefined || (this.#failure !== undefined && this.#target?.move !== undefined)
  }

  /** Whether the service has been removed completely and no command is still using its directory. */
  get isDone(): boolean {
    const isBusy = this.#running !== undefined || this.#retry !== undefined || this.#isFinishing
    return this.#target === undefined && !isBusy && !this.#needs.commands(this.service)
  }

  /** The bundles of its instances, including those that have been replaced. */
  get artifactsInUse(): ArtifactDigest[] {
    return this.#generationsOnHost().flatMap((generation) => this.#artifacts.get(generation) ?? [])
  }

  #generationsOnHost(): (number | undefined)[] {
    const { instances = [], finishing = [] } = this.#hostState() ?? {}
    return [...instances, ...finishing].map(({ generation }) => generation)
  }

  setTarget(target: Target | undefined): void {
    const isSame = JSON.stringify(target) === JSON.stringify(this.#target)
    if (isSame && this.#failure === undefined && !this.#isFinishing) return
    if (!isSame) {
      this.#failure = undefined
      this.#waitsFor = undefined
      this.#isFetched = false
      this.#fetchedBytes = undefined
      this.#unpacking = undefined
      this.#attempt?.abort(new Error('superseded by a newer plan'))
    }
    this.#target = target
    this.retryNow()
  }

  /** Called when this node gains or loses the singleton lease. */
  leaseChanged(): void {
    if (this.usesLease && !this.#needs.lease().isHeld()) this.#attempt?.abort(new Error(LEASE_LOST))
    this.retryNow()
  }

  /** Retries immediately. Called when something the service may be waiting for has changed. */
  retryNow(): void {
    this.#failures = 0
    this.#runAttempt()
  }

  /** Cancels the current attempt. Running instances are left to the host. */
  async stop(): Promise<void> {
    this.#hasStopped = true
    this.#retry?.cancel()
    this.#attempt?.abort(new Error('the node is stopping'))
    await this.#running
  }

  /** Resolves when no attempt is running. */
  async settled(): Promise<void> {
    await this.#running
  }

  /**
   * Returns the service spec to use for a `p2p exec` command while no instance is running. Returns undefined if an instance is running,
   * because the command then uses that instance's settings.
   */
  async idleSpec(signal: AbortSignal): Promise<ServiceSpec | undefined> {
    const isRunning = this.#hostState()?.instances.some(({ state }) => state === 'running')
    return this.#target && !isRunning ? this.#specOf(this.#target, signal) : undefined
  }

  /** Called when the host's state changes: a job may have exited, or a service that failed to start may now be running. */
  hostChanged(): void {
    if (this.#isFinishing && !this.#hostState()?.finishing) this.#runAttempt()

    const instances = this.#failure === undefined || this.#running ? [] : (this.#hostState()?.instances ?? [])
    if (instances.length > 0 && instances.every(({ state }) => state === 'running')) this.retryNow()
    if (this.#target?.deployment.job && this.#needs.state.run(this.service)?.state === 'running') this.#runAttempt()
  }

  report(): AssignmentReport {
    const state = this.#hostState()
    const run = this.#needs.state.run(this.service)
    const callers = this.#needs.callers(this.service)
    const move = this.#needs.moves.progress(this.service)
    const commands = this.#needs.commands(this.service)
    return {
      service: this.service,
      generation: this.#target?.generation ?? state?.generation ?? 0,
      hasArtifact: this.#isFetched,
      ...(!this.#isFetched && this.#fetchedBytes !== undefined && { fetchedBytes: this.#fetchedBytes }),
      ...(!this.#isFetched && this.#unpacking?.percent !== undefined && { unpackedPercent: this.#unpacking.percent }),
      instances: (state?.instances ?? [])
        .slice(0, DEPLOYED_SERVICE.perNodeMax)
        .map(({ id, generation, state: currentState, health, restarts, reason, ports, isComplete, mayRetry }) => ({
          id,
          generation,
          state: currentState,
          health,
          restarts,
          ...(reason !== undefined && { reason }),
          ...(ports && { ports }),
          ...(isComplete && { isComplete }),
          ...(mayRetry && { mayRetry }),
        })),
      ...(state && workReport(state)),
      ...(run && { run }),
      ...(state?.pages && { pages: state.pages }),
      ...(state?.instances.some(({ isBeingChecked }) => isBeingChecked) && { waitsForPages: true }),
      ...(this.#failure !== undefined && { failure: this.#failure, failureCause: this.#failureCause }),
      ...(this.#waitsFor !== undefined && { waitsFor: this.#waitsFor }),
      ...(this.#isInstalling && { isInstalling: true }),
      ...(this.waitsForLease && { waitsForLease: true }),
      ...(state?.hasData && { hasData: true }),
      ...(state?.homeEntry !== undefined && { homeEntry: cutReason(state.homeEntry) }),
      ...(this.#lacksData && { lacksData: true }),
      ...(this.#hasFoundData && { hasFoundData: true }),
      ...(state?.unreachableUses && { unreachableUses: state.unreachableUses.map(cutReason) }),
      ...(move && { move }),
      ...(commands !== undefined && { commands }),
      ...(this.#isStoppedByUser(state, run) && { isStoppedHere: true }),
      ...(callers && { callers }),
    }
  }

  /** The host also stops a service that the plan removes, a job that has succeeded, and a bucket that is about to get other copies. */
  #isStoppedByUser(state: ServiceState | undefined, run: LocalJobRun | undefined): boolean {
    if (!state?.isStopped || !this.#target || run?.state === 'succeeded') return false
    return !(this.#running && this.#target.deployment.bucket)
  }

  #runAttempt(): void {
    if (this.#hasStopped) return
    this.#retry?.cancel()
    this.#retry = undefined
    this.#isStale = true
    this.#running ??= this.#run()
  }

  async #run(): Promise<void> {
    while (this.#isStale && !this.#hasStopped) {
      this.#isStale = false
      await this.#tryOnce()
    }
    this.#running = undefined
    this.#needs.onChange()
  }

  async #tryOnce(): Promise<void> {
    const attempt = new AbortController()
    this.#attempt = attempt
    try {
      await this.#converge(attempt.signal)
      if (attempt.signal.aborted) return
      this.#failure = undefined
      this.#failures = 0
    } catch (error) {
      if (!attempt.signal.aborted) this.#failed(error)
    } finally {
      this.#attempt = undefined
      // If a newer plan aborted this attempt, the next attempt may still start the service.
      if (!attempt.signal.aborted || !this.#isExpected) {
        this.#settle?.()
        this.#settle = undefined
      }
    }
  }

  /** Makes incoming calls wait for the service if it is about to start on this node. */
  #expect(): void {
    if (this.#isExpected) this.#settle ??= this.#needs.host.expect(this.service)
  }

  /**
   * Whether the service is about to start for the first time, either since it was assigned to this node or since the node started. A newer
   * plan may arrive before it starts.
   */
  get #isExpected(): boolean {
    return this.#awaitsFirstStart && this.#failures === 0
  }

  get #awaitsFirstStart(): boolean {
    const { deployment, instances = 0 } = this.#target ?? {}
    const isNeeded = deployment !== undefined && !deployment.isStopped && !deployment.job && instances > 0
    const { instances: current = [] } = this.#hostState() ?? {}
    const hasNotStarted = current.every(({ state, restarts }) => state === 'starting' && restarts === 0)
    return isNeeded && !this.waitsForLease && hasNotStarted
  }

  async #converge(signal: AbortSignal): Promise<void> {
    const { host, moves } = this.#needs
    const target = this.#target
    this.#isFinishing = false
    const end = async (): Promise<void> => {
      if (this.#hostState()) await host.remove(this.service)
    }
    if (this.#isLeased && !this.#needs.lease().isHeld()) await this.#releaseLease()
    const prepare = async (isImminent: boolean): Promise<void> => {
      if (!target || target.deployment.isStopped || target.instances === 0) return
      await this.#specOf(target, signal)
      // An earlier attempt may have failed only because the source node had not yet received the plan. This one will stop the service there.
      if (isImminent && this.#awaitsFirstStart) this.#settle ??= host.expect(this.service)
    }
    const onResumed = (): void => {
      this.#failure = undefined
      this.#failures = 0
    }
    const local = { isOnHost: this.#hostState() !== undefined, prepare, end, onResumed }
    const outcome = target ? await moves.follow(target, local, signal) : 'has-left'
    if (outcome === 'stays') return
    if (outcome === 'may-run') this.#expect()
    this.#lacksData = false
    this.#hasFoundData = false
    if (!target || outcome === 'has-left' || target.deployment.isStopped || target.instances === 0) {
      this.#waitsFor = undefined
      if (!target?.move && this.#needs.mayFinish(this.service)) await this.#letFinish()
      if (!this.#isFinishing) await end()
      return
    }
    if (target.deployment.job) await this.#convergeJob(target, signal)
    else await this.#deploy(target, signal)
  }

  async #letFinish(): Promise<void> {
    // Set first, so that a plan that forbids it meanwhile causes another attempt.
    this.#isFinishing = true
    this.#isFinishing = (await this.#needs.host.retire(this.service)) && this.#hostState()?.finishing !== undefined
  }

  /** Stops a singleton that has lost its lease. A service that a user stopped on this node is left alone, so that it stays stopped. */
  async #releaseLease(): Promise<void> {
    // The host notifies this reconciler synchronously, which must not happen before the attempt is recorded as running.
    await Promise.resolve()
    const last = this.#needs.state.run(this.service)
    const result = this.#runResult()
    if (!this.#hostState()?.isStopped) await this.#needs.host.remove(this.service)
    if (last?.state !== 'running') return
    await this.#saveRun({ id: last.id, ...(result ?? { state: 'failed', exit: LEASE_LOST }) })
  }

  /** Whether the spec may start now. A singleton needs its lease. */
  #mayStart({ manifest, lease }: ServiceSpec): boolean {
    if (!lease && manifest.singleton) throw new Error('it is a singleton, but its plan has no lease. Deploy it again')
    if (!lease) return true
    this.#isLeased ||= lease.isHeld()
    return lease.isHeld()
  }

  async #deploy(target: Target, signal: AbortSignal): Promise<void> {
    const { host } = this.#needs
    const { deployment } = target
    // Dependencies only gate the first start. A running service is not stopped when a dependency disappears.
    this.#waitsFor = this.#hostState() ? undefined : missingDependency(deployment, this.#needs.membership.members())
    if (this.#waitsFor !== undefined) return
    this.#lacksData = !this.#hostState() && (await this.#needs.lacksData(target))
    if (this.#lacksData) return
    const plain = await this.#specOf(target, signal)
    const spec = target.replicaDuty === undefined ? plain : await this.#needs.replicas.prepare(plain, signal)
    if (!spec) return
    if (!this.#hostState()) await this.#waitForUsed(deployment, signal)
    if (!this.#mayStart(spec)) return
    this.#noteArtifact(deployment)
    await host.deploy(spec, {
      signal,
      readyTimeoutMs: deployment.deadlineMs,
      isRollback: this.#isRollback(deployment),
      onInstalling: (isInstalling) => {
        this.#isInstalling = isInstalling
        this.#needs.onChange()
      },
    })
    this.#isLeased = spec.lease !== undefined
    await this.#needs.onInUse(this.service, deployment.artifact)
  }

  #noteArtifact({ processGeneration, artifact }: Deployment): void {
    const onHost = this.#generationsOnHost()
    for (const generation of this.#artifacts.keys())
      if (!onHost.includes(generation)) this.#artifacts.delete(generation)
    this.#artifacts.set(processGeneration, artifact)
  }

  /** Whether a deployment returns to an earlier generation, or to the code that ran here before the current one. */
  #isRollback({ processGeneration, artifact }: Deployment): boolean {
    const [, previous] = this.#needs.state.artifacts().get(this.service) ?? []
    return artifact === previous || processGeneration < (this.#hostState()?.generation ?? 0)
  }

  /** Waits for the used services that are just starting on this node, as after a reboot. A client would crash without them. */
  async #waitForUsed(deployment: Deployment, signal: AbortSignal): Promise<void> {
    const starting = usedServices(deployment)
      .flatMap((service) => this.#needs.reconcilerOf(service) ?? [])
      .filter((used) => used !== this && used.#running !== undefined && used.#isExpected)
    if (starting.length === 0) return
    await waitAtMost(this.#needs.clock, USED_START_MS_MAX, Promise.all(starting.map((used) => used.settled())), signal)
  }

  /**
   * Starts each job run exactly once, and stops a run that the plan no longer names. A run that stops with the node has an unknown result,
   * so it counts as failed.
   */
  async #convergeJob(target: Assignment, signal: AbortSignal): Promise<void> {
    const { host } = this.#needs
    const { run, deployment } = target
    const last = this.#needs.state.run(this.service)
    if (last?.state === 'running') {
      const end = this.#runResult()
      if (!end && run?.id === last.id) return
      if (!end) await host.remove(this.service)
      await this.#saveRun({ ...last, ...(end ?? { state: 'failed', exit: RUN_STOPPED }) })
    }
    if (!run || run.id === last?.id) return this.#lookForData(target)
    this.#waitsFor = missingDependency(deployment, this.#needs.membership.members())
    if (this.#waitsFor !== undefined) return
    this.#lacksData = await this.#needs.lacksData(target)
    if (this.#lacksData) return
    const spec = await this.#specOf(target, signal)
    if (!this.#mayStart(spec)) return
    if (this.#hostState()) await host.remove(this.service)
    await this.#saveRun({ id: run.id, state: 'running' })
    this.#isLeased = spec.lease !== undefined
    await this.#needs.onInUse(this.service, deployment.artifact)
    const isProgram = runsProgram(spec.kind)
    const once = {
      ...spec.manifest,
      restart: { ...spec.manifest.restart, policy: 'never' },
      ...(!isProgram && { startTimeoutMs: spec.manifest.startTimeoutMs ?? RUN_MS_MAX }),
    } as ServiceSpec['manifest']
    const limit = isProgram ? { readyTimeoutMs: deployment.deadlineMs } : {}
    try {
      await host.deploy({ ...spec, manifest: once }, { signal, ...limit })
      // A program's run lasts until its process exits. A TypeScript service has already done its work in `initialize`.
      if (isProgram) return
      await this.#saveRun({ id: run.id, state: 'succeeded', ...this.#runResult() })
      await host.remove(this.service)
    } catch (error) {
      // The job may have succeeded or failed before startup completed.
      if (this.#runResult()?.state === 'succeeded') return
      // The next node process follows the run.
      if (this.#hasStopped && this.#hostState()?.isKept) return
      await this.#saveRun({ id: run.id, state: 'failed', exit: cutReason(messageOf(error)) })
    }
  }

  /** A job may not run again for weeks. Data that it lost with its machine has to be noticed and restored before then. */
  async #lookForData(target: Assignment): Promise<void> {
    if (target.dataOf === undefined) return
    this.#lacksData = await this.#needs.lacksData(target)
    this.#hasFoundData = !this.#lacksData
  }

  async #saveRun(run: LocalJobRun): Promise<void> {
    await this.#needs.state.saveRun(this.service, run)
  }

  /** Returns the result of the current run, or undefined while it is in progress. */
  #runResult(): Omit<LocalJobRun, 'id'> | undefined {
    const { isStopped = false, instances = [] } = this.#hostState() ?? {}
    if (isStopped) return { state: 'failed', exit: 'stopped by a user on this node' }
    if (instances.length === 0) return { state: 'failed', exit: 'the node restarted during the run' }
    if (instances.some(({ state }) => state !== 'stopped' && state !== 'failed')) return undefined
    const failed = instances.find(({ state }) => state === 'failed')
    const { reason, exitCode } = failed ?? {}
    const code = exitCode === undefined ? {} : { exitCode }
    if (failed) return { state: 'failed', ...(reason !== undefined && { exit: reason }), ...code }
    return { state: 'succeeded', ...code }
  }

  /** Reports that a long download is making progress, so that the coordinator keeps waiting for it. */
  readonly #onFetchProgress = (progress: { bytes: number } | { unpackedFraction: number }): void => {
    const nowMs = this.#needs.clock.nowMs()
    if ('unpackedFraction' in progress) {
      this.#onUnpackProgress(nowMs, progress.unpackedFraction)
      return
    }
    this.#progressDueMs ??= nowMs + PROGRESS_INTERVAL_MS
    if (nowMs < this.#progressDueMs) return
    this.#progressDueMs = nowMs + PROGRESS_INTERVAL_MS
    this.#fetchedBytes = progress.bytes
    this.#needs.onChange()
  }

  #onUnpackProgress(nowMs: number, fraction: number): void {
    const dueMs = nowMs + UNPACK_PROGRESS_INTERVAL_MS
    this.#unpacking ??= { dueMs }
    if (nowMs < this.#unpacking.dueMs) return
    this.#unpacking = { dueMs, percent: Math.floor(100 * fraction) }
    this.#needs.onChange()
  }

  async #specOf(target: Assignment, signal: AbortSignal): Promise<ServiceSpec> {
    const spec = await specOf(this.#needs, target, signal, this.#onFetchProgress).catch((error: unknown) => {
      // The bundle itself is here. Reporting that makes the coordinator fail the rollout instead of waiting for the download.
      if (isImageFailure(error) && !signal.aborted) this.#isFetched = true
      throw error
    })
    // Clear any earlier download error. If a report contained that error although the artifact is present, the coordinator would conclude that
    // the version itself is broken.
    if (!this.#isFetched) this.#failure = undefined
    this.#isFetched = true
    this.#needs.onChange()
    return target.deployment.isSingleton ? { ...spec, instances: 1, lease: this.#needs.lease() } : spec
  }

  #hostState(): ServiceState | undefined {
    const state = this.#needs.host.stateOf(this.service)
    return state?.origin === 'deployed' ? state : undefined
  }

  #failed(error: unknown): void {
    this.#failure = cutReason(messageOf(error))
    const isBundleLost = error instanceof P2PError && error.details['is_lost'] === true
    this.#failureCause = isBundleLost
      ? 'bundle-missing'
      : causeOfOutput(this.#failure) === 'disk'
        ? 'disk'
        : 'start-failed'
    const { clock, random } = this.#needs
    this.#retry = clock.after(backoffMs(RETRY, ++this.#failures, random.float()), () => this.#runAttempt())
  }
}

function workReport({ finishing, awaitedWork }: ServiceState): Pick<AssignmentReport, 'finishing' | 'awaitedWork'> {
  return {
    ...(finishing && {
      finishing: finishing.slice(0, DEPLOYED_SERVICE.perNodeMax).map(({ id, tasks, calls }) => ({ id, tasks, calls })),
    }),
    ...(awaitedWork && { awaitedWork }),
  }
}

/** Returns the deployment's first dependency that is not running on any live member, or undefined if all are running. */
function missingDependency({ dependsOn }: Deployment, members: readonly Member[]): string | undefined {
  const up = members.filter(isOnline).flatMap(({ record }) => record.services)
  return dependsOn.find(
    ({ service, healthy }) =>
      !up.some(
        (candidate) =>
          candidate.name === service &&
          (candidate.health === 'healthy' || (!healthy && candidate.health === 'failing')),
      ),
  )?.service
}

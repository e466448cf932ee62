import type { Component } from '../../base/component.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import type { NodeVerifier } from '../../base/secrets/credentials.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeIdentity } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { type Timer, untilAborted } from '../../base/time.ts'
import type { ReplicaRoutes } from '../../base/services/uses.ts'
import type { HostCommand, ServiceHost, ServiceManager, ServiceSpec, WriteWatch } from '../../runtime/index.ts'
import type { ServiceDefinition } from '../../service/index.ts'
import type { ServiceData } from '../../data/index.ts'
import type { ArtifactDigest } from '../../bundles/contract/artifact.ts'
import { type Assignment, deploymentsIn, type NodePlan, type PlanReport } from '../model.ts'
import { AgentClient, type AgentClientNeeds } from './agent-client.ts'
import type {
  AgentBuckets,
  AgentFeatures,
  AgentReplicas,
  AgentTasks,
  FeatureNeeds,
  TasksNeeds,
} from './agent-features.ts'
import { createAgentService } from './agent-service.ts'
import { AgentState } from './agent-state.ts'
import { commandOutput } from './command-output.ts'
import { controlService } from './control-service.ts'
import { CurrentPlan, type RejectedPlans } from './current-plan.ts'
import { DataMoves } from './data-moves.ts'
import { DataTransfers, transferCommand } from './data-transfers.ts'
import { DataUsers } from './data-users.ts'
import { type AgentArtifacts, loadSecrets, specOf, type SpecNeeds } from './deployment-spec.ts'
import { NodeUnusedData } from './node-unused-data.ts'
import { NodeLeases } from './node-leases.ts'
import { applyScopes, foldersReport, loadScopes, messagingReport } from './plan-scopes.ts'
import { Prefetcher } from './prefetcher.ts'
import { RecentCallers } from './recent-callers.ts'
import { ReleaseCommandRunner } from './release-command-runner.ts'
import { RunningCommands } from './running-command.ts'
import { ServiceCommands } from './service-commands.ts'
import { ServicePauses } from './service-pauses.ts'
import { ServiceReconciler } from './service-reconciler.ts'
import { StatusReporter } from './status-reporter.ts'
import { reportedData, writtenDataMethods } from './written-data-methods.ts'

/** Interval between checks for new callers. Each caller is reported once an hour. */
const CALLERS_MS = 10_000

export interface DeployAgentNeeds extends Omit<AgentClientNeeds, 'identity'> {
  /** This node's own vault. */
  store: ControlStore
  host: ServiceHost
  /** Absent if the node's services make no calls. */
  messaging?: Pick<ServiceManager, 'scopes' | 'eventMethodsOf'>
  artifacts: AgentArtifacts
  verifier: NodeVerifier
  data: ServiceData
  writes?: WriteWatch | undefined
  /** The node's container engine, if it has one. `problem` returns why it does not respond. */
  engine?: { problem(): Promise<string | undefined> } | undefined
  features: AgentFeatures
  removeBuildCaches?: (project: string) => Promise<void>
  /** Returns the ID assigned to this node's disk at setup. @throws {Error} if the ID is unavailable */
  installation(): Promise<string>
  /** Returns the time since the machine booted, including any time spent suspended. */
  uptimeMs(): number
  /** Returns the number of times that this node's own state was restored from a backup. */
  recoveryNumber(): number
}

export interface DeployAgentOptions {
  identity: NodeIdentity
  softwareVersion: string
}

/**
 * Keeps this node in the state that its plan describes. Works without a coordinator, because the plan and its secrets are stored in the node's
 * vault and the artifacts on its disk. Every change is reported to the leader.
 */
export class DeployAgent implements Component {
  readonly name = 'deploy-agent'
  /** The built-in service through which coordinators and users reach the agent. Register it before the services start. */
  readonly service: ServiceDefinition
  readonly #needs: DeployAgentNeeds
  readonly #identity: NodeIdentity
  readonly #log: Logger
  readonly #state: AgentState
  readonly #plan: CurrentPlan
  readonly #specNeeds: SpecNeeds
  readonly #reconcilers = new Map<string, ServiceReconciler>()
  readonly #releaseCommands = new Map<string, ReleaseCommandRunner>()
  readonly #prefetcher: Prefetcher
  readonly #pauses: ServicePauses
  readonly #moves: DataMoves
  readonly #leases: NodeLeases
  readonly #transfers: DataTransfers
  readonly #unusedData: NodeUnusedData
  readonly #replicas: AgentReplicas
  readonly #buckets: AgentBuckets
  readonly #tasks: AgentTasks
  /** The services and moves in the plan when the disk was last scanned for unused data, as JSON. */
  #scannedFor: string | undefined
  readonly #commands: ServiceCommands
  readonly #reports: StatusReporter
  readonly #unsubscribe: (() => void)[] = []
  readonly #callers = new RecentCallers()
  #callerTimer: Timer | undefined
  #installation: string | undefined
  #isRunning = false
  readonly #stopping = new AbortController()
  /** Ensures that plans are applied one at a time. */
  readonly #planQueue = new SerialQueue()
  #collecting: Promise<void> = Promise.resolve()

  constructor(needs: DeployAgentNeeds, { identity, softwareVersion }: DeployAgentOptions) {
    this.#needs = needs
    this.#identity = identity
    this.#log = needs.log.child('DeployAgent')
    this.#state = new AgentState(needs.store)
    const shared = {
      ...needs,
      identity,
      nodeId: identity.nodeId,
      log: this.#log,
      state: this.#state,
      onChange: () => this.#reports.request(),
      wake: (service: string) => this.#reconcilers.get(service)?.retryNow(),
    }
    const client = new AgentClient(shared)
    this.#plan = new CurrentPlan({ ...shared, onChange: () => this.#applyPlan() })
    this.#reports = new StatusReporter({ ...shared, client, report: () => this.report() })
    this.#specNeeds = {
      artifacts: needs.artifacts,
      runnableManifest: needs.features.runnableManifest,
      fromSource: needs.features.fromSource,
      secretsOf: (deployment, signal) => loadSecrets(this.#state, client, deployment, signal),
    }
    const forCopies = { ...shared, plan: this.#plan }
    this.#replicas = needs.features.createReplicas(forCopies)
    this.#buckets = needs.features.createBuckets(forCopies)
    shared.data = this.#replicas.watchedData()
    // A spare node may never start a service, and would otherwise keep every version that it has fetched.
    this.#prefetcher = new Prefetcher({ ...shared, onFetched: () => this.#collectGarbage(async () => {}) })
    const users = new DataUsers({ ...needs, assignments: () => this.#plan.value?.assignments ?? [] })
    this.#pauses = new ServicePauses({
      host: needs.host,
      settled: (service) => this.#reconcilers.get(service)?.settled(),
    })
    this.#moves = new DataMoves({
      ...shared,
      pause: (service) => this.#pauses.add(this.#plan.assignment(service)?.deployment.job ? [] : [service]),
      plan: this.#plan,
      client,
      hasCommands: (service) => this.#commands.count(service) !== undefined,
    })
    this.#commands = new ServiceCommands({
      ...shared,
      plan: this.#plan,
      moves: this.#moves,
      users,
      reconcilers: this.#reconcilers,
    })
    this.#tasks = needs.features.createTasks({ ...shared, ...this.#dataAccess(users) })
    this.#transfers = new DataTransfers({
      ...shared,
      databases: this.#tasks.dumps,
      requireSettled: (service) => this.#commands.requireSettled(service),
      users,
      requireIdle: (...names) => this.#commands.requireIdle(...names),
    })
    const exclusively = (service: string, work: () => Promise<void>) => this.#commands.changeUnusedData(service, work)
    this.#unusedData = new NodeUnusedData({
      ...shared,
      users,
      exclusively,
      expiresMs: (unused) => this.#replicas.expiresMs(unused),
    })
    this.#leases = new NodeLeases({
      ...shared,
      client,
      isInUse: (service) => this.#reconcilers.get(service)?.usesLease ?? false,
      onHeldChange: (service) => this.#reconcilers.get(service)?.leaseChanged(),
      onChange: () => {
        if (this.#plan.value?.leases) this.#reports.request()
      },
    })
    const running = new RunningCommands(needs.clock)
    const host = { runCommand: (service: string, command: HostCommand) => this.#commands.run(service, command) }
    const { writes, membership } = needs
    this.service = createAgentService(
      {
        ...needs,
        running,
        users,
        plan: this.#plan,
        moves: this.#moves,
        leases: this.#leases,
        load: () => this.#load(),
        featureMethods: {
          ...this.#tasks.methods,
          ...(writes && writtenDataMethods({ writes, membership, client, users, exclusively })),
        },
        take: (signed) => this.#planQueue.run(() => this.#plan.accept(signed)),
        control: (service, action, by) =>
          controlService(shared, this.#reconcilers.get(service), { service, action, by }),
        unusedData: this.#unusedData,
        run: (service, command, signal) => commandOutput({ ...needs, host, running }, service, command, signal),
        transfer: (service, direction, signal, options) => {
          const runCommand = (_service: string, command: HostCommand) =>
            this.#commands.transfer(service, () => this.#transfers.run(service, direction, command, options))
          return commandOutput({ ...needs, host: { runCommand }, running }, service, transferCommand(direction), signal)
        },
        report: () => this.report(),
        isCoordinator: (nodeId) => needs.membership.get(nodeId)?.record.role === 'coordinator',
      },
      { softwareVersion },
    )
  }

  async start(): Promise<void> {
    const { clock, host, membership } = this.#needs
    this.#isRunning = true
    this.#unsubscribe.push(
      host.onChange(() => this.#hostChanged()),
      membership.onChange(() => this.#membersChanged()),
    )
    if (this.#needs.writes) this.#unsubscribe.push(this.#needs.writes.onChange(() => this.#reports.request()))
    this.#callerTimer = clock.every(CALLERS_MS, () => this.#checkCallers(), { coalesce: true })
    this.#leases.start(this.#plan.value?.leases ?? [])
    this.#membersChanged()
    this.#applyPlan(true)
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    this.#stopping.abort()
    for (const unsubscribe of this.#unsubscribe.splice(0)) unsubscribe()
    this.#callerTimer?.cancel()
    this.#leases.stop()
    this.#replicas.stop()
    await Promise.all([this.#transfers.stop(), this.#tasks.stop()])
    await Promise.all([this.#prefetcher, ...this.#reconcilers.values()].map((each) => each.stop()))
    this.#buckets.stop()
    await this.#unusedData.settled
    await this.#reports.stop()
    await Promise.all([...this.#releaseCommands.values()].map((runner) => runner.stop()))
    await this.#planQueue.settled
    await this.#collecting
  }

  /** Returns the current plan, or undefined if none has arrived yet. */
  plan(): NodePlan | undefined {
    return this.#plan.value
  }

  /** Whether the current plan names the artifact, and the certificate that signed the plan is still valid. */
  vouchesFor(digest: ArtifactDigest): boolean {
    return this.#plan.vouchesFor(digest)
  }

  /** Returns a service as the current plan has it. @throws {DeployError} P2P_DEPLOY_BUSY if the plan lacks it */
  async specOf(service: string, signal: AbortSignal): Promise<ServiceSpec> {
    return (await this.#planned(service, signal)).spec
  }

  report(): PlanReport {
    const { messaging } = this.#needs
    const unusedData = this.#unusedData.unused()
    const written = reportedData(this.#needs.writes?.list() ?? [])
    return {
      nodeId: this.#identity.nodeId,
      ...(this.#installation !== undefined && { installation: this.#installation }),
      revision: this.#plan.value?.revision ?? 0,
      ...this.#leases.report(),
      ...(unusedData.length > 0 && { unusedData }),
      ...(written.length > 0 && { written }),
      ...(messaging && foldersReport(messaging, this.#needs.host)),
      assignments: [...this.#reconcilers.values()].map((reconciler) => {
        const release = this.#releaseCommands.get(reconciler.service)?.report()
        const replica = this.#replicas.report(reconciler.service)
        const bucket = this.#buckets.report(reconciler.service)
        return {
          ...reconciler.report(),
          ...(release && { release }),
          ...(replica && { replica }),
          ...(bucket && { bucket }),
          ...(messaging && messagingReport(messaging, reconciler.service)),
        }
      }),
    }
  }

  rejected(): RejectedPlans {
    return { ...this.#plan.rejected }
  }

  routesOf(service: string): ReplicaRoutes | undefined {
    return this.#replicas.routesOf(service) ?? this.#buckets.routesOf(service)
  }

  handOver(): Promise<void> {
    return this.#replicas.handOver()
  }

  readonly #planned = async (
    service: string,
    signal: AbortSignal,
  ): Promise<{ isSelfContained: boolean; spec: ServiceSpec }> => {
    const assignment = this.#plan.assignment(service)
    if (!assignment) throw new DeployError('P2P_DEPLOY_BUSY', `${service} is no longer deployed on this node`)
    const { job, uses, dependsOn } = assignment.deployment
    const isSelfContained = !job && !uses && dependsOn.length === 0
    return { isSelfContained, spec: await specOf(this.#specNeeds, assignment, signal) }
  }

  #dataAccess(users: DataUsers): Omit<TasksNeeds, keyof FeatureNeeds> {
    return {
      planned: this.#planned,
      runCommand: (service, command) => this.#commands.run(service, command),
      whileStopped: (...request) => users.whileStopped(...request),
      usersOf: (directory) => users.of(directory).map(({ service }) => service),
      isJobRunning: (directory) =>
        users.of(directory).some(({ service }) => this.#state.run(service)?.state === 'running'),
      exclusively: ({ service, directory, is_live: isLive }, work) =>
        this.#commands.transfer(service, () => {
          if (isLive) this.#commands.requireSettled(service)
          else this.#commands.requireIdle(service, directory)
          return work()
        }),
    }
  }

  async #load(): Promise<void> {
    await this.#tasks.load()
    await this.#state.load()
    this.#plan.load()
    if (this.#needs.messaging) loadScopes(this.#needs.messaging, this.#plan.value)
    const planned = this.#plan.value?.assignments.map(({ service }) => service) ?? []
    // A failure to list them is logged by the first scan for unused data.
    for (const service of new Set([...planned, ...(await this.#needs.data.services().catch(() => []))])) {
      await this.#needs.data.recoverImport(service).catch((error: unknown) => {
        this.#log.error('Failed to complete an interrupted data import', { service, reason: messageOf(error) })
      })
    }
    try {
      this.#installation = await this.#needs.installation()
    } catch (error) {
      // Only log the error, because a node with a full disk must keep running.
      this.#log.warning('Failed to determine whether this node was reinstalled', { reason: messageOf(error) })
    }
  }

  async #lacksData({ service, deployment, dataOf }: Assignment): Promise<boolean> {
    if (dataOf === undefined || this.#installation === undefined || dataOf === this.#installation) return false
    const directories = Object.values(deployment.volumes ?? {}).map(({ directory }) => directory)
    const found = await Promise.all(
      (directories.length > 0 ? directories : [service]).map((name) => this.#needs.data.has(name)),
    )
    return found.includes(false)
  }

  /** Applies the current plan to every service. */
  #applyPlan(isFirst = false): void {
    // A report must never combine this plan's revision with an earlier plan's leases, even while the node is stopping.
    this.#leases.setPlanned(this.#plan.value?.leases ?? [])
    this.#replicas.applyPlan()
    this.#buckets.applyPlan()
    if (!this.#isRunning) return
    if (this.#needs.messaging) applyScopes(this.#needs.messaging, this.#needs.host, this.#plan.value)
    const desired = new Map(this.#plan.value?.assignments.map((assignment) => [assignment.service, assignment]))
    const { held = [], updating = [] } = this.#plan.value ?? {}
    this.#pauses.add(updating, 'update')
    this.#pauses.add(held)
    this.#needs.host.sitesChanged()
    // The host may have adopted a service that the plan no longer names.
    const states = isFirst ? this.#needs.host.states() : []
    const adopted = states.filter(({ origin }) => origin === 'deployed').map(({ name }) => name)
    for (const service of new Set([...desired.keys(), ...this.#reconcilers.keys(), ...adopted])) {
      const assignment = desired.get(service)
      // The reconciler does not see the release command, so starting one does not disturb the running version.
      this.#reconciler(service).setTarget(
        assignment && {
          ...assignment,
          release: undefined,
          replication: undefined,
          bucketLayout: undefined,
          replicaDuty: this.#needs.features.replicaDuty(assignment, this.#identity.nodeId),
        },
      )
      if (!assignment && adopted.includes(service)) this.#reconciler(service).retryNow()
      const runner = assignment?.release ? this.#releaseCommandRunner(service) : this.#releaseCommands.get(service)
      runner?.setTarget(assignment?.release)
    }
    const moving = [...desired.values()].filter(({ move }) => move?.state === 'copying').map(({ service }) => service)
    this.#pauses.keepOnly([...held, ...moving])
    this.#prefetcher.setTarget(this.#plan.value?.upcoming ?? [], this.#assignedArtifacts())
    const places = JSON.stringify(
      [...desired.values()].map(({ service, instances, move }) => [service, instances, move]),
    )
    if (places !== this.#scannedFor) this.#unusedData.rescan()
    this.#scannedFor = places
    this.#reports.request()
  }

  #reconciler(service: string): ServiceReconciler {
    const existing = this.#reconcilers.get(service)
    if (existing) return existing
    const reconciler = new ServiceReconciler(service, {
      ...this.#needs,
      ...this.#specNeeds,
      onInUse: (name, digest) => this.#inUse(name, digest),
      moves: this.#moves,
      replicas: {
        prepare: (spec, signal) => (spec.manifest.managedBucket ? this.#buckets : this.#replicas).prepare(spec, signal),
      },
      lease: () => this.#leases.of(service),
      lacksData: (target) => this.#lacksData(target),
      state: this.#state,
      mayFinish: (name) => this.#plan.value?.finishing?.includes(name) ?? false,
      callers: (name) => this.#callers.of(name),
      commands: (name) => this.#commands.count(name),
      reconcilerOf: (name) => this.#reconcilers.get(name),
      onChange: () => this.#reconcilerChanged(reconciler),
    })
    this.#reconcilers.set(service, reconciler)
    return reconciler
  }

  #releaseCommandRunner(service: string): ReleaseCommandRunner {
    const runner =
      this.#releaseCommands.get(service) ??
      new ReleaseCommandRunner({
        clock: this.#needs.clock,
        log: this.#log,
        specOf: (deployment, signal) => specOf(this.#specNeeds, { deployment, instances: 0 }, signal),
        run: (command, spec) => this.#commands.run(service, command, spec),
        lastRun: () => this.#state.run(releaseCommandKey(service)),
        saveRun: (run) => this.#state.saveRun(releaseCommandKey(service), run),
        onChange: () => this.#reports.request(),
      })
    this.#releaseCommands.set(service, runner)
    return runner
  }

  #hostChanged(): void {
    for (const reconciler of this.#reconcilers.values()) reconciler.hostChanged()
    this.#replicas.refresh()
    this.#buckets.refresh()
    this.#reports.request()
  }

  #checkCallers(): void {
    const { clock, host } = this.#needs
    if (this.#callers.note(clock.nowMs(), host.takeCallers())) this.#reports.request()
  }

  #reconcilerChanged(reconciler: ServiceReconciler): void {
    if (reconciler.isDone && this.#reconcilers.get(reconciler.service) === reconciler) {
      this.#reconcilers.delete(reconciler.service)
      this.#collectGarbage(() => this.#deleteState(reconciler))
      this.#unusedData.rescan()
    }
    this.#reports.request()
  }

  /** Deletes the state of a removed service, unless a newer plan has added it back. */
  async #deleteState({ service }: ServiceReconciler): Promise<void> {
    if (this.#reconcilers.has(service)) return
    this.#releaseCommands.delete(service)
    await this.#state.forget(service)
    if (this.#state.run(releaseCommandKey(service))) await this.#state.forget(releaseCommandKey(service))
  }

  async #inUse(service: string, digest: ArtifactDigest): Promise<void> {
    if (await this.#state.setArtifact(service, digest)) this.#collectGarbage(async () => {})
  }

  /** Removes artifacts that are neither in use nor needed for a rollback. */
  #collectGarbage(before: () => Promise<void>): void {
    this.#collecting = this.#collecting
      .then(before)
      .then(() => this.#removeArtifacts())
      .catch((error: unknown) => this.#log.warning('Failed to remove old artifacts', { reason: messageOf(error) }))
  }

  /** A program's folder of uploads is set aside together with the files that its build has there, so that comes first. */
  async #removeArtifacts(): Promise<void> {
    const { writes, artifacts } = this.#needs
    if (writes) {
      await untilAborted(writes.settle(), this.#stopping.signal).catch(() => {})
      if (this.#stopping.signal.aborted) return
    }
    await artifacts.keepOnly(() => this.#requiredArtifacts())
  }

  #requiredArtifacts(): Set<ArtifactDigest> {
    const { upcoming = [] } = this.#plan.value ?? {}
    const recent = [...this.#state.artifacts().values()].flat()
    const running = [...this.#reconcilers.values()].flatMap(({ artifactsInUse }) => artifactsInUse)
    return new Set([...this.#assignedArtifacts(), ...upcoming, ...recent, ...running, ...this.#tasks.bundlesInUse()])
  }

  #assignedArtifacts(): ArtifactDigest[] {
    return this.#plan.value?.assignments.flatMap(deploymentsIn).map(({ artifact }) => artifact) ?? []
  }

  /** Resumes work that was waiting for a membership change or for a service on another node. */
  #membersChanged(): void {
    this.#buckets.peersChanged()
    for (const reconciler of this.#reconcilers.values()) if (reconciler.waitsForOthers) reconciler.retryNow()
    if (!this.#reports.updateLeadership()) return
    for (const reconciler of this.#reconcilers.values()) if (reconciler.failure !== undefined) reconciler.retryNow()
    this.#reports.request()
  }
}

/** Returns the name under which a service's last release command is stored among the job runs. No service name contains a slash. */
function releaseCommandKey(service: string): string {
  return `${service}/release`
}

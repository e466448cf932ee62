import type { Component } from '../../base/component.ts'
import { commandOutput } from './command-output.ts'
import { RunningCommands } from './running-command.ts'
import type { ControlStore } from '../../base/control-store.ts'
import { codeOf, DeployError, messageOf, RpcError } from '../../base/errors.ts'
import type { NodeId, NodeIdentity } from '../../base/identity.ts'
import { leaderOf, leadershipOf } from '../../base/leader.ts'
import type { Logger } from '../../base/log.ts'
import type { Membership } from '../../base/member.ts'
import type { Random } from '../../base/random.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { SerialQueue } from '../../base/serial-queue.ts'
import type { Caller, HostCommand, ServiceDefinition, ServiceHost, ServiceSpec } from '../../service/index.ts'
import { Delivery } from '../delivery.ts'
import { type Assignment, deploymentsIn, type Lease, type NodePlan, type PlanReport } from '../model.ts'
import type { ArtifactDigest, Deployment } from '../contract/deployment.ts'
import type { DataDirection } from '../contract/service-command.ts'
import { lostData } from '../plan/data-problem.ts'
import { ownValue } from '../../base/own-value.ts'
import type { DataPosition } from '../data/data-stream.ts'
import type { ServiceData } from '../data/service-data.ts'
import { contextOfNode } from '../node-call.ts'
import { PLAN_BYTES_MAX, planOf, type SignedPlan, verifiedPlan } from '../signed-plan.ts'
import type { NodeVerifier } from '../node-signature.ts'
import type { AgentArtifacts } from './agent-artifacts.ts'
import { createAgentService } from './agent-service.ts'
import { AgentState, type SecretVersion } from './agent-state.ts'
import { DataMoves } from './data-moves.ts'
import { DataTransfers, transferCommand } from './data-transfers.ts'
import { missingDependency } from './dependencies.ts'
import { specOf } from './deployment-spec.ts'
import { NodeCopies } from './node-copies.ts'
import { NodeLeases } from './node-leases.ts'
import { RecentCallers } from './recent-callers.ts'
import { ReleaseRunner } from './release-runner.ts'
import { ServiceReconciler } from './service-reconciler.ts'

const AGENT_SERVICE = 'deploy_agent'

const CALL_TIMEOUT_MS = 10_000
/** A data transfer fails if nothing arrives for this long. */
const DATA_IDLE_MS_MAX = 60_000
/** Maximum number of secrets per request. It keeps the response within the message size limit even if every secret has the maximum size. */
const SECRETS_PER_REQUEST = 8
/** Interval between checks for new callers. Each caller is reported once an hour. */
const CALLERS_MS = 10_000

export interface DeployAgentNeeds {
  clock: Clock
  random: Random
  log: Logger
  /** This node's own vault. */
  store: ControlStore
  host: ServiceHost
  artifacts: AgentArtifacts
  verifier: NodeVerifier
  membership: Membership
  calls: Caller
  data: ServiceData
  /** The node's container engine, if it has one. `problem` returns why it does not respond. */
  engine?: { problem(): Promise<string | undefined> } | undefined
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

export type ControlAction = 'start' | 'stop' | 'restart'

/** Number of rejected plans, by reason. */
export interface RejectedPlans {
  forged: number
  foreign: number
  older: number
}

/** Runs on every node and applies the deployments assigned to it. */
export interface DeployAgent extends Component {
  /** The built-in service through which coordinators and users reach the agent. Register it before the services start. */
  readonly service: ServiceDefinition
  /** Returns the current plan, or undefined if none has arrived yet. */
  plan(): NodePlan | undefined
  /** Whether the current plan names the artifact, and the certificate that signed the plan is still valid. */
  vouchesFor(digest: ArtifactDigest): boolean
  report(): PlanReport
  rejected(): RejectedPlans
}

/**
 * Keeps this node in the state that its plan describes. Works without a coordinator, because the plan and its secrets are stored in the node's
 * vault and the artifacts on its disk. Every change is reported to the leader.
 */
export function createDeployAgent(needs: DeployAgentNeeds, options: DeployAgentOptions): DeployAgent {
  return new VaultDeployAgent(needs, options)
}

class VaultDeployAgent implements DeployAgent {
  readonly name = 'deploy-agent'
  readonly service: ServiceDefinition
  readonly #needs: DeployAgentNeeds
  readonly #identity: NodeIdentity
  readonly #log: Logger
  readonly #state: AgentState
  readonly #reconcilers = new Map<string, ServiceReconciler>()
  readonly #releases = new Map<string, ReleaseRunner>()
  readonly #moves: DataMoves
  readonly #leases: NodeLeases
  readonly #transfers: DataTransfers
  readonly #copies: NodeCopies
  /** The services and moves in the plan when the disk was last scanned for unused data, as JSON. */
  #scannedFor: string | undefined
  /** Services for which a copy of the data is being restored or deleted. */
  readonly #changingCopies = new Set<string>()
  /** Number of running `p2p exec` commands by service. */
  readonly #commands = new Map<string, number>()
  readonly #reports: Delivery
  readonly #rejected: RejectedPlans = { forged: 0, foreign: 0, older: 0 }
  readonly #unsubscribe: (() => void)[] = []
  readonly #callers = new RecentCallers()
  #callerTimer: Timer | undefined
  /** The last report and the leadership that accepted it, as JSON. */
  #reported: string | undefined
  /** The leadership at the last membership change. When it changes, the node sends its report again. */
  #leadership: string | undefined
  #plan: NodePlan | undefined
  #installation: string | undefined
  #isRunning = false
  /** Ensures that plans are applied one at a time. */
  readonly #turns = new SerialQueue()
  #collecting: Promise<void> = Promise.resolve()

  constructor(needs: DeployAgentNeeds, { identity, softwareVersion }: DeployAgentOptions) {
    this.#needs = needs
    this.#identity = identity
    this.#log = needs.log.child('DeployAgent')
    this.#state = new AgentState(needs.store)
    this.#reports = new Delivery({
      clock: needs.clock,
      random: needs.random,
      deliver: (signal) => this.#sendReport(signal),
      onFailure: (reason) => this.#log.warning('Failed to send status report to the coordinator', { reason }),
    })
    this.#moves = new DataMoves({
      clock: needs.clock,
      data: needs.data,
      state: this.#state,
      nodeId: identity.nodeId,
      read: (service, move, position, signal) => this.#readData(service, move.from, position, signal),
      hasCommands: (service) => this.#commands.has(service),
      onChange: () => this.#reports.request(),
      onAsked: (service) => this.#reconcilers.get(service)?.retryNow(),
    })
    this.#transfers = new DataTransfers({ ...needs, log: this.#log, requireIdle: (name) => this.#requireIdle(name) })
    this.#copies = new NodeCopies({
      log: this.#log,
      nodeId: identity.nodeId,
      data: needs.data,
      host: needs.host,
      assignment: (service) => this.#assignment(service),
      exclusively: (service, work) => this.#changeCopies(service, work),
      onChange: () => this.#reports.request(),
    })
    this.#leases = new NodeLeases({
      clock: needs.clock,
      log: this.#log,
      nodeId: identity.nodeId,
      uptimeMs: () => needs.uptimeMs(),
      recoveryNumber: () => needs.recoveryNumber(),
      renew: (lease, witness) => this.#renew(lease, witness),
      isInUse: (service) => this.#reconcilers.get(service)?.usesLease ?? false,
      onHeldChange: (service) => this.#reconcilers.get(service)?.leaseChanged(),
      onChange: () => {
        if (this.#plan?.leases) this.#reports.request()
      },
    })
    const running = new RunningCommands(needs.clock)
    const host = { runCommand: (service: string, command: HostCommand) => this.#runCommand(service, command) }
    this.service = createAgentService(
      {
        membership: needs.membership,
        load: () => this.#load(),
        take: (signed) => this.#turns.run(() => this.#acceptPlan(signed)),
        signedPlan: () => this.#plan && this.#state.plan,
        control: (service, action, by) => this.#control(service, action, by),
        measure: (service) => needs.data.measure(service),
        copies: this.#copies,
        engineProblem: async () => needs.engine?.problem(),
        send: (service, ...request) => this.#moves.send(this.#assignment(service), ...request),
        run: (service, command, signal) => commandOutput({ ...needs, host, running }, service, command, signal),
        transfer: (service, direction, signal) => {
          const runCommand = (_service: string, command: HostCommand) => this.#transfer(service, direction, command)
          return commandOutput({ ...needs, host: { runCommand }, running }, service, transferCommand(direction), signal)
        },
        giveInput: (input) => running.give(input),
        renewLease: (id, holder) => this.#leases.grant(id, holder),
        report: () => this.report(),
        rejected: () => this.rejected(),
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
    this.#callerTimer = clock.every(CALLERS_MS, () => this.#checkCallers())
    this.#leases.start(this.#plan?.leases ?? [])
    this.#membersChanged()
    this.#applyPlan()
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    for (const unlisten of this.#unsubscribe.splice(0)) unlisten()
    this.#callerTimer?.cancel()
    this.#leases.stop()
    await this.#transfers.stop()
    await Promise.all([...this.#reconcilers.values()].map((reconciler) => reconciler.stop()))
    await this.#copies.settled
    await this.#reports.stop()
    await Promise.all([...this.#releases.values()].map((runner) => runner.stop()))
    await this.#turns.settled
    await this.#collecting
  }

  plan(): NodePlan | undefined {
    return this.#plan
  }

  vouchesFor(digest: ArtifactDigest): boolean {
    const signed = this.#plan && this.#state.plan
    const plan = signed && verifiedPlan(this.#needs.verifier, signed, this.#identity.cluster)
    return plan?.assignments.flatMap(deploymentsIn).some(({ artifact }) => artifact === digest) ?? false
  }

  report(): PlanReport {
    const unusedData = this.#copies.unused()
    return {
      nodeId: this.#identity.nodeId,
      ...(this.#installation !== undefined && { installation: this.#installation }),
      revision: this.#plan?.revision ?? 0,
      ...this.#leases.report(),
      ...(unusedData.length > 0 && { unusedData }),
      assignments: [...this.#reconcilers.values()].map((reconciler) => {
        const release = this.#releases.get(reconciler.service)?.report()
        return { ...reconciler.report(), ...(release && { release }) }
      }),
    }
  }

  rejected(): RejectedPlans {
    return { ...this.#rejected }
  }

  /**
   * Loads the stored plan without verifying it again, because the signer's certificate may have expired while this node was down. A plan that
   * was issued for a different node name or cluster is ignored, because its services now run elsewhere.
   */
  async #load(): Promise<void> {
    await this.#state.load()
    const plan = this.#state.plan && planOf(this.#state.plan)
    const { cluster, nodeId } = this.#identity
    if (plan?.cluster === cluster && plan.nodeId === nodeId) this.#plan = plan
    const planned = this.#plan?.assignments.map(({ service }) => service) ?? []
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

  async #lacksData({ service, dataOf }: Assignment): Promise<boolean> {
    if (dataOf === undefined || this.#installation === undefined || dataOf === this.#installation) return false
    return !(await this.#needs.data.has(service))
  }

  async #acceptPlan(signed: SignedPlan): Promise<{ revision: number }> {
    const plan = this.#checked(signed)
    if (signed.plan !== this.#state.plan?.plan) {
      const secrets = plan.assignments.flatMap(deploymentsIn).flatMap(secretsOf)
      await this.#state.savePlan(signed, secrets)
      this.#plan = plan
      this.#applyPlan()
    }
    return { revision: plan.revision }
  }

  #checked(signed: SignedPlan): NodePlan {
    const { cluster, nodeId } = this.#identity
    if (signed.plan.length > PLAN_BYTES_MAX) throw this.#reject('forged', `it is larger than ${PLAN_BYTES_MAX} bytes`)
    const plan = verifiedPlan(this.#needs.verifier, signed, cluster)
    if (!plan) throw this.#reject('forged', `it is not signed by a coordinator of cluster ${cluster}`)
    if (plan.cluster !== cluster || plan.nodeId !== nodeId) {
      throw this.#reject('foreign', `it is for node ${plan.nodeId} of cluster ${plan.cluster}`)
    }
    const { revision = 0 } = this.#plan ?? {}
    const isOlder = plan.revision < revision || (plan.revision === revision && signed.plan !== this.#state.plan?.plan)
    if (isOlder)
      throw this.#reject('older', `its revision is ${plan.revision}, but the node already has revision ${revision}`, {
        revision,
      })
    return plan
  }

  #reject(why: keyof RejectedPlans, reason: string, details: { revision?: number } = {}): DeployError {
    this.#rejected[why]++
    this.#log.warning('Plan rejected', { reason, ...this.#rejected })
    const { nodeId } = this.#identity
    return new DeployError('P2P_DEPLOY_PLAN_REJECTED', `Node ${nodeId} rejected a plan: ${reason}`, {
      node: nodeId,
      ...details,
    })
  }

  /** Applies the current plan to every service. */
  #applyPlan(): void {
    // A report must never combine this plan's revision with an earlier plan's leases, even while the node is stopping.
    this.#leases.setPlanned(this.#plan?.leases ?? [])
    if (!this.#isRunning) return
    const wanted = new Map(this.#plan?.assignments.map((assignment) => [assignment.service, assignment]))
    for (const service of new Set([...wanted.keys(), ...this.#reconcilers.keys()])) {
      const assignment = wanted.get(service)
      // The reconciler does not see the release command, so starting one does not disturb the running version.
      this.#reconciler(service).setTarget(assignment && { ...assignment, release: undefined })
      const runner = assignment?.release ? this.#releaseRunner(service) : this.#releases.get(service)
      runner?.setTarget(assignment?.release)
    }
    const places = JSON.stringify(
      [...wanted.values()].map(({ service, instances, move }) => [service, instances, move]),
    )
    if (places !== this.#scannedFor) this.#copies.rescan()
    this.#scannedFor = places
    this.#reports.request()
  }

  #reconciler(service: string): ServiceReconciler {
    const present = this.#reconcilers.get(service)
    if (present) return present
    const { clock, random, host, artifacts, membership } = this.#needs
    const reconciler = new ServiceReconciler(service, {
      clock,
      random,
      host,
      artifacts,
      secretsOf: (deployment, signal) => this.#secretsOf(deployment, signal),
      missingDependency: (deployment) => missingDependency(deployment, membership.members()),
      onInUse: (name, digest) => this.#inUse(name, digest),
      moves: this.#moves,
      lease: () => this.#leases.of(service),
      lacksData: (target) => this.#lacksData(target),
      run: (name) => this.#state.run(name),
      keepRun: (name, run) => this.#state.keepRun(name, run),
      callers: (name) => this.#callers.of(name),
      commands: (name) => this.#commands.get(name),
      onChange: () => this.#reconcilerChanged(reconciler),
    })
    this.#reconcilers.set(service, reconciler)
    return reconciler
  }

  #releaseRunner(service: string): ReleaseRunner {
    const { clock, artifacts } = this.#needs
    const needs = { artifacts, secretsOf: this.#secretsOf.bind(this) }
    const runner =
      this.#releases.get(service) ??
      new ReleaseRunner({
        clock,
        log: this.#log,
        specOf: (deployment, signal) => specOf(needs, { deployment, instances: 0 }, signal),
        run: (command, spec) => this.#runCommand(service, command, spec),
        lastRun: () => this.#state.run(releaseKey(service)),
        keepRun: (run) => this.#state.keepRun(releaseKey(service), run),
        onChange: () => this.#reports.request(),
      })
    this.#releases.set(service, runner)
    return runner
  }

  #hostChanged(): void {
    for (const reconciler of this.#reconcilers.values()) reconciler.hostChanged()
    this.#reports.request()
  }

  #checkCallers(): void {
    const { clock, host } = this.#needs
    if (this.#callers.note(clock.nowMs(), host.takeCallers())) this.#reports.request()
  }

  #reconcilerChanged(reconciler: ServiceReconciler): void {
    if (reconciler.isDone && this.#reconcilers.get(reconciler.service) === reconciler) {
      this.#reconcilers.delete(reconciler.service)
      this.#collect(() => this.#forget(reconciler))
      this.#copies.rescan()
    }
    this.#reports.request()
  }

  /** Deletes the state of a removed service, unless a newer plan has added it back. */
  async #forget({ service }: ServiceReconciler): Promise<void> {
    if (this.#reconcilers.has(service)) return
    this.#releases.delete(service)
    await this.#state.forget(service)
    if (this.#state.run(releaseKey(service))) await this.#state.forget(releaseKey(service))
  }

  async #inUse(service: string, digest: ArtifactDigest): Promise<void> {
    if (await this.#state.setArtifact(service, digest)) this.#collect(async () => {})
  }

  /** Removes artifacts that are neither in use nor needed for a rollback. */
  #collect(before: () => Promise<void>): void {
    this.#collecting = this.#collecting
      .then(before)
      .then(() => this.#needs.artifacts.keepOnly(() => this.#artifactsWanted()))
      .catch((error: unknown) => this.#log.warning('Failed to remove old artifacts', { reason: messageOf(error) }))
  }

  #artifactsWanted(): Set<ArtifactDigest> {
    const planned = this.#plan?.assignments.flatMap(deploymentsIn).map(({ artifact }) => artifact) ?? []
    return new Set([...planned, ...[...this.#state.artifacts().values()].flat()])
  }

  /** Reads the deployment's secrets from the vault and fetches any missing secrets from a coordinator. */
  async #secretsOf(deployment: Deployment, signal: AbortSignal): Promise<Record<string, string>> {
    const missing = secretsOf(deployment).filter((secret) => this.#state.secret(secret) === undefined)
    for (let i = 0; i < missing.length; i += SECRETS_PER_REQUEST) {
      const secrets = missing.slice(i, i + SECRETS_PER_REQUEST)
      const answer = await this.#callCoordinator('orchestrator/read_secrets', { secrets }, signal)
      const { secrets: given } = answer as { secrets: { name: string; version: number; value: string }[] }
      for (const { value, ...secret } of given) await this.#state.saveSecret(secret, value)
    }
    return Object.fromEntries(
      Object.entries(deployment.secrets).map(([ownName, name]) => [ownName, this.#valueOf(name, deployment)]),
    )
  }

  #valueOf(name: string, { service, secretVersions }: Deployment): string {
    const version = (secretVersions && ownValue(secretVersions, name)) ?? 0
    const value = this.#state.secret({ name, version })
    if (value !== undefined) return value
    const message = `The coordinator did not return version ${version} of secret ${name}, which service ${service} needs`
    throw new DeployError('P2P_DEPLOY_SECRET_UNKNOWN', message, { name, service })
  }

  async #control(service: string, action: ControlAction, by: string): Promise<void> {
    const { host } = this.#needs
    const { nodeId } = this.#identity
    const isHere = host.states().some(({ name }) => name === service)
    const reconciler = this.#reconcilers.get(service)
    this.#log.info('Service control requested by user', { service, action, by })
    if (isHere || !reconciler) {
      await host[action](service)
      return
    }
    // The service is in the plan, but the service host does not have it: it is either still waiting to start or has failed to start.
    reconciler.retryNow()
    await reconciler.settled()
    const why = whyNot(reconciler, nodeId)
    if (why === undefined) return
    const message = `Service ${service} is not running on node ${nodeId}: ${why}`
    throw new RpcError('P2P_SERVICE_START_FAILED', message, { service, node: nodeId })
  }

  /** Runs a `p2p exec` or release command, even if the service has no instance here. A move of the service waits for the command to exit. */
  async #runCommand(service: string, command: HostCommand, own?: ServiceSpec): ReturnType<ServiceHost['runCommand']> {
    const assignment = this.#assignment(service)
    if (assignment && this.#moves.isInTransit(assignment)) {
      const message = `Service ${service} is being moved with its data. Run the command when the move has finished`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    if (this.#changingCopies.has(service)) {
      const message = `A copy of the data of ${service} is being restored or deleted. Run the command when that has finished`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    this.#countCommands(service, 1)
    try {
      const spec = own ?? (await this.#reconcilers.get(service)?.idleSpec(command.signal))
      return await this.#needs.host.runCommand(service, command, spec)
    } finally {
      this.#countCommands(service, -1)
      const now = this.#assignment(service)
      if (!now || now.move) this.#reconcilers.get(service)?.retryNow()
    }
  }

  /** Exports or imports data. A transfer counts as a command, so a move waits for it. */
  async #transfer(service: string, direction: DataDirection, command: HostCommand): ReturnType<DataTransfers['run']> {
    this.#countCommands(service, 1)
    try {
      return await this.#transfers.run(service, direction, command)
    } finally {
      this.#countCommands(service, -1)
      // The service may have been waiting for its data, or for a move.
      this.#reconcilers.get(service)?.retryNow()
    }
  }

  /** Restores or deletes a copy. Like a transfer, this counts as a command. The service need not be in this node's plan. */
  async #changeCopies(service: string, work: () => Promise<void>): Promise<void> {
    const isMoving = this.#assignment(service)?.move?.state === 'copying'
    if (isMoving || this.#commands.has(service) || this.#state.run(service)?.state === 'running') {
      const message = `A command, a job or a move is using the data of ${service} on ${this.#identity.nodeId}. Try again when it has finished`
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    this.#countCommands(service, 1)
    this.#changingCopies.add(service)
    try {
      await work()
    } finally {
      this.#changingCopies.delete(service)
      this.#countCommands(service, -1)
      this.#reconcilers.get(service)?.retryNow()
    }
  }

  /** @throws {DeployError} P2P_DEPLOY_BUSY unless only the service's instances and one transfer are using its data directory */
  #requireIdle(service: string): void {
    const assignment = this.#assignment(service)
    const refuse = (message: string): never => {
      throw new DeployError('P2P_DEPLOY_BUSY', message, { service })
    }
    if (!assignment) refuse(`${service} is not deployed on ${this.#identity.nodeId}`)
    if (assignment && (assignment.move?.state === 'copying' || this.#moves.isInTransit(assignment)))
      refuse('It is being moved. Try again when the move has finished')
    if (this.#state.run(service)?.state === 'running') refuse('The job is running. Try again when it has finished')
    if ((this.#commands.get(service) ?? 0) > 1)
      refuse('A command is using its data. Try again when the command has exited')
  }

  #countCommands(service: string, change: number): void {
    const count = (this.#commands.get(service) ?? 0) + change
    if (count > 0) this.#commands.set(service, count)
    else this.#commands.delete(service)
    this.#reports.request()
  }

  #assignment(service: string): Assignment | undefined {
    return this.#plan?.assignments.find((assignment) => assignment.service === service)
  }

  async #readData(
    service: string,
    from: NodeId,
    { entries, offset }: DataPosition,
    signal: AbortSignal,
  ): Promise<AsyncIterable<unknown>> {
    const context = contextOfNode(this.#needs, this.#identity, AGENT_SERVICE, DATA_IDLE_MS_MAX, signal)
    const params = { service_name: service, entries, offset }
    const read = (method: string) =>
      this.#needs.calls.call(method, params, context, from) as Promise<AsyncIterable<unknown>>
    return read('deploy_agent/read_files').catch((error: unknown) => {
      if (codeOf(error) !== 'P2P_RPC_METHOD_NOT_FOUND') throw error
      return read('deploy_agent/read_data')
    })
  }

  async #renew({ id }: Lease, witness: NodeId): Promise<boolean> {
    const { signal } = new AbortController()
    const context = contextOfNode(this.#needs, this.#identity, AGENT_SERVICE, CALL_TIMEOUT_MS, signal)
    try {
      const answer = await this.#needs.calls.call('deploy_agent/renew_lease', { id }, context, witness)
      return (answer as { is_renewed: boolean }).is_renewed
    } catch (error) {
      this.#log.debug('Failed to renew singleton lease', { witness, reason: messageOf(error) })
      return false
    }
  }

  async #sendReport(signal: AbortSignal): Promise<void> {
    // When a leader is available again, the membership event triggers a new report.
    const leadership = this.#aliveLeadership()
    if (leadership === undefined) return
    const { startedAtMs } = this.#needs.membership.self().record
    const report = this.report()
    // Not every change shows in the report, and each report costs the leader a reconciliation pass.
    const text = JSON.stringify([leadership, report])
    if (text === this.#reported) return
    this.#reported = undefined
    await this.#callCoordinator('orchestrator/report', { report, started_at_ms: startedAtMs }, signal)
    this.#reported = text
  }

  #callCoordinator(method: string, params: object, signal: AbortSignal): Promise<unknown> {
    const context = contextOfNode(this.#needs, this.#identity, AGENT_SERVICE, CALL_TIMEOUT_MS, signal)
    return this.#needs.calls.call(
      method,
      params,
      context,
      leaderOf(this.#needs.membership)?.record.nodeId ?? 'coordinator',
    )
  }

  #aliveLeadership(): string | undefined {
    const leader = leaderOf(this.#needs.membership)
    return leader?.status === 'alive' ? leadershipOf(leader.record) : undefined
  }

  /** Resumes work that was waiting for a membership change or for a service on another node. */
  #membersChanged(): void {
    for (const reconciler of this.#reconcilers.values()) if (reconciler.waitsForOthers) reconciler.retryNow()
    const leadership = this.#aliveLeadership()
    if (leadership === this.#leadership) return
    this.#leadership = leadership
    this.#reported = undefined
    for (const reconciler of this.#reconcilers.values()) if (reconciler.failure !== undefined) reconciler.retryNow()
    this.#reports.request()
  }
}

/** Returns the name under which a service's last release command is stored among the job runs. No service name contains a slash. */
function releaseKey(service: string): string {
  return `${service}/release`
}

function secretsOf({ secrets, secretVersions = {} }: Deployment): SecretVersion[] {
  return [...new Set(Object.values(secrets))].map((name) => ({ name, version: ownValue(secretVersions, name) ?? 0 }))
}

/** Returns the reason why a planned service is not running on this node. */
function whyNot(
  { service, failure, lacksData, waitsFor, waitsForLease }: ServiceReconciler,
  nodeId: NodeId,
): string | undefined {
  if (failure !== undefined) return failure
  if (waitsForLease)
    return `it is a singleton, and the node does not hold its lease. For details, run: p2p why ${service}`
  if (lacksData) {
    const { text, remedy } = lostData(service, nodeId)
    return `${text}: ${remedy}`
  }
  return waitsFor === undefined ? undefined : `it is waiting for service ${waitsFor}`
}

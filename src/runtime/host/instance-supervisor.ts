import type { Duplex, Writable } from 'node:stream'
import { servedFolders } from '../../base/services/served-paths.ts'
import type { SilenceReport } from '../../base/services/silence.ts'
import { hasWork, type RunningWork, workText } from '../../base/services/running-work.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { runsProgram } from '../../base/services/service-name.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import { causeOfOutput, type FailureCause } from '../../base/services/failure-cause.ts'
import { AWAITS_HEALTH_CHECK, deadlineAdvice } from '../../base/services/start-advice.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, DAY_MS, type Timer } from '../../base/time.ts'
import { formatBytes } from '../../base/binary/bytes.ts'
import { SecretMask } from '../../base/secrets/secret-mask.ts'
import {
  HEARTBEAT_DEFAULT,
  type HealthCheck,
  PROCESSES_MAX,
  RESTART_DEFAULT,
  TCP_DEFAULT,
} from '../../service/definition/manifest.ts'
import { INSTALL_MS_MAX } from '../drivers/python/python-packages.ts'
import { STUCK_AFTER_MS } from '../../service/tasks/instance-tasks.ts'
import type { InstanceFacts, ServiceSpec } from '../service-spec.ts'
import { MEMORY_SHORTAGE, withLastOutput } from '../processes/exit-text.ts'
import type { RunUsage } from '../processes/spawn-process.ts'
import {
  type InstanceAction,
  type InstanceEvent,
  InstanceMachine,
  type InstanceTimes,
  LONGER_TIMEOUT,
} from '../supervision/instance-machine.ts'
import type { RestartRule } from '../supervision/restart-policy.ts'
import type { ServiceExitFields, ServiceExitOutcome } from '../supervision/service-exit-report.ts'
import { type KeptRun, outlivesNode, type RunRecord } from '../shim/run-record.ts'
import type { ShimClient } from '../shim/shim-client.ts'
import { RunHangs } from './hangs/run-hangs.ts'
import { HealthLoop } from './health-loop.ts'
import type { HealthProbe } from './health-probe.ts'
import { connectLocally } from '../../platform/os/index.ts'
import { hasLostChosenPort, withPortHint } from './port-hint.ts'
import type { WebClients } from '../drivers/driver-needs.ts'
import type { Driver, ReadyInfo, RunSpec, InstanceRun } from '../drivers/instance-run.ts'

/** Extra time before a service's process is killed, so that the process can report that `cleanup` took too long. */
const EXIT_MARGIN_MS = 1_000
/** Time limit for in-flight HTTP requests when an instance stops, unless its manifest sets `stopTimeoutMs`. */
const WEB_DRAIN_MS_MAX = 30_000
/** How long an instance that was finishing its work may go on, once it has to stop. */
const HURRY_MS = 5_000
/** Interval for sampling memory and CPU usage. */
const SAMPLE_MS = 5_000
const IDLE_SAMPLE = { everyMs: 30_000, cpuPercentMax: 2 }
/** Longest delay between the script checks of a starting container. In Podman, each command leaves two processes behind for minutes. */
const CONTAINER_SCRIPT_MS = 1_000
/** How often an instance gets new ports without counting a crash. A program may also report a conflict that new ports do not solve. */
const PORT_RETRIES_MAX = 3
const MIB = 1024 * 1024

export interface SupervisedNeeds {
  clock: Clock
  random: Random
  /** See `ServiceHost.setIdle`. */
  isIdle?(): boolean
  /** Returns the hostnames that are routed to the service. */
  hostnames?: () => readonly string[]
  log: Logger
  driver: Driver
  /** Creates the probe for a health check. A run's settings may change without a restart, so each check asks for them. */
  probe(check: HealthCheck, run: InstanceRun, runSpec: () => RunSpec): HealthProbe
  /** Opens an HTTP connection to the files that the node serves from the service's volumes. */
  openFiles(spec: ServiceSpec): Promise<Duplex>
  /** Absent if no HTTP requests are routed to services. */
  visitors?: WebClients | undefined
  /** Absent if all services stop with the node process. */
  shim?: Pick<ShimClient, 'createRun'> | undefined
}

/** The pool that an instance belongs to. */
export interface InstanceOwner {
  /**
   * Claims the service name that the instance's code declares.
   * @throws {RpcError} if the name is taken
   */
  claim(name: string): void
  /** Called when `facts`, `isReady` or `runFacts` may have changed. */
  changed(): void
  /** Called when the service's cached results are stale. */
  forgetResults(): void
  /** Called when a task can only be ended by replacing the instance. */
  replaceStuck(instance: InstanceSupervisor): void
}

/** How an instance has failed or finished, and whether it may try again. */
type OutcomeFacts = Pick<InstanceFacts, 'cause' | 'exitCode' | 'isComplete' | 'mayRetry'>

/** What the current run uses and serves, or when the next run starts. */
type ActivityFacts = Pick<
  InstanceFacts,
  'startedAtMs' | 'memoryBytes' | 'cpuPercent' | 'cpusMax' | 'startsInMs' | 'ports' | 'isWeb' | 'isSilent'
>

/** A program that exits successfully within this time was probably meant to be a job rather than a service. */
const WORK_MS_MAX = 10_000

/** Keeps one instance of a service running until it is stopped. Restarts the instance if it exits or fails its health check. */
export class InstanceSupervisor {
  readonly id: string
  /** While set, the instance is reported as starting, so that it gets no visitors or connections. */
  isWithheld = false
  readonly #needs: SupervisedNeeds
  #order: RunSpec
  /** The error that was logged while the health check did not pass. It is remembered, because a program may then hang in silence. */
  #loggedError: string | undefined
  readonly #owner: InstanceOwner
  readonly #times: InstanceTimes
  readonly #machine: InstanceMachine
  #spec: ServiceSpec
  /** Number of restarts before the current generation of the deployment. */
  #restartsBefore = 0
  #run: InstanceRun | undefined
  /** Covers the secrets that the current run has received, including replaced ones. */
  #mask = new SecretMask([])
  #runFacts: ReadyInfo | undefined
  #wake: Timer | undefined
  #loops: HealthLoop[] = []
  /** Created when a gateway first reports the current run as silent. */
  #hangs: RunHangs | undefined
  #sampling: Timer | undefined
  #usage: (RunUsage & { atMs: number; cpuPercent: number | undefined }) | undefined
  #reported: string | undefined
  #lastNotified: string | undefined
  #startedAtMs: number | undefined
  /** Whether the process has stopped accepting calls and is about to exit. */
  #isCutOff = false
  /** Whether it has been replaced, and may take as long as its tasks and calls need. */
  #isRetiring = false
  /** Why the node is terminating the current run; undefined if the node is not terminating it. */
  #fault: FailureCause | undefined
  #exitCause: FailureCause = 'exit'
  #lastRun: Pick<ServiceExitFields, 'ran_ms' | 'is_crash'> = {}
  #exitCode: number | undefined
  #isComplete = false
  #portRetries = 0
  /** The current or last run, if the shim holds it. A run that has exited stays there, so that the next node process knows its result. */
  #kept: KeptRun | undefined
  readonly #stateWaiters = new Set<() => void>()

  /** @param runSpec if it has a `kept` run, the first start adopts that */
  constructor(needs: SupervisedNeeds, runSpec: RunSpec, owner: InstanceOwner) {
    this.id = runSpec.id
    this.#needs = needs
    this.#order = runSpec
    this.#owner = owner
    this.#spec = runSpec.spec
    const { stopTimeoutMs } = runSpec
    this.#times = {
      startTimeoutMs: startLimitOf(runSpec),
      drainTimeoutMs: stopTimeoutMs,
      visitorsTimeoutMs: runSpec.spec.manifest.stopTimeoutMs ?? Math.max(stopTimeoutMs, WEB_DRAIN_MS_MAX),
      // The process also enforces the timeout for `cleanup` itself.
      endTimeoutMs: runsProgram(runSpec.spec.kind) ? stopTimeoutMs : stopTimeoutMs + EXIT_MARGIN_MS,
    }
    this.#machine = new InstanceMachine(ruleOf(runSpec.spec), this.#times)
  }

  get slot(): number {
    return this.#order.slot ?? 0
  }

  /** Whether the instance accepts calls. */
  get isReady(): boolean {
    return this.#machine.state === 'running' && !this.#isCutOff
  }

  /** Whether the instance is restarting and should accept calls again shortly. */
  get isSoonBack(): boolean {
    return (this.#isCutOff && this.#machine.state === 'running') || this.#machine.isSoonBack
  }

  /** @see InstanceMachine.isRenewing */
  get isRenewing(): boolean {
    return this.#machine.isRenewing
  }

  /** Whether the instance is a set-up container that has done its work. */
  get isComplete(): boolean {
    return this.#isComplete
  }

  get isHealthy(): boolean {
    return this.#failing() === undefined
  }

  /** Maximum time that stopping the instance would take now. */
  get stopMsMax(): number {
    const { drainTimeoutMs, visitorsTimeoutMs, endTimeoutMs } = this.#times
    return (this.#hasWebClients ? visitorsTimeoutMs : drainTimeoutMs) + endTimeoutMs
  }

  get stopTimeoutMs(): number {
    return this.#order.stopTimeoutMs
  }

  get work(): RunningWork {
    const run = this.#isAlive ? this.#run : undefined
    return { tasks: run?.tasks?.count ?? 0, calls: run?.calls?.unanswered ?? 0 }
  }

  get #hasWebClients(): boolean {
    return (this.#needs.visitors?.count(this.id) ?? 0) > 0
  }

  /** The information that the current run reported when it became ready; undefined until then. */
  get runFacts(): ReadyInfo | undefined {
    return this.isReady ? this.#runFacts : undefined
  }

  get run(): InstanceRun | undefined {
    return this.#run
  }

  get mask(): SecretMask {
    return this.#mask
  }

  /** Whether the instance is starting, or waits for another attempt that `container.startRetries` allows. */
  get isStarting(): boolean {
    const { state } = this.#machine
    return state === 'starting' || (state === 'backoff' && this.#mayRetry)
  }

  get #mayRetry(): boolean {
    const { startRetries = 0 } = this.#spec.manifest.container ?? {}
    const { state, restarts } = this.#machine
    const crashes = restarts - this.#restartsBefore + (state === 'backoff' ? 1 : 0)
    return startRetries > 0 && crashes <= startRetries
  }

  /** Returns the instance's current status, as the node reports it. */
  facts(): InstanceFacts {
    const failing = this.#failing()
    const reason = this.#statusReason(failing)

    return {
      id: this.id,
      ...this.#reportedState(),
      version: this.#runFacts?.version || this.#spec.version,
      generation: this.#spec.generation,
      kind: this.#spec.kind,
      pid: this.#isAlive ? this.#run?.pid : undefined,
      restarts: Math.max(0, this.#machine.restarts - this.#restartsBefore),
      health: failing === undefined ? 'healthy' : 'failing',
      reason: reason && cutReason(reason),
      ...this.#outcomeFacts(reason),
      ...(this.#isAlive ? this.#activityWhileAlive() : this.#activityWhileDown()),
    }
  }

  /** Whether a run is in progress. Otherwise `#run` and `#usage` describe a run that has exited. */
  get #isAlive(): boolean {
    const { state } = this.#machine
    return state === 'starting' || state === 'running' || state === 'stopping'
  }

  /** A running instance counts as starting while its pages are checked, so that it gets no requests yet. */
  #reportedState(): Pick<InstanceFacts, 'state' | 'isBeingChecked'> {
    const { state } = this.#machine
    if (this.isWithheld && state === 'running') return { state: 'starting', isBeingChecked: true }
    return { state }
  }

  /** Explains why the instance is failing, or else why it is not ready yet, or else why it exited or was terminated. */
  #statusReason(failing: string | undefined): string | undefined {
    if (failing !== undefined) return failing && this.#withLoggedError(failing)

    const waiting = this.#waitsBecause()
    if (waiting !== undefined) return waiting

    const { reason } = this.#machine
    if (reason && this.#fault === 'health-check') return this.#withLoggedError(reason)
    return reason
  }

  #outcomeFacts(reason: string | undefined): OutcomeFacts {
    const facts: OutcomeFacts = {}
    if (reason !== undefined) facts.cause = this.#cause()
    if (!this.#isAlive && this.#exitCode !== undefined) facts.exitCode = this.#exitCode
    if (this.#isComplete) facts.isComplete = true
    if (this.#mayRetry) facts.mayRetry = true
    return facts
  }

  #activityWhileAlive(): ActivityFacts {
    const facts: ActivityFacts = {
      startedAtMs: this.#startedAtMs,
      memoryBytes: this.#usage?.memoryBytes,
      cpuPercent: this.#usage?.cpuPercent,
    }

    const cpusMax = this.#spec.manifest.limits?.cpus
    if (cpusMax !== undefined) facts.cpusMax = cpusMax

    const ports = this.#run?.ports
    if (ports && Object.keys(ports).length > 0) facts.ports = ports
    if (this.#runFacts?.isWeb || this.#webPort !== undefined) facts.isWeb = true
    if (this.#hangs?.isSilent) facts.isSilent = true
    return facts
  }

  #activityWhileDown(): ActivityFacts {
    const facts: ActivityFacts = { startedAtMs: undefined, memoryBytes: undefined, cpuPercent: undefined }

    const { state, wakeAtMs } = this.#machine
    if (state === 'backoff' && wakeAtMs !== undefined)
      facts.startsInMs = Math.max(0, wakeAtMs - this.#needs.clock.nowMs())
    return facts
  }

  /** @see ServiceHost.reclaimMemory */
  reclaimMemory(reason: string): void {
    const { state } = this.#machine
    if (state === 'starting' || state === 'running') this.#terminateRun('out-of-memory', reason)
  }

  /** @see ServiceHost.reportSilence */
  async reportSilence(report: SilenceReport, portName?: string): Promise<void> {
    const run = this.#run
    const port = this.webPortOf(portName)
    // The other kinds have a heartbeat.
    if (!run || port === undefined || !this.isReady || !runsProgram(this.#spec.kind)) return

    const { clock, hostnames = () => [] } = this.#needs
    this.#hangs ??= new RunHangs({ clock, run, hostnames, onChange: () => this.#onHangVerdict() }, this.#spec)
    await this.#hangs.report(port, report)
  }

  #onHangVerdict(): void {
    const verdict = this.#hangs?.verdict
    if (verdict?.kind === 'hung') this.#terminateRun('hung', verdict.reason, true)
    else this.#notifyHealth()
  }

  /** @see ServiceHost.webPortOf */
  webPortOf(portName?: string): number | undefined {
    return portName === undefined ? this.#webPort : this.#run?.ports?.[portName]
  }

  /** @see ServiceHost.openWeb */
  async openWeb(output?: Writable, portName?: string): Promise<Duplex> {
    const port = this.webPortOf(portName)
    if (port !== undefined) return connectLocally(port, output)
    if (portName === undefined && this.#run && this.#runFacts?.isWeb) {
      const connection = this.#run.openWeb()
      if (output) connection.pipe(output)
      return connection
    }
    throw new RpcError('P2P_RPC_NO_INSTANCE', `${this.id} does not serve HTTP requests`)
  }

  /** @see ServiceHost.servedPathsOf */
  servedPaths(): string[] {
    return servedFolders(this.#spec.manifest.serve).map(({ prefix }) => prefix)
  }

  /** @see ServiceHost.openFiles */
  openFiles(): Promise<Duplex> {
    return this.#needs.openFiles(this.#spec)
  }

  /** The port for HTTP requests. This is the port named in the manifest or, by default, the program's only port. */
  get #webPort(): number | undefined {
    const { ports = {} } = this.#run ?? {}
    const { port } = this.#spec.manifest.web ?? {}
    if (port !== undefined) return ports[port]
    const all = this.#runFacts?.isWeb ? [] : Object.values(ports)
    return all.length === 1 ? all[0] : undefined
  }

  /** Updates the generation or settings of the running instance. */
  relabel(spec: ServiceSpec): void {
    if (spec.generation !== this.#spec.generation) this.#restartsBefore = this.#machine.restarts
    this.#spec = spec
    this.#order = { ...this.#order, spec }
    this.#times.startTimeoutMs = startLimitOf(this.#order)
    this.#kept?.note({ spec })
  }

  /**
   * Applies new settings to the current run, if any, and to all later runs.
   * @throws {Error} if the service rejects them, in which case it keeps the previous ones
   */
  async reconfigure(spec: ServiceSpec): Promise<void> {
    if (this.#machine.state === 'starting') await this.settled()
    const mask = this.#mask
    mask.add(Object.values(spec.secrets))
    this.#kept?.note({ secrets: [...new Set([...this.#kept.record.secrets, ...Object.values(spec.secrets)])] })
    if (this.isReady) {
      await this.#run?.reconfigure({ config: spec.config, secrets: spec.secrets }).catch((error: unknown) => {
        throw mask.error(error)
      })
    }
    this.relabel(spec)
  }

  start(): void {
    this.#step({ type: 'start' })
  }

  /** Drains in-flight calls, then stops the instance. Resolves when all its processes have exited. */
  stop(): Promise<void> {
    if (this.#isRetiring) this.#step({ type: 'hurry', limitMs: HURRY_MS })
    this.#isRetiring = false
    return this.#stop()
  }

  /** Like {@link stop}, but its running tasks and calls get as long as their methods allow. */
  retire(): Promise<void> {
    this.#isRetiring ||= this.#machine.state === 'running'
    return this.#stop()
  }

  /** Ends a retiring instance without waiting for its work, or kills it if it has already been asked to exit. */
  evict(reason: string): void {
    this.note(`Stopping the old instance now: ${reason}`)
    this.#step({ type: 'evict' })
  }

  /** Writes a warning to the service's own log. */
  note(message: string): void {
    const fields = { instance: this.id }
    if (this.#run?.log) this.#run.log.note(message, fields)
    else this.#needs.log.warning(message, fields)
  }

  async #stop(): Promise<void> {
    const kept = this.#kept
    kept?.note({ isStopping: true })
    this.#step({ type: 'stop', hasVisitors: this.#hasWebClients })
    await this.#until(() => this.#machine.state === 'stopped')
    kept?.release()
  }

  /**
   * Waits until the instance accepts calls or fails to start.
   * @returns the reason for the failure; undefined on success
   */
  async settled(signal?: AbortSignal): Promise<string | undefined> {
    await this.#until(() => !this.isStarting, signal)
    const { state, reason } = this.#machine
    return state === 'running' || this.#isComplete ? undefined : (reason ?? `instance state is ${state}`)
  }

  #until(isReached: () => boolean, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const look = (): void => {
        if (!isReached()) return
        this.#stateWaiters.delete(look)
        signal?.removeEventListener('abort', giveUp)
        resolve()
      }
      const giveUp = (): void => {
        this.#stateWaiters.delete(look)
        reject(signal?.reason)
      }
      if (signal?.aborted) {
        reject(signal.reason)
        return
      }
      signal?.addEventListener('abort', giveUp, { once: true })
      this.#stateWaiters.add(look)
      look()
    })
  }

  #step(event: InstanceEvent): void {
    const { clock } = this.#needs
    const before = this.#machine.state
    const actions = this.#machine.step(clock.nowMs(), event)
    const { state } = this.#machine
    if (before !== state) this.#entered(state)
    for (const action of actions) this.#perform(action)
    this.#wake?.cancel()
    const { wakeAtMs } = this.#machine
    this.#wake =
      wakeAtMs === undefined
        ? undefined
        : clock.after(Math.max(0, wakeAtMs - clock.nowMs()), () =>
            this.#step({ type: 'tick', lateReason: this.#lateReason(), lingerMs: this.#lingerMs() }),
          )
    if (before === state) return
    for (const look of this.#stateWaiters) look()
    this.#owner.changed()
  }

  #perform(action: InstanceAction): void {
    const run = this.#run
    switch (action) {
      case 'spawn':
        this.#spawn()
        break
      case 'drain':
        run?.idle().then(
          () => this.#step({ type: 'drained' }),
          (error: unknown) => this.#needs.log.error('Failed to drain service', { instance: this.id, error }),
        )
        break
      case 'linger':
        if (run) void this.#linger(run)
        break
      case 'end':
        this.#noteInterruption()
        run?.end()
        break
      case 'kill':
        run?.kill()
        break
    }
  }

  /** A task may finish its step and the code after it, and then ignore its timeout. The limit is for a process that is too busy to notice that. */
  #lingerMs(): number | undefined {
    if (!this.#isRetiring || !hasWork(this.work)) return undefined

    const timeoutsMs = this.#runFacts?.methods.map(({ timeoutMs }) => timeoutMs) ?? []
    return Math.min(DAY_MS, 2 * Math.max(0, ...timeoutsMs) + STUCK_AFTER_MS)
  }

  async #linger(run: InstanceRun): Promise<void> {
    this.#needs.log.info(`Old instance is finishing ${workText(this.work)}`, { instance: this.id })
    run.dropClients?.()

    const calls = run.calls?.running() ?? []
    await Promise.all([run.tasks?.finish(), ...calls.map(({ ended }) => ended)])
    if (this.#run === run) this.#step({ type: 'drained' })
  }

  #noteInterruption(): void {
    const { work } = this
    if (!hasWork(work) || !this.#machine.isStoppingForGood) return

    const outlook = work.tasks > 0 ? '. An interrupted task runs again, and loses no attempt' : ''
    this.note(`Interrupting ${workText(work)}, because the instance has to stop${outlook}`)
  }

  #onStuck(cause: string): void {
    const reason = this.#mask.text(cause)
    const fields: ServiceExitFields = {
      event: 'service-ended',
      outcome: 'stopping',
      cause: 'hung',
      instance: this.id,
      reason,
    }
    this.#needs.log.warning('Replacing a stuck instance', { ...fields })
    this.note(`The instance is being replaced, because ${reason}. Its other tasks finish first`)
    this.#owner.replaceStuck(this)
  }

  noteAwaited(awaited: readonly string[]): void {
    if ((this.#kept?.record.awaited ?? []).join() !== awaited.join()) this.#kept?.note({ awaited })
  }

  #spawn(): void {
    const { driver, clock, random } = this.#needs
    this.#reported = undefined
    this.#lastNotified = undefined
    this.#usage = undefined
    this.#runFacts = undefined
    this.#fault = undefined
    this.#lastRun = {}
    this.#isCutOff = false
    this.#isComplete = false
    const kept = this.#nextKeptRun()
    this.#startedAtMs = kept?.record.startedAtMs ?? clock.wallMs()
    const beganMs = clock.nowMs() - (kept?.isAdopted ? clock.wallMs() - this.#startedAtMs : 0)
    const mask = new SecretMask(kept?.record.secrets ?? Object.values(this.#spec.secrets))
    this.#mask = mask
    this.#order = { ...this.#order, mask, kept: undefined }
    const run = driver.start(
      { ...this.#order, kept },
      {
        loaded: (name) => this.#owner.claim(name),
        ready: (facts) => this.#onReady(run, facts),
        health: (health, reason) => {
          this.#reported = health === 'failing' ? mask.text(reason ?? 'reported by the service') : undefined
          this.#owner.changed()
        },
        forgetResults: () => this.#owner.forgetResults(),
        isStoppingForGood: () => this.#machine.isStoppingForGood,
        stuck: (reason) => this.#onStuck(reason),
        cutOff: () => {
          this.#isCutOff = true
          this.#owner.changed()
        },
        ended: (exit) => {
          const { cause, reason, isOutOfMemory, exitCode } = exit
          kept?.note({ exit })
          if (cause === 'fault' && this.#retryWithOtherPorts(reason, clock.nowMs() - beganMs)) return
          this.#exitCode = exitCode
          this.#isComplete = cause === 'done' && this.#machine.state !== 'stopping' && mayComplete(this.#spec)
          this.#isCutOff = false
          this.#exitCause = this.#fault ?? (isOutOfMemory ? 'out-of-memory' : (causeOfOutput(reason) ?? 'exit'))
          const isCrash = (cause === 'fault' || this.#fault !== undefined) && reason !== MEMORY_SHORTAGE
          this.#lastRun = { ran_ms: Math.round(clock.nowMs() - beganMs), is_crash: isCrash }
          const isDoneAtOnce = cause === 'done' && clock.nowMs() - beganMs < WORK_MS_MAX
          const hinted = isDoneAtOnce ? withJobHint(reason, this.#spec) : withPortHint(reason, this.#spec.manifest)
          const log = cause === 'fault' || hinted !== reason ? this.#run?.log : undefined
          // An earlier node process may have read all of an adopted program's output.
          const message = log && (log.lastText || !kept?.isAdopted) ? withLastOutput(hinted, log.lastText) : hinted
          this.#step({ type: 'ended', cause, reason: mask.text(message), jitter: random.float() })
          kept?.note({ isReported: true })
        },
      },
    )
    this.#run = run
    if (run.log) run.log.onHint = () => this.#owner.changed()
  }

  #nextKeptRun(): KeptRun | undefined {
    const spec = this.#spec
    this.#kept?.note({ isStopping: true })
    this.#kept?.release()
    const record: RunRecord = {
      kind: 'service',
      instance: this.id,
      slot: this.slot,
      spec,
      secrets: Object.values(spec.secrets),
      startedAtMs: this.#needs.clock.wallMs(),
      ports: {},
    }
    this.#kept = this.#order.kept ?? (outlivesNode(spec) ? this.#needs.shim?.createRun(record) : undefined)
    return this.#kept
  }

  /** A chosen port is free until the program binds it, so another process may be faster. That must not fail a rollout. */
  #retryWithOtherPorts(reason: string, ranMs: number): boolean {
    const { state } = this.#machine
    if ((state !== 'starting' && state !== 'running') || this.#portRetries >= PORT_RETRIES_MAX) return false
    const ports = this.#run?.ports ?? {}
    // The other process may have passed the health check.
    if (!hasLostChosenPort(reason, this.#spec.manifest, ports, state === 'starting' || ranMs < WORK_MS_MAX))
      return false
    this.#portRetries++
    this.#needs.log.warning('A port of the service is in use. Starting it again with other ports', {
      instance: this.id,
      ports,
    })
    for (const loop of this.#loops.splice(0)) loop.stop()
    this.#step({ type: 'retry' })
    return true
  }

  /** A program is ready when its health check first passes. Other kinds report readiness themselves. */
  #onReady(run: InstanceRun, facts: ReadyInfo): void {
    if (this.#machine.state !== 'starting') return
    this.#runFacts = facts
    const checks = checksOf(this.#spec)
    const isProgram = runsProgram(this.#spec.kind)
    this.#loops = checks.map((check) => {
      const unmasked = this.#needs.probe(check, run, () => this.#order)
      const probe: HealthProbe = (signal) =>
        unmasked(signal).catch((error: unknown) => {
          throw this.#mask.error(error)
        })
      const onAnswer = (loop: HealthLoop): void => this.#onCheckResult(check, loop)
      const isSilenceExplained = (): boolean => run.isComputing
      const options = { probe, isTolerant: isProgram, isSilenceExplained, onAnswer }
      const firstIntervalMs = run.container && check.kind === 'script' ? CONTAINER_SCRIPT_MS : undefined
      return new HealthLoop(this.#needs.clock, { ...scheduleOf(check), firstIntervalMs }, options)
    })
    for (const loop of this.#loops) loop.start()
    if (!isProgram || checks.length === 0) this.#step({ type: 'ready' })
  }

  #onCheckResult(check: HealthCheck, loop: HealthLoop): void {
    if (this.#machine.state === 'running')
      this.#loggedError = this.isHealthy ? undefined : (this.#loggedError ?? this.#run?.log?.recentError())
    if (this.#machine.state === 'starting' && loop.hasSucceeded) this.#step({ type: 'ready' })
    else if (loop.needsRestart) {
      const reason = `health check (${check.kind}) failed: ${loop.reason}`
      this.#terminateRun('health-check', reason, check.kind === 'heartbeat')
    } else this.#notifyHealth()
  }

  /** Notifies the owner only if the health has changed, because checks run often and usually have the same result. */
  #notifyHealth(): void {
    const message = this.#failing() ?? this.#waitsBecause()
    if (message === this.#lastNotified) return
    this.#lastNotified = message
    this.#owner.changed()
  }

  #entered(state: InstanceFacts['state']): void {
    const { log, clock } = this.#needs
    const { reason } = this.#machine
    const end = (outcome: ServiceExitOutcome): ServiceExitFields => {
      const cause = outcome === 'stopping' ? (this.#fault ?? 'exit') : this.#exitCause
      return { event: 'service-ended', outcome, cause, instance: this.id, reason, ...this.#lastRun }
    }
    if (state === 'stopping') this.#kept?.note({ isStopping: true })
    if (state === 'running') {
      this.#kept?.note({ wasReady: true })
      this.#loggedError = undefined
      this.#sampling = clock.every(SAMPLE_MS, () => void this.#sample(), { coalesce: true })
      void this.#sample()
      return
    }
    // A program that is terminated before its health check has passed has timed out.
    if (state === 'stopping' && reason !== undefined && this.#waitsBecause()) this.#fault ??= 'health-check'
    for (const loop of this.#loops.splice(0)) loop.stop()
    this.#hangs?.stop()
    this.#hangs = undefined
    this.#isRetiring &&= state === 'stopping'
    if (!this.#isRetiring) this.#sampling?.cancel()
    if (this.#kept?.record.isReported && state !== 'starting') return
    if (this.#machine.isKnownLoop) log.debug('Service is still in a crash loop', { instance: this.id, state, reason })
    else if (this.isRenewing) log.info('Service exited with code 0 and is restarting', { instance: this.id })
    else if (state === 'backoff') log.warning('Service exited and is restarting', { ...end('restarting') })
    else if (state === 'failed') log.error('Service failed and will not be restarted', { ...end('given-up') })
    else if (state === 'stopping' && reason !== undefined) log.warning('Terminating service', { ...end('stopping') })
  }

  /** @param isUnresponsive whether the instance is too unresponsive to handle a stop request */
  #terminateRun(cause: FailureCause, reason: string, isUnresponsive = false): void {
    if (this.#isRetiring) return this.evict(reason)

    this.#fault = cause
    this.#step({ type: 'unusable', reason, isUnresponsive })
  }

  /** A memory limit that the kernel does not enforce depends on the samples. */
  #maySkipSample(): boolean {
    if (!this.#usage || !this.#needs.isIdle?.()) return false

    const { atMs, cpuPercent = Infinity, isMemoryLimited } = this.#usage
    if (this.#spec.manifest.limits?.memoryMb !== undefined && !isMemoryLimited) return false
    return cpuPercent <= IDLE_SAMPLE.cpuPercentMax && this.#needs.clock.nowMs() - atMs < IDLE_SAMPLE.everyMs
  }

  /** Never rejects. */
  async #sample(): Promise<void> {
    if (this.#maySkipSample()) return

    const run = this.#run
    try {
      const usage = await run?.usage()
      if (!usage || this.#run !== run || !(this.isReady || this.#isRetiring)) return
      const atMs = this.#needs.clock.nowMs()
      const last = this.#usage
      // Self-reported CPU time may be lower than the previous sample.
      const cpuPercent = last && (Math.max(0, usage.cpuMs - last.cpuMs) / Math.max(1, atMs - last.atMs)) * 100
      this.#usage = { ...usage, atMs, cpuPercent }
      const { memoryMb, processes = PROCESSES_MAX } = this.#spec.manifest.limits ?? {}
      if (usage.processes !== undefined && usage.processes > processes) {
        const reason = `too many processes (${usage.processes}): limits.processes is ${processes}`
        this.#terminateRun('limit', reason)
        return
      }
      if (memoryMb === undefined || usage.isMemoryLimited || usage.memoryBytes <= memoryMb * MIB) return
      const { memoryLimitName = 'limits.memoryMb' } = this.#spec
      const reason = `memory limit exceeded (${formatBytes(usage.memoryBytes)} used): ${memoryLimitName} is ${memoryMb}`
      this.#terminateRun('out-of-memory', reason)
    } catch (error) {
      this.#needs.log.debug('Failed to read resource usage of service', { instance: this.id, reason: messageOf(error) })
    }
  }

  /** Why a starting program is not ready yet. */
  #waitsBecause(): string | undefined {
    const reason = this.#loops.find(({ waitsBecause }) => waitsBecause !== undefined)?.waitsBecause
    if (reason === undefined) return undefined
    this.#loggedError = this.#run?.log?.recentError() ?? this.#loggedError
    return this.#withLoggedError(`${AWAITS_HEALTH_CHECK}: ${reason}`)
  }

  /** Explains a start that has timed out by the last result of its health check. */
  #lateReason(): string | undefined {
    const reason = this.#loops.find(({ waitsBecause }) => waitsBecause !== undefined)?.waitsBecause
    if (reason === undefined) return undefined

    const advice = deadlineAdvice(reason)
    const isLocal = this.#spec.deadlineMs === undefined
    return `: ${reason}${advice && isLocal ? LONGER_TIMEOUT : advice}`
  }

  #withLoggedError(reason: string): string {
    return this.#loggedError === undefined ? reason : `${reason}, and the app logged: ${this.#loggedError}`
  }

  #cause(): FailureCause {
    if (this.#reported !== undefined) return causeOfOutput(this.#reported) ?? 'health-check'
    if (this.#hangs?.verdict) return 'hung'
    return (this.#failing() ?? this.#waitsBecause()) === undefined ? (this.#fault ?? this.#exitCause) : 'health-check'
  }

  #failing(): string | undefined {
    return (
      this.#reported ?? this.#hangs?.verdict?.reason ?? this.#loops.find(({ reason }) => reason !== undefined)?.reason
    )
  }
}

/** Returns after how long a run that is not ready is killed. */
function startLimitOf({ spec, processStartMs, startTimeoutMs }: RunSpec): number {
  // Compose never kills a slow container, which may be importing a database. Only a deployment's deadline does.
  if (spec.manifest.container?.compose) return DAY_MS

  // A service's process enforces the timeouts for loading and `initialize` itself, and reports which step timed out.
  const ownMs = startTimeoutMs * 2
  // The deadline alone decides a rollout, and a program that has met it needs as long after a crash.
  const deadlineMs = runsProgram(spec.kind) ? (spec.deadlineMs ?? 0) : 0
  // A deployed service has its packages before it starts, but a local folder or an upgraded Python may need pip first.
  const installMs = spec.manifest.pythonService ? INSTALL_MS_MAX : 0
  return installMs + processStartMs + Math.max(ownMs, deadlineMs)
}

function ruleOf({ manifest }: ServiceSpec): RestartRule {
  const { policy, backoffMs, backoffMsMax, attempts, windowMs, healthyMs } = manifest.restart ?? RESTART_DEFAULT
  return { policy, backoffMsMin: backoffMs, backoffMsMax, endsMax: attempts, windowMs, healthyMs }
}

/** Whether a successful exit means that the service's work is done, as for a Compose service that only creates a bucket. */
function mayComplete({ manifest: { container, web, restart } }: ServiceSpec): boolean {
  return container?.compose === true && !web && (restart?.policy ?? 'always') !== 'always'
}

/** Returns a service's health checks: the heartbeat for a process or thread, plus the check in its manifest. */
function checksOf({ kind, manifest }: ServiceSpec): Exclude<HealthCheck, { kind: 'none' }>[] {
  const { health } = manifest
  const own = health && health.kind !== 'none' && health.kind !== 'heartbeat' ? [health] : []
  if (kind === 'process' || kind === 'thread') {
    return [health?.kind === 'heartbeat' ? health : HEARTBEAT_DEFAULT, ...own]
  }
  if (manifest.container?.compose) return own
  if (kind === 'container' && health === undefined && manifest.web) return [{ ...TCP_DEFAULT, port: manifest.web.port }]
  if (runsProgram(kind) && health === undefined && Object.keys(manifest.ports ?? {}).length === 1) return [TCP_DEFAULT]
  return own
}

function scheduleOf(check: Exclude<HealthCheck, { kind: 'none' }>) {
  const { restartAfter = check.failures * 2 } = check
  return { ...check, restartAfter }
}

/** Appends advice to the exit reason if a program exited successfully right after starting. Such a program was probably meant to run as a job. */
function withJobHint(reason: string, { kind, manifest }: ServiceSpec): string {
  // With another restart policy, a successful exit is expected.
  if (!runsProgram(kind) || (manifest.restart?.policy ?? 'always') !== 'always') return reason
  if (manifest.container?.compose)
    return `${reason} (a service with ports or "restart: always" must keep running. For a set-up container, remove those keys)`
  return `${reason} (a service must keep running. If this is a one-off or scheduled job, deploy it with --once or --cron, or set "once" or "cron" in p2p.yaml. If the program daemonises, use its option to stay in the foreground)`
}

import { messageOf, RpcError } from '../../base/errors.ts'
import { SERVICE_PORTS_MAX, type ServiceRecord } from '../../base/cluster/member.ts'
import { type Clock, withDeadline } from '../../base/time.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import type {
  MethodMetrics,
  ServiceDescription,
  ServiceMetricsSnapshot,
  ServiceStatus,
} from '../definition/descriptor.ts'
import type { Reply } from '../../rpc/index.ts'
import type { MethodDispatcher } from '../calls/dispatch/method-dispatcher.ts'
import type { MethodCall } from '../sdk/method.ts'
import type { MethodCallers, ServiceSpec, ServiceState } from '../definition/service-spec.ts'
import { stopFirstReason } from '../definition/update-order.ts'
import { mergedMetrics } from './merged-metrics.ts'
import type { ReadyInfo, InstanceRun } from '../drivers/instance-run.ts'
import type { DataFolder } from './data-folder.ts'
import type { HomeFolder } from './home-folder.ts'
import type { InstanceOwner, InstanceSupervisor } from './instance-supervisor.ts'
import { CallGap } from './call-gap.ts'
import { LeastBusy } from './least-busy.ts'
import { PublishedMethods } from './published-methods.ts'
import type { KeptRun } from '../shim/run-record.ts'
import { hasSameContent, isSameDeployment, takesSettings } from './spec-changes.ts'

// Length limits for strings in the node record, which is sent to every other node.
const RECORD_DESCRIPTION_LENGTH_MAX = 200
const VERSION_LENGTH_MAX = 64
const DESCRIPTION_LENGTH_MAX = 1_000

export interface PoolNeeds {
  clock: Clock
  dispatch: MethodDispatcher
  /** See `PlannedStops`. */
  stops: { begin(service: string): () => void; drained(service: string): Promise<unknown> | undefined }
  /** @throws {RpcError} P2P_SERVICE_LOAD_FAILED if this node cannot run that kind */
  createInstance(spec: ServiceSpec, owner: InstanceOwner, slot: number, survivor?: KeptRun): InstanceSupervisor
  /** Returns undefined if services have no data directory. */
  dataFolder(onChange: () => void): DataFolder | undefined
  homeFolder?(onChange: () => void): HomeFolder | undefined
  /**
   * Claims the name that a service folder's code declares.
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if the name is taken
   */
  claim(pool: InstancePool, name: string): void
  onChange(): void
}

export interface DeployOptions {
  signal?: AbortSignal | undefined
  readyTimeoutMs?: number | undefined
  /** Replaces the instances even if nothing has changed. */
  isForced?: boolean
}

/**
 * The instances of one service. All run the same version, except during an update. The methods are published while at least one instance
 * accepts calls, and each call goes to the least busy instance.
 */
export class InstancePool implements InstanceOwner {
  #name: string
  #origin: 'folder' | 'deployed'
  /**
   * Local service folder with the same name as the deployed service. The service in that folder runs again when the deployed service is
   * removed.
   */
  #folder: string | undefined
  readonly #needs: PoolNeeds
  readonly #data: DataFolder | undefined
  readonly #home: HomeFolder | undefined
  #spec: ServiceSpec
  #isNameKnown: boolean
  #isStopped = false
  #instances: InstanceSupervisor[] = []
  /** Instances that are being added or removed. */
  readonly #others = new Set<InstanceSupervisor>()
  /** Instances that accept calls. */
  #ready: InstanceSupervisor[] = []
  #facts: ReadyInfo | undefined
  readonly #methods: PublishedMethods
  #startedAtMs: number | undefined
  readonly #leastBusy = new LeastBusy()
  /** Open while no instance accepts calls and a replacement is expected. */
  readonly #gap: CallGap
  /** Serialises the operations on this pool. */
  readonly #operations = new SerialQueue()
  /** Why the service must not run, such as a name conflict. */
  #refusal: string | undefined
  /** The spec that an earlier node process has recorded, if the instances were adopted. */
  #adoptedSpec: ServiceSpec | undefined

  /** @param options for a service folder, `name` is provisional until its code has been loaded */
  constructor(needs: PoolNeeds, spec: ServiceSpec, options: { name: string; origin: 'folder' | 'deployed' }) {
    this.#needs = needs
    this.#methods = new PublishedMethods(needs, {
      isAwaited: () => this.#isAwaited,
      forward: (...call) => this.#forward(...call),
    })
    this.#gap = new CallGap(needs.clock)
    this.#data = needs.dataFolder(() => needs.onChange())
    this.#home = needs.homeFolder?.(() => needs.onChange())
    this.#spec = spec
    this.#name = options.name
    this.#origin = options.origin
    this.#folder = options.origin === 'folder' ? spec.folder : undefined
    this.#isNameKnown = options.origin === 'deployed'
  }

  get name(): string {
    return this.#name
  }

  get spec(): ServiceSpec {
    return this.#spec
  }

  /** Returns the run of an instance that is ready, if any. */
  get run(): InstanceRun | undefined {
    return this.#ready[0]?.run
  }

  /** Returns the IDs of the instances that are ready. */
  get readyIds(): string[] {
    return this.#ready.map(({ id }) => id)
  }

  /** Returns the ports of a running instance, or the ports in the manifest if no instance is running. */
  get ports(): Readonly<Record<string, number>> {
    return this.run?.ports ?? this.#spec.manifest.ports ?? {}
  }

  /** Maximum time that stopping all instances would take now. */
  get stopMsMax(): number {
    return Math.max(0, ...[...this.#instances, ...this.#others].map((instance) => instance.stopMsMax))
  }

  get isStopped(): boolean {
    return this.#isStopped
  }

  get origin(): 'folder' | 'deployed' {
    return this.#origin
  }

  get folder(): string | undefined {
    return this.#folder
  }

  /** Keeps the service stopped until it is started explicitly. */
  holdBack(): void {
    this.#isStopped = true
  }

  /** Notes a local service folder that this deployed service replaces. */
  replaceFolder(folder: string): void {
    this.#folder = folder
  }

  /** Sets the origin of the service. */
  setOrigin(origin: 'folder' | 'deployed'): void {
    this.#origin = origin
    this.#isNameKnown = true
  }

  /**
   * Takes over runs from an earlier node process. Operations wait until the `outdated` ones have stopped.
   * @param current the runs of this pool's spec
   */
  adopt(current: readonly KeptRun[], outdated: readonly KeptRun[]): void {
    const create = (run: KeptRun) => this.#needs.createInstance(run.record.spec, this, run.record.slot, run)
    const leaving = outdated.map(create)
    this.#adoptedSpec = this.#spec
    this.#instances = current.map(create)
    for (const instance of [...leaving, ...this.#instances]) instance.start()
    const retired = this.#retireInBackground(leaving)
    void this.#operations.run(async () => {
      await Promise.all([retired, this.#data?.check()])
    })
    this.changed()
  }

  noteAwaited(services: readonly string[]): void {
    for (const instance of this.#instances) instance.noteAwaited(services)
  }

  /**
   * Replaces the running instances with instances of `spec`.
   * @throws {RpcError} P2P_SERVICE_START_FAILED or P2P_SERVICE_LOAD_FAILED. The old instances then keep running. If there were no old
   * instances, the node keeps trying to restart the new instances.
   */
  deploy(spec: ServiceSpec, options: DeployOptions = {}): Promise<void> {
    return this.#operations.run(async () => {
      // Any earlier reason for refusing to run the service applied only to its previous code.
      this.#refusal = undefined
      if (this.#spec === this.#adoptedSpec && isSameDeployment(spec, this.#spec)) this.#spec = spec
      if (this.#isStopped) this.#spec = spec
      else if (options.isForced || this.#instances.length === 0) await this.#replace(spec, options)
      else if (hasSameContent(spec, this.#spec) && spec.generation === this.#spec.generation) {
        await this.#rescale(spec, options)
      } else if (takesSettings(spec, this.#spec)) {
        await this.#reconfigure(spec)
        await this.#rescale(spec, options)
      } else await this.#replace(spec, options)
    })
  }

  /** @throws {RpcError} P2P_SERVICE_START_FAILED, in which case the restart policy still applies */
  start(): Promise<void> {
    return this.#operations.run(async () => {
      this.#isStopped = false
      this.#refusal = undefined
      await this.#data?.check()
      // A different version may have been deployed while the service was stopped.
      if (this.#instances.every((instance) => instance.facts().state === 'stopped')) {
        this.#instances = this.#create(this.#spec, this.#spec.instances)
      }
      for (const instance of this.#instances) instance.start()
      this.changed()
      await this.#allReady(this.#instances, {})
    })
  }

  stop(): Promise<void> {
    this.#gap.close()
    this.#abortStart()
    return this.#operations.run(async () => {
      this.#isStopped = true
      await this.#retire(this.#instances)
    })
  }

  /**
   * Replaces the instances one at a time.
   * @throws the same errors as `start`
   */
  restart(spec: ServiceSpec): Promise<void> {
    this.#abortStart()
    if (this.#isStopped || this.#instances.length <= 1 || !hasSameContent(spec, this.#spec)) {
      if (!this.#isStopped) return this.deploy(spec, { isForced: true })
      this.#spec = spec
      return this.start()
    }
    return this.#operations.run(async () => {
      for (const old of this.#instances) {
        const fresh = this.#needs.createInstance(spec, this, old.slot)
        await this.#startReplacements([old], [fresh], spec, {})
        this.#instances = this.#instances.map((instance) => (instance === old ? fresh : instance))
        this.#others.delete(fresh)
        this.changed()
        await this.#retire([old])
      }
    })
  }

  /** See `ServiceHost.whileStopped`. */
  whileStopped(work: () => Promise<void>, undo?: () => Promise<void>): Promise<string | undefined> {
    return this.#operations.run(async () => {
      const wasRunning = this.#ready.length > 0
      // A job that has exited must not run again.
      const isOnce = this.#spec.manifest.restart?.policy === 'never'
      const paused = this.#instances.filter((instance) => {
        const { state } = instance.facts()
        return state !== 'stopped' && !(isOnce && state === 'failed')
      })
      const stoppedFor = async (step: () => Promise<void>): Promise<void> => {
        this.#gap.close()
        await this.#retire(paused)
        try {
          await step()
        } finally {
          // The directory may have been replaced, which ends the watch on it.
          this.#data?.close()
          await this.#data?.check()
          if (!this.#isStopped) for (const instance of paused) instance.start()
          this.changed()
        }
      }
      const failure = async (): Promise<string | undefined> => {
        const reason = await this.#allReady(paused, {}).then(() => undefined, messageOf)
        return this.#isStopped ? undefined : reason
      }
      return this.#whilePaused(paused, async () => {
        await stoppedFor(work)
        const reason = await failure()
        if (reason === undefined || !wasRunning || !undo) return reason
        await stoppedFor(undo)
        const again = await failure()
        const message = `${reason}. Its previous data was restored${again === undefined ? '' : `. ${again}`}`
        throw new RpcError('P2P_SERVICE_START_FAILED', message, { service: this.#name })
      })
    })
  }

  /** Makes requests wait if `work` stops every ready instance. If it fails, they also wait for those instances to start again. */
  async #whilePaused<T>(stopping: readonly InstanceSupervisor[], work: () => Promise<T>): Promise<T> {
    const { stops } = this.#needs
    if (this.#ready.length === 0 || this.#ready.some((instance) => !stopping.includes(instance))) return work()
    const resume = stops.begin(this.#name)
    try {
      await stops.drained(this.#name)
      return await work()
    } finally {
      void Promise.all(stopping.map((instance) => instance.settled())).then(resume)
    }
  }

  /** Stops all instances, even while another operation is in progress. Only a paused service first waits for the requests of its clients. */
  async end(): Promise<void> {
    const drained = this.#needs.stops.drained(this.#name)
    if (drained) await drained
    this.#isStopped = true
    this.#gap.close()
    await this.#retire([...this.#instances, ...this.#others])
    await this.#operations.settled
    await this.#retire([...this.#instances, ...this.#others])
    this.#data?.close()
    this.#home?.close()
  }

  claim(name: string): void {
    if (this.#isNameKnown && name === this.#name) return
    if (this.#origin === 'deployed' || this.#isNameKnown) {
      const message = `the service is named ${name} in its code, but ${this.#name} was expected. Use the same name in both places`
      throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
    }
    this.#needs.claim(this, name)
    this.#isNameKnown = true
  }

  rename(name: string): void {
    this.#name = name
  }

  /** Stops the service and prevents it from running. `reason` is shown as its failure. */
  refuse(reason: string): void {
    this.#refusal = reason
    void this.#retire(this.#instances).then(() => this.changed())
  }

  forgetResults(): void {
    this.#methods.forgetResults()
  }

  changed(): void {
    this.#home?.follow(this.#spec)
    const tookCalls = this.#ready.length > 0
    this.#ready = this.#instances.filter((instance) => instance.isReady)
    this.#updateCallGap(tookCalls)
    // While a replacement is expected, the methods stay published and calls wait.
    const facts = this.#ready[0]?.runFacts ?? (this.#gap.isOpen ? this.#facts : undefined)
    if (facts !== this.#facts) {
      this.#facts = facts
      this.#methods.publish(this.#name, facts)
      this.#startedAtMs = facts && (this.#startedAtMs ?? this.#needs.clock.wallMs())
    }
    this.#needs.onChange()
  }

  #updateCallGap(tookCalls: boolean): void {
    if (this.#ready.length > 0) this.#gap.instanceReady()
    else if (this.#isStopped || !this.#instances.some(({ isSoonBack }) => isSoonBack)) this.#gap.restartFailed()
    else if (tookCalls && !this.#gap.isOpen && !this.#facts?.direct) this.#gap.open('restart', () => this.changed())
  }

  describe(): ServiceDescription {
    const status = this.#status()
    const { description = this.#spec.manifest.description ?? '' } = this.#facts ?? {}
    // During a restart, report the last exit reason.
    const isDown = status === 'error' || status === 'initializing'
    const failure = isDown ? (this.#refusal ?? this.#reason()) : undefined
    const failing = this.#ready.every(({ isHealthy }) => !isHealthy) ? this.#reason() : undefined
    return {
      name: this.#name,
      version: (this.#facts?.version || this.#spec.version).slice(0, VERSION_LENGTH_MAX),
      description: description.slice(0, DESCRIPTION_LENGTH_MAX),
      status,
      ...(failure !== undefined && { failure }),
      ...(status === 'running' && { health: failing === undefined ? ('healthy' as const) : ('failing' as const) }),
      ...(status === 'running' && failing !== undefined && { healthReason: failing }),
      ...(this.#spec.callsOnly && { isOfPreview: true }),
      isBuiltin: false,
      methods: this.#methods.descriptors(),
      startedAtMs: this.#startedAtMs,
    }
  }

  record(): ServiceRecord {
    const { name, version, description, status, health, methods } = this.describe()
    const healthy = this.#ready.filter(({ isHealthy }) => isHealthy).slice(0, SERVICE_PORTS_MAX)
    const ports = Object.entries(this.#spec.manifest.ports ?? {})
      .slice(0, SERVICE_PORTS_MAX)
      .map(([port, fixed]) => [port, healthy.map(({ run }) => run?.ports[port] ?? fixed).filter(Boolean)] as const)
    return {
      name,
      version,
      description: description.slice(0, RECORD_DESCRIPTION_LENGTH_MAX),
      // Services that depend on a set-up container may start once it has finished.
      health: health ?? (status === 'stopped' && this.#completeCount > 0 ? 'healthy' : RECORD_HEALTH[status]),
      ...(this.#isAwaited && { isAwaited: true as const }),
      ...(ports.length > 0 && { ports: Object.fromEntries(ports) }),
      methods: methods.filter(({ isPublic }) => isPublic).map((method) => method.name),
    }
  }

  state(): ServiceState {
    const { version, generation, kind } = this.#spec
    return {
      name: this.#name,
      version: this.#facts?.version || version,
      generation,
      kind,
      origin: this.#origin,
      ...(this.#origin === 'folder' && { folder: this.#spec.folder }),
      isStopped: this.#isStopped,
      wanted: this.#spec.instances - this.#completeCount,
      ...(this.#data?.isUsed && this.#spec.manifest.data !== 'ephemeral' && { hasData: true }),
      ...(this.#home?.keptEntry !== undefined && { homeEntry: this.#home.keptEntry }),
      instances: [
        ...this.#instances.map((instance) => instance.facts()),
        // One that the node has stopped would look like a job that has succeeded.
        ...[...this.#others].map((instance) => instance.facts()).filter(({ state }) => state !== 'stopped'),
      ],
    }
  }

  /** Returns the instance with that ID, even if it is stopping. */
  instance(id: string): InstanceSupervisor | undefined {
    return [...this.#instances, ...this.#others].find((each) => each.id === id)
  }

  methodMetrics(): MethodMetrics[] {
    return this.#methods.metrics(this.#name)
  }

  takeCallers(): MethodCallers {
    return this.#methods.takeCallers()
  }

  metrics(): ServiceMetricsSnapshot | undefined {
    return mergedMetrics(this.#ready.map(({ run }) => run?.metrics()).filter((metrics) => metrics !== undefined))
  }

  async #rescale(spec: ServiceSpec, options: DeployOptions): Promise<void> {
    this.#spec = spec
    // Reapplying a deployment does not restart an exited instance. Only the instance's restart policy does that.
    for (const instance of this.#instances) instance.relabel(spec)
    const tooMany = this.#instances.slice(spec.instances)
    const fresh = this.#create(spec, Math.max(0, spec.instances - this.#instances.length), this.#instances)
    this.#instances = [...this.#instances.slice(0, spec.instances), ...fresh]
    for (const instance of fresh) instance.start()
    this.changed()
    await Promise.all([this.#allReady(this.#instances, options), this.#retireInBackground(tooMany)])
  }

  /**
   * Reconfigures the instances one at a time. If any instance rejects the new settings, all instances return to their previous settings.
   * @throws {RpcError} P2P_SERVICE_START_FAILED
   */
  async #reconfigure(spec: ServiceSpec): Promise<void> {
    this.#methods.forgetResults()
    const before = this.#spec
    const notified: InstanceSupervisor[] = []
    try {
      for (const instance of this.#instances) {
        await instance.reconfigure(spec)
        notified.push(instance)
      }
    } catch (error) {
      for (const instance of notified) await instance.reconfigure(before).catch(() => instance.relabel(before))
      const message = `Service ${this.#name} rejected its new settings: ${messageOf(error)}`
      throw new RpcError('P2P_SERVICE_START_FAILED', message, { service: this.#name }, { cause: error })
    }
  }

  async #replace(spec: ServiceSpec, options: DeployOptions): Promise<void> {
    const old = this.#instances
    const fresh = this.#create(spec, spec.instances)
    if (old.length === 0) {
      await this.#data?.check()
      this.#spec = spec
      this.#instances = fresh
      for (const instance of fresh) instance.start()
      this.changed()
      await this.#allReady(fresh, options)
      return
    }
    await this.#startReplacements(old, fresh, spec, options)
    this.#spec = spec
    this.#instances = fresh
    for (const instance of fresh) this.#others.delete(instance)
    this.changed()
    await this.#retireInBackground(old)
  }

  /**
   * Starts replacements for old instances. The old instances keep running in the meantime. If old and new instances cannot run at the same
   * time, the old instances stop first.
   * @throws {RpcError} P2P_SERVICE_START_FAILED after stopping the new instances and restoring the old ones
   */
  async #startReplacements(
    old: readonly InstanceSupervisor[],
    fresh: readonly InstanceSupervisor[],
    spec: ServiceSpec,
    options: DeployOptions,
  ): Promise<void> {
    if (!(await this.#isStopFirst(spec))) return this.#startInstances(fresh, options)
    await this.#whilePaused(old, async () => {
      // An inline service's methods belong to its instance, so calls cannot wait for the next instance.
      if (!this.#facts?.direct) this.#gap.open('update', () => this.changed())
      await this.#retire(old)
      this.#gap.oldHaveExited()
      try {
        await this.#startInstances(fresh, options)
      } catch (error) {
        for (const instance of old) instance.start()
        throw error
      }
    })
  }

  async #isStopFirst({ manifest, permissions: { write }, volumes = {} }: ServiceSpec): Promise<boolean> {
    const hasFiles = (await this.#data?.check()) ?? false
    return (
      this.#spec.manifest.singleton === true ||
      stopFirstReason(manifest, { hasFiles, write, volumes: Object.keys(volumes) }) !== undefined
    )
  }

  /**
   * Starts instances alongside the running ones.
   * @throws {RpcError} P2P_SERVICE_START_FAILED after stopping the new instances
   */
  async #startInstances(fresh: readonly InstanceSupervisor[], options: DeployOptions): Promise<void> {
    for (const instance of fresh) {
      this.#others.add(instance)
      instance.start()
    }
    try {
      await this.#allReady(fresh, options)
    } catch (error) {
      await this.#retireInBackground(fresh)
      throw error
    }
  }

  async #allReady(instances: readonly InstanceSupervisor[], { signal, readyTimeoutMs }: DeployOptions): Promise<void> {
    const settled = (until?: AbortSignal): Promise<(string | undefined)[]> =>
      Promise.all(instances.map((instance) => instance.settled(until)))
    const late = (): Error => {
      const reason = instances.map((instance) => instance.facts().reason).find((found) => found !== undefined)
      const reasonSuffix = reason === undefined ? '' : `: ${reason}`
      return this.#startFailed(`timed out after ${readyTimeoutMs} ms${reasonSuffix}`)
    }
    // This timeout comes from the deployment. Each instance also has its own start timeout.
    const failures = await (readyTimeoutMs === undefined
      ? settled(signal)
      : withDeadline(this.#needs.clock, readyTimeoutMs, { signal, late }, settled))
    const failure = failures.find((reason) => reason !== undefined)
    if (failure !== undefined) throw this.#startFailed(failure)
  }

  #create(spec: ServiceSpec, count: number, beside: readonly InstanceSupervisor[] = []): InstanceSupervisor[] {
    return Array.from({ length: count + beside.length }, (_, slot) => slot)
      .filter((slot) => !beside.some((instance) => instance.slot === slot))
      .slice(0, count)
      .map((slot) => this.#needs.createInstance(spec, this, slot))
  }

  /** Stops instances that are not in `#instances`. */
  async #retireInBackground(instances: readonly InstanceSupervisor[]): Promise<void> {
    for (const instance of instances) this.#others.add(instance)
    await this.#retire(instances)
    for (const instance of instances) this.#others.delete(instance)
    this.changed()
  }

  /** Stops instances that are still starting. Otherwise, the operation that is waiting for them would block the queue. */
  #abortStart(): void {
    const starting = [...this.#instances, ...this.#others].filter(({ isStarting }) => isStarting)
    void this.#retire(starting)
  }

  async #retire(instances: readonly InstanceSupervisor[]): Promise<void> {
    await Promise.all(instances.map((instance) => instance.stop()))
  }

  /** Whether no instance accepts calls and a replacement is expected. */
  get #isAwaited(): boolean {
    return this.#gap.isOpen && this.#ready.length === 0
  }

  #forward(method: string, params: unknown, call: MethodCall, reply: Reply): void {
    const begin = (): void => this.#leastBusyRun(method).forward(method, params, call, reply)
    if (!this.#isAwaited) {
      begin()
      return
    }
    this.#gap.wait(reply, () => {
      call.signal.throwIfAborted()
      begin()
    })
  }

  #leastBusyRun(method: string): InstanceRun {
    const run = this.#leastBusy.of(this.#ready)
    if (run) return run
    const reason = this.#reason()
    const message = `No instance of service ${this.#name} is accepting calls${reason === undefined ? '' : `: ${reason}`}`
    throw new RpcError('P2P_RPC_NO_INSTANCE', message, { method })
  }

  get #completeCount(): number {
    return this.#instances.filter(({ isComplete }) => isComplete).length
  }

  #status(): ServiceStatus {
    if (this.#refusal !== undefined) return 'error'
    const states = new Set(this.#instances.map((instance) => instance.facts().state))
    if (states.has('running')) return 'running'
    if (this.#isStopped) return states.has('stopping') ? 'stopping' : 'stopped'
    if (states.has('failed') || states.has('backoff')) return 'error'
    if (states.has('starting') || states.size === 0) return 'initializing'
    return states.has('stopping') ? 'stopping' : 'stopped'
  }

  #reason(): string | undefined {
    return this.#instances.map((instance) => instance.facts().reason).find((reason) => reason !== undefined)
  }

  #startFailed(reason: string): RpcError {
    return new RpcError('P2P_SERVICE_START_FAILED', `Service ${this.#name} did not become ready: ${reason}`, {
      service: this.#name,
    })
  }
}

const RECORD_HEALTH = {
  initializing: 'starting',
  running: 'healthy',
  stopping: 'stopping',
  stopped: 'stopping',
  error: 'failing',
} as const satisfies Record<ServiceStatus, ServiceRecord['health']>

import { messageOf, RpcError } from '../../base/errors.ts'
import type { ServiceRecord } from '../../base/cluster/member.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { hasWork } from '../../base/services/running-work.ts'
import type { MethodMetrics, ServiceDescription, ServiceMetricsSnapshot } from '../../service/definition/descriptor.ts'
import type { MethodCallers } from '../../service/calls/dispatch/caller-tracker.ts'
import type { HostDeployOptions, ServiceSpec, ServiceState } from '../service-spec.ts'
import { stopFirstReason } from '../../service/definition/update-order.ts'
import type { InstanceTasks } from '../../service/tasks/instance-tasks.ts'
import { mergedMetrics } from './merged-metrics.ts'
import type { InstanceRun } from '../drivers/instance-run.ts'
import type { DataFolder } from './data-folder.ts'
import { FinishingInstances } from './finishing-instances.ts'
import type { HomeFolder } from './home-folder.ts'
import type { InstanceOwner, InstanceSupervisor } from './instance-supervisor.ts'
import { allReady } from './all-ready.ts'
import { PoolCalls, type PoolCallsNeeds } from './pool-calls.ts'
import { descriptionOf, type PoolSnapshot, recordOf, stateOf } from './pool-reports.ts'
import type { KeptRun } from '../shim/run-record.ts'
import { hasSameContent, isSameDeployment, takesSettings } from './spec-changes.ts'
import type { PortGuard } from '../ports/port-guard.ts'
import type { WriteWatch } from '../writes/write-watch.ts'
import { type PageGate, PoolPages, type PoolPagesNeeds } from './pages/pool-pages.ts'
import { WorkWait } from './work-wait.ts'

/** How long an update waits for the work of instances that have to stop first. A rollout allows 15 minutes for their exit. */
const STOP_FIRST_WAIT_MS = { usual: 60_000, max: 10 * 60_000 }
/** The same for a rollback, and under `p2p dev`. */
const URGENT_WAIT_MS = { usual: 5_000, max: 5_000 }
const STUCK_RETRY_MS = 60_000

export interface PoolNeeds extends PoolCallsNeeds, PoolPagesNeeds {
  /** See `PlannedStops`. */
  stops: {
    begin(service: string, cause?: 'update'): () => void
    drained(service: string): Promise<unknown> | undefined
  }
  /** @throws {RpcError} P2P_SERVICE_LOAD_FAILED if this node cannot run that kind */
  createInstance(spec: ServiceSpec, owner: InstanceOwner, slot: number, survivor?: KeptRun): InstanceSupervisor
  /** Returns undefined if services have no data directory. */
  dataFolder(onChange: () => void): DataFolder | undefined
  portGuard?: Pick<PortGuard, 'gate'> | undefined
  writes?: Pick<WriteWatch, 'requireSpace'> | undefined
  homeFolder?(onChange: () => void): HomeFolder | undefined
  /**
   * Claims the name that a service folder's code declares.
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if the name is taken
   */
  claim(pool: InstancePool, name: string): void
  onChange(): void
}

export interface DeployOptions extends HostDeployOptions {
  /** Replaces the instances even if nothing has changed. */
  isForced?: boolean
}

type StartOptions = HostDeployOptions & { gate?: PageGate | undefined; lastCheck?: (() => Promise<void>) | undefined }

/** Ends a start-first update, which is then repeated in the other order. */
class FirstFileStored extends Error {}

/** The instances of one service. All run the same version, except during an update. */
export class InstancePool implements InstanceOwner {
  readonly pages: PoolPages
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
  readonly #finishing: FinishingInstances
  /** Set while an update waits for the work of instances that have to stop first. */
  #workWait: WorkWait | undefined
  readonly #calls: PoolCalls
  /** Serialises the operations on this pool. */
  readonly #operations = new SerialQueue()
  /** Why the service must not run, such as a name conflict. */
  #refusal: string | undefined
  /** The spec that an earlier node process has recorded, if the instances were adopted. */
  #adoptedSpec: ServiceSpec | undefined

  /** @param options for a service folder, `name` is provisional until its code has been loaded */
  constructor(needs: PoolNeeds, spec: ServiceSpec, options: { name: string; origin: 'folder' | 'deployed' }) {
    this.#needs = needs
    this.#calls = new PoolCalls(needs, this)
    this.pages = new PoolPages(needs, this)
    this.#finishing = new FinishingInstances(needs.clock, () => needs.onChange())
    this.#data = needs.dataFolder(() => this.#onFirstFile())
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

  /** The current instances, without those that are being added or removed. */
  get instances(): readonly InstanceSupervisor[] {
    return this.#instances
  }

  /** All instances that may have a process. */
  get allInstances(): InstanceSupervisor[] {
    return [...new Set([...this.#instances, ...this.#others, ...this.#finishing.all])]
  }

  /** Returns the run of an instance that is ready, if any. */
  get run(): InstanceRun | undefined {
    return this.#calls.ready[0]?.run
  }

  /** Returns the instances that take new attempts of tasks. */
  get taskInstances(): InstanceTasks[] {
    return this.#calls.ready
      .map(({ run }) => run?.tasks)
      .filter((tasks): tasks is InstanceTasks => tasks?.isOpen === true)
  }

  /** Returns the IDs of the instances that are ready. */
  get readyIds(): string[] {
    return this.#calls.ready.map(({ id }) => id)
  }

  /** Returns the ports of a running instance, or the ports in the manifest if no instance is running. */
  get ports(): Readonly<Record<string, number>> {
    return this.run?.ports ?? this.#spec.manifest.ports ?? {}
  }

  /** Maximum time that stopping all instances would take now. */
  get stopMsMax(): number {
    return Math.max(0, ...this.allInstances.map((instance) => instance.stopMsMax))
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
    const retired = this.#discard(leaving)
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
    this.#workWait?.cutShort()
    return this.#operations.run(async () => {
      // Any earlier reason for refusing to run the service applied only to its previous code.
      this.#refusal = undefined
      if (this.#spec === this.#adoptedSpec && isSameDeployment(spec, this.#spec)) this.#spec = spec
      if (this.#isStopped) this.#spec = spec
      else if (options.isForced || this.#instances.length === 0) await this.#replace(spec, options)
      else if (hasSameContent(spec, this.#spec) && spec.generation === this.#spec.generation) {
        await this.#rescale(spec, options)
      } else if (takesSettings(spec, this.#spec)) {
        await this.#reconfigure(spec, await this.pages.gate(spec, true, options))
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
      await allReady(this.#needs.clock, this, this.#instances, {})
    })
  }

  stop(): Promise<void> {
    this.#calls.gap.close()
    this.#abortStart()
    return this.#operations.run(async () => {
      this.#isStopped = true
      await this.#stopAll([...this.#instances, ...this.#finishing.all])
    })
  }

  /** See `ServiceHost.retire`. */
  retire(): Promise<boolean> {
    this.#workWait?.cutShort()
    return this.#operations.run(async () => {
      if (!this.allInstances.some(({ work }) => hasWork(work))) return false

      const old = this.#instances
      if (old.length === 0) return true

      this.#spec = { ...this.#spec, instances: 0 }
      this.#instances = []
      this.#calls.gap.close()
      await this.#retire(old)
      return this.#finishing.all.length > 0
    })
  }

  replaceStuck(instance: InstanceSupervisor): void {
    const { run } = instance
    const replace = async (): Promise<void> => {
      const isStillStuck = instance.run === run && instance.isReady && this.#instances.includes(instance)
      if (isStillStuck && !this.#isStopped) await this.#replaceOne(instance, this.#spec)
    }

    this.#operations.run(replace).catch((error: unknown) => {
      instance.note(`Failed to replace the instance; will retry: ${messageOf(error)}`)
      this.#needs.clock.after(STUCK_RETRY_MS, () => instance.run === run && this.replaceStuck(instance))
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
      await this.#requireSpace(spec)
      for (const old of this.#instances) await this.#replaceOne(old, spec)
    })
  }

  async #replaceOne(old: InstanceSupervisor, spec: ServiceSpec): Promise<void> {
    const fresh = this.#needs.createInstance(spec, this, old.slot)
    await this.#startReplacements([old], [fresh], await this.#isStopFirst(spec), {})

    this.#instances = this.#instances.map((instance) => (instance === old ? fresh : instance))
    this.#others.delete(fresh)
    await this.#retire([old])
  }

  /** See `ServiceHost.whileStopped`. */
  whileStopped(work: () => Promise<void>, undo?: () => Promise<void>): Promise<string | undefined> {
    this.#workWait?.cutShort()
    return this.#operations.run(async () => {
      const wasRunning = this.#calls.ready.length > 0
      // A job that has exited must not run again.
      const isOnce = this.#spec.manifest.restart?.policy === 'never'
      const paused = this.#instances.filter((instance) => {
        const { state } = instance.facts()
        return state !== 'stopped' && !(isOnce && state === 'failed')
      })
      const stoppedFor = async (step: () => Promise<void>): Promise<void> => {
        this.#calls.gap.close()
        await this.#stopAll([...paused, ...this.#finishing.all])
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
        const reason = await allReady(this.#needs.clock, this, paused, {}).then(() => undefined, messageOf)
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
  async #whilePaused<T>(stopping: readonly InstanceSupervisor[], work: () => Promise<T>, cause?: 'update'): Promise<T> {
    const { stops } = this.#needs
    const { ready } = this.#calls
    if (ready.length === 0 || ready.some((instance) => !stopping.includes(instance))) return work()
    const resume = stops.begin(this.#name, cause)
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
    this.#calls.gap.close()
    this.#workWait?.cutShort()
    await this.#stopAll(this.allInstances)
    await this.#operations.settled
    await this.#stopAll(this.allInstances)
    this.#data?.close()
    this.#home?.close()
    this.pages.close()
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
    void this.#stopAll([...this.#instances, ...this.#finishing.all]).then(() => this.changed())
  }

  forgetResults(): void {
    this.#calls.methods.forgetResults()
  }

  changed(): void {
    this.#home?.follow(this.#spec)
    this.#calls.update()
    this.pages.update()
    this.#needs.onChange()
  }

  describe(): ServiceDescription {
    return descriptionOf(this.#snapshot())
  }

  record(): ServiceRecord {
    return recordOf(this.#snapshot())
  }

  state(): ServiceState {
    const pages = this.pages.report()
    const wait = this.#workWait
    const awaitedWork = wait && hasWork(wait.work) && { ...wait.work, limitMs: wait.limitMs }
    return { ...stateOf(this.#snapshot()), ...(pages && { pages }), ...(awaitedWork && { awaitedWork }) }
  }

  #snapshot(): PoolSnapshot {
    return {
      name: this.#name,
      spec: this.#spec,
      origin: this.#origin,
      isStopped: this.#isStopped,
      refusal: this.#refusal,
      instances: this.#instances,
      others: this.#others,
      finishing: this.#finishing,
      calls: this.#calls,
      data: this.#data,
      home: this.#home,
    }
  }

  /** Returns the instance with that ID, even if it is stopping. */
  instance(id: string): InstanceSupervisor | undefined {
    return this.allInstances.find((each) => each.id === id)
  }

  methodMetrics(): MethodMetrics[] {
    return this.#calls.methods.metrics(this.#name)
  }

  notePublished(methods: readonly string[]): void {
    this.#calls.methods.notePublished(this.#name, methods)
  }

  takeCallers(): MethodCallers {
    return this.#calls.methods.takeCallers()
  }

  metrics(): ServiceMetricsSnapshot | undefined {
    return mergedMetrics(this.#calls.ready.map(({ run }) => run?.metrics()).filter((metrics) => metrics !== undefined))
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
    await Promise.all([allReady(this.#needs.clock, this, this.#instances, options), this.#retire(tooMany)])
  }

  /**
   * Reconfigures the instances one at a time. If any instance rejects the new settings, all instances return to their previous settings.
   * @throws {RpcError} P2P_SERVICE_START_FAILED
   */
  async #reconfigure(spec: ServiceSpec, gate: PageGate | undefined): Promise<void> {
    this.#calls.methods.forgetResults()
    const before = this.#spec
    const notified: InstanceSupervisor[] = []
    try {
      for (const instance of this.#instances) {
        const isChecked = gate !== undefined && notified.length === 0
        // With the new generation, the rollout would count the instance as healthy before the check has ended.
        await instance.reconfigure(isChecked ? { ...spec, generation: before.generation ?? 0 } : spec)
        notified.push(instance)
        if (isChecked) await gate(instance)
        instance.relabel(spec)
      }
    } catch (error) {
      for (const instance of notified) await instance.reconfigure(before).catch(() => instance.relabel(before))
      const message = `Service ${this.#name} rejected its new settings: ${messageOf(error)}`
      throw new RpcError('P2P_SERVICE_START_FAILED', message, { service: this.#name }, { cause: error })
    }
  }

  async #replace(spec: ServiceSpec, options: DeployOptions): Promise<void> {
    await this.#requireSpace(spec)

    const old = this.#instances
    const fresh = this.#create(spec, spec.instances)
    const isStopFirst = (await this.#isStopFirst(spec)) && old.length > 0
    const gate = await this.#gateOf(spec, isStopFirst, options)
    if (old.length === 0 && this.#finishing.all.length > 0 && (await this.#isStopFirst(spec)))
      await this.#stopAll(this.#finishing.all)
    if (old.length === 0 && !gate) {
      this.#spec = spec
      this.#instances = fresh
      for (const instance of fresh) instance.start()
      this.changed()
      await allReady(this.#needs.clock, this, fresh, options)
      return
    }
    try {
      const lastCheck = isStopFirst || old.length === 0 ? undefined : () => this.#requireNoFiles(spec)
      await this.#startReplacements(old, fresh, isStopFirst, { ...options, gate, lastCheck })
    } catch (error) {
      if (error instanceof FirstFileStored) return this.#replace(spec, options)
      throw error
    }

    this.#spec = spec
    this.#instances = fresh
    for (const instance of fresh) this.#others.delete(instance)
    await this.#retire(old)
  }

  /** The old instances were left running because the service had no files. */
  #onFirstFile(): void {
    this.#needs.onChange()

    const old = this.#finishing.all
    if (old.length > 0) void this.#isStopFirst(this.#spec).then((isStopFirst) => this.#stopAll(isStopFirst ? old : []))
  }

  /** A service without files starts first. If it stores one meanwhile, the new instances may not have read that file, and must take no request. */
  async #requireNoFiles(spec: ServiceSpec): Promise<void> {
    if (await this.#isStopFirst(spec)) throw new FirstFileStored()
  }

  /** Running instances are only replaced if their successors have space for their files. One that gets a new volume may need none. */
  async #requireSpace(spec: ServiceSpec): Promise<void> {
    const addsVolume = Object.keys(spec.volumes ?? {}).some((name) => !Object.hasOwn(this.#spec.volumes ?? {}, name))
    if (this.#calls.ready.length > 0 && !addsVolume) await this.#needs.writes?.requireSpace(spec, 'change')
  }

  /** Returns what a new version must pass before it gets visitors: the check of its ports, and then that of its pages. */
  async #gateOf(spec: ServiceSpec, isStopFirst: boolean, options: DeployOptions): Promise<PageGate | undefined> {
    const ofPages = await this.pages.gate(spec, isStopFirst, options)
    const ofPorts = await this.#needs.portGuard?.gate(spec, options.signal)
    if (!ofPorts) return ofPages

    return async (instance) => {
      await ofPorts(instance.id)
      await ofPages?.(instance)
    }
  }

  /**
   * Starts replacements for old instances. The old instances keep running in the meantime. If old and new instances cannot run at the same
   * time, the old instances stop first.
   * @throws {RpcError} P2P_SERVICE_START_FAILED after stopping the new instances and restoring the old ones
   */
  async #startReplacements(
    old: readonly InstanceSupervisor[],
    fresh: readonly InstanceSupervisor[],
    isStopFirst: boolean,
    options: StartOptions,
  ): Promise<void> {
    if (!isStopFirst) return this.#startInstances(fresh, options)

    const leaving = [...old, ...this.#finishing.all]
    const stopThenStart = async (): Promise<void> => {
      // An inline service's methods belong to its instance, so calls cannot wait for the next instance.
      const endUpdate = this.#calls.facts?.direct ? undefined : this.#calls.gap.openForUpdate(() => this.changed())
      try {
        await this.#stopAll(leaving)
        this.#calls.gap.oldHaveExited()
        await this.#startInstances(fresh, options)
      } catch (error) {
        for (const instance of old) instance.start()
        throw error
      } finally {
        void Promise.all(old.map((instance) => instance.settled())).then(endUpdate)
      }
    }
    const isUrgent = options.isRollback || this.#spec.source !== undefined || this.#spec.inspectPort !== undefined
    const wait = new WorkWait(this.#needs.clock, leaving, isUrgent ? URGENT_WAIT_MS : STOP_FIRST_WAIT_MS)
    try {
      if (hasWork(wait.work)) await this.#awaitWork(wait, options.signal)
      await this.#whilePaused(old, stopThenStart, 'update')
    } finally {
      wait.resume()
      this.#needs.onChange()
    }
  }

  async #awaitWork(wait: WorkWait, signal: AbortSignal | undefined): Promise<void> {
    this.#workWait = wait
    this.#needs.onChange()
    try {
      await wait.ended(signal)
    } finally {
      this.#workWait = undefined
    }
  }

  async #isStopFirst({ manifest, permissions: { write }, volumes = {} }: ServiceSpec): Promise<boolean> {
    const hasHomeFiles = (await this.#home?.hasFiles()) ?? false
    const hasFiles = (await this.#data?.check()) ?? false
    return (
      this.#spec.manifest.singleton === true ||
      stopFirstReason(manifest, { hasFiles, hasHomeFiles, write, volumes: Object.keys(volumes) }) !== undefined
    )
  }

  /**
   * Starts instances alongside the running ones.
   * @throws {RpcError} P2P_SERVICE_START_FAILED after stopping the new instances
   */
  async #startInstances(
    fresh: readonly InstanceSupervisor[],
    { gate, lastCheck, ...options }: StartOptions,
  ): Promise<void> {
    for (const instance of fresh) {
      instance.isWithheld = gate !== undefined
      this.#others.add(instance)
      instance.start()
    }
    try {
      await allReady(this.#needs.clock, this, fresh, options)
      if (fresh[0]) await gate?.(fresh[0])
      await lastCheck?.()
      for (const instance of fresh) instance.isWithheld = false
    } catch (error) {
      await this.#discard(fresh)
      throw error
    }
  }

  #create(spec: ServiceSpec, count: number, beside: readonly InstanceSupervisor[] = []): InstanceSupervisor[] {
    return Array.from({ length: count + beside.length }, (_, slot) => slot)
      .filter((slot) => !beside.some((instance) => instance.slot === slot))
      .slice(0, count)
      .map((slot) => this.#needs.createInstance(spec, this, slot))
  }

  /** Lets instances that are no longer in `#instances` finish their work, without waiting for that. */
  async #retire(instances: readonly InstanceSupervisor[]): Promise<void> {
    for (const instance of instances) this.#others.add(instance)
    this.changed()

    await this.#finishing.add(instances, this.#instances.length)
    for (const instance of instances) this.#others.delete(instance)
    this.changed()
  }

  /** Stops instances that are not in `#instances`. */
  async #discard(instances: readonly InstanceSupervisor[]): Promise<void> {
    for (const instance of instances) this.#others.add(instance)
    await this.#stopAll(instances)
    for (const instance of instances) this.#others.delete(instance)
    this.changed()
  }

  /** Ends what an operation is waiting for, which would otherwise block the queue: running work, and instances that are still starting. */
  #abortStart(): void {
    this.#workWait?.cutShort()
    const starting = [...this.#instances, ...this.#others].filter((each) => each.isStarting || each.isWithheld)
    void this.#stopAll(starting)
  }

  async #stopAll(instances: readonly InstanceSupervisor[]): Promise<void> {
    await Promise.all(instances.map((instance) => instance.stop()))
  }
}

import type { SilenceReport } from '../../base/services/silence.ts'
import { Listeners } from '../../base/async/listeners.ts'
import { hasWork, workText } from '../../base/services/running-work.ts'
import { runsProgram } from '../../base/services/service-name.ts'
import type { EventHub } from '../../service/events/event-hub.ts'
import type { ExpectedServices } from '../../service/calls/routing/expected-services.ts'
import type { OwnCaller } from '../../service/calls/scopes/scoped-caller.ts'
import { basename } from 'node:path'
import type { Duplex, Writable } from 'node:stream'
import { firewallBlockText } from '../../base/services/container-ports.ts'
import { RpcError } from '../../base/errors.ts'
import { BUCKET_PORT } from '../../base/services/buckets.ts'
import { homeFilesText } from '../../base/services/home-files.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { delay } from '../../base/time.ts'
import { SecretMask } from '../../base/secrets/secret-mask.ts'
import { connectLocally } from '../../platform/os/index.ts'
import type { ContainerEngine } from '../containers/container-engine.ts'
import { usesThroughBridge } from '../containers/engine-firewall.ts'
import type { Caller, ServiceContract } from '../../service/definition/descriptor.ts'
import type { MethodDispatcher } from '../../service/calls/dispatch/method-dispatcher.ts'
import type { MethodCallers } from '../../service/calls/dispatch/caller-tracker.ts'
import type {
  BuildProcess,
  HostCommand,
  HostDeployOptions,
  ServiceHost,
  ServiceSpec,
  ServiceState,
} from '../service-spec.ts'
import { hasKeptHome, keepHome } from '../processes/program-home.ts'
import { systemTools } from '../processes/system-tools.ts'
import { dataDirectoryOf, homeDirectoryOf } from '../processes/service-directories.ts'
import { outlivesNode, survivorsOf } from '../shim/run-record.ts'
import { checkSpec } from './check-spec.ts'
import { DataFolder } from './data-folder.ts'
import { HomeFolder } from './home-folder.ts'
import { describeService } from './describe-service.ts'
import type { DriverNeeds } from '../drivers/driver-needs.ts'
import { Drivers, type DriversOptions } from '../drivers/drivers.ts'
import type { UseListeners } from '../drivers/use-addresses.ts'
import { InstanceFactory, type InstanceFactoryNeeds, type TimeLimits } from './instance-factory.ts'
import { InstancePool } from './instance-pool.ts'
import { LocalServices, type LocalServicesNeeds, type LocalServicesOptions } from './local-services.ts'
import { PlannedStops } from './planned-stops.ts'
import { PoolOrder, startInOrder } from './pool-order.ts'
import { nameTaken, PoolTable } from './pool-table.ts'
import { sortSurvivors } from './sort-survivors.ts'
import type { CheckedPage, VisitRequest } from '../../base/services/pages.ts'
import { visitForLeader } from './pages/check-pages.ts'
import type { InstanceSupervisor } from './instance-supervisor.ts'
import type { PortGuard } from '../ports/port-guard.ts'
import type { WriteWatch } from '../writes/write-watch.ts'
import { WorkWait } from './work-wait.ts'

/** Time for in-flight HTTP requests when the node process restarts and its services continue. */
const HANDOVER_MS_MAX = 8_000
/** How long a node that is about to stop waits for running work. systemd allows 90 s for a reload and 300 s for a stop. */
const WORK_WAIT_MS = { usual: 45_000, max: 180_000 }

/** Persists the names of services that a user stopped, so that they stay stopped when the node restarts. */
export interface StoppedServices {
  load(): Promise<readonly string[]>
  save(names: readonly string[]): Promise<void>
}

export interface NodeServiceHostNeeds extends InstanceFactoryNeeds, LocalServicesNeeds, Pick<DriverNeeds, 'projects'> {
  dispatch: MethodDispatcher
  caller: Caller & OwnCaller
  events: EventHub
  /** If undefined, stopped services run again when the node restarts. */
  stopped: StoppedServices | undefined
  /** Services that are about to run here, because their data or files are being transferred or the node has just started. */
  expected: ExpectedServices
  membership: Membership
  uses?: UseListeners | undefined
  engine?: ContainerEngine | undefined
  writes?: WriteWatch | undefined
  portGuard?: PortGuard | undefined
  isBuiltin(name: string): boolean
  onChange(): void
}

export type NodeServiceHostOptions = DriversOptions & TimeLimits & LocalServicesOptions

/** Runs the services in this node's services directory, and the services that are deployed to this node. */
export class NodeServiceHost implements ServiceHost {
  readonly #needs: NodeServiceHostNeeds
  readonly #options: NodeServiceHostOptions
  readonly #drivers: Drivers
  readonly #factory: InstanceFactory
  readonly #local: LocalServices
  readonly #pools = new PoolTable((name) => this.#needs.isBuiltin(name))
  readonly #order: PoolOrder
  readonly #stops: PlannedStops
  /** Services that are being removed, by name. */
  readonly #leaving = new Map<string, Promise<void>>()
  /** Services that are stopped for {@link whileStopped}, by name. */
  readonly #held = new Map<string, Promise<unknown>>()
  readonly #listeners = new Listeners()
  readonly #hidden = new Set<string>()
  readonly #relays = new Map<string, number>()
  #stoppedNames = new Set<string>()
  #isStopping = false
  #isRestarting = false

  constructor(needs: NodeServiceHostNeeds, options: NodeServiceHostOptions) {
    this.#needs = needs
    this.#options = options
    const { callTimeoutMs, sdkUrl, outside } = options
    this.#drivers = new Drivers(needs, { callTimeoutMs, sdkUrl, outside })
    this.#factory = new InstanceFactory(needs, this.#drivers, options)
    this.#local = new LocalServices(needs, options)
    this.#order = new PoolOrder(needs.clock, () => this.pools())
    this.#stops = new PlannedStops({
      clock: needs.clock,
      nodeId: needs.identity.nodeId,
      membership: needs.membership,
      visitors: needs.visitors,
      pools: () => this.pools().filter(({ name }) => !this.isHidden(name)),
      clientNodes: (name) => needs.uses?.clientNodes(name) ?? [],
      onChange: () => this.#changed(),
      // A planned restart pauses every service, including those that will not become ready.
      onAwaited: (name, services) => void (this.#isRestarting || this.#pools.get(name)?.noteAwaited(services)),
    })
    needs.uses?.onChange(() => this.#changed())
    needs.engine?.firewall.onChange(() => this.#changed())
  }

  /** Sorted by name. */
  pools(): InstancePool[] {
    return this.#pools.all().sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  get(name: string): InstancePool | undefined {
    return this.#pools.get(name)
  }

  /**
   * Adopts the services that have outlived the previous node process. Then finds the service folders and starts their services.
   * @returns a function that resolves when every service is running or has failed
   */
  async begin(): Promise<() => Promise<void>> {
    this.#stops.start()
    this.#stoppedNames = new Set(await this.#needs.stopped?.load())
    this.#adopt()
    for (const folder of this.#pools.all().length > 0 ? await this.#local.folders() : []) {
      const spec = await this.#local.specOf(folder).catch(() => undefined)
      if (spec) this.#pools.get(spec.name)?.replaceFolder(folder)
    }
    const pools = await this.#addFolders()
    const settled = startInOrder(pools, (pool) => this.#startQuietly(pool))
    return () => settled
  }

  /** Starts services in new folders and removes services whose folder is gone. Other services are not touched. */
  async rescan(): Promise<void> {
    const current = new Set(await this.#local.folders())
    const gone = this.#pools
      .all()
      .filter((pool) => pool.origin === 'folder' && pool.folder !== undefined && !current.has(pool.folder))
    await Promise.all(gone.map((pool) => this.#removePool(pool)))
    const added = await this.#addFolders()
    await startInOrder(added, (pool) => this.#startQuietly(pool))
  }

  states(): ServiceState[] {
    return this.pools().map((pool) => this.#describePool(pool))
  }

  stateOf(name: string): ServiceState | undefined {
    const pool = this.#pools.get(name)
    return pool && this.#describePool(pool)
  }

  #describePool(pool: InstancePool): ServiceState {
    const block = this.#needs.engine?.firewall.block
    const unreachableUses =
      block && usesThroughBridge(pool.spec)
        ? [firewallBlockText(block)]
        : (this.#needs.uses?.problems(pool.spec.name) ?? [])
    const isKept = this.#needs.shim?.isKeeping && outlivesNode(pool.spec)
    return { ...pool.state(), ...(isKept && { isKept }), ...(unreachableUses.length > 0 && { unreachableUses }) }
  }

  /** Records that a service has published an event for these methods. */
  notePublished(service: string, methods: readonly string[]): void {
    this.#pools.get(service)?.notePublished(methods)
  }

  takeCallers(): ReadonlyMap<string, MethodCallers> {
    const reported = this.pools().map((pool) => [pool.name, pool.takeCallers()] as const)
    return new Map(reported.filter(([, methods]) => Object.keys(methods).length > 0))
  }

  async describe(spec: ServiceSpec): Promise<ServiceContract> {
    if (runsProgram(spec.kind)) return { methods: [] }
    if (spec.manifest.pythonService) await this.#drivers.prepare(spec, undefined)
    const driver = this.#drivers.of({ ...spec, kind: 'process' })
    return describeService({ driver, clock: this.#needs.clock }, spec)
  }

  async openWeb(id: string, output?: Writable, portName?: string): Promise<Duplex> {
    const instance = this.#instance(id)
    if (!instance) throw new RpcError('P2P_RPC_NO_INSTANCE', `Instance ${id} not found on this node`)
    if (this.#relayedService(id, portName) === undefined) return instance.openWeb(output, portName)

    const port = this.webPortOf(id, portName)
    if (port === undefined) throw new RpcError('P2P_RPC_NO_INSTANCE', `${id} does not take requests yet`)
    return connectLocally(port, output)
  }

  webPortOf(id: string, portName?: string): number | undefined {
    const relayed = this.#relayedService(id, portName)
    return relayed === undefined ? this.#instance(id)?.webPortOf(portName) : this.#relays.get(relayed)
  }

  /** Returns the name of an instance's service, if that port is reached only through a relay. */
  #relayedService(id: string, portName = BUCKET_PORT): string | undefined {
    if (portName !== BUCKET_PORT) return undefined
    return this.#pools.all().find((pool) => pool.spec.manifest.managedBucket && pool.instance(id))?.name
  }

  async reportSilence(id: string, report: SilenceReport, portName?: string): Promise<void> {
    await this.#instance(id)?.reportSilence(report, portName)
  }

  servedPathsOf(id: string): readonly string[] {
    return this.#instance(id)?.servedPaths() ?? []
  }

  async openFiles(id: string, output?: Writable): Promise<Duplex> {
    const instance = this.#instance(id)
    if (!instance) throw new RpcError('P2P_RPC_NO_INSTANCE', `Instance ${id} not found on this node`)

    const connection = await instance.openFiles()
    if (output) connection.pipe(output)
    return connection
  }

  #instance(id: string): ReturnType<InstancePool['instance']> {
    for (const pool of this.#pools.all()) {
      const instance = pool.instance(id)
      if (instance) return instance
    }
    return undefined
  }

  async measure(name: string): ReturnType<ServiceHost['measure']> {
    const pool = this.#pools.get(name)
    const active = pool?.state().instances.filter(({ state }) => state === 'starting' || state === 'running') ?? []
    const measured: Awaited<ReturnType<ServiceHost['measure']>> = []
    for (const { id, cpuPercent, isComplete } of active) {
      const run = isComplete ? undefined : pool?.instance(id)?.run
      if (!run) continue
      const usage = await run.usage().catch(() => undefined)
      measured.push({ id, cpuPercent, memoryBytes: usage?.memoryBytes })
    }
    return measured
  }

  reclaimMemory(id: string, reason: string): void {
    for (const pool of this.#pools.all()) pool.instance(id)?.reclaimMemory(reason)
  }

  stopMsMax(): number {
    const handoverMs = this.#needs.shim?.isKeeping ? HANDOVER_MS_MAX : 0
    return handoverMs + Math.max(2 * this.#options.stopTimeoutMs, this.#order.stopMsMax())
  }

  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  async deploy(spec: ServiceSpec, options: HostDeployOptions = {}): Promise<void> {
    checkSpec(spec)
    const { name } = spec
    if (this.#needs.isBuiltin(name)) throw nameTaken(name, 'a built-in service')
    if (spec.kind === 'container') await this.#drivers.prepare(spec, options.signal)
    if (spec.manifest.pythonService) {
      options.onInstalling?.(true)
      await this.#drivers.prepare(spec, options.signal).finally(() => options.onInstalling?.(false))
    }
    await this.#held.get(name)
    await this.#leaving.get(name)
    const known = this.#pools.get(name)
    if (known) {
      const before = known.origin
      const next = withPreviousFolder(spec, known.spec)
      known.setOrigin('deployed')
      try {
        await known.deploy(next, options)
      } catch (error) {
        if (before === 'folder' && known.spec !== next) known.setOrigin('folder')
        throw error
      }
      return
    }
    const pool = this.#add(spec, 'deployed')
    if (this.#stoppedNames.has(name)) pool.holdBack()
    await pool.deploy(spec, { ...options, isForced: true })
  }

  expect(name: string, limitMs?: number): () => void {
    return this.#needs.expected.expect(name, limitMs)
  }

  pause(name: string, cause?: 'update'): () => void {
    return this.#stops.begin(name, cause)
  }

  async drained(name: string): Promise<void> {
    await this.#stops.drained(name)
  }

  setHidden(name: string, isHidden: boolean): void {
    if (isHidden === this.isHidden(name)) return
    if (isHidden) this.#hidden.add(name)
    else this.#hidden.delete(name)
    this.#changed()
  }

  setRelay(name: string, port: number | undefined): void {
    if (port === undefined) this.#relays.delete(name)
    else this.#relays.set(name, port)
  }

  setIdle(name: string, isIdle: boolean): void {
    this.#factory.setIdle(name, isIdle)
  }

  sitesChanged(): void {
    for (const pool of this.#pools.all()) pool.pages.update()
  }

  visitPages(request: VisitRequest, signal: AbortSignal): Promise<CheckedPage[]> {
    return visitForLeader({ clock: this.#needs.clock, instanceOf: (name) => this.#serving(name), signal }, request)
  }

  recheckPages(name: string): number {
    return this.#pools.get(name)?.pages.recheck() ?? 0
  }

  #serving(name: string): InstanceSupervisor | undefined {
    return this.#pools.get(name)?.instances.find(({ isReady }) => isReady)
  }

  isHidden(name: string): boolean {
    return this.#hidden.has(name)
  }

  paused(): string[] {
    return this.#stops.names()
  }

  updating(): string[] {
    return this.#stops.names('update')
  }

  acknowledgedPauses(): string[] {
    return this.#stops.acknowledged()
  }

  isBlocked(name: string): boolean {
    return this.#stops.isBlocked(name) || (this.#isRestarting && this.#keptPools().some((pool) => pool.name === name))
  }

  async remove(name: string): Promise<void> {
    const pool = this.#pools.get(name)
    if (!pool || pool.origin !== 'deployed') return
    await this.#persistStopped(name, false)
    const { folder } = pool
    if (folder !== undefined && (await this.#local.folders()).includes(folder)) {
      pool.setOrigin('folder')
      await pool.restart(await this.#local.specOf(folder))
      return
    }
    await this.#removePool(pool)
    // The name is free again, so a service folder that lost a name conflict can use it now.
    const refusalError = this.pools().filter(
      (other) => other.origin === 'folder' && other.name === `${name}@${basename(other.folder ?? '')}`,
    )
    await Promise.all(refusalError.map((other) => this.#removePool(other)))
    await this.rescan()
  }

  async retire(name: string): Promise<boolean> {
    const pool = this.#pools.get(name)
    return pool?.origin === 'deployed' && pool.folder === undefined && pool.retire()
  }

  async stop(name: string): Promise<void> {
    const pool = this.#requirePool(name)
    await this.#persistStopped(name, true)
    await pool.stop()
  }

  async start(name: string): Promise<void> {
    const pool = await this.#requirePoolAfterRescan(name)
    await this.#persistStopped(name, false)
    await pool.start()
  }

  async restart(name: string): Promise<void> {
    const pool = await this.#requirePoolAfterRescan(name)
    await this.#persistStopped(name, false)
    const { folder, origin } = pool
    await pool.restart(origin === 'folder' && folder !== undefined ? await this.#local.specOf(folder) : pool.spec)
  }

  async runCommand(name: string, command: HostCommand, idle?: ServiceSpec): ReturnType<ServiceHost['runCommand']> {
    await this.#held.get(name)
    const { spec, ports, run, readyIds } = idle
      ? { spec: idle, ports: idle.manifest.ports ?? {}, run: undefined, readyIds: [] }
      : this.#requirePool(name)
    // As in a container, a command sees what the instance has written beside its code.
    const [instance = `${name}#0`] = spec.isFolderWritable ? readyIds : []
    const runSpec = this.#factory.runSpecOf(spec, instance)
    const mask = command.mask ?? new SecretMask(Object.values(spec.secrets))
    const { exit } = await this.#drivers
      .execCommand(runSpec, { ...command, ports, mask }, run)
      .catch((error: unknown) => {
        throw mask.error(error)
      })
    return exit
  }

  runBuildProcess(process: BuildProcess): ReturnType<ServiceHost['runBuildProcess']> {
    return this.#drivers.runBuildProcess(process)
  }

  whileStopped(name: string, work: () => Promise<void>, undo?: () => Promise<void>): Promise<string | undefined> {
    const done = Promise.all([this.#held.get(name), this.#leaving.get(name)]).then(
      () => this.#pools.get(name)?.whileStopped(work, undo) ?? work().then(() => undefined),
    )
    const held: Promise<unknown> = done
      .catch(() => {})
      .then(() => this.#held.get(name) === held && this.#held.delete(name))
    this.#held.set(name, held)
    return done
  }

  /**
   * Lets the running tasks and calls finish before the node stops, for a limited time. Then stops the instances that still run tasks, because
   * their queues will start those again as soon as the node has left.
   * @param onWait receives a sentence that says what is being waited for
   */
  async finishWork(onWait: (text: string, limitMs: number) => void, signal: AbortSignal): Promise<void> {
    const log = this.#needs.log.child('Services')
    const instances = this.pools().flatMap((pool) => pool.allInstances)
    const wait = new WorkWait(this.#needs.clock, instances, WORK_WAIT_MS)
    if (!hasWork(wait.work)) return

    const text = `Waiting up to ${Math.round(wait.limitMs / 1_000)} s for ${workText(wait.work)} to finish`
    log.info(text, { instances: instances.filter(({ work }) => hasWork(work)).map(({ id }) => id) })
    onWait(text, wait.limitMs)

    const left = await wait.ended(signal).catch(() => undefined)
    if (!left) return
    if (!hasWork(left)) return log.info('The running work has finished')

    log.warning(`Interrupting ${workText(left)} that did not finish in time`)
    await Promise.all(instances.filter(({ work }) => work.tasks > 0).map((instance) => instance.stop()))
  }

  /**
   * Pauses the services that the shim keeps, because their requests pass through this process. Resolves when the requests in flight have
   * finished, or after a short time.
   */
  async prepareRestart(): Promise<void> {
    const { clock, visitors } = this.#needs
    this.#isRestarting = true
    const finished = this.#keptPools().flatMap(({ name, readyIds }) => {
      this.#stops.begin(name)
      return [this.#stops.drained(name), ...readyIds.map((id) => visitors?.idle(id))].map(async (each) => each)
    })
    const waited = new AbortController()
    await Promise.race([Promise.all(finished), delay(clock, HANDOVER_MS_MAX, waited.signal)]).finally(() =>
      waited.abort(),
    )
  }

  /** Stops all services, clients first, except those that the shim keeps for the next node process. */
  async end(): Promise<void> {
    this.#isStopping = true
    this.#needs.engine?.beginClosing()
    const kept = this.#keptPools()
    for (const pool of kept) pool.pages.close()
    await this.#order.end(this.#pools.all().filter((pool) => !kept.includes(pool)))
    // A stop signal may have arrived in the meantime.
    if (!this.#needs.shim?.isKeeping) await this.#order.end(kept)
    await this.#drivers.stop()
    this.#stops.stop()
  }

  #keptPools(): InstancePool[] {
    return this.#needs.shim?.isKeeping ? this.pools().filter(({ spec }) => outlivesNode(spec)) : []
  }

  /**
   * Recreates the pools as they were, before any plan is applied. The plan then updates, moves or removes them in the usual way, and
   * nothing takes a running service for a stopped one.
   */
  #adopt(): void {
    const survivors = survivorsOf(this.#needs.shim)
    this.#stops.inherit(survivors.flatMap(({ record }) => record.awaited ?? []))
    for (const [name, runs] of Map.groupBy(survivors, ({ record }) => record.spec.name)) {
      const isStopped = this.#stoppedNames.has(name)
      const { spec, current, outdated } = sortSurvivors(runs, isStopped)
      this.#factory.numberAfter(name, runs)
      const pool = this.#add(spec, 'deployed')
      if (isStopped) pool.holdBack()
      pool.adopt(current, outdated)
      const instances = current.filter(({ record }) => !record.exit).map(({ record }) => record.instance)
      if (instances.length > 0) this.#needs.log.child('Services').info('Adopted running service', { instances })
    }
  }

  /** Creates a pool for each folder that has no pool yet, in name order. Does not start the pools. */
  async #addFolders(): Promise<InstancePool[]> {
    const known = new Set(this.#pools.all().map(({ folder }) => folder))
    const fresh = (await this.#local.folders()).filter((folder) => !known.has(folder))
    return Promise.all(fresh.map((folder) => this.#addFolder(folder)))
  }

  async #addFolder(folder: string): Promise<InstancePool> {
    try {
      const pool = this.#add(await this.#local.specOf(folder), 'folder')
      if (this.#stoppedNames.has(pool.spec.manifest.name ?? pool.name)) pool.holdBack()
      return pool
    } catch (error) {
      // List the service anyway, with the reason why its manifest is unusable.
      const pool = this.#add(await this.#local.listedSpecOf(folder), 'folder')
      const reason = error instanceof Error ? error.message : String(error)
      this.#needs.log.child('Services').warning('Service cannot start', { instance: `${pool.name}#0`, reason })
      pool.refuse(reason)
      return pool
    }
  }

  #add(spec: ServiceSpec, origin: 'folder' | 'deployed'): InstancePool {
    const { clock, dispatch, files } = this.#needs
    const { outside } = this.#options
    const pool = new InstancePool(
      {
        clock,
        dispatch,
        stops: this.#stops,
        portGuard: this.#needs.portGuard,
        writes: this.#needs.writes,
        siteOf: (name) => this.#needs.siteOf?.(name),
        serving: (name) => this.#serving(name),
        createInstance: (...instance) => this.#factory.create(...instance),
        dataFolder: (onChange) =>
          outside && new DataFolder(files, dataDirectoryOf(outside.stateDirectory, spec.name), onChange),
        homeFolder: (onChange) =>
          outside &&
          new HomeFolder(
            clock,
            homeDirectoryOf(outside.stateDirectory, spec.name),
            async (mayMove) =>
              mayMove
                ? keepHome(outside.stateDirectory, spec.name, (await systemTools()).bwrap !== undefined)
                : hasKeptHome(outside.stateDirectory, spec.name),
            (entry) => {
              if (entry !== undefined)
                this.#needs.log.child(`Service.${spec.name}`).warning(homeFilesText(spec.name, entry))
              onChange()
            },
          ),
        claim: (claiming, desired) => this.#claim(claiming, desired),
        onChange: () => this.#changed(),
      },
      spec,
      { name: this.#pools.nameFor(spec), origin },
    )
    this.#pools.add(pool)
    this.#changed()
    return pool
  }

  /** Starts a pool. A failure appears only in the pool's state, so the other services still start. */
  async #startQuietly(pool: InstancePool): Promise<void> {
    if (pool.isStopped || pool.describe().status === 'error') return
    const settle = this.expect(pool.spec.manifest.name ?? pool.name)
    await pool.start().catch(() => {})
    settle()
  }

  #removePool(pool: InstancePool): Promise<void> {
    const { name } = pool
    const left = this.#order.end([pool]).finally(() => {
      if (this.#leaving.get(name) === left) this.#leaving.delete(name)
      this.#pools.delete(pool)
      this.#changed()
    })
    this.#leaving.set(name, left)
    return left
  }

  #claim(pool: InstancePool, name: string): void {
    this.#pools.claim(pool, name)
    if (!this.#stoppedNames.has(name)) return
    pool.holdBack()
    throw new RpcError('P2P_SERVICE_START_FAILED', 'stopped by a user')
  }

  /** @throws {RpcError} P2P_SERVICE_NOT_FOUND */
  #requirePool(name: string): InstancePool {
    const pool = this.#pools.get(name)
    if (pool) return pool
    if (this.#needs.isBuiltin(name)) {
      const message = `Service ${name} is built in and cannot be stopped or started`
      throw new RpcError('P2P_SERVICE_NOT_FOUND', message, { service: name })
    }
    const { nodeId } = this.#needs.identity
    throw new RpcError('P2P_SERVICE_NOT_FOUND', `No service ${name} on node ${nodeId}`, { service: name })
  }

  /** Rescans the service folders if the name is unknown. */
  async #requirePoolAfterRescan(name: string): Promise<InstancePool> {
    if (!this.#pools.get(name) && !this.#needs.isBuiltin(name)) await this.rescan()
    return this.#requirePool(name)
  }

  async #persistStopped(name: string, isStopped: boolean): Promise<void> {
    if (this.#stoppedNames.has(name) === isStopped) return
    if (isStopped) this.#stoppedNames.add(name)
    else this.#stoppedNames.delete(name)
    await this.#needs.stopped?.save([...this.#stoppedNames].sort())
  }

  #changed(): void {
    if (this.#isStopping) return
    this.#stops.update()
    this.#needs.onChange()
    this.#listeners.emit()
  }
}

/** Records the previous version's directory if the service has static files. */
function withPreviousFolder(spec: ServiceSpec, before: ServiceSpec): ServiceSpec {
  if (spec.manifest.web?.files === undefined) return spec
  return { ...spec, earlierFolder: spec.folder === before.folder ? before.earlierFolder : before.folder }
}

import { realpathSync } from 'node:fs'
import type { Duplex } from 'node:stream'
import type { ServiceKind } from '../../base/services/service-name.ts'
import { RpcError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import type { MethodDispatcher } from '../../service/calls/dispatch/method-dispatcher.ts'
import type { ContainerEngine } from '../containers/container-engine.ts'
import { type MountNeeds, mountBinds } from '../containers/container-mounts.ts'
import { ModuleLoader } from '../../service/definition/module-loader.ts'
import type { BuildProcess, ServiceSpec } from '../service-spec.ts'
import { transpiledSource } from '../../service/definition/transpile.ts'
import { confinementGap } from '../processes/confinement.ts'
import { imageOf } from './container.ts'
import { runInNewContainer } from './container-command.ts'
import { containerDriver } from './container-driver.ts'
import { type DriverNeeds, type DriverOptions, type OutsideOptions, serviceLogOf } from './driver-needs.ts'
import { ExecDriver } from './exec-driver.ts'
import { InlineDriver } from './inline-driver.ts'
import { LogBudget } from '../processes/output/log-budget.ts'
import { ProcessDriver } from './process-driver.ts'
import { PythonDriver } from './python/python-driver.ts'
import { PythonPackages } from './python/python-packages.ts'
import { MemoryWatch } from '../processes/memory-watch.ts'
import { ProcessTable } from '../processes/process-table.ts'
import type { ExecResult, ExecRequest, Driver, InstanceRun, RunSpec } from './instance-run.ts'
import { execCommand } from './exec-command.ts'
import { runScript } from './script-command.ts'
import { transpiledDirectoryOf } from '../processes/service-directories.ts'
import { systemTools } from '../processes/system-tools.ts'
import { ThreadDriver } from './thread-driver.ts'
import { TranspileCache } from './transpile-cache.ts'
import { RunUses, type UseListeners } from './use-addresses.ts'
import type { ProcessExit } from '../processes/exit-text.ts'
import { runBuildProcess } from './build-command.ts'

export interface DriversNeeds extends Omit<DriverNeeds, 'logBudget' | 'memory'> {
  random: Random
  dispatch: MethodDispatcher
  uses?: UseListeners | undefined
  engine?: ContainerEngine | undefined
}

export interface DriversOptions {
  sdkUrl: string
  callTimeoutMs: number
  /** Settings that are required to run services outside the node's main thread. If undefined, only `inline` services can run. */
  outside: OutsideOptions | undefined
}

/** One driver per kind of service, created when it is first needed. */
export class Drivers {
  readonly #needs: DriversNeeds & DriverNeeds
  readonly #options: DriversOptions
  readonly #loader: ModuleLoader
  readonly #instances = new Map<ServiceKind | 'python', Driver>()
  #python: { driver: PythonDriver; packages: PythonPackages } | undefined
  /** Number of commands that have been run in a service's environment so far. */
  #commands = 0
  readonly #warnedKinds = new Set<ServiceKind>()
  #outside: { options: DriverOptions; processes: ProcessTable; translations: TranspileCache } | undefined

  constructor(needs: DriversNeeds, options: DriversOptions) {
    this.#needs = { ...needs, logBudget: new LogBudget(needs.clock, needs.projects), memory: new MemoryWatch(needs) }
    this.#options = options
    this.#loader = new ModuleLoader({ sdkUrl: options.sdkUrl, translate: transpiledSource })
  }

  /** @throws {RpcError} P2P_SERVICE_LOAD_FAILED if this node cannot run services of that kind */
  of({ kind: own, name, manifest }: ServiceSpec): Driver {
    const kind = own === 'process' && manifest.pythonService ? 'python' : own
    const known = this.#instances.get(kind)
    if (known) return known
    const inner = withUses(kind === 'python' ? this.#pythonOf(name) : this.#make(kind, name), this.#needs)
    const driver: Driver = {
      start: (runSpec, events) => {
        this.#recordGrants(runSpec.spec)
        return inner.start(runSpec, events)
      },
    }
    this.#instances.set(kind, driver)
    if (kind !== 'inline' && kind !== 'container') void this.#warnOfGap(kind === 'python' ? 'exec' : kind)
    return driver
  }

  /**
   * Does the slow and fallible part of starting a container or a Python service, so that the old instances can keep running meanwhile.
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED, P2P_SERVICE_START_FAILED; the abort reason
   */
  async prepare(spec: ServiceSpec, signal: AbortSignal | undefined): Promise<void> {
    if (spec.manifest.pythonService) return void (await this.#pythonOf(spec.name).install(spec, signal))

    const needs = this.#containerNeeds(spec.name)
    await mountBinds(needs, spec)
    await needs.engine.images.ensure(imageOf(spec), signal)
    signal?.throwIfAborted()
  }

  /**
   * @param run a running instance; if it is a container, the command runs inside it
   * @see execCommand
   */
  async execCommand(runSpec: RunSpec, request: ExecRequest, run?: InstanceRun): Promise<ExecResult> {
    const { script } = request
    if (script && runSpec.spec.kind === 'container') {
      const message = `${runSpec.spec.name} is a container, which cannot run a script. Choose another service of its project`
      throw new RpcError('P2P_SERVICE_START_FAILED', message)
    }
    if (run?.container) return run.container.run(request)
    const { options, processes } = this.#outsideOf(runSpec.spec.name)
    this.#recordGrants(runSpec.spec)
    if (runSpec.spec.kind !== 'container') void this.#warnOfGap('exec')
    const pythonPath =
      runSpec.spec.manifest.pythonService &&
      (await this.#pythonOf(runSpec.spec.name).importPath(runSpec.spec, request.signal))
    const id = `${runSpec.id}.${++this.#commands}`
    const uses = new RunUses(this.#needs.uses, runSpec.spec, request.mask)
    const needs = { ...this.#needs, processes }
    const place = { order: { ...runSpec, uses, pythonPath }, id }
    const exit =
      runSpec.spec.kind === 'container'
        ? runInNewContainer(this.#containerNeeds(runSpec.spec.name), { ...runSpec, uses }, request)
        : script
          ? runScript(needs, options, place, { ...request, script })
          : execCommand(needs, options, place, request)
    return exit.finally(() => uses.release())
  }

  /** @see ServiceHost.openFiles */
  async openFiles(spec: ServiceSpec): Promise<Duplex> {
    const { stateDirectory } = this.#outsideOf(spec.name).options
    const onUnreadable = (reason: string): void => {
      const message = 'The node cannot read a file of "serve". Have the app make its uploads readable by all users'
      serviceLogOf(this.#needs, spec.name).write('ERROR', message, { reason })
    }

    // Its table of media types is large, and most nodes never need it.
    const { connectToVolumeFiles } = await import('./volume-files.ts')
    return connectToVolumeFiles({ stateDirectory, spec, onUnreadable })
  }

  async runBuildProcess(process: BuildProcess): Promise<ProcessExit> {
    const { options, processes } = this.#outsideOf('build')
    void this.#warnOfGap('exec')
    // No service has a name with a dot.
    const place = { stateDirectory: realpathSync(options.stateDirectory), instance: `p2p.build#${++this.#commands}` }
    return runBuildProcess(await processes.needs(), place, process)
  }

  async stop(): Promise<void> {
    this.#loader.close()
    await this.#python?.packages.stop()
    await this.#outside?.processes.stop()
  }

  #recordGrants(spec: ServiceSpec): void {
    const { read, write } = spec.permissions
    if (this.#options.outside && read.length + write.length > 0) this.#outsideOf(spec.name).processes.grants.add(spec)
  }

  #make(kind: ServiceKind, service: string): Driver {
    const { callTimeoutMs, outside } = this.#options
    if (kind === 'inline') {
      const needs = { ...this.#needs, loader: this.#loader }
      return new InlineDriver(needs, { callTimeoutMs, stateDirectory: outside?.stateDirectory })
    }
    const { options, processes, translations } = this.#outsideOf(service)
    const needs = { ...this.#needs, processes, translations }
    switch (kind) {
      case 'process':
        return new ProcessDriver(needs, options)
      case 'thread':
        return new ThreadDriver(needs, options)
      case 'exec':
        return new ExecDriver(needs, options)
      case 'container':
        return containerDriver(this.#containerNeeds(service))
    }
  }

  #pythonOf(service: string): PythonDriver {
    if (this.#python) return this.#python.driver

    const { options, processes, translations } = this.#outsideOf(service)
    const packages = new PythonPackages(
      {
        clock: this.#needs.clock,
        runBuildProcess: (process) => this.runBuildProcess(process),
        logOf: (name) => serviceLogOf(this.#needs, name),
      },
      options.stateDirectory,
    )
    const driver = new PythonDriver({ ...this.#needs, processes, translations, packages }, options)
    this.#python = { driver, packages }
    return driver
  }

  #containerNeeds(service: string): DriverNeeds & MountNeeds {
    const { engine } = this.#needs
    if (engine) return { ...this.#needs, engine, foreignPaths: this.#outsideOf(service).processes.foreignPaths }
    const message = `Cannot run service ${service}: this node has no container engine. Set container_engine in its configuration`
    throw new RpcError('P2P_SERVICE_LOAD_FAILED', message, { service })
  }

  #outsideOf(service: string) {
    if (this.#outside) return this.#outside
    const { sdkUrl, callTimeoutMs, outside } = this.#options
    if (!outside) {
      const message = `Cannot run service ${service}: this node supports only inline services`
      throw new RpcError('P2P_SERVICE_LOAD_FAILED', message, { service })
    }
    const options = { ...outside, sdkUrl, callTimeoutMs }
    const { files, log } = this.#needs
    this.#outside = {
      options,
      processes: new ProcessTable(this.#needs, outside.stateDirectory, outside.nodePaths),
      translations: new TranspileCache({ files, log }, transpiledDirectoryOf(outside.stateDirectory)),
    }
    return this.#outside
  }

  async #warnOfGap(kind: Exclude<ServiceKind, 'inline' | 'container'>): Promise<void> {
    const found = confinementGap(kind, await systemTools(), process.platform)
    if (found === undefined || this.#warnedKinds.has(kind)) return
    this.#warnedKinds.add(kind)
    this.#needs.log.warning(`Services of kind ${kind} are not sandboxed: ${found.gap}. To fix this, ${found.remedy}`)
  }
}

/** Gives each run of a driver its own {@link RunUses}, and releases them when the run ends. */
function withUses(driver: Driver, needs: DriversNeeds & DriverNeeds): Driver {
  return {
    start(runSpec, events) {
      const warn = (message: string): void => serviceLogOf(needs, runSpec.spec.name).note(message)
      const uses = new RunUses(needs.uses, runSpec.spec, runSpec.mask, warn)
      const ended: typeof events.ended = (end) => {
        uses.release()
        events.ended(end)
      }
      return driver.start({ ...runSpec, uses }, { ...events, ended })
    },
  }
}

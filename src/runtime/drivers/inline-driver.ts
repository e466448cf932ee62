import { basename } from 'node:path'
import { type Duplex, duplexPair } from 'node:stream'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Principal } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import { createServiceProxy } from '../../service/calls/create-proxy.ts'
import type { ServiceMetricsSnapshot } from '../../service/definition/descriptor.ts'
import { InlineEvents } from '../../service/events/inline-events.ts'
import type { MethodDispatcher } from '../../service/calls/dispatch/method-dispatcher.ts'
import type { Reply } from '../../rpc/index.ts'
import type { LocalMethod } from '../../service/calls/dispatch/local-method.ts'
import { messageWithLocation, type ModuleLoader, locationOf } from '../../service/definition/module-loader.ts'
import type { MethodCall } from '../../service/sdk/method.ts'
import { isWholeSite, siteOf } from '../../service/definition/site.ts'
import { sourceOfModule, sourceOfSite } from '../../service/definition/loaded-service.ts'
import { ServiceLifecycle } from '../../service/service-lifecycle.ts'
import { syntaxErrorOf } from '../../service/definition/transpile.ts'
import { InstanceTasks } from '../../service/tasks/instance-tasks.ts'
import { webOpener } from '../../service/web/open-web.ts'
import { withinLimit } from '../../service/within-limit.ts'
import type { DriverNeeds } from './driver-needs.ts'
import type { Settings } from '../../service/child/child-message.ts'
import { defaultVariables } from './service-variables.ts'
import { findMain } from './main-file.ts'
import type { Driver, RunEvents, RunSpec, InstanceRun } from './instance-run.ts'
import type { RunExit } from '../supervision/run-exit.ts'
import { dataDirectoryOf } from '../processes/service-directories.ts'

export interface InlineDriverNeeds extends DriverNeeds {
  random: Random
  loader: ModuleLoader
  dispatch: MethodDispatcher
}

export interface InlineDriverOptions {
  callTimeoutMs: number
  /** Undefined if the node stores nothing on disk. */
  stateDirectory: string | undefined
}

/** Runs a service in the node's main thread. Calls cost almost nothing, but a crash takes down the node. */
export class InlineDriver implements Driver {
  readonly #needs: InlineDriverNeeds
  readonly #options: InlineDriverOptions

  constructor(needs: InlineDriverNeeds, options: InlineDriverOptions) {
    this.#needs = needs
    this.#options = options
  }

  start(runSpec: RunSpec, events: RunEvents): InstanceRun {
    return new InlineRun(this.#needs, this.#options, runSpec, events)
  }
}

class InlineRun implements InstanceRun {
  readonly #needs: InlineDriverNeeds
  readonly #options: InlineDriverOptions
  readonly #runSpec: RunSpec
  readonly #events: RunEvents
  readonly #stopping = new AbortController()
  readonly #ended = Promise.withResolvers<void>()
  #instance: ServiceLifecycle | undefined
  #methods: readonly LocalMethod[] = []

  tasks: InstanceTasks | undefined
  readonly pid = undefined
  readonly ports = {}
  /** Always 0, because callers invoke the methods directly. */
  readonly callsInFlight = 0
  readonly isComputing = false

  constructor(needs: InlineDriverNeeds, options: InlineDriverOptions, runSpec: RunSpec, events: RunEvents) {
    this.#needs = needs
    this.#options = options
    this.#runSpec = runSpec
    this.#events = events
    void this.#run()
  }

  forward(method: string, params: unknown, call: MethodCall, reply: Reply): void {
    const found = this.#methods.find(({ name }) => name === method)
    if (!found?.invoke)
      throw new RpcError('P2P_RPC_METHOD_NOT_FOUND', `${this.#runSpec.id} has no method ${method}`, { method })
    Promise.try(found.invoke, params, call).then(
      (value) => reply.resolve(value),
      (error: unknown) => reply.reject(error),
    )
  }

  openWeb(): Duplex {
    const web = this.#instance?.web
    if (!web) throw new RpcError('P2P_RPC_NO_INSTANCE', `${this.#runSpec.id} is not running`)
    const [own, other] = duplexPair()
    web.accept(other)
    return own
  }

  async idle(): Promise<void> {
    const tasks = this.tasks?.finish()
    await this.#needs.visitors?.idle(this.#runSpec.id)
    await Promise.all([this.#needs.dispatch.drain(this.#methods, this.#runSpec.stopTimeoutMs), tasks])
  }

  async ping(): Promise<void> {}

  async reconfigure(settings: Settings): Promise<void> {
    await this.#instance?.reconfigure(settings)
  }

  metrics(): ServiceMetricsSnapshot | undefined {
    return this.#instance?.snapshot()
  }

  async usage(): Promise<undefined> {}

  end(): void {
    this.#stopping.abort(new RpcError('P2P_RPC_CANCELLED', 'the service is stopping'))
    void this.#instance?.stop().then(() => this.#ended.resolve())
  }

  /** Code in the node's own thread cannot be killed, so `stopTimeoutMs` only limits how long the node waits for it. */
  kill(): void {
    this.end()
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    let end: RunExit
    try {
      end = await this.#runUntilExit()
    } catch (error) {
      end = await this.#endOf(error)
    }
    this.#events.ended(end)
  }

  async #runUntilExit(): Promise<RunExit> {
    const { clock, files, loader, log } = this.#needs
    const { spec, mask, startTimeoutMs, stopTimeoutMs } = this.#runSpec
    const { signal } = this.#stopping
    const main = isWholeSite(spec.manifest) ? undefined : await findMain(files, spec.folder)
    if (main === undefined && spec.manifest.web?.files === undefined) {
      throw new RpcError('P2P_SERVICE_LOAD_FAILED', `No main.ts or main.js found in ${spec.folder}`)
    }

    // The service shares the node's variables, and a value that the node was started with stays.
    for (const [name, value] of Object.entries(defaultVariables(spec))) process.env[name] ??= value

    const limit = { limitMs: startTimeoutMs, what: 'loading', setting: 'startTimeoutMs', signal }
    const source =
      main === undefined
        ? sourceOfSite(spec.manifest, basename(spec.folder))
        : sourceOfModule(
            await withinLimit(clock, limit, () => loader.load(main, spec.folder)),
            spec.manifest,
            basename(spec.folder),
          )
    this.#events.loaded(source.name)
    const instance = new ServiceLifecycle(
      {
        clock,
        random: this.#needs.random,
        log: mask?.logger(log) ?? log,
        dispatch: {
          add: (methods) => (this.#methods = [...methods].map((method) => ({ ...method, mask }))),
          // The service pool publishes and removes the methods, and drains in-flight calls.
          remove: () => {},
          drain: async () => {},
        },
        createProxy: (name, runtime) => this.#createProxy(name, runtime),
        createEvents: (name) => new InlineEvents(this.#needs.events, this.#needs.random, name, mask),
        onChange: () => this.#reportHealth(),
        openWeb: webOpener(this.#needs.random, siteOf(spec.manifest, spec.folder, spec.earlierFolder)),
      },
      source.name,
      {
        nodeId: this.#needs.identity.nodeId,
        isBuiltin: false,
        folder: spec.folder,
        startTimeoutMs,
        stopTimeoutMs,
        config: spec.config,
        secrets: spec.secrets,
        dataDirectory: await this.#dataDirectory(),
      },
    )
    this.#instance = instance
    this.tasks = new InstanceTasks({ clock, host: instance.tasks, mask })
    if (signal.aborted) throw signal.reason
    await instance.start(source)
    if (instance.failure !== undefined) throw instance.failure
    if (instance.status !== 'running') return { cause: 'done', reason: 'stopped while starting' }
    const { version, description, methods } = instance.describe()
    const isWeb = instance.web !== undefined
    this.#events.ready({ version, description, methods, isWeb, direct: this.#methods })
    await this.#ended.promise
    return { cause: 'done', reason: 'stopped' }
  }

  async #endOf(error: unknown): Promise<RunExit> {
    const { folder } = this.#runSpec.spec
    const isUnplaced = error instanceof SyntaxError && locationOf(error, folder) === undefined
    const main = isUnplaced ? await findMain(this.#needs.files, folder) : undefined
    const found = (main !== undefined ? await syntaxErrorOf(main) : undefined) ?? error
    const wasLoaded = this.#instance !== undefined
    const isFatal =
      error instanceof RpcError
        ? error.code === 'P2P_SERVICE_LOAD_FAILED'
        : !wasLoaded && !this.#stopping.signal.aborted
    return { cause: isFatal ? 'fatal' : 'fault', reason: messageWithLocation(found, folder) || messageOf(error) }
  }

  async #dataDirectory(): Promise<string> {
    const { stateDirectory } = this.#options
    if (stateDirectory === undefined) return ''
    const directory = dataDirectoryOf(stateDirectory, this.#runSpec.spec.name)
    await this.#needs.files.makeDirectory(directory)
    return directory
  }

  #createProxy(service: string, runtime: Parameters<typeof createServiceProxy>[2]) {
    const { clock, random, caller, identity } = this.#needs
    const { nodeId, role } = identity
    const principal: Principal = { kind: 'node', nodeId, role, service }
    const { callTimeoutMs } = this.#options
    return createServiceProxy({ clock, random, caller, callTimeoutMs, isInline: true }, principal, runtime)
  }

  #reportHealth(): void {
    const { status, health, healthReason } = this.#instance?.describe() ?? {}
    if (status === 'running' && health) this.#events.health(health, healthReason)
  }
}

import { isDeepStrictEqual } from 'node:util'
import { assert } from '../base/assert.ts'
import { cutReason } from '../base/text/cut-text.ts'
import { messageOf, RpcError } from '../base/errors.ts'
import type { Logger } from '../base/logging/log.ts'
import type { ServiceRecord } from '../base/cluster/member.ts'
import type { Random } from '../base/random.ts'
import type { Clock } from '../base/time.ts'
import { checkConfig, configIssues } from './definition/config-check.ts'
import type { MethodMetrics, ServiceContract, ServiceDescription, ServiceStatus } from './definition/descriptor.ts'
import { prepareToDescribe } from './definition/describe-schema.ts'
import type { Settings } from './child/child-message.ts'
import { formatMethodName } from '../rpc/index.ts'
import { withEventServices } from './calls/bound-service.ts'
import { withTransactions } from './events/publish-in-transaction.ts'
import { callContext } from './calls/call-context.ts'
import type { MethodDispatcher } from './calls/dispatch/method-dispatcher.ts'
import type { LocalMethod } from './calls/dispatch/local-method.ts'
import { checkFormerNames, namesOf } from './definition/former-names.ts'
import { describeMethod } from './definition/method-descriptor.ts'
import { ResultsEpoch } from './calls/dispatch/result-cache.ts'
import { MethodStats } from './calls/dispatch/method-stats.ts'
import { messageWithLocation } from './definition/module-loader.ts'
import { parameterNames } from './definition/schema-check.ts'
import type { ConfigSchema } from './sdk/define-config.ts'
import type { MethodOptions } from './sdk/method.ts'
import type { Schema } from './sdk/schema.ts'
import type { LifecycleEvents } from './events/lifecycle-events.ts'
import { createServiceMetrics, type ServiceMetrics } from './sdk/service-metrics.ts'
import type { ServiceProxy } from './sdk/service-proxy.ts'
import type { ServiceRuntime, SettingsChange } from './sdk/service-runtime.ts'
import type { LoadedMethod, LoadedService, ServiceSource } from './definition/loaded-service.ts'
import { createTaskClient } from './calls/task-client.ts'
import { TaskHost, type TaskHostNeeds } from './tasks/task-host.ts'
import type { OpenWeb } from './web/open-web.ts'
import type { WebServer } from './web/web-server.ts'
import { withinLimit } from './within-limit.ts'

// Limits for data in the node record, which is sent to every other node.
const METHODS_MAX = 128
const RECORD_DESCRIPTION_LENGTH_MAX = 200
const VERSION_LENGTH_MAX = 64
const DESCRIPTION_LENGTH_MAX = 1_000

export interface InstanceNeeds extends Pick<TaskHostNeeds, 'whenOvertaken'> {
  clock: Clock
  random: Random
  log: Logger
  dispatch: Pick<MethodDispatcher, 'add' | 'remove' | 'drain'>
  createProxy(serviceName: string, runtime: () => ServiceRuntime): ServiceProxy
  /** The returned object is closed when the service stops receiving calls. */
  createEvents(serviceName: string): LifecycleEvents
  onChange(): void
  /** Absent if no HTTP requests are routed to services. */
  openWeb?: OpenWeb
  /** Called when the service's cached results are stale. Absent if this instance invalidates the cached results itself. */
  onInvalidateCache?(): void
}

export interface InstanceOptions {
  nodeId: string
  isBuiltin: boolean
  /** Directory with the service's files; undefined for a built-in service. */
  folder: string | undefined
  /** Time limit for `initialize`. */
  startTimeoutMs: number
  /** Time limit that applies separately to draining in-flight calls and to `cleanup`. */
  stopTimeoutMs: number
  /** Settings of the service; absent for a built-in one. */
  config?: Readonly<Record<string, unknown>>
  secrets?: Readonly<Record<string, string>>
  dataDirectory?: string
}

/** Manages one service from `initialize` to `cleanup`. The service's errors are reflected in its status. */
export class ServiceLifecycle {
  readonly name: string
  readonly tasks: TaskHost
  readonly #needs: InstanceNeeds
  readonly #options: InstanceOptions
  readonly #metrics: ServiceMetrics
  readonly #results: ResultsEpoch
  readonly #stopping = new AbortController()
  readonly #events: LifecycleEvents
  readonly #runtime: ServiceRuntime
  #settings: Settings
  #configSchema: ConfigSchema | undefined
  #started: Promise<void> | undefined
  #stopped: Promise<void> | undefined
  #body: LoadedService | undefined
  #methods: readonly LocalMethod[] = []
  #status: ServiceStatus = 'initializing'
  #web: WebServer | undefined
  #failure: { error: unknown; text: string } | undefined
  #health: 'healthy' | 'failing' = 'healthy'
  #healthReason: string | undefined
  #startedAtMs: number | undefined
  #startedMs = 0

  constructor(needs: InstanceNeeds, name: string, options: InstanceOptions) {
    this.name = name
    this.#needs = needs
    this.#options = options
    this.#metrics = createServiceMetrics(
      () => needs.clock.nowMs(),
      (metric) => this.#runtime.logger.warning('Dropped metric value that is not a number', { metric }),
    )
    this.#results = new ResultsEpoch(needs.clock)
    this.#events = needs.createEvents(name)
    const find = (method: string): LocalMethod | undefined =>
      this.#methods.find((each) => each.name === method) ??
      this.#methods.find(({ descriptor }) =>
        namesOf(descriptor).some((each) => formatMethodName(name, each) === method),
      )
    this.tasks = new TaskHost({ ...needs, find }, options.nodeId)
    this.#settings = { config: options.config ?? {}, secrets: options.secrets ?? {} }
    const settings = (): Settings => this.#settings
    this.#runtime = {
      name,
      logger: needs.log.child(`Service.${name}`),
      proxy: needs.createProxy(name, () => this.#runtime),
      events: withEventServices(
        withTransactions(this.#events, () => this.#runtime),
        () => this.#runtime,
      ),
      tasks: createTaskClient(() => this.#runtime.proxy),
      metrics: this.#metrics,
      get config() {
        return settings().config
      },
      get secrets() {
        return settings().secrets
      },
      dataDirectory: options.dataDirectory ?? '',
      signal: this.#stopping.signal,
      reportHealth: (health, reason) => this.#reportHealth(health, reason),
      forgetResults: () => this.#invalidateCache(),
    }
  }

  get status(): ServiceStatus {
    return this.#status
  }

  /** The error that prevented the service from starting, if any. */
  get failure(): unknown {
    return this.#failure?.error
  }

  /** The service's HTTP server; undefined if the service is not running or has none. */
  get web(): WebServer | undefined {
    return this.#status === 'running' ? this.#web : undefined
  }

  /** Starts the service. Resolves when it is running, has failed or has been stopped. */
  start(source: ServiceSource): Promise<void> {
    assert(!this.#started, `service ${this.name} must be started only once`)
    this.#started = outsideCalls(() => this.#start(source))
    return this.#started
  }

  /** Sets the status to `error`, with the file and line of the failure if they are known. */
  fail(error: unknown): void {
    const text = messageWithLocation(error, this.#options.folder)
    this.#failure = { error, text }
    this.#needs.log.error('Failed to start service', { service: this.name, reason: text, error })
    this.#transitionTo('error')
  }

  /**
   * Describes a service without starting it. Only its constructor runs.
   * @throws any error from the constructor, or {RpcError} P2P_SERVICE_LOAD_FAILED
   */
  async contractOf(source: ServiceSource): Promise<ServiceContract> {
    const issues = configIssues(source.config, this.#settings.config)
    const { methods } = source.create(this.#runtime, this.#runtime.proxy)
    checkMethodCount(methods.length)
    checkFormerNames(this.name, methods)
    await prepareToDescribe(methods.flatMap(schemasOf))
    return {
      methods: methods.map(({ name, options }) => describeMethod(this.name, name, options)),
      ...(source.config && { configIssues: issues }),
    }
  }

  /**
   * Replaces the settings and notifies the service.
   * @throws any error from the service, which then keeps its old settings
   */
  async reconfigure(settings: Settings): Promise<void> {
    const before = this.#settings
    const change = changeOf(before, settings)
    if (change.config.length + change.secrets.length === 0) return
    checkConfig(this.#configSchema, settings.config)
    this.#settings = settings
    this.#results.renew()
    try {
      const limit = {
        limitMs: this.#options.startTimeoutMs,
        what: 'reconfigure',
        setting: 'startTimeoutMs',
        signal: this.#stopping.signal,
      }
      await withinLimit(this.#needs.clock, limit, () => outsideCalls(() => this.#body?.reconfigure(change)))
    } catch (error) {
      this.#settings = before
      throw error
    }
  }

  /** Rejects new calls, drains in-flight calls, then cleans up. Idempotent. */
  stop(): Promise<void> {
    return (this.#stopped ??= this.#stop())
  }

  async #stop(): Promise<void> {
    if (this.#status === 'running') {
      this.#transitionTo('stopping')
      this.#needs.dispatch.remove(this.#methods)
      await this.#needs.dispatch.drain(this.#methods, this.#options.stopTimeoutMs)
      await this.#cleanUp()
      this.#transitionTo('stopped')
    } else {
      this.#stopping.abort(stoppingReason(this.name))
      await this.#started
    }
  }

  describe(): ServiceDescription {
    const info = this.#body?.info()
    return {
      name: this.name,
      version: (info?.version ?? '').slice(0, VERSION_LENGTH_MAX),
      description: (info?.description ?? '').slice(0, DESCRIPTION_LENGTH_MAX),
      status: this.#status,
      ...(this.#failure && { failure: this.#failure.text }),
      ...(this.#status === 'running' && { health: this.#health }),
      ...(this.#healthReason !== undefined && { healthReason: this.#healthReason }),
      isBuiltin: this.#options.isBuiltin,
      methods: this.#methods.map(({ descriptor }) => descriptor),
      startedAtMs: this.#startedAtMs,
    }
  }

  /**
   * Returns the service's entry in the node's gossip record. The entry lists only public methods, because other nodes cannot call private
   * methods.
   */
  record(): ServiceRecord {
    const { name, version, description, methods } = this.describe()
    const names = methods.filter(({ isPublic }) => isPublic).map((method) => method.name)
    return {
      name,
      version,
      description: description.slice(0, RECORD_DESCRIPTION_LENGTH_MAX),
      health: this.#recordHealth(),
      methods: names,
    }
  }

  methodMetrics(): MethodMetrics[] {
    return this.#methods.map(({ stats, descriptor }) => stats.metrics(descriptor.service, descriptor.name))
  }

  snapshot(): ReturnType<ServiceMetrics['snapshot']> {
    return this.#body?.remote?.metrics() ?? this.#metrics.snapshot()
  }

  /** Resolves when a service in another process responds. Undefined for code that runs here. */
  poll(): Promise<void> | undefined {
    return this.#body?.remote?.poll()
  }

  /** Metrics that a running service records itself. */
  metrics(): ReturnType<ServiceMetrics['snapshot']> | undefined {
    return this.#status === 'running' ? this.snapshot() : undefined
  }

  #recordHealth(): ServiceRecord['health'] {
    switch (this.#status) {
      case 'initializing':
        return 'starting'
      case 'running':
        return this.#health
      case 'error':
        return 'failing'
      case 'stopping':
      case 'stopped':
        return 'stopping'
    }
  }

  async #start(source: ServiceSource): Promise<void> {
    const { signal } = this.#stopping
    try {
      signal.throwIfAborted()
      this.#configSchema = source.config
      checkConfig(source.config, this.#settings.config)
      const body = source.create(this.#runtime, this.#runtime.proxy)
      this.#body = body
      checkMethodCount(body.methods.length)
      checkFormerNames(this.name, body.methods)
      await prepareToDescribe(body.methods.flatMap(schemasOf))
      const limit = { limitMs: this.#options.startTimeoutMs, what: 'initialize', setting: 'startTimeoutMs', signal }
      await withinLimit(this.#needs.clock, limit, () => body.initialize())
      const webLimit = { ...limit, what: 'serve' }
      this.#web = await withinLimit(this.#needs.clock, webLimit, () => this.#needs.openWeb?.(this.#runtime, body.web))
      this.#subscribe(body.methods)
      signal.throwIfAborted()
    } catch (error) {
      if (signal.aborted) this.#transitionTo('stopped')
      else this.fail(error)
      await this.#cleanUp()
      return
    }
    this.#methods = this.#localMethods(this.#body)
    this.#startedAtMs = this.#needs.clock.wallMs()
    this.#startedMs = this.#needs.clock.nowMs()
    this.#needs.dispatch.add(this.#methods)
    this.#transitionTo('running')
  }

  /** Subscribes to the topics in each method's `on` option. Each event is queued as a task, unless its publisher has done that. */
  #subscribe(methods: readonly LoadedMethod[]): void {
    const { proxy } = this.#runtime
    for (const { name, options } of methods) {
      const queue = async (data: object | null): Promise<void> => {
        await proxy[this.name].later[name](data ?? {})
      }
      const subscription = { method: name, formerNames: options.formerNames }
      for (const topic of [options.on ?? []].flat()) this.#events.subscribe(topic, queue, subscription)
    }
  }

  #transitionTo(status: ServiceStatus): void {
    this.#status = status
    this.#needs.onChange()
  }

  /** The arguments are untyped because a service may pass any value, such as an Error as the reason. */
  #reportHealth(provided: unknown, why?: unknown): void {
    const health = provided === 'healthy' ? provided : 'failing'
    const reason = health === 'healthy' || why === undefined ? undefined : cutReason(messageOf(why))
    if (health === this.#health && reason === this.#healthReason) return
    this.#health = health
    this.#healthReason = reason
    this.#needs.onChange()
  }

  #invalidateCache(): void {
    this.#results.renew()
    this.#needs.onInvalidateCache?.()
  }

  async #cleanUp(): Promise<void> {
    this.#events.close()
    this.tasks.stop(stoppingReason(this.name))
    this.#stopping.abort(stoppingReason(this.name))
    const body = this.#body
    if (!body) return
    try {
      const limit = { limitMs: this.#options.stopTimeoutMs, what: 'cleanup', setting: 'stopTimeoutMs' }
      await withinLimit(this.#needs.clock, limit, () => outsideCalls(() => body.cleanup()))
    } catch (error) {
      this.#needs.log.warning('Service cleanup failed', { service: this.name, reason: messageOf(error), error })
    }
    // Close last, because `cleanup` may still send messages to WebSocket clients.
    this.#web?.close()
  }

  #localMethods(body: LoadedService): LocalMethod[] {
    // A Python service may override these.
    const standard = this.#standardMethods().filter(({ name }) => !body.methods.some((own) => own.name === name))
    return [...body.methods, ...standard].map((method) => this.#localMethod(method))
  }

  #localMethod({ name, options, invoke }: LoadedMethod): LocalMethod {
    const descriptor = describeMethod(this.name, name, options)
    return {
      name: formatMethodName(this.name, name),
      descriptor,
      results: this.#results,
      runtime: this.#runtime,
      isBuiltin: this.#options.isBuiltin,
      params: options.params,
      result: options.result,
      item: options.item,
      parameterNames: parameterNames(descriptor.params),
      stats: new MethodStats(),
      invoke,
    }
  }

  #standardMethods(): LoadedMethod[] {
    const provided = (description: string): MethodOptions => ({ description, public: true, requiredRole: 'viewer' })
    return [
      { name: 'ping', options: provided('Checks that the service is running'), invoke: () => this.#ping() },
      {
        name: 'get_service_info',
        options: provided("Returns the service's version, methods, health and metrics"),
        invoke: () => this.poll()?.then(() => this.#info()) ?? this.#info(),
      },
    ]
  }

  #uptimeSeconds(): number {
    return (this.#needs.clock.nowMs() - this.#startedMs) / 1_000
  }

  #timestamp(): string {
    return new Date(this.#needs.clock.wallMs()).toISOString()
  }

  #ping(): object {
    return {
      status: 'alive',
      service: this.name,
      uptime: this.#uptimeSeconds(),
      timestamp: this.#timestamp(),
      heartbeat: true,
    }
  }

  #info(): object {
    const { name, status, version, description, methods } = this.describe()
    const calls = this.methodMetrics()
    const sum = (pick: (metrics: MethodMetrics) => number): number => calls.reduce((total, m) => total + pick(m), 0)
    const snapshot = this.snapshot()
    return {
      name,
      status,
      version,
      description,
      exposed_methods: methods.filter(({ isPublic }) => isPublic).map((method) => method.name),
      metadata: this.#body?.info().metadata ?? {},
      uptime: this.#uptimeSeconds(),
      health_report: {
        service_name: name,
        status: this.#health,
        reason: this.#healthReason ?? null,
        uptime_seconds: this.#uptimeSeconds(),
        error_count: sum(({ errors }) => errors),
        timestamp: this.#timestamp(),
      },
      metrics_summary: {
        calls: sum((m) => m.calls),
        errors: sum(({ errors }) => errors),
        in_flight: sum(({ inFlight }) => inFlight),
      },
      ...snapshot,
    }
  }
}

/** A hook of an `inline` service would otherwise run as part of the call that starts or stops the service, and act for that call's user. */
function outsideCalls<Result>(hook: () => Result): Result {
  return callContext.run(undefined, hook)
}

function schemasOf({ options: { params, result, item } }: LoadedMethod): (Schema | undefined)[] {
  return [params, result, item]
}

function changeOf(before: Settings, after: Settings): SettingsChange {
  return { config: differences(before.config, after.config), secrets: differences(before.secrets, after.secrets) }
}

/** Returns the keys whose values differ. */
function differences(before: Readonly<Record<string, unknown>>, after: Readonly<Record<string, unknown>>): string[] {
  const names = new Set([...Object.keys(before), ...Object.keys(after)])
  return [...names].filter((name) => !isDeepStrictEqual(before[name], after[name])).sort()
}

function checkMethodCount(count: number): void {
  if (count <= METHODS_MAX) return
  throw new RpcError(
    'P2P_SERVICE_LOAD_FAILED',
    `too many methods (${count}; the limit is ${METHODS_MAX}). Split the service into several smaller services`,
  )
}

function stoppingReason(service: string): RpcError {
  return new RpcError('P2P_RPC_CANCELLED', `Service ${service} is stopping`, { service })
}

import type { UseListeners } from './drivers/use-addresses.ts'
import { Listeners } from '../base/async/listeners.ts'
import type { ServiceKind } from '../base/services/service-name.ts'
import { assert } from '../base/assert.ts'
import type { AuditTrail } from '../base/logging/audit.ts'
import type { SpanListener } from '../service/calls/call-span.ts'
import type { Component } from '../base/component.ts'
import type { Files } from '../base/files.ts'
import type { NodeId, NodeIdentity } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import type { ServiceRecord } from '../base/cluster/member.ts'
import type { Peers } from '../base/cluster/peer.ts'
import type { Random } from '../base/random.ts'
import type { Clock } from '../base/time.ts'
import { INDISPENSABLE } from '../network/index.ts'
import type { ShimClient } from './shim/shim-client.ts'
import type { ContainerEngine } from './containers/container-engine.ts'
import { createServiceProxy } from '../service/calls/create-proxy.ts'
import type {
  Caller,
  MethodMetrics,
  RpcResult,
  RpcEndpoint,
  RpcRequest,
  ServiceDescription,
  ServiceDirectory,
  ServiceMetricsSnapshot,
  ServiceMetricsSource,
} from '../service/definition/descriptor.ts'
import { namesOf } from '../service/definition/former-names.ts'
import { type EventCounts, EventHub, type EventHubNeeds } from '../service/events/event-hub.ts'
import { InlineEvents } from '../service/events/inline-events.ts'
import type { OutsideOptions, WebClients } from './drivers/driver-needs.ts'
import { ExpectedServices } from '../service/calls/routing/expected-services.ts'
import { NodeServiceHost, type StoppedServices } from './host/node-service-host.ts'
import { InstancePool } from './host/instance-pool.ts'
import { formatMethodName, PeerRpc, type ReceivedCall, type Reply, type ServedCall } from '../rpc/index.ts'
import { MethodDispatcher } from '../service/calls/dispatch/method-dispatcher.ts'
import type { ResultCache } from '../service/calls/dispatch/result-cache.ts'
import { type DiallableMembership, Router } from '../service/calls/routing/router.ts'
import { ScopedCaller } from '../service/calls/scopes/scoped-caller.ts'
import { ServiceScopes } from '../service/calls/scopes/service-scopes.ts'
import { isPublicIn } from '../service/calls/dispatch/access.ts'
import { type EventMethod, publicScope } from '../base/services/scope.ts'
import { handleRpcBody } from '../service/calls/rpc-endpoint.ts'
import type { ServiceDefinition } from '../service/sdk/define-service.ts'
import { type ServiceSource, sourceOfDefinition } from '../service/definition/loaded-service.ts'
import { ServiceLifecycle } from '../service/service-lifecycle.ts'
import { InstanceTasks } from '../service/tasks/instance-tasks.ts'
import type { TaskTargets } from '../service/tasks/task-targets.ts'
import type { ServiceHost } from './service-spec.ts'
import type { CheckedSite } from '../base/services/pages.ts'
import type { KnownProjects } from '../base/services/project-index.ts'
import type { PortGuard } from './ports/port-guard.ts'
import type { WriteWatch } from './writes/write-watch.ts'

const CALL_TIMEOUT_MS = 45_000
const PROCESS_START_MS = 10_000
const START_TIMEOUT_MS = 30_000
const STOP_TIMEOUT_MS = 5_000
/** Maximum number of nodes whose calls are counted. This equals the maximum number of cluster members. */
const CALLING_NODES_MAX = 4_096

export interface ServiceManagerNeeds {
  clock: Clock
  random: Random
  log: Logger
  files: Files
  membership: DiallableMembership
  peers: Peers
  /** Cache for methods with `cacheTtlMs`. If absent, results are not cached. */
  cache?: ResultCache
  /** If absent, privileged calls are not recorded. */
  audit?: AuditTrail
  /** Receives a span for every local or outgoing call. */
  spans?: SpanListener
  /** Persists which services a user stopped. If absent, stopped services run again when the node restarts. */
  stopped?: StoppedServices
  /** Absent if no HTTP requests are routed to services. */
  visitors?: WebClients
  /** Returns the hosts that are routed to a service, for its HTTP health check and the check of its pages. */
  siteOf?: (service: string) => CheckedSite | undefined
  /** If absent, services with `uses` cannot start. */
  uses?: UseListeners
  /** If absent, containers cannot start. */
  engine?: ContainerEngine | undefined
  writes?: WriteWatch | undefined
  /** If absent, the ports of programs are left as they are. */
  portGuard?: PortGuard | undefined
  /** If absent, all services stop with the node process. */
  shim?: ShimClient | undefined
  /** Projects get equal shares of the log. */
  projects?: KnownProjects
  /** If absent, no event is stored as a task by its publisher. */
  queueEvent?: EventHubNeeds['queueEvent']
}

export interface ServiceManagerOptions {
  identity: NodeIdentity
  /** Directory with one subdirectory per service; it need not exist. If undefined, no service folders are loaded. */
  servicesDirectory?: string
  /** URL of the module that services import as `p2p-core/service`. */
  sdkUrl: string
  /** Default timeout for calls made by services. Default: 45,000. */
  callTimeoutMs?: number
  /** Time limit that applies separately to loading the module and to `initialize`. The manifest can override it. Default: 30,000. */
  startTimeoutMs?: number
  /** Time limit that applies separately to draining in-flight calls and to `cleanup`. The manifest can override it. Default: 5,000. */
  stopTimeoutMs?: number
  /** Time limit for a process to launch, with headroom for busy machines. Default: 10,000. */
  processStartMs?: number
  /** Kind for services whose manifest sets none. Default: `process`. */
  kindDefault?: ServiceKind
  /** Required to run services outside the node's main thread. Without it, only `inline` services can run. */
  outside?: OutsideOptions
}

/**
 * Manages this node's services, and routes calls to local and remote services. Built-in services run in the node's thread, and all other
 * services run as their manifests specify. `start` resolves once the built-in services are running and the service folders have been found; the
 * services in those folders then start concurrently. A service that fails is listed with its error and does not affect other services.
 */
export class ServiceManager implements ServiceDirectory, Caller, RpcEndpoint, ServiceMetricsSource, Component {
  readonly name = 'service'
  readonly scopes = new ServiceScopes()
  readonly #needs: ServiceManagerNeeds
  readonly #options: ServiceManagerOptions
  readonly #dispatch: MethodDispatcher
  readonly #remote: PeerRpc
  readonly #router: Router
  readonly #scoped: ScopedCaller
  readonly #events: EventHub
  readonly #host: NodeServiceHost
  readonly #expected: ExpectedServices
  readonly #sources = new Map<string, ServiceSource>()
  /** Built-in services that have been replaced or removed and are finishing their calls. */
  readonly #retiring = new Set<Promise<void>>()
  /** While this is above zero, changes are not announced, so that other nodes never see a replaced service as unavailable. */
  #replacements = 0
  readonly #builtins = new Map<string, ServiceLifecycle>()
  readonly #builtinTasks = new WeakMap<ServiceLifecycle, InstanceTasks>()
  readonly #listeners = new Listeners()
  readonly #callsByNode = new Map<NodeId, number>()
  #hasStarted = false
  #unsubscribe: (() => void) | undefined
  #settled: () => Promise<void> = async () => {}
  #stopping: Promise<void> | undefined

  constructor(needs: ServiceManagerNeeds, options: ServiceManagerOptions) {
    const { clock, random, log, files, cache, peers, membership, stopped, visitors } = needs
    this.#needs = needs
    this.#options = options
    const { audit, spans, queueEvent } = needs
    const { scopes } = this
    this.#dispatch = new MethodDispatcher({ clock, random, log, cache, audit, spans, scopes }, options.identity.nodeId)
    this.#remote = new PeerRpc({
      clock,
      log,
      peers,
      serve: (method, params, origin, reply) =>
        this.#events.serve(method, params, origin, reply) ?? this.#startLocal(method, params, origin, reply),
    })
    const eventNeeds = { clock, random, log, membership, peers, remote: this.#remote, onChange: () => this.#changed() }
    const onQueue = (publisher: string, methods: readonly string[]): void =>
      this.#host.notePublished(publisher, methods)
    this.#events = new EventHub({ ...eventNeeds, scopes, queueEvent, onQueue, spans }, options.identity.nodeId)
    scopes.onPlan(() => this.#changed())
    this.#expected = new ExpectedServices(clock, () => this.#changed())
    const routerNeeds = { membership, peers, local: this.#dispatch, remote: this.#remote, expected: this.#expected }
    this.#router = new Router({ clock, random, spans, directory: this, ...routerNeeds }, options.identity)
    this.#scoped = new ScopedCaller({ clock, router: this.#router, scopes })
    this.#host = new NodeServiceHost(
      {
        clock,
        random,
        log,
        files,
        identity: options.identity,
        dispatch: this.#dispatch,
        caller: this.#scoped,
        events: this.#events,
        stopped,
        expected: this.#expected,
        membership,
        visitors,
        siteOf: needs.siteOf,
        uses: needs.uses,
        engine: needs.engine,
        writes: needs.writes,
        portGuard: needs.portGuard,
        shim: needs.shim,
        projects: needs.projects,
        isBuiltin: (name) => this.#builtins.has(name),
        onChange: () => this.#changed(),
      },
      {
        servicesDirectory: options.servicesDirectory,
        kindDefault: options.kindDefault ?? 'process',
        sdkUrl: options.sdkUrl,
        callTimeoutMs: options.callTimeoutMs ?? CALL_TIMEOUT_MS,
        processStartMs: options.processStartMs ?? PROCESS_START_MS,
        startTimeoutMs: options.startTimeoutMs ?? START_TIMEOUT_MS,
        stopTimeoutMs: options.stopTimeoutMs ?? STOP_TIMEOUT_MS,
        outside: options.outside,
      },
    )
  }

  /** Starts and stops services other than the built-in ones. */
  get host(): ServiceHost {
    return this.#host
  }

  /** Publishes the events of transactions. */
  get eventHub(): Pick<EventHub, 'announce' | 'distribute'> {
    return this.#events
  }

  get taskTargets(): TaskTargets {
    const dispatch = this.#dispatch
    return {
      find: (method) => dispatch.find(method),
      startAttempt: (...attempt) => dispatch.startAttempt(...attempt),
      instancesOf: (service) => {
        const builtin = this.#builtins.get(service)
        if (!builtin) return this.#host.get(service)?.taskInstances ?? []

        const create = (): InstanceTasks => new InstanceTasks({ clock: this.#needs.clock, host: builtin.tasks })
        const tasks = this.#builtinTasks.get(builtin) ?? create()
        this.#builtinTasks.set(builtin, tasks)
        return [tasks]
      },
      isPublic: (method) => {
        const { descriptor } = dispatch.find(method) ?? {}
        return descriptor !== undefined && isPublicIn(this.scopes.of(descriptor.service), descriptor)
      },
      has: (service) => this.#isKnown(service),
      onChange: (listener) => this.onChange(listener),
    }
  }

  /**
   * Adds a built-in service. Must be called before `start`.
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if a name is invalid
   */
  register(definition: ServiceDefinition): void {
    assert(!this.#hasStarted, 'built-in services must be registered before start')
    this.#sources.set(definition.name, sourceOfDefinition(definition))
  }

  /**
   * Adds built-in services at any time, in place of any with the same names. Calls in flight finish on the replaced services.
   * @throws the error of a service that fails to start
   */
  async replace(definitions: readonly ServiceDefinition[]): Promise<void> {
    if (!this.#hasStarted) return definitions.forEach((definition) => this.register(definition))
    if (this.#stopping) return
    this.#replacements++
    const started = await Promise.all(
      definitions.map(async (definition) => {
        void this.unregister(definition.name)
        const instance = this.#addBuiltin(definition.name)
        await instance.start(sourceOfDefinition(definition))
        return instance
      }),
    ).finally(() => this.#replacements--)
    this.#changed()
    const failed = started.find(({ status }) => status === 'error')
    if (failed) throw failed.failure
  }

  /** Stops and removes a built-in service, if it exists. */
  async unregister(name: string): Promise<void> {
    this.#sources.delete(name)
    const instance = this.#builtins.get(name)
    if (!instance) return
    this.#builtins.delete(name)
    const stopping = instance.stop()
    this.#retiring.add(stopping)
    await stopping.finally(() => this.#retiring.delete(stopping))
  }

  async start(): Promise<void> {
    this.#hasStarted = true
    this.#unsubscribe = this.#router.follow()
    this.#remote.start()
    await Promise.all([...this.#sources.values()].map((source) => this.#addBuiltin(source.name).start(source)))
    this.#settled = await this.#host.begin()
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop()
    return this.#stopping
  }

  /** Returns the sizes of the call tables, all of which are bounded. While the node is idle, every size except `channels` is zero. */
  tableSizes(): { channels: number; calling: number; serving: number; running: number; unfinished: number } {
    return { ...this.#remote.tableSizes(), ...this.#dispatch.tableSizes() }
  }

  /** Returns the number of calls received from each node since start-up, excluding calls to built-in services. */
  callsByNode(): ReadonlyMap<NodeId, number> {
    return this.#callsByNode
  }

  /** Returns the methods with `on` that a service's running instances have. */
  eventMethodsOf(service: string): EventMethod[] {
    return this.#events.eventMethodsOf(service)
  }

  /** Returns the event counts since start-up. */
  eventCounts(): EventCounts {
    return this.#events.counts()
  }

  /** Resolves when every service found at start-up is running or has failed. */
  settled(): Promise<void> {
    return this.#settled()
  }

  /** @see NodeServiceHost.finishWork */
  finishWork(...request: Parameters<NodeServiceHost['finishWork']>): Promise<void> {
    return this.#host.finishWork(...request)
  }

  /** Call this before the node process restarts while services continue. Makes new requests wait, and lets the others finish. */
  prepareRestart(): Promise<void> {
    return this.#host.prepareRestart()
  }

  /** Looks for new and removed service folders. */
  rescan(): Promise<void> {
    return this.#host.rescan()
  }

  list(): ServiceDescription[] {
    return this.#ordered().map((service) => this.#describe(service))
  }

  get(name: string): ServiceDescription | undefined {
    const service = this.#builtins.get(name) ?? this.#host.get(name)
    return service && this.#describe(service)
  }

  /** Returns the services for this node's gossip record, ordered by name. */
  records(): ServiceRecord[] {
    const known = this.#ordered().map((service) => this.#recordOf(service))
    const expected = this.#expected.names().filter((name) => !this.#isKnown(name))
    return [...known, ...expected.map((name) => ({ ...expectedRecord(name), ...this.#projectIdOf(name) }))]
      .filter(({ name }) => !this.#host.isHidden(name))
      .sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  /** Returns `NodeRecord.paused`. */
  paused(): string[] | undefined {
    const names = this.#host.paused()
    return names.length > 0 ? names : undefined
  }

  /** Returns `NodeRecord.updating`. */
  updating(): string[] | undefined {
    const names = this.#host.updating()
    return names.length > 0 ? names : undefined
  }

  /** Returns `NodeRecord.acknowledgedPauses`. */
  acknowledgedPauses(): string[] {
    return this.#host.acknowledgedPauses()
  }

  /**
   * Returns a method's priority for inclusion in this node's gossip record, which has a size limit. Methods of built-in services come first,
   * followed by the most frequently called methods.
   */
  worthOf(service: string, method: string): number {
    if (this.#builtins.has(service)) return INDISPENSABLE
    return this.#dispatch.find(formatMethodName(service, method))?.stats.calls ?? 0
  }

  /**
   * Calls `listener` when the results of `list` or `records` change.
   * @returns a function that unsubscribes
   */
  onChange(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  call(...call: Parameters<Caller['call']>): Promise<unknown> {
    return this.#router.call(...call)
  }

  /** Makes a call for one of this node's programs, within its project's scope. The result is not parsed. */
  callAs(...call: Parameters<ScopedCaller['callUnread']>): Promise<unknown> {
    return this.#scoped.callUnread(...call)
  }

  handleRpc(body: Uint8Array, request: RpcRequest): Promise<RpcResult> {
    return handleRpcBody({ caller: this.#router, log: this.#needs.log }, body, request)
  }

  methodMetrics(): MethodMetrics[] {
    return this.#ordered().flatMap((service) => service.methodMetrics())
  }

  serviceMetrics(): ReadonlyMap<string, ServiceMetricsSnapshot> {
    const measured = this.#ordered().map((service) => [service.name, service.metrics()] as const)
    return new Map(measured.filter((entry): entry is [string, ServiceMetricsSnapshot] => entry[1] !== undefined))
  }

  /** Starts a call from another node. */
  #startLocal(method: string, params: unknown, origin: ReceivedCall, reply: Reply): ServedCall {
    const { caller, relayedBy = caller.kind === 'node' ? caller.nodeId : undefined } = origin
    const isBuiltinCall = this.#dispatch.find(method)?.isBuiltin ?? false
    if (relayedBy !== undefined && !isBuiltinCall) {
      const calls = this.#callsByNode.get(relayedBy) ?? 0
      if (calls > 0 || this.#callsByNode.size < CALLING_NODES_MAX) this.#callsByNode.set(relayedBy, calls + 1)
    }
    return this.#router.startLocal(method, params, origin, reply)
  }

  async #stop(): Promise<void> {
    await Promise.all([
      this.#host.end(),
      ...this.#retiring,
      ...[...this.#builtins.values()].map((service) => service.stop()),
    ])
    this.#events.stop()
    this.#dispatch.stop()
    this.#remote.stop()
    this.#unsubscribe?.()
  }

  /**
   * Returns the service's entry in this node's gossip record. The entry includes the idempotent methods and event patterns, which other nodes
   * need for routing.
   */
  #recordOf(service: ServiceLifecycle | InstancePool): ServiceRecord {
    const { methods, isBuiltin } = this.#describe(service)
    const advertised = methods.filter(({ isPublic }) => isPublic || !isBuiltin)
    const idempotent = advertised.filter(({ isIdempotent }) => isIdempotent)
    const privateMethods = advertised.filter(({ isPublic }) => !isPublic).flatMap(namesOf)
    const formerNames = advertised.flatMap(({ name, formerNames: names = [] }) =>
      names.map((former): [string, string] => [former, name]),
    )
    const scope = this.scopes.of(service.name)
    const isExpected = !(service instanceof InstancePool && (service.isStopped || service.spec.instances === 0))
    const events = this.#events.patternsOf(service.name, isExpected)
    const record = service.record()
    record.methods = methods.filter(({ isPublic }) => isPublic).flatMap(namesOf)
    return {
      ...record,
      ...(record.methods.length === 0 && this.#expected.has(service.name) && WAITS_HERE),
      ...(idempotent.length > 0 && { idempotent: idempotent.flatMap(namesOf) }),
      ...(formerNames.length > 0 && { formerNames: Object.fromEntries(formerNames) }),
      ...(privateMethods.length > 0 && { privateMethods }),
      ...(events.length > 0 && { events }),
      ...(events.length > 0 && scope && { scope: publicScope(scope) }),
      ...this.#projectIdOf(service.name),
    }
  }

  /** Adds the methods that a grant opens, which can change while the service runs. An unmarked one stays listed, because operators may call it. */
  #describe(service: ServiceLifecycle | InstancePool): ServiceDescription {
    const description = service.describe()
    const scope = this.scopes.of(service.name)
    if (!scope) return description

    return {
      ...description,
      methods: description.methods.map((each) => ({ ...each, isPublic: each.isPublic || isPublicIn(scope, each) })),
    }
  }

  #projectIdOf(service: string): Pick<ServiceRecord, 'projectId'> {
    const id = this.scopes.of(service)?.id
    return id === undefined ? {} : { projectId: id }
  }

  #isKnown(name: string): boolean {
    return this.#builtins.has(name) || this.#host.get(name) !== undefined
  }

  #ordered(): (ServiceLifecycle | InstancePool)[] {
    return [...this.#builtins.values(), ...this.#host.pools()].sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  #addBuiltin(name: string): ServiceLifecycle {
    const { clock, random, log } = this.#needs
    const {
      callTimeoutMs = CALL_TIMEOUT_MS,
      startTimeoutMs = START_TIMEOUT_MS,
      stopTimeoutMs = STOP_TIMEOUT_MS,
      identity,
    } = this.#options
    const { nodeId, role } = identity
    const instance = new ServiceLifecycle(
      {
        clock,
        random,
        log,
        dispatch: this.#dispatch,
        createProxy: (service, runtime) =>
          createServiceProxy(
            { clock, random, caller: this.#router, callTimeoutMs },
            { kind: 'node', nodeId, role, service },
            runtime,
          ),
        createEvents: (service) => new InlineEvents(this.#events, random, service),
        onChange: () => this.#changed(),
      },
      name,
      { nodeId, isBuiltin: true, folder: undefined, startTimeoutMs, stopTimeoutMs },
    )
    this.#builtins.set(name, instance)
    return instance
  }

  #changed(): void {
    if (this.#replacements === 0) this.#listeners.emit()
  }
}

/**
 * Flags in the gossip record for a service that has not started yet. They let other nodes call any of its methods. Such calls wait on this
 * node until the service starts.
 */
const WAITS_HERE = { isAwaited: true, hasMoreMethods: true } as const

function expectedRecord(name: string): ServiceRecord {
  return { name, version: '', description: '', health: 'starting', methods: [], ...WAITS_HERE }
}

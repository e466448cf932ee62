import { messageOf, RpcError } from '../base/errors.ts'
import type { NodeIdentity, Principal } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import type { Peers } from '../base/cluster/peer.ts'
import type { Random } from '../base/random.ts'
import type { ProjectScope } from '../base/services/scope.ts'
import type { Clock } from '../base/time.ts'
import { createServiceProxy, KEEP_CALL } from './calls/create-proxy.ts'
import { USE_TASK } from './calls/task-client.ts'
import { JOIN_TRANSACTION } from './calls/transaction.ts'
import type { Caller, ServiceDescription, ServiceMetricsSnapshot } from './definition/descriptor.ts'
import { EventHub } from './events/event-hub.ts'
import { causeOf, handleFor, type InheritedCause } from './events/event-cause.ts'
import { eventText } from './events/event-text.ts'
import type { PublishedEvent } from './events/subscribers.ts'
import { resolveService } from './calls/scopes/service-scopes.ts'
import { InlineEvents } from './events/inline-events.ts'
import { MethodDispatcher, unsendableResult } from './calls/dispatch/method-dispatcher.ts'
import { unknownMethod } from './definition/missing-method.ts'
import {
  type CallRequest,
  type CallTarget,
  isStream,
  ITEM,
  PeerRpc,
  RawJson,
  readResult,
  RESULT,
  sendable,
  textOf,
  type ValueRules,
} from '../rpc/index.ts'
import type { ServiceDefinition } from './sdk/define-service.ts'
import type { LifecycleEvents } from './events/lifecycle-events.ts'
import type { ServiceProxy } from './sdk/service-proxy.ts'
import { type RunClass, sourceOf, type ServiceSource } from './definition/loaded-service.ts'
import { ServiceLifecycle } from './service-lifecycle.ts'
import type { AttemptHost } from './tasks/attempt.ts'
import type { TaskHostNeeds } from './tasks/task-host.ts'
import { webOpener } from './web/open-web.ts'

const CALL_TIMEOUT_MS = 45_000
const START_TIMEOUT_MS = 30_000
const STOP_TIMEOUT_MS = 5_000

/** A call from the service to another service. Parameters and results pass through JSON, as they do between nodes. */
export interface StandaloneCall {
  readonly service: string
  readonly method: string
  readonly params: unknown
  readonly target: CallTarget
  readonly request: CallRequest
  /** Set if the service has queued the call with `later`. `task` is the ID that it got, unless it was refused. */
  readonly later?: { readonly task?: string; readonly delayMs: number; readonly id?: string; readonly key?: string }
}

/** The queue that the services of one test share. */
export interface StandaloneTasks {
  /** Handles `later`, `service.tasks` and the option `transaction`. @param call to the built-in service `system` */
  serve(call: StandaloneCall): Promise<unknown>
  queueEvent(event: PublishedEvent, methods: readonly string[]): Promise<void>
  /** Queues and publishes what has joined the transactions that have committed. */
  applyCommitted(): Promise<void>
}

export interface StandaloneServiceNeeds extends Pick<TaskHostNeeds, 'whenOvertaken'> {
  clock: Clock
  random: Random
  log: Logger
  /**
   * Handles calls to all other services.
   * @returns the result, or an async iterable
   */
  answer(call: StandaloneCall): unknown
  /** Called for every event that the service publishes. The publication is confirmed when it resolves. */
  onPublished(topic: string, data: unknown): Promise<unknown>
  /** Absent for a service that queues none. */
  tasks?: StandaloneTasks | undefined
  /** Called when the service's status or health changes. */
  onChange(): void
}

export interface StandaloneServiceOptions {
  identity: NodeIdentity
  /** Name for a service class that does not set its own. */
  nameOfClass: string
  /** Set if it runs with siblings. Its key then replaces its own name. */
  project?: { key: string; scope: ProjectScope } | undefined
  config: Readonly<Record<string, unknown>>
  secrets: Readonly<Record<string, string>>
  dataDirectory: string
  /** The errors of a built-in service reach its callers unchanged. */
  isBuiltin?: boolean
}

/**
 * Runs one service without a node. Access checks, schemas, deadlines, limits, streams, events and errors use the same code as on a node. Calls
 * to other services go to `answer`.
 */
export class StandaloneService {
  readonly name: string
  readonly #needs: StandaloneServiceNeeds
  readonly #options: StandaloneServiceOptions
  readonly #source: ServiceSource
  readonly #dispatch: MethodDispatcher
  readonly #hub: EventHub
  readonly #instance: ServiceLifecycle
  #started: Promise<void> | undefined
  #address: Promise<string> | undefined

  /** @throws {RpcError} P2P_SERVICE_LOAD_FAILED if `service` is not a service */
  constructor(service: ServiceDefinition | RunClass, needs: StandaloneServiceNeeds, options: StandaloneServiceOptions) {
    const { clock, random, log } = needs
    const { nodeId, role } = options.identity
    this.#needs = needs
    this.#options = options
    const { project } = options
    const manifest = { web: {}, ...(project && { name: project.key, renamedFrom: '.' }) }
    this.#source = sourceOf(service, manifest, options.nameOfClass)
    this.name = this.#source.name
    const scopes = {
      of: () => project?.scope,
      tasksOf: () => ({ eventMethods: this.#hub.eventMethodsOf(this.name) }),
      ofCaller: () => undefined,
    }
    this.#dispatch = new MethodDispatcher({ clock, random, log, scopes }, nodeId)
    const remote = new PeerRpc({ clock, log, peers: NO_PEERS, serve: () => this.#noRouteError() })
    const membership = { members: () => [], targetOf: () => undefined }
    const eventNeeds = { clock, random, log, membership, peers: NO_PEERS, remote, scopes, onChange: () => {} }
    this.#hub = new EventHub(
      { ...eventNeeds, queueEvent: (event, methods) => needs.tasks?.queueEvent(event, methods) ?? Promise.resolve() },
      nodeId,
    )
    this.#instance = new ServiceLifecycle(
      {
        clock,
        random,
        log,
        dispatch: this.#dispatch,
        createProxy: (name, runtime) =>
          createServiceProxy(this.#proxyNeeds(), { kind: 'node', nodeId, role, service: name }, runtime),
        createEvents: (name) => this.#ownEvents(name),
        onChange: () => needs.onChange(),
        whenOvertaken: needs.whenOvertaken,
        openWeb: webOpener(random, undefined),
      },
      this.name,
      {
        nodeId,
        isBuiltin: options.isBuiltin ?? false,
        folder: undefined,
        startTimeoutMs: START_TIMEOUT_MS,
        stopTimeoutMs: STOP_TIMEOUT_MS,
        config: options.config,
        secrets: options.secrets,
        dataDirectory: options.dataDirectory,
      },
    )
  }

  /** Its methods, for a task runner. */
  get methods(): Pick<MethodDispatcher, 'find' | 'startAttempt'> {
    return this.#dispatch
  }

  get attempts(): AttemptHost {
    return this.#instance.tasks
  }

  get isRunning(): boolean {
    return this.#instance.status === 'running'
  }

  /** Idempotent. @throws {RpcError} P2P_SERVICE_START_FAILED, with the service's error as its `cause` */
  start(): Promise<void> {
    return (this.#started ??= this.#start())
  }

  async #start(): Promise<void> {
    await this.#instance.start(this.#source)
    const { failure } = this.#instance
    if (failure === undefined) return
    const message = `Failed to start service ${this.name}: ${messageOf(failure)}`
    throw new RpcError('P2P_SERVICE_START_FAILED', message, { service: this.name }, { cause: failure })
  }

  /**
   * Serves the service's HTTP handlers on a loopback port.
   * @returns the address, such as `http://127.0.0.1:40123`
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if the service is not running or has no HTTP handlers
   */
  listen(): Promise<string> {
    const { web } = this.#instance
    if (web) return (this.#address ??= web.listen())
    throw new RpcError(
      'P2P_SERVICE_LOAD_FAILED',
      `Service ${this.name} is not running, or defines neither fetch nor serve`,
    )
  }

  /** Drains in-flight calls, then cleans up. */
  async stop(): Promise<void> {
    await this.#instance.stop()
    this.#hub.stop()
    this.#dispatch.stop()
  }

  /** Creates a proxy that calls the service as `caller`. Parameters and results pass through JSON, as they do between processes. */
  clientOf(caller: Principal): ServiceProxy {
    return this.proxyOf(caller)[this.name]
  }

  /** Like {@link clientOf}, for every service that this one can call. */
  proxyOf(caller: Principal): ServiceProxy {
    const runtime = (): never => {
      throw new TypeError('A client has no service runtime')
    }
    return createServiceProxy(this.#proxyNeeds(), caller, runtime)
  }

  /**
   * Delivers an event from another service. Resolves when the methods with `on` have run.
   * @throws {RpcError} P2P_RPC_INVALID_PARAMS
   */
  deliverEvent(service: string, topic: string, data: unknown, traceId: string): Promise<void> {
    return this.#hub.publish(service, topic, data, { traceId, hops: 0 })
  }

  /** Delivers an event that a sibling is publishing. Resolves when the methods with `on` have run. */
  hear(sibling: string, topic: string, data: unknown): Promise<void> {
    return this.#hub.publish(sibling, topic, data, causeOf(this.#needs.random))
  }

  /** Publishes an event whose transaction has committed. */
  publishCommitted(topic: string, data: unknown, cause: InheritedCause): Promise<void> {
    return handleFor(cause, () => this.#ownEvents(this.name).publish(topic, data))
  }

  /** Runs a sibling's call. As on a node, it waits until the service has started. */
  async serve({ method, params, request, target }: StandaloneCall): Promise<unknown> {
    await this.start()
    return this.#call(`${this.name}/${method}`, params, request, target)
  }

  /**
   * Replaces the settings while the service runs.
   * @throws any error from the service, which then keeps its old settings
   */
  async reconfigure(settings: Pick<StandaloneServiceOptions, 'config' | 'secrets'>): Promise<void> {
    await this.#instance.reconfigure(settings)
  }

  describe(): ServiceDescription {
    return this.#instance.describe()
  }

  metrics(): ServiceMetricsSnapshot {
    return this.#instance.snapshot()
  }

  #proxyNeeds() {
    const { clock, random } = this.#needs
    const caller: Caller = {
      call: (method, params, request, target) => this.#call(method, params, request, target),
    }
    return { clock, random, caller, callTimeoutMs: CALL_TIMEOUT_MS }
  }

  async #call(method: string, params: unknown, request: CallRequest, target: CallTarget): Promise<unknown> {
    const sent = new RawJson(textOf(method, params ?? {}))
    const slash = method.indexOf('/')
    const service = resolveService(this.#options.project?.scope, method.slice(0, slash))
    const tasks = [KEEP_CALL, USE_TASK, JOIN_TRANSACTION].includes(method) ? this.#needs.tasks : undefined
    if (tasks || service !== this.name) {
      const call = { service, method: method.slice(slash + 1), params: readResult(method, sent), target, request }
      return received(method, await (tasks ? tasks.serve(call) : this.#answered(method, call)))
    }
    const found = this.#dispatch.find(service + method.slice(slash))
    if (!found) {
      const known = this.describe().methods.map((descriptor) => `${this.name}/${descriptor.name}`)
      throw unknownMethod(method, known, `node ${this.#options.identity.nodeId}`)
    }
    const invocation = this.#dispatch.start(found, sent, request)
    const giveUp = (): void => this.#dispatch.cancel(invocation, cancelledError(method))
    if (request.signal?.aborted) giveUp()
    request.signal?.addEventListener('abort', giveUp, { once: true })
    invocation.whenEnded(() => request.signal?.removeEventListener('abort', giveUp))
    return received(method, await invocation.result.finally(() => this.#needs.tasks?.applyCommitted()))
  }

  /** Gets the response from another service within the call's deadline. */
  async #answered(method: string, call: StandaloneCall): Promise<unknown> {
    const { clock } = this.#needs
    const { deadlineMs, signal } = call.request
    const finished = Promise.withResolvers<never>()
    const timer = clock.after(deadlineMs - clock.nowMs(), () => {
      finished.reject(new RpcError('P2P_RPC_DEADLINE_EXCEEDED', `${method} did not respond in time`, { method }))
    })
    const onAbort = (): void => finished.reject(cancelledError(method))
    if (signal?.aborted) onAbort()
    signal?.addEventListener('abort', onAbort, { once: true })
    try {
      return await Promise.race([finished.promise, Promise.try(() => this.#needs.answer(call))])
    } finally {
      timer.cancel()
      signal?.removeEventListener('abort', onAbort)
    }
  }

  #ownEvents(name: string): LifecycleEvents {
    const own = new InlineEvents(this.#hub, this.#needs.random, name)
    return {
      publish: (topic, data) => {
        const confirmed = own.publish(topic, data)
        const heard = this.#needs.onPublished(topic, JSON.parse(eventText(topic, data)))
        return heard.then(() => confirmed)
      },
      subscribe: (...subscription) => own.subscribe(...subscription),
      close: () => own.close(),
    }
  }

  #noRouteError(): never {
    throw new RpcError('P2P_RPC_NO_INSTANCE', `No other nodes: service ${this.name} is running standalone`)
  }
}

/** Returns a result as if it came from another process. A stub is held to the same rules as the service that it stands for. */
function received(method: string, value: unknown): unknown {
  return isStream(value) ? receivedItems(method, value) : copyOf(method, value, RESULT)
}

function copyOf(method: string, value: unknown, rules: ValueRules): unknown {
  return sendable(value, rules, (problem) => unsendableResult(method, problem), true)
}

async function* receivedItems(method: string, items: AsyncIterable<unknown>): AsyncGenerator {
  for await (const item of items) {
    yield item instanceof Uint8Array ? item : copyOf(method, item, ITEM)
  }
}

function cancelledError(method: string): RpcError {
  return new RpcError('P2P_RPC_CANCELLED', `Call to ${method} was cancelled by the caller`, { method })
}

const NO_PEERS: Peers = {
  get: () => undefined,
  list: () => [],
  open: ({ nodeId }) =>
    Promise.reject(new RpcError('P2P_RPC_NO_INSTANCE', `Unknown node ${nodeId}: the service is running standalone`)),
  handle: () => {},
  onOpen: () => () => {},
  onClose: () => () => {},
}

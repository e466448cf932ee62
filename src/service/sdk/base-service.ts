import { type Logger, silentLogger } from '../../base/logging/log.ts'
import type { IncomingCall } from './around-call.ts'
import { ATTACH, SERVICE_CLASS } from './symbols.ts'
import { createServiceMetrics, type ServiceMetrics } from './service-metrics.ts'
import type { ServiceProxy } from './service-proxy.ts'
import type { ServiceRuntime, SettingsChange } from './service-runtime.ts'

/** Describes a service. Set the fields in the constructor or in `initialize`; empty fields fall back to `manifest.json`. */
export interface ServiceInfo {
  name: string
  version: string
  description: string
  /** Custom metadata. Must be JSON-serialisable. */
  metadata: Record<string, unknown>
}

/**
 * Base class for services. Export a subclass named `Run` from `main.ts`, and mark each callable method with `@serviceMethod`.
 *
 * The node passes the service name and the proxy to the constructor; pass both on to `super`. If you create the object yourself, such as in a
 * unit test, log messages are discarded and proxy calls throw.
 */
export class BaseService {
  readonly serviceName: string
  readonly info: ServiceInfo
  #runtime: ServiceRuntime

  constructor(serviceName: string, proxyClient?: ServiceProxy) {
    this.serviceName = serviceName
    this.info = { name: serviceName, version: '', description: '', metadata: {} }
    this.#runtime = (proxyClient as RuntimeCarrier | undefined)?.[ATTACH] ?? standaloneRuntime(serviceName, proxyClient)
  }

  get [SERVICE_CLASS](): true {
    return true
  }

  get logger(): Logger {
    return this.#runtime.logger
  }

  /**
   * Makes calls as part of whichever call is running this code. In a callback that a shared queue, batcher or emitter runs, that may be
   * another user's call, so use the method's own `call.service.proxy` there. The same applies to `events` and `logger`.
   */
  get proxy(): ServiceProxy {
    return this.#runtime.proxy
  }

  get events(): ServiceRuntime['events'] {
    return this.#runtime.events
  }

  get tasks(): ServiceRuntime['tasks'] {
    return this.#runtime.tasks
  }

  /** A subclass may use this name for something of its own. Its methods then reach tasks through `call.service.tasks`. */
  set tasks(value: ServiceRuntime['tasks']) {
    Object.defineProperty(this, 'tasks', { value, writable: true, enumerable: true, configurable: true })
  }

  get metrics(): ServiceMetrics {
    return this.#runtime.metrics
  }

  /** See {@link ServiceRuntime.config}. */
  get config(): Readonly<Record<string, unknown>> {
    return this.#runtime.config
  }

  /** See {@link ServiceRuntime.secrets}. */
  get secrets(): Readonly<Record<string, string>> {
    return this.#runtime.secrets
  }

  /** See {@link ServiceRuntime.dataDirectory}. */
  get dataDirectory(): string {
    return this.#runtime.dataDirectory
  }

  /** Aborted when the service stops. Pass it to timers, requests and other background work. */
  get signal(): AbortSignal {
    return this.#runtime.signal
  }

  /** Reports the health of the service; see {@link ServiceRuntime.reportHealth}. */
  reportHealth(health: 'healthy' | 'failing', reason?: string): void {
    this.#runtime.reportHealth(health, reason)
  }

  /** Clears cached results; see {@link ServiceRuntime.forgetResults}. */
  forgetResults(): void {
    this.#runtime.forgetResults()
  }

  /**
   * Override this to wrap every `@serviceMethod`, for example with authorisation, auditing or timing. Call `next()` to run the method. The
   * value that you return becomes the result of the call. If you throw an error, the call fails with that error.
   */
  aroundCall(_incoming: IncomingCall, next: () => Promise<unknown>): unknown {
    return next()
  }

  /** Called once, before the service receives calls. If it throws or times out, the service fails to start. */
  initialize(): void | Promise<void> {}

  /** Called once when the service stops, after the last call has finished and `signal` has been aborted. */
  cleanup(): void | Promise<void> {}

  /**
   * Called when `config` or `secrets` change, if `manifest.json` sets `"reload": "signal"`. If it throws or exceeds `startTimeoutMs`, the
   * previous values are restored and the change is rolled back.
   */
  reconfigure(_change: SettingsChange): void | Promise<void> {}

  /** Called by the node to attach the runtime, in case the subclass did not pass the proxy to `super`. */
  [ATTACH](runtime: ServiceRuntime): void {
    this.#runtime = runtime
  }
}

/** The proxy that the node passes to the constructor carries the runtime, so the runtime is already available in the constructor. */
interface RuntimeCarrier {
  readonly [ATTACH]?: ServiceRuntime
}

export function standaloneRuntime(name: string, proxy: ServiceProxy | undefined): ServiceRuntime {
  return {
    name,
    logger: silentLogger,
    proxy: proxy ?? unconnectedProxy,
    events: unconnectedEvents,
    tasks: { get: noNode, result: noNode, signal: noNode, cancel: noNode },
    metrics: createServiceMetrics(() => performance.now()),
    config: {},
    secrets: {},
    dataDirectory: '',
    signal: new AbortController().signal,
    reportHealth: () => {},
    forgetResults: () => {},
  }
}

/** Without a node, published events are discarded and subscriptions never fire. */
const unconnectedEvents: ServiceRuntime['events'] = { publish: async () => {}, subscribe: () => () => {} }

function noNode(): Promise<never> {
  return Promise.reject(new Error('Cannot reach tasks: this service object was not started by a node'))
}

const unconnectedProxy = new Proxy({} as ServiceProxy, {
  get(_target, service) {
    throw new Error(`Cannot call service ${String(service)}: this service object was not started by a node`)
  },
})

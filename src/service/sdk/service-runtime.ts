import type { Logger } from '../../base/logging/log.ts'
import type { ServiceEvent, ServiceEvents } from './service-events.ts'
import type { ServiceMetrics } from './service-metrics.ts'
import type { ServiceProxy } from './service-proxy.ts'
import type { TaskClient } from './task.ts'

/** The config keys and secret names that were added, changed or removed. */
export interface SettingsChange {
  readonly config: readonly string[]
  readonly secrets: readonly string[]
}

/** The second argument of an event's handler. */
export interface ReceivedEvent extends ServiceEvent {
  /** The service's runtime, bound to this event as a method's `service` is bound to its call. */
  readonly service: ServiceRuntime
}

/** The APIs that a node provides to a service. */
export interface ServiceRuntime {
  readonly name: string
  /** Writes to the node's log under the logger name `Service.<name>`. */
  readonly logger: Logger
  readonly proxy: ServiceProxy
  /** Publishes events and subscribes to events from other services. */
  readonly events: ServiceEvents<ReceivedEvent>
  /** Reads, signals and cancels tasks. */
  readonly tasks: TaskClient
  readonly metrics: ServiceMetrics
  /**
   * The deployment's configuration, merged over the defaults in `manifest.json`. A change normally restarts the service. With `"reload":
   * "signal"` in `manifest.json`, this object is replaced while the service runs, so read it each time you need a value.
   */
  readonly config: Readonly<Record<string, unknown>>
  /** Values of the secrets listed in `manifest.json`. They are held only in memory, and are updated in the same way as `config`. */
  readonly secrets: Readonly<Record<string, string>>
  /** Directory for the service's data, preserved across updates. An empty string for built-in services, which have none. */
  readonly dataDirectory: string
  /** Aborted when the service stops. Pass it to timers, requests and other background work. */
  readonly signal: AbortSignal
  /**
   * Reports the health of this instance, which starts as `healthy`. A `failing` instance can still be called, but healthy instances on other
   * nodes are preferred.
   */
  reportHealth(health: 'healthy' | 'failing', reason?: string): void
  /** Clears this node's cached results for the service's methods that set `cacheTtlMs`. */
  forgetResults(): void
}

import type { Logger } from '../../base/logging/log.ts'
import type { ServiceEvent, ServiceEvents } from '../sdk/service-events.ts'
import type { ServiceProxy } from '../sdk/service-proxy.ts'
import type { ReceivedEvent, ServiceRuntime } from '../sdk/service-runtime.ts'
import { type CallCause, callContext, currentCause } from './call-context.ts'
import { createTaskClient } from './task-client.ts'

const USED_AFTER_ITS_CALL =
  'The "service" of a call that has ended was used during another call, so it acted for no end user. If you keep "service" between calls, use the one that each handler receives instead'

/** The services that have logged {@link USED_AFTER_ITS_CALL}. */
const warned = new WeakSet<ServiceRuntime>()

/**
 * Returns the `service` that one handler receives. Its calls, tasks, events and log lines belong to `cause`, whichever code makes them. The
 * async context is not enough for that: a queue, a batcher or an emitter runs a callback in the context of some other call.
 */
export function boundService(runtime: ServiceRuntime, cause: CallCause): ServiceRuntime {
  return new Proxy(runtime, new Binding(runtime, () => cause))
}

/** Returns the `service` that `serve` receives. It follows the current HTTP request. No request has a subject, so it never acts for one. */
export function webService(runtime: ServiceRuntime): ServiceRuntime {
  const causeWithoutSubject = (): CallCause | undefined => {
    const cause = currentCause()
    return cause?.subject ? undefined : cause
  }

  return new Proxy(runtime, new Binding(runtime, causeWithoutSubject))
}

/** Returns the events of a service as its code sees them: each handler gets a `service` that is bound to its event. */
export function withEventServices(events: ServiceEvents, runtime: () => ServiceRuntime): ServiceRuntime['events'] {
  const received = (event: ServiceEvent): ReceivedEvent => {
    const service = boundService(runtime(), callContext.getStore() as CallCause)
    // Not enumerable, so that a handler that logs or forwards its event does not include the service's secrets.
    return Object.defineProperty({ ...event }, 'service', { value: service }) as ReceivedEvent
  }

  return {
    publish: (topic, data, options) => events.publish(topic, data, options),
    subscribe: (pattern, handler, options) =>
      events.subscribe(pattern, (data, event) => handler(data, received(event)), options),
  }
}

/** Replaces the members of a runtime that depend on the current call. Each is created on first use, because most handlers use few of them. */
class Binding implements ProxyHandler<ServiceRuntime> {
  readonly #runtime: ServiceRuntime
  readonly #causeOf: () => CallCause | undefined
  #proxy: ServiceProxy | undefined
  #events: ServiceRuntime['events'] | undefined
  #logger: Logger | undefined

  constructor(runtime: ServiceRuntime, causeOf: () => CallCause | undefined) {
    this.#runtime = runtime
    this.#causeOf = causeOf
  }

  get(runtime: ServiceRuntime, name: string | symbol): unknown {
    switch (name) {
      case 'proxy':
        return (this.#proxy ??= this.#boundProxy(runtime.proxy))
      case 'events':
        return (this.#events ??= this.#boundEvents(runtime.events))
      case 'tasks':
        return createTaskClient(() => this.get(runtime, 'proxy') as ServiceProxy)
      case 'logger':
        return (this.#logger ??= this.#boundLogger(runtime.logger))
      default:
        return runtime[name as keyof ServiceRuntime]
    }
  }

  #boundProxy(proxy: ServiceProxy): ServiceProxy {
    const handles = new WeakMap<object, ServiceProxy>()
    const handler: ProxyHandler<ServiceProxy> = {
      get(target, name) {
        const member = target[name as string] as ServiceProxy | undefined
        if (member === undefined || typeof name === 'symbol') return member

        if (!handles.has(member)) handles.set(member, new Proxy(member, handler))
        return handles.get(member)
      },
      apply: (method, _this, args) => this.#send(() => Reflect.apply(method as () => unknown, undefined, args)),
    }

    return new Proxy(proxy, handler)
  }

  #boundEvents(events: ServiceRuntime['events']): ServiceRuntime['events'] {
    return {
      publish: (topic, data, options) => this.#send(() => events.publish(topic, data, options)),
      subscribe: (pattern, handler, options) => events.subscribe(pattern, handler, options),
    }
  }

  #boundLogger(logger: Logger): Logger {
    return {
      debug: (...line) => this.#run(() => logger.debug(...line)),
      info: (...line) => this.#run(() => logger.info(...line)),
      warning: (...line) => this.#run(() => logger.warning(...line)),
      error: (...line) => this.#run(() => logger.error(...line)),
      critical: (...line) => this.#run(() => logger.critical(...line)),
      child: (name) => this.#boundLogger(logger.child(name)),
    }
  }

  /** Makes a call or publishes an event. */
  #send<Result>(send: () => Result): Result {
    if (this.#causeOf()?.hasEnded && currentCause()?.subject && !warned.has(this.#runtime)) {
      warned.add(this.#runtime)
      this.#runtime.logger.warning(USED_AFTER_ITS_CALL)
    }

    return this.#run(send)
  }

  #run<Result>(work: () => Result): Result {
    return callContext.run(this.#causeOf(), work)
  }
}

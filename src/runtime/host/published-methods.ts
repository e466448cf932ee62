import { silentLogger } from '../../base/logging/log.ts'
import type { Clock } from '../../base/time.ts'
import { formatMethodName, type Reply } from '../../rpc/index.ts'
import { CallerTracker, type MethodCallers } from '../../service/calls/dispatch/caller-tracker.ts'
import type { LocalMethod } from '../../service/calls/dispatch/local-method.ts'
import type { MethodDispatcher } from '../../service/calls/dispatch/method-dispatcher.ts'
import { MethodStats } from '../../service/calls/dispatch/method-stats.ts'
import { ResultsEpoch } from '../../service/calls/dispatch/result-cache.ts'
import { createTaskClient } from '../../service/calls/task-client.ts'
import type { MethodDescriptor, MethodMetrics } from '../../service/definition/descriptor.ts'
import { namesOf } from '../../service/definition/former-names.ts'
import { parameterNames } from '../../service/definition/schema-check.ts'
import type { ReadyInfo } from '../drivers/instance-run.ts'
import type { MethodCall } from '../../service/sdk/method.ts'
import { createServiceMetrics } from '../../service/sdk/service-metrics.ts'
import type { ServiceRuntime } from '../../service/sdk/service-runtime.ts'

/** Forwards calls to the processes of a service. */
export interface CallForwarder {
  /** Whether a call would have to wait for the next instance. */
  isAwaited(): boolean
  /** Whether every instance that accepts calls has a method under this name. */
  isKnownToAll(name: string): boolean
  /** @throws {RpcError} if no instance can accept the call */
  forward(method: string, params: unknown, call: MethodCall, reply: Reply): void
}

/** The methods that a node publishes for a service. Their statistics are kept when the service's instances are replaced. */
export class PublishedMethods {
  readonly #dispatch: MethodDispatcher
  readonly #forwarder: CallForwarder
  readonly #results: ResultsEpoch
  readonly #stats = new Map<string, MethodStats>()
  readonly #callers = new CallerTracker()
  #methods: readonly LocalMethod[] = []

  constructor({ clock, dispatch }: { clock: Clock; dispatch: MethodDispatcher }, taker: CallForwarder) {
    this.#dispatch = dispatch
    this.#forwarder = taker
    this.#results = new ResultsEpoch(clock)
  }

  /**
   * Adds the new methods before removing the old ones, so that methods in both versions stay available.
   * @param facts undefined if no instance accepts calls
   */
  publish(service: string, facts: ReadyInfo | undefined): void {
    const before = this.#methods
    this.forgetResults()
    this.#methods = facts ? (facts.direct ?? this.#forwardedMethods(service, facts)) : []
    for (const method of this.#methods) method.callers = this.#callers
    this.#dispatch.add(this.#methods)
    this.#dispatch.remove(before)
  }

  forgetResults(): void {
    this.#results.renew()
  }

  descriptors(): MethodDescriptor[] {
    return this.#methods.map(({ descriptor }) => descriptor)
  }

  metrics(service: string): MethodMetrics[] {
    return this.#methods.map(({ stats, descriptor }) => stats.metrics(service, descriptor.name))
  }

  /** @param methods those that get an event of the service, as `service/method` */
  notePublished(service: string, methods: readonly string[]): void {
    for (const method of methods) this.#callers.noteName(method, service)
  }

  takeCallers(): MethodCallers {
    return this.#callers.take()
  }

  #forwardedMethods(service: string, { methods }: ReadyInfo): LocalMethod[] {
    const runtime = placeholderRuntime(service)
    return methods.map((descriptor): LocalMethod => {
      const name = formatMethodName(service, descriptor.name)
      // During an update that renames the method, some instances know only a former name.
      const sharedName = (): string =>
        formatMethodName(
          service,
          namesOf(descriptor).find((each) => this.#forwarder.isKnownToAll(each)) ?? descriptor.name,
        )
      return {
        name,
        descriptor: { ...descriptor, service },
        results: this.#results,
        runtime,
        isBuiltin: false,
        params: undefined,
        result: undefined,
        parameterNames: parameterNames(descriptor.params),
        stats: this.#statsOf(descriptor.name),
        isAwaited: () => this.#forwarder.isAwaited(),
        forward: (params, call, reply) =>
          this.#forwarder.forward(descriptor.formerNames ? sharedName() : name, params, call, reply),
      }
    })
  }

  #statsOf(method: string): MethodStats {
    const known = this.#stats.get(method)
    if (known) return known
    const stats = new MethodStats()
    this.#stats.set(method, stats)
    return stats
  }
}

/** Returns a stub runtime for a forwarded method. The real runtime is in the process that runs the method. */
function placeholderRuntime(name: string): ServiceRuntime {
  return {
    name,
    logger: silentLogger,
    proxy: {},
    tasks: createTaskClient(() => ({})),
    events: { publish: async () => {}, subscribe: () => () => {} },
    metrics: createServiceMetrics(() => 0),
    config: {},
    secrets: {},
    dataDirectory: '',
    signal: new AbortController().signal,
    reportHealth: () => {},
    forgetResults: () => {},
  }
}

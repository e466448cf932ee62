import { basename } from 'node:path'
import { z } from 'zod'
import { codeOf, RpcError } from '../../../base/errors.ts'
import type { Logger, LogLevel } from '../../../base/logging/log.ts'
import { METHOD_FAILED } from '../../../base/logging/log-error.ts'
import type { Clock } from '../../../base/time.ts'
import { isStream } from '../../../rpc/index.ts'
import { OwnCallError } from '../../../service/calls/dispatch/caller-error-mapper.ts'
import { callContext } from '../../../service/calls/call-context.ts'
import type { ChildChannel } from '../../../service/child/child-channel.ts'
import type { LoadRequest } from '../../../service/child/child-message.ts'
import type { ServiceMetricsSnapshot } from '../../../service/definition/descriptor.ts'
import { schemaOfJson } from '../../../service/definition/json-schema-check.ts'
import {
  checkMethodName,
  checkServiceName,
  type LoadedMethod,
  type LoadedService,
  type ServiceSource,
} from '../../../service/definition/loaded-service.ts'
import { checkMethodOptions, type LoadedOptions, loadError } from '../../../service/definition/method-descriptor.ts'
import { defineConfig } from '../../../service/sdk/define-config.ts'
import type { MethodCall } from '../../../service/sdk/method.ts'
import type { ServiceEvent } from '../../../service/sdk/service-events.ts'
import type { ServiceRuntime } from '../../../service/sdk/service-runtime.ts'
import { PROGRESS_BYTES_MAX } from '../../../service/tasks/attempt.ts'
import { TaskReplay } from '../../../service/tasks/task-replay.ts'
import { USAGE } from '../parse-report.ts'
import { PythonAttempt } from './python-attempt.ts'
import { errorFromPython } from './python-error.ts'
import { type LinkMessage, PythonLink, type PythonLinkNeeds } from './python-link.ts'
import { INITIALIZED, LOADED, type PythonMethod, SERVICE_MESSAGE, type ServiceMessage } from './python-messages.ts'

/** The node has a lower limit. This one bounds the subscriptions that it has refused. */
const SUBSCRIPTIONS_MAX = 1_024

export interface PythonServiceNeeds {
  clock: Clock
  channel: Pick<ChildChannel, 'sendControl' | 'closed'>
  /** Called when so many threads are stuck that only a new process can serve calls again. */
  onStuck?: ((reason: string) => void) | undefined
}

export interface PythonServiceOptions {
  hasNetwork: boolean
  /** The folder with the packages that this node has installed for the service. */
  packages: string | undefined
}

/** Presents the code in a Python process as if it had been loaded here, so that it runs through the same lifecycle as TypeScript. */
export class PythonService {
  readonly #clock: Clock
  readonly #options: PythonServiceOptions
  readonly #link: PythonLink
  readonly #onStuck: PythonServiceNeeds['onStuck']
  readonly #subscriptions = new Map<number, () => void>()
  readonly #attempts = new Map<number, PythonAttempt>()
  #attemptCount = 0
  /** What the service itself has last reported. Stuck threads override it. */
  #health: { health: string; reason?: string | null | undefined } = { health: 'healthy' }
  #stuck: { reason: string | null; needsReplacing: boolean } = { reason: null, needsReplacing: false }
  #log: Logger | undefined
  #runtime: ServiceRuntime | undefined
  #usage = USAGE.parse({})
  /** Resolves at the next sign of life. */
  #pulse: PromiseWithResolvers<void> | undefined

  constructor({ clock, channel, onStuck }: PythonServiceNeeds, options: PythonServiceOptions) {
    this.#onStuck = onStuck
    this.#clock = clock
    this.#options = options
    this.#link = new PythonLink({
      channel,
      serve: (message, signal) => this.#serve(SERVICE_MESSAGE.parse(message), signal),
      errorOf: (described) => errorFromPython(described, options.hasNetwork),
      onResponse: () => {
        this.#pulse?.resolve()
        this.#pulse = undefined
      },
    })
  }

  get usage(): { memoryBytes: number; cpuMs: number; metrics: ServiceMetricsSnapshot } {
    return this.#usage
  }

  receive(message: unknown): void {
    this.#link.receive(message)
  }

  /** @throws the error of the import, or {RpcError} P2P_SERVICE_LOAD_FAILED */
  async load(request: LoadRequest, log: Logger): Promise<ServiceSource> {
    const { folder, manifest } = request
    this.#log = log
    const response = LOADED.safeParse(
      await this.#link.request({ type: 'load', folder, packages: this.#options.packages }),
    )
    if (!response.success) throw loadError(`invalid option of @service_method: ${z.prettifyError(response.error)}`)

    const loaded = response.data
    const name = manifest.name ?? basename(folder)
    checkServiceName(name)
    if (loaded.name !== undefined && loaded.name !== name && manifest.renamedFrom === undefined) {
      log.warning(`SERVICE_NAME has no effect: the service is named ${name}, after its manifest.json or its folder`)
    }

    const methods = loaded.methods.map((method) => this.#methodOf(name, method))
    return {
      name,
      config: loaded.config && defineConfig(schemaOfJson(loaded.config, true)),
      create: (runtime) => this.#create(runtime, request, methods),
    }
  }

  #create(runtime: ServiceRuntime, { manifest, nodeId, role }: LoadRequest, methods: LoadedMethod[]): LoadedService {
    this.#runtime = runtime
    const { name, dataDirectory } = runtime
    const settings = (): LinkMessage => ({ config: runtime.config, secrets: runtime.secrets })
    let info: z.infer<typeof INITIALIZED> = { version: '', description: '', metadata: {} }
    let isInitialising = false

    return {
      methods,
      initialize: async () => {
        isInitialising = true
        const request = { type: 'initialize', name, nodeId, role, dataDirectory, ...settings() }
        info = INITIALIZED.parse(await this.#link.request(request).finally(() => (isInitialising = false)))
      },
      cleanup: async () => {
        // An `initialize` that has timed out may be blocking the process.
        if (!isInitialising) await this.#link.request({ type: 'cleanup' })
      },
      reconfigure: async () => void (await this.#link.request({ type: 'reconfigure', ...settings() })),
      info: () => ({
        version: manifest.version ?? info.version,
        description: info.description || (manifest.description ?? ''),
        metadata: info.metadata,
      }),
      remote: { poll: () => this.#poll(), metrics: () => this.#usage.metrics },
    }
  }

  /** A queue of calls that each block the event loop delays the ping, so their responses count too. */
  #poll(): Promise<void> {
    if (this.#pulse) return this.#pulse.promise

    const pulse = Promise.withResolvers<void>()
    this.#pulse = pulse
    const polled = this.#link.request({ type: 'ping' }).then((usage) => void (this.#usage = USAGE.parse(usage)))
    // The detour lets the ping's own response update the usage first.
    return Promise.race([
      polled,
      pulse.promise.then(() => new Promise<void>((resolve) => this.#clock.after(0, resolve))),
    ])
  }

  #methodOf(service: string, { name, params, result, item, ...rest }: PythonMethod): LoadedMethod {
    const options = {
      ...rest,
      ...(rest.public === undefined && { public: true, isUnmarked: true }),
      params: schemaOfJson(params, true),
      ...(result && { result: schemaOfJson(result, false) }),
      ...(item && { item: schemaOfJson(item, false) }),
    } as LoadedOptions
    checkMethodName(service, name)
    checkMethodOptions(`method ${name} of service ${service}`, options)
    return { name, options, invoke: (checked, call) => this.#invoke(service, name, checked, call) }
  }

  #invoke(service: string, method: string, params: unknown, call: MethodCall): Promise<unknown> {
    const { caller, subject, traceId, deadlineMs } = call
    const timeoutMs = Math.round(deadlineMs - this.#clock.nowMs())
    const request = { type: 'call', method, params, caller, subject, traceId, timeoutMs }

    const response =
      call.task instanceof TaskReplay
        ? this.#attempt(request, call, call.task)
        : this.#link.request(request, callContext.getStore())

    return response.catch((error: unknown) => {
      if (!(error instanceof OwnCallError)) throw error

      const name = `${service}/${method}`
      const refusal = new OwnCallError(error.code, `${name}: ${error.message}`, { method: name, ...error.details })
      if (error.code === 'P2P_RPC_INVALID_RESULT') this.#log?.error(METHOD_FAILED, { method: name, error: refusal })
      throw refusal
    })
  }

  async #attempt(request: LinkMessage, call: MethodCall, task: TaskReplay): Promise<unknown> {
    const number = ++this.#attemptCount
    const cause = callContext.getStore()
    const attempt = new PythonAttempt({
      task,
      notify: (message) => this.#link.notify({ type: 'task', attempt: number, ...message }),
      timeoutMs: () => Math.round(call.deadlineMs - this.#clock.nowMs()),
      errorOf: (described) => errorFromPython(described, this.#options.hasNetwork),
    })
    const described = { number, id: task.id, attempt: task.attempt, progressBytesMax: PROGRESS_BYTES_MAX }

    this.#attempts.set(number, attempt)
    try {
      return await attempt.follow(this.#link.request({ ...request, task: described }, cause))
    } catch (error) {
      // Python knows only that the method was cancelled, and not that it has timed out.
      throw (codeOf(error) === 'P2P_RPC_CANCELLED' && cause?.cancellation?.reason) || error
    } finally {
      this.#attempts.delete(number)
    }
  }

  #serve(message: ServiceMessage, signal: () => AbortSignal): ReturnType<PythonLinkNeeds['serve']> {
    if (message.type === 'log') return void this.#write(message)
    if (message.type === 'task') return void this.#attempts.get(message.attempt)?.receive(message)

    const runtime = this.#runtime
    if (!runtime) throw new RpcError('P2P_RPC_INVALID_REQUEST', `Cannot ${message.type} before the service has started`)

    switch (message.type) {
      case 'call':
        return callThroughProxy(runtime, message, signal())
      case 'publish':
        return runtime.events.publish(message.topic, message.data).then(() => ({}))
      case 'subscribe':
        return void this.#subscribe(runtime, message)
      case 'unsubscribe':
        this.#subscriptions.get(message.subscription)?.()
        return void this.#subscriptions.delete(message.subscription)
      case 'health':
        this.#health = message
        return void this.#reportHealth(runtime)
      case 'stuck':
        if (message.needsReplacing && !this.#stuck.needsReplacing) this.#onStuck?.(message.reason ?? '')
        this.#stuck = message
        return void this.#reportHealth(runtime)
      case 'forget-results':
        return void runtime.forgetResults()
    }
  }

  #reportHealth(runtime: ServiceRuntime): void {
    const { health, reason } = this.#stuck.reason === null ? this.#health : { ...this.#stuck, health: 'failing' }
    runtime.reportHealth(health as 'failing', reason ?? undefined)
  }

  #subscribe({ events }: ServiceRuntime, request: Extract<ServiceMessage, { type: 'subscribe' }>): void {
    const { subscription, pattern, delivery } = request
    if (this.#subscriptions.size >= SUBSCRIPTIONS_MAX || this.#subscriptions.has(subscription)) {
      throw new RpcError('P2P_RPC_OVERLOADED', `Cannot subscribe to ${pattern}: too many subscriptions`)
    }

    const deliver = async (data: unknown, event: ServiceEvent): Promise<void> => {
      await this.#link.request({ type: 'event', subscription, data, ...event }, callContext.getStore())
    }
    this.#subscriptions.set(subscription, events.subscribe(pattern, deliver, { delivery }))
  }

  #write({ level, message, fields, error }: Extract<ServiceMessage, { type: 'log' }>): void {
    const all = error === undefined ? fields : { ...fields, error: errorFromPython(error, this.#options.hasNetwork) }
    this.#log?.[level.toLowerCase() as Lowercase<LogLevel>](message, all)
  }
}

async function callThroughProxy(
  { proxy }: ServiceRuntime,
  { type: _type, service, target, method, params, taskId, ...options }: Extract<ServiceMessage, { type: 'call' }>,
  signal: AbortSignal,
): Promise<LinkMessage | AsyncIterator<unknown>> {
  const isTask = target === 'later'
  const { timeoutMs: timeout, retries, delayMs: delay, key } = options
  const misplaced = Object.entries(isTask ? { timeout, retries } : { delay, id: taskId, key })
  const [name] = misplaced.find(([, value]) => value !== undefined) ?? []
  if (name !== undefined) {
    const message = isTask
      ? `${name} does not apply to tasks. Set timeout and retry in the @service_method of ${method}`
      : `${name} applies only to tasks. Call proxy.${service}.later.${method}`
    throw new RpcError('P2P_RPC_INVALID_REQUEST', message)
  }

  const methods = target === undefined ? proxy[service] : proxy[service][target]
  const value: unknown = await methods[method](params, { ...options, ...(isTask && { id: taskId }), signal })
  return isStream(value) ? value[Symbol.asyncIterator]() : { value }
}

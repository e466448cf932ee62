import type { Duplex } from 'node:stream'
import { codeOf } from '../../base/errors.ts'
import { CRASH_MESSAGES } from '../../base/logging/crash-messages.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Principal } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { createServiceProxy } from '../calls/create-proxy.ts'
import { ChildEvents } from '../events/child-events.ts'
import { unknownMethod } from '../definition/missing-method.ts'
import {
  callFromParent,
  createRpcConnection,
  type RawJson,
  type ReceivedHeader,
  type Reply,
  type RpcConnection,
  type ServedCall,
} from '../../rpc/index.ts'
import { ChildCaller } from '../calls/child-caller.ts'
import { MethodDispatcher } from '../calls/dispatch/method-dispatcher.ts'
import { locationOf, messageWithLocation } from '../definition/module-loader.ts'
import type { ServiceSource } from '../definition/loaded-service.ts'
import { ServiceLifecycle } from '../service-lifecycle.ts'
import { ChildTasks } from '../tasks/child-tasks.ts'
import { webOpener } from '../web/open-web.ts'
import { withinLimit } from '../within-limit.ts'
import { permissionRemedy } from '../definition/permission-remedy.ts'
import type { ChildChannel } from './child-channel.ts'
import type { ChildCommand, ChildReport, LoadRequest, ReconfigureRequest } from './child-message.ts'
import { createChildLogger } from './child-logger.ts'

export interface ChildRuntimeNeeds {
  clock: Clock
  random: Random
  /** Loads the service's code. */
  load(request: LoadRequest, log: Logger): Promise<ServiceSource>
  /** Set if the code runs in yet another process, whose results arrive here as JSON. */
  returnsJson?: true
  /** Opens the channel to the node. */
  connect(handlers: { onCall(payload: Uint8Array): void; onControl(message: unknown): void }): ChildChannel
  /** Opens the link that carries HTTP connections from the node to the service. */
  openWebLink(): Duplex
  /** Returns the current resident memory and the total CPU time. */
  usage(): { memoryBytes: number; cpuMs: number }
  /** Exits the process or thread once all written data has been sent. */
  exit(code: number): void
}

/** Loads and runs a service, and communicates with the node. It runs in the service's process or thread, or for Python in the node. */
export class ChildRuntime {
  readonly #needs: ChildRuntimeNeeds
  readonly #channel: ChildChannel
  readonly #link: RpcConnection
  readonly #events: ChildEvents
  readonly #tasks: ChildTasks
  readonly #log: Logger
  #dispatch: MethodDispatcher | undefined
  #request: LoadRequest | undefined
  #source: ServiceSource | undefined
  #instance: ServiceLifecycle | undefined
  #isExiting = false

  constructor(needs: ChildRuntimeNeeds) {
    this.#needs = needs
    this.#log = createChildLogger((report) => this.#report(report))
    this.#channel = needs.connect({
      onCall: (payload) => this.#link.receive(payload),
      onControl: (message) => this.#handleCommand(message as ChildCommand),
    })
    this.#link = createRpcConnection({
      clock: needs.clock,
      log: this.#log,
      channel: this.#channel,
      serve: (method, params, context, reply) => this.#serve(method, params, context, reply),
    })
    this.#events = new ChildEvents({ link: this.#link, clock: needs.clock, random: needs.random, log: this.#log })
    this.#tasks = new ChildTasks({ link: this.#link, clock: needs.clock, host: () => this.#instance?.tasks })
    // A service never outlives its node, even if the node crashes.
    this.#channel.closed.addEventListener('abort', () => this.#isExiting || needs.exit(1), { once: true })
  }

  /** The number of the service's own calls that have not ended. */
  get callsInFlight(): number {
    return this.#link.pending
  }

  /** Exits after an uncaught exception, because the service's state can no longer be trusted. */
  crashed(error: unknown): void {
    if (this.#isExiting) return
    const folder = this.#request?.folder
    this.#log.critical(CRASH_MESSAGES.serviceException, { error })
    this.#report({ type: 'crashed', reason: reasonOf(error, folder) })
    this.#exit(1)
  }

  /** Logs an unhandled rejection. Like a node, the process keeps running after such a rejection, so in-flight calls are not affected. */
  rejected(error: unknown): void {
    this.#log.error(CRASH_MESSAGES.rejection, { error })
  }

  /** Executes a command from the node. Errors are reported, never thrown. */
  #handleCommand(request: ChildCommand): void {
    switch (request.type) {
      case 'load':
        void this.#load(request)
        break
      case 'initialize':
        void this.#initialize()
        break
      case 'describe':
        void this.#describe()
        break
      case 'reconfigure':
        void this.#reconfigure(request)
        break
      case 'drain':
        this.#events.close()
        break
      case 'stop':
        void this.#stop()
        break
      case 'ping':
        this.#ping()
        break
    }
  }

  #ping(): void {
    const pong = (): void => {
      const metrics = this.#instance?.snapshot() ?? { counters: {}, gauges: {}, timers: {} }
      this.#report({ type: 'pong', ...this.#needs.usage(), metrics })
    }

    const polled = this.#instance?.poll()
    // A failure leaves the ping unanswered.
    if (polled) polled.then(pong, () => {})
    else pong()
  }

  async #load(request: LoadRequest): Promise<void> {
    const { clock, random, returnsJson } = this.#needs
    this.#request = request
    this.#dispatch = new MethodDispatcher(
      { clock, random, log: this.#log, isAccessChecked: true, returnsJson },
      request.nodeId,
    )
    try {
      const limit = { limitMs: request.startTimeoutMs, what: 'loading', setting: 'startTimeoutMs' }
      this.#source = await withinLimit(clock, limit, () => this.#needs.load(request, this.#log))
      this.#report({ type: 'loaded', name: this.#source.name })
    } catch (error) {
      this.#failed(error, codeOf(error) !== 'P2P_SERVICE_START_FAILED')
    }
  }

  async #initialize(): Promise<void> {
    const source = this.#source
    if (!source || this.#instance) return
    const instance = this.#instanceOf(source)
    this.#instance = instance
    await instance.start(source)
    const { status, version, description, methods } = instance.describe()
    if (status === 'running') {
      if (instance.web) await this.#acceptWebConnections(instance)
      this.#report({ type: 'ready', version, description, methods, isWeb: instance.web !== undefined })
    } else if (instance.failure) this.#failed(instance.failure, codeOf(instance.failure) === 'P2P_SERVICE_LOAD_FAILED')
  }

  async #acceptWebConnections(instance: ServiceLifecycle): Promise<void> {
    const { takeConnections } = await import('../web/web-link.ts')
    takeConnections(this.#needs.openWebLink(), (connection) => {
      if (instance.web) instance.web.accept(connection)
      else connection.destroy()
    })
  }

  async #describe(): Promise<void> {
    const source = this.#source
    if (!source || this.#instance) return
    try {
      const contract = await this.#instanceOf(source).contractOf(source)
      this.#report({ type: 'ready', version: '', description: '', ...contract })
      this.#exit(0)
    } catch (error) {
      this.#failed(error, true)
    }
  }

  async #reconfigure({ number, config, secrets }: ReconfigureRequest): Promise<void> {
    try {
      await this.#instance?.reconfigure({ config, secrets })
      this.#report({ type: 'reconfigured', number })
    } catch (error) {
      this.#report({ type: 'reconfigured', number, reason: messageWithLocation(error, this.#request?.folder) })
    }
  }

  #instanceOf(source: ServiceSource): ServiceLifecycle {
    const { clock, random } = this.#needs
    const request = this.#request as LoadRequest
    const { nodeId, role, folder, config, secrets, dataDirectory, callTimeoutMs, startTimeoutMs, stopTimeoutMs } =
      request
    const principal: Principal = { kind: 'node', nodeId, role, service: source.name }
    return new ServiceLifecycle(
      {
        clock,
        random,
        log: this.#log,
        dispatch: this.#dispatch as MethodDispatcher,
        createProxy: (_name, runtime) =>
          createServiceProxy({ clock, random, caller: new ChildCaller(this.#link), callTimeoutMs }, principal, runtime),
        createEvents: () => this.#events,
        onChange: () => this.#reportHealth(),
        openWeb: webOpener(random, request.site),
        onInvalidateCache: () => this.#report({ type: 'forget-results' }),
      },
      source.name,
      { nodeId, isBuiltin: false, folder, startTimeoutMs, stopTimeoutMs, config, secrets, dataDirectory },
    )
  }

  /** @throws {RpcError} P2P_RPC_METHOD_NOT_FOUND */
  #serve(method: string, params: RawJson | undefined, context: ReceivedHeader, reply: Reply): ServedCall {
    const served =
      this.#events.serve(method, params, context, reply) ?? this.#tasks.serve(method, params, context, reply)
    if (served) return served
    const dispatch = this.#dispatch
    const found = dispatch?.find(method)
    if (!dispatch || !found) throw unknownMethod(method, [], 'this service')
    const invocation = dispatch.start(found, params, callFromParent(context), reply)
    return { cancel: (reason) => dispatch.cancel(invocation, reason) }
  }

  #reportHealth(): void {
    const { health, healthReason } = this.#instance?.describe() ?? {}
    if (health) this.#report({ type: 'health', health, reason: healthReason })
  }

  async #stop(): Promise<void> {
    await this.#instance?.stop()
    this.#report({ type: 'stopped' })
    this.#exit(0)
  }

  #failed(error: unknown, isFatal: boolean): void {
    const folder = this.#request?.folder as string
    this.#report({
      type: 'failed',
      reason: reasonOf(error, folder, this.#request?.isOnlyDescribed === true),
      isFatal,
      isUnparsable: error instanceof SyntaxError && locationOf(error, folder) === undefined,
    })
    this.#exit(1)
  }

  #report(report: ChildReport): void {
    if (this.#channel.closed.aborted) return
    try {
      this.#channel.sendControl(report)
    } catch {
      // The node has stopped reading from the channel, and the heartbeat will detect that. A lost log line is no reason to exit.
    }
  }

  #exit(code: number): void {
    this.#isExiting = true
    this.#channel.close()
    this.#needs.exit(code)
  }
}

/**
 * Describes an error with its source location, and suggests a fix if its confinement or platform is the cause.
 * @param isOnlyDescribed whether the service was loaded only for inspection, without any permissions
 */
function reasonOf(error: unknown, folder: string | undefined, isOnlyDescribed = false): string {
  const text = messageWithLocation(error, folder)
  const remedy = permissionRemedy(error)
  if (remedy === undefined) return text
  if (isOnlyDescribed && remedy.includes('"permissions"'))
    return 'its code needs a permission at load time, but permissions are granted only when the service runs'
  // Keep only the first two lines. The rest is misleading advice from a package that does not account for permissions.
  return `${text.split('\n', 2).join(' ')}. ${remedy}`
}

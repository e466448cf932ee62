import type { Duplex } from 'node:stream'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Principal, Subject } from '../../base/cluster/identity.ts'
import { isCrashMessage } from '../../base/logging/crash-messages.ts'
import { reportCrash } from '../../platform/os/index.ts'
import type { ServiceMetricsSnapshot } from '../../service/definition/descriptor.ts'
import { EventRelay } from '../../service/events/event-relay.ts'
import { InstanceTasks } from '../../service/tasks/instance-tasks.ts'
import { TaskRelay } from '../../service/tasks/task-relay.ts'
import { ActiveSubjects } from '../../service/calls/dispatch/active-subjects.ts'
import { forwardCall } from '../../service/calls/forward-call.ts'
import {
  createRpcConnection,
  type RawJson,
  type ReceivedHeader,
  type Reply,
  type RpcConnection,
  type ServedCall,
} from '../../rpc/index.ts'
import { messageWithLocation } from '../../service/definition/module-loader.ts'
import type { RunUsage } from '../processes/spawn-process.ts'
import type { MethodCall } from '../../service/sdk/method.ts'
import { syntaxErrorOf } from '../../service/definition/transpile.ts'
import { CallCounter, type CallFollower } from './call-counter.ts'
import type { ChildChannel } from '../../service/child/child-channel.ts'
import type { ChildReport, LoadRequest, PongReport, Settings } from '../../service/child/child-message.ts'
import { parseReport } from './parse-report.ts'
import { type DriverNeeds, serviceLogOf } from './driver-needs.ts'
import { SilenceLimit } from './silence-limit.ts'
import { keepReading } from '../../transport/index.ts'
import { WebLink } from '../../service/web/web-link.ts'
import { exitOf, type RunEvents, type RunSpec, type InstanceRun } from './instance-run.ts'
import type { RunExit } from '../supervision/run-exit.ts'
import type { ServiceLog } from '../processes/output/service-log.ts'

/** A child process or thread that has been started and accepts commands over its channel. */
export interface LaunchedChild {
  readonly channel: ChildChannel
  readonly pid: number | undefined
  /** Carries HTTP connections to the service. */
  readonly web: Duplex
  /** Resolves when the child and its descendants have exited. Never rejects. */
  readonly ended: Promise<RunExit>
  /** Resolves to undefined if only the child itself can measure its usage. */
  usage(): Promise<RunUsage | undefined>
  kill(): void
}

export interface ChildHandlers {
  onCall(payload: Uint8Array): void
  onControl(message: unknown): void
}

/** The part of a run that differs between a process and a thread. */
export interface ChildLauncher {
  /** @param signal aborted when the run is stopped or killed */
  prepare(signal: AbortSignal): Promise<LoadRequest>
  launch(load: LoadRequest, log: ServiceLog, handlers: ChildHandlers): LaunchedChild | Promise<LaunchedChild>
}

/** One run of a service in its own process or thread, controlled over a channel. */
export class ChildRun implements InstanceRun {
  readonly #needs: DriverNeeds
  readonly #launcher: ChildLauncher
  readonly log: ServiceLog
  readonly #runSpec: RunSpec
  readonly #events: RunEvents
  readonly #calls: CallCounter
  readonly #silence: SilenceLimit
  readonly #subjects: ActiveSubjects
  #child: LaunchedChild | undefined
  #link: RpcConnection | undefined
  #eventRelay: EventRelay | undefined
  #taskRelay: TaskRelay | undefined
  #webLink: WebLink | undefined
  #hasLoaded = false
  #name: string | undefined
  #principal: Principal | undefined
  #pong: PongReport | undefined
  #pings: (() => void)[] = []
  /** Pending reconfigure requests, by number. */
  readonly #pendingSettings = new Map<number, PromiseWithResolvers<void>>()
  #settingsCount = 0
  /** Exit reason reported by the child itself. */
  #reportedExit: RunExit | undefined
  #isUnparsable = false
  /** Number of invalid messages received. */
  #invalidReports = 0
  #isStopRequested = false
  #isKillRequested = false
  readonly #stopping = new AbortController()

  readonly ports: Readonly<Record<string, number>>
  tasks: InstanceTasks | undefined

  constructor(needs: DriverNeeds, launcher: ChildLauncher, runSpec: RunSpec, events: RunEvents) {
    this.#needs = needs
    this.#launcher = launcher
    this.log = serviceLogOf(needs, runSpec.spec.name)
    this.#runSpec = runSpec
    this.#events = events
    this.#calls = new CallCounter(runSpec.mask)
    this.#silence = new SilenceLimit(needs.clock)
    this.ports = runSpec.spec.manifest.ports ?? {}
    this.#subjects = new ActiveSubjects(runSpec.spec.name, runSpec.spec.permissions.subject === true)
    void this.#run()
  }

  get pid(): number | undefined {
    return this.#child?.pid
  }

  get calls(): CallCounter {
    return this.#calls
  }

  get callsInFlight(): number {
    return this.#calls.count
  }

  get isComputing(): boolean {
    return this.#silence.isExplained
  }

  forward(method: string, params: unknown, call: MethodCall, reply: Reply): void {
    const link = this.#link
    if (!link) throw new RpcError('P2P_RPC_NO_INSTANCE', `${this.#runSpec.id} is not running`, { method })
    forwardCall(link, method, params, call, this.#calls.begin(reply, this.#follow(method, call.subject)))
  }

  #follow(method: string, subject: Subject | undefined): CallFollower | undefined {
    const silence = this.#silence.follow(method)
    const giveBack = this.#subjects.lend(subject)
    if (!giveBack) return silence
    return {
      moved: () => silence?.moved(),
      ended() {
        silence?.ended()
        giveBack()
      },
    }
  }

  openWeb(): Duplex {
    const { web } = this.#child ?? {}
    if (!web) throw new RpcError('P2P_RPC_NO_INSTANCE', `${this.#runSpec.id} is not running`)
    this.#webLink ??= new WebLink(keepReading(web))
    return this.#webLink.open()
  }

  async idle(): Promise<void> {
    const tasks = this.tasks?.finish()
    await this.#needs.visitors?.idle(this.#runSpec.id)
    this.#send({ type: 'drain' })
    await Promise.all([this.#calls.idle(), this.#eventRelay?.close(), tasks])
  }

  dropClients(): void {
    this.#send({ type: 'drain' })
    void this.#eventRelay?.close()
    this.#webLink?.close()
    this.#calls.endStreams(new RpcError('P2P_RPC_CANCELLED', 'The stream was cancelled: the service is stopping'))
  }

  ping(signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason), { once: true })
      this.#pings.push(resolve)
      this.#silence.onPing()
      this.#send({ type: 'ping' })
    })
  }

  /** This needs no timeout, because the child enforces its own timeout and always either responds or exits. */
  reconfigure(settings: Settings): Promise<void> {
    const number = ++this.#settingsCount
    const response = Promise.withResolvers<void>()
    this.#pendingSettings.set(number, response)
    this.#send({ type: 'reconfigure', number, ...settings })
    return response.promise
  }

  metrics(): ServiceMetricsSnapshot | undefined {
    return this.#pong?.metrics
  }

  async usage(): Promise<RunUsage | undefined> {
    return (await this.#child?.usage()) ?? this.#pong
  }

  end(): void {
    this.#isStopRequested = true
    this.#stopping.abort()
    this.#send({ type: 'stop' })
  }

  kill(): void {
    this.#isKillRequested = true
    this.#stopping.abort()
    this.#child?.kill()
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    let end: RunExit
    try {
      end = await this.#runUntilExit()
    } catch (error) {
      end = exitOf(error)
    }
    for (const { reject } of this.#pendingSettings.values()) reject(new Error(end.reason))
    this.#pendingSettings.clear()
    this.tasks?.exited(end.reason, !this.#events.isStoppingForGood?.())
    this.#events.ended(end)
  }

  async #runUntilExit(): Promise<RunExit> {
    const { signal } = this.#stopping
    const runSpec = await this.#launcher.prepare(signal).catch((error: unknown) => {
      if (!signal.aborted) throw error
    })
    if (!runSpec || signal.aborted) return { cause: 'killed', reason: 'stopped before it started' }
    const host = await this.#launcher.launch(runSpec, this.log, {
      onCall: (payload) => this.#link?.receive(payload),
      onControl: (message) => this.#handleMessage(message),
    })
    this.#child = host
    const { clock, log } = this.#needs
    host.channel.closed.addEventListener('abort', () => this.#events.cutOff?.(), { once: true })
    this.#link = createRpcConnection({
      clock,
      log,
      channel: host.channel,
      serve: (method, params, context, reply) => this.#serve(method, params, context, reply),
    })
    this.#taskRelay = new TaskRelay({ clock, link: this.#link, subjects: this.#subjects, silence: this.#silence })
    this.tasks = new InstanceTasks({
      clock,
      host: this.#taskRelay,
      mask: this.#runSpec.mask,
      ping: () => this.ping(new AbortController().signal),
      onStuck: (reason) => this.#events.stuck?.(reason),
    })
    if (this.#isKillRequested) host.kill()
    this.#send(runSpec)
    if (this.#isStopRequested) this.#send({ type: 'stop' })
    const end = await host.ended
    void this.#eventRelay?.close()
    // Fail pending calls before reporting the exit.
    host.channel.ended(end.reason)
    const found = this.#isUnparsable && runSpec.main !== undefined ? await syntaxErrorOf(runSpec.main) : undefined
    if (found !== undefined) return { cause: 'fatal', reason: messageWithLocation(found, runSpec.folder) }
    return this.#reportedExit ?? end
  }

  #handleMessage(message: unknown): void {
    const report = parseReport(message)
    const { log } = this.#needs
    const fields = { instance: this.#runSpec.id }
    if (report) {
      try {
        this.#handleReport(report)
      } catch (error) {
        // The service keeps running.
        log.error('Failed to process report from service', { ...fields, error })
      }
      return
    }
    if (this.#invalidReports++ === 0) log.warning('Ignored invalid report from service', fields)
    else log.debug('Ignored another invalid report from service', { ...fields, count: this.#invalidReports })
  }

  #handleReport(report: ChildReport): void {
    switch (report.type) {
      case 'loaded':
        this.#begin(report.name)
        break
      case 'ready':
        this.#silence.learn(report.methods)
        this.#events.ready(report)
        break
      case 'failed':
        this.#reportedExit = { cause: report.isFatal ? 'fatal' : 'fault', reason: report.reason }
        this.#isUnparsable = report.isUnparsable
        break
      case 'reconfigured':
        this.#settle(report)
        break
      case 'health':
        this.#events.health(report.health, report.reason)
        break
      case 'forget-results':
        this.#events.forgetResults()
        break
      case 'log':
        this.#log(report)
        break
      case 'pong':
        this.#pong = report
        this.#silence.onPong()
        for (const response of this.#pings.splice(0)) response()
        break
      case 'crashed':
        this.#reportedExit = { cause: 'fault', reason: report.reason }
        break
      case 'stopped':
        break
    }
  }

  #log({ level, message, traceId, spanId, fields = {} }: Extract<ChildReport, { type: 'log' }>): void {
    const { id, mask } = this.#runSpec
    const maskedFields = mask?.fields(fields) ?? fields
    if (isCrashMessage(message)) reportCrash(`service ${id}`, maskedFields)

    this.log.write(level, mask?.text(message) ?? message, {
      ...(traceId !== undefined && { traceId }),
      ...(spanId !== undefined && { spanId }),
      ...maskedFields,
    })
  }

  #settle({ number, reason }: Extract<ChildReport, { type: 'reconfigured' }>): void {
    const response = this.#pendingSettings.get(number)
    this.#pendingSettings.delete(number)
    if (reason === undefined) response?.resolve()
    else response?.reject(new Error(reason))
  }

  #begin(name: string): void {
    if (this.#hasLoaded) return
    this.#hasLoaded = true
    try {
      this.#events.loaded(name)
      // The name identifies the service as a caller, so it counts only once it has been accepted.
      this.#name = name
      this.#send({ type: this.#runSpec.isOnlyDescribed ? 'describe' : 'initialize' })
    } catch (error) {
      this.#reportedExit = { cause: 'fatal', reason: messageOf(error) }
      this.#send({ type: 'stop' })
    }
  }

  /** Handles a call made by the service. The caller is always identified as this service on this node, regardless of what the message claims. */
  #serve(method: string, params: RawJson | undefined, context: ReceivedHeader, reply: Reply): ServedCall {
    if (this.#runSpec.isOnlyDescribed) {
      throw new RpcError('P2P_RPC_ACCESS_DENIED', `A service cannot call ${method} before it is deployed`, { method })
    }
    const { clock, events: hub } = this.#needs
    const link = this.#link as RpcConnection
    const subjects = this.#subjects
    subjects.check(context.subject)
    this.#eventRelay ??= new EventRelay(
      { hub, clock, link, subjects, silence: this.#silence },
      this.#name ?? this.#runSpec.spec.name,
    )
    const served =
      this.#eventRelay.serve(method, params, context, reply) ?? this.#taskRelay?.serve(method, params, reply)
    if (served) return served
    this.#principal ??= this.#ownPrincipal()
    return this.#needs.caller.startOwn(method, params, context, this.#principal, reply)
  }

  #ownPrincipal(): Principal {
    const { nodeId, role } = this.#needs.identity
    return { kind: 'node', nodeId, role, service: this.#name ?? this.#runSpec.spec.name }
  }

  #send(runSpec: object): void {
    const channel = this.#child?.channel
    if (!channel || channel.closed.aborted) return
    try {
      channel.sendControl(runSpec)
    } catch (error) {
      this.#needs.log.warning('Failed to send command to service', {
        instance: this.#runSpec.id,
        reason: messageOf(error),
      })
    }
  }
}

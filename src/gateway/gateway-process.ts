import { backoffMs } from '../base/async/backoff.ts'
import { isCrashMessage } from '../base/logging/crash-messages.ts'
import type { GatewayInterfaces } from '../base/net/gateway-interfaces.ts'
import { codeOf, messageOf } from '../base/errors.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import { ownValue } from '../base/json/own-value.ts'
import type { Random } from '../base/random.ts'
import { type Clock, delay, type Timer } from '../base/time.ts'
import { reportCrash, reportFatalSignal } from '../platform/os/index.ts'
import type { ShimClient } from '../runtime/index.ts'
import type { Gateway } from './contract/gateway-admin.ts'
import type { GatewayTraffic } from './contract/host-traffic.ts'
import type {
  GatewayCommand,
  GatewayCalls,
  GatewayProcessMessage,
  GatewaySettings,
  GatewayStart,
  SignInFacts,
} from './contract/gateway-settings.ts'
import { type GatewayChild, type GatewayLaunchCommand, type GatewayStarter, ownStarter } from './gateway-child.ts'
import { RouteHistory } from './route-history.ts'
import { shimStarter } from './shim-starter.ts'
import { SHUTDOWN_MS_MAX } from './shutdown.ts'
import { formatHost } from './host-name.ts'
import { hostsOf } from './host-table.ts'
import { TrafficTotals } from './traffic-totals.ts'
import { ClientHistory } from './client-history.ts'

const RETRY = { minMs: 100, maxMs: 30_000 }
/** The restart backoff resets after the process has run this long. */
const STABLE_MS = 60_000
/** How long a crash continues to be reported after it happens. */
const CRASH_REPORTED_MS = 10 * 60_000
/** Maximum time to wait for the process to start or fail. */
const SETTLING_MS_MAX = 5_000
/** Time for a restarted node to learn where the services are. Until then, an adopted gateway also uses what it knew before. */
const REJOIN_MS = 15_000

export interface GatewayProcessNeeds {
  clock: Clock
  random: Random
  log: Logger
  /** If set, the process outlives the node process. */
  shim?: ShimClient | undefined
}

/** Calls the coordinator on behalf of the gateway process. */
export type CallHandler = (method: keyof GatewayCalls, params: object, coordinator: NodeId) => Promise<unknown>

interface RunningProcess {
  child: GatewayChild
  ports: readonly number[]
  isEnding: boolean
  /** The plan that it has. It stays unset for a process that may be of another release. */
  plan?: GatewaySettings['plan']
  ended: Promise<void>
}

/**
 * Supervises the process that accepts external requests. It is a separate process so that a flood of TLS handshakes cannot delay the node's
 * gossip or calls.
 */
export class GatewayProcess {
  readonly routes: RouteHistory
  readonly clients: ClientHistory
  readonly #needs: GatewayProcessNeeds
  readonly #starter: GatewayStarter
  #settings: GatewaySettings | undefined
  #signIns: SignInFacts | undefined
  /** An adopted process may call before the node has set a handler. */
  #handleCall: CallHandler = () => Promise.reject(new Error('the node is starting'))
  /** The process that holds the ports. */
  #running: RunningProcess | undefined
  /** An adopted process of another release, until its successor is ready. */
  #outdated: RunningProcess | undefined
  /** Every process that has not exited. */
  readonly #all = new Set<RunningProcess>()
  #hasAdopted = false
  #former: { services: GatewaySettings['services']; expiry: Timer } | undefined
  /** Processes that are finishing their in-flight requests. */
  readonly #stopping = new Set<Promise<void>>()
  #retry: Timer | undefined
  #failures = 0
  #crashes: { count: number; expiry: Timer } | undefined
  readonly #traffic = new TrafficTotals(() => this.routes.slow())
  #isStarting = false
  /** Resolves once the process is accepting requests or has failed. */
  #settled = Promise.withResolvers<void>()

  constructor(needs: GatewayProcessNeeds, program: GatewayLaunchCommand, interfaces: GatewayInterfaces = 'all') {
    this.#needs = needs
    this.clients = new ClientHistory(needs.clock)
    this.routes = new RouteHistory(needs.clock)
    this.#starter = chooseStarter(needs.shim, program, interfaces)
  }

  /** Maximum time that {@link stop} may take. */
  get stopMsMax(): number {
    return this.#running ? SHUTDOWN_MS_MAX : 0
  }

  /** Returns whether the process is running, or why not. Waits briefly if it is still starting. */
  async state(): Promise<GatewayStart> {
    const settled = this.#settled.promise.then(() => true)
    const isSettled = await Promise.race([settled, delay(this.#needs.clock, SETTLING_MS_MAX).then(() => false)])
    const { problem } = this.#traffic
    if (problem !== undefined) return { problem }
    return isSettled ? {} : { isStarting: true }
  }

  /** Runs the process with these settings. Passing undefined stops it after its in-flight requests finish. */
  applySettings(settings: GatewaySettings | undefined): void {
    this.#settings = settings
    const services = new Map(settings && hostsOf(settings.plan).map((host) => [formatHost(host), host.service]))
    const hosts = new Set(services.keys())
    this.#traffic.retainOnly(hosts)
    // A drained gateway keeps what it has counted.
    if (settings) this.routes.setHosts(hosts, services)
    if (!this.#hasAdopted) this.#adopt()
    if (this.#outdated && !hasPorts(this.#outdated, settings)) this.#retireOutdated()
    if (this.#running && !hasPorts(this.#running, settings)) this.#stopProcess(this.#running, {})
    this.#sendSettings()
    this.#start()
  }

  /** Returns the traffic since the node started, or undefined if the gateway is disabled. */
  traffic(): GatewayTraffic | undefined {
    return this.#settings && this.#traffic
  }

  /** Resolves when all stopping processes have finished their requests. */
  get ended(): Promise<unknown> {
    return Promise.all(this.#stopping)
  }

  /** Sends the session state to the process. */
  followSignIns(facts: SignInFacts): void {
    this.#signIns = facts
    this.#sendToAll({ type: 'sign-ins', facts })
  }

  /** Makes the process reset its tunnels to a revoked node. */
  disconnect(nodeId: NodeId): void {
    this.#sendToAll({ type: 'revoked', nodeId })
  }

  /** Sets the handler for calls from the process. */
  onQuestion(handler: CallHandler): void {
    this.#handleCall = handler
  }

  /** Stops the process, unless it outlives the node process. */
  async stop(): Promise<void> {
    this.#retry?.cancel()
    this.#crashes?.expiry.cancel()
    this.#former?.expiry.cancel()
    if (this.#starter.isKeeping) return
    if (this.#running) this.#stopProcess(this.#running, { isNodeStopping: true })
    this.applySettings(undefined)
    await this.ended
  }

  /** Takes over from the previous node process. A process of another release serves until its successor is ready. */
  #adopt(): void {
    this.#hasAdopted = true
    const { survivors } = this.#starter
    const current = survivors.findLast(({ isStopping }) => !isStopping)
    for (const survivor of survivors) {
      const running = this.#follow(survivor.child, survivor.ports)
      if (survivor !== current) this.#stopProcess(running, survivor.isStopping ? undefined : { isReplaced: true })
      else if (survivor.isOutdated) this.#outdated = running
      else this.#running = running
    }
    if (this.#running) this.#settled.resolve()
    if (!current) return this.#starter.closePorts()
    const expiry = this.#needs.clock.after(REJOIN_MS, () => {
      this.#former = undefined
      this.#sendSettings()
    })
    this.#former = { services: current.services, expiry }
  }

  #start(): void {
    if (!this.#settings || this.#running || this.#isStarting) return
    this.#retry?.cancel()
    this.#isStarting = true
    const ports = portsOf(this.#settings.plan.gateway)
    this.#starter.openPorts(ports).then(
      () => {
        this.#isStarting = false
        if (hasPorts({ ports }, this.#settings)) return this.#spawn(ports)
        this.#starter.closePorts()
        this.#start()
      },
      (error: unknown) => {
        this.#isStarting = false
        this.#scheduleRestart(messageOf(error))
      },
    )
  }

  #spawn(ports: readonly number[]): void {
    this.#running = this.#follow(this.#starter.spawn(), ports)
    if (this.#signIns) this.#running.child.send({ type: 'sign-ins', facts: this.#signIns })
    this.#sendSettings()
  }

  #follow(child: GatewayChild, ports: readonly number[]): RunningProcess {
    const { clock, log } = this.#needs
    const startedMs = clock.nowMs()
    const free = (): void => {
      if (this.#outdated === running) this.#outdated = undefined
      if (this.#running !== running) return
      this.#running = undefined
      this.#traffic.onExit()
      if (!this.#outdated) this.#starter.closePorts()
      if (running.isEnding) this.#start()
    }
    const onExit = (reason: string, cause?: string): void => {
      const hasFailed = this.#running === running && !running.isEnding
      free()
      this.#all.delete(running)
      if (clock.nowMs() - startedMs > STABLE_MS) this.#failures = 0
      if (hasFailed && cause !== undefined) this.#recordCrash(cause)
      if (hasFailed) this.#scheduleRestart(reason)
    }
    const ended = child.exited.then(
      ({ code, signal }) => {
        // Until it is ready, the process does not catch errors, so it exits instead of logging them.
        if (code === 1) reportCrash('gateway', 'exited with code 1')
        reportFatalSignal('gateway', signal)
        onExit(signal ? `killed by ${signal}` : `exited with code ${code}`, signal ?? `exit code ${code}`)
      },
      (error: unknown) => onExit(messageOf(error)),
    )
    const running: RunningProcess = { child, ended, ports, isEnding: false }
    this.#all.add(running)
    child.onReport((report) => {
      if (report.type === 'question') void this.#reply(running, report)
      else if (report.type === 'ready') {
        this.#traffic.problem = undefined
        this.#settled.resolve()
        if (this.#running === running) this.#retireOutdated()
        log.info('Gateway is accepting external requests', { http: ports[0], https: ports[1] })
      } else if (report.type === 'closed') free()
      else if (report.type === 'traffic') {
        // The shim keeps a process of any age until its successor is ready. The last reports of one below the version floor are dropped.
        if (!report.misses) return

        this.clients.add(report.clients)
        // Open waits are compared from one report to the next, so they must come from one process.
        if (this.#running === running) this.routes.addWaits(report.waits)
        this.#traffic.add(report, this.#running === running)
        this.routes.add(report.routes, report.misses)
      } else {
        if (isCrashMessage(report.message)) reportCrash('gateway', report.fields)
        log.child(report.logger)[LEVELS[report.level]](report.message, report.fields)
      }
    })
    return running
  }

  #retireOutdated(): void {
    const outdated = this.#outdated
    this.#outdated = undefined
    if (!outdated) return
    const isReplaced = hasPorts(outdated, this.#settings)
    if (!isReplaced && !this.#running) this.#starter.closePorts()
    this.#stopProcess(outdated, { isReplaced })
  }

  /** Requests also wait in a process that has been replaced, so it needs the settings too. */
  #sendSettings(): void {
    const settings = this.#settings
    if (!settings) return
    const sent = this.#former ? withFormerNodes(settings, this.#former.services) : settings
    const { plan, ...rest } = sent
    for (const each of this.#all) {
      if (!hasPorts(each, settings)) continue
      each.child.send(each.plan === plan ? { type: 'nodes', settings: rest } : { type: 'settings', settings: sent })
      if (each === this.#running) each.plan = plan
    }
  }

  #sendToAll(command: GatewayCommand): void {
    for (const { child } of this.#all) child.send(command)
  }

  /** Handles a call from the gateway process and sends it the result. Never rejects. */
  async #reply(
    running: RunningProcess,
    { id, method, params, coordinator }: Extract<GatewayProcessMessage, { type: 'question' }>,
  ): Promise<void> {
    try {
      running.child.send({ type: 'answer', id, answer: await this.#handleCall(method, params, coordinator) })
    } catch (error) {
      running.child.send({ type: 'answer', id, error: { code: codeOf(error), message: messageOf(error) } })
    }
  }

  /** Records a crash so that it is reported for a while. The restart itself is too quick for an alert to fire. */
  #recordCrash(cause: string): void {
    const count = (this.#crashes?.count ?? 0) + 1
    this.#crashes?.expiry.cancel()
    const expiry = this.#needs.clock.after(CRASH_REPORTED_MS, () => {
      this.#crashes = undefined
      this.#traffic.crashes = undefined
    })
    this.#crashes = { count, expiry }
    this.#traffic.crashes =
      count === 1 ? `crashed (${cause}) and was restarted` : `crashed ${count} times (last: ${cause}) and was restarted`
  }

  #scheduleRestart(reason: string): void {
    if (!this.#settings) return
    this.#settled.resolve()
    const { clock, random, log } = this.#needs
    this.#traffic.problem = reason
    const pauseMs = backoffMs(RETRY, ++this.#failures, random.float())
    log.error('The gateway does not run; restarting it', { reason, in_ms: Math.round(pauseMs) })
    this.#retry = clock.after(pauseMs, () => this.#start())
  }

  /**
   * Stops a process. It releases its ports before finishing its last requests, so that the next process can start.
   * @param how undefined if an earlier node process has sent the command
   */
  #stopProcess(running: RunningProcess, how: { isNodeStopping?: boolean; isReplaced?: boolean } | undefined): void {
    if (running.isEnding) return
    running.isEnding = true
    if (running === this.#running) this.#settled = Promise.withResolvers()
    if (how) running.child.send({ type: 'stop', ...how })
    const kill = this.#needs.clock.after(SHUTDOWN_MS_MAX, () => running.child.kill())
    const ending = running.ended.then(() => {
      kill.cancel()
      this.#stopping.delete(ending)
    })
    this.#stopping.add(ending)
  }
}

const LEVELS = { DEBUG: 'debug', INFO: 'info', WARNING: 'warning', ERROR: 'error', CRITICAL: 'critical' } as const

function portsOf({ httpPort, httpsPort }: Gateway): number[] {
  return [httpPort, httpsPort]
}

function withFormerNodes(settings: GatewaySettings, former: GatewaySettings['services']): GatewaySettings {
  const entries = Object.entries(settings.services).map(
    ([target, nodes]) => [target, nodes.length > 0 ? nodes : (ownValue(former, target) ?? nodes)] as const,
  )
  return { ...settings, services: Object.fromEntries(entries) }
}

function hasPorts({ ports }: { ports: readonly number[] }, settings: GatewaySettings | undefined): boolean {
  return settings !== undefined && ports.join() === portsOf(settings.plan.gateway).join()
}

/** A shim binds ports only on all addresses, so the node itself starts a gateway that may stay on loopback. */
function chooseStarter(
  shim: ShimClient | undefined,
  program: GatewayLaunchCommand,
  interfaces: GatewayInterfaces,
): GatewayStarter {
  const own = ownStarter(program, interfaces)
  if (!shim) return own

  const ofShim = shimStarter(shim, program)
  if (interfaces === 'all') return ofShim

  return {
    ...own,
    // A process from before the setting changed has none of the right sockets, so it is stopped.
    survivors: ofShim.survivors.map((survivor) => ({ ...survivor, ports: [] })),
    closePorts() {
      ofShim.closePorts()
      own.closePorts()
    },
  }
}

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import { backoffMs } from '../base/backoff.ts'
import { codeOf, messageOf, TransportError } from '../base/errors.ts'
import type { NodeId } from '../base/identity.ts'
import type { Logger } from '../base/log.ts'
import type { Random } from '../base/random.ts'
import { type Clock, delay, type Timer } from '../base/time.ts'
import type { Gateway } from './contract/gateway-admin.ts'
import type { GatewayTraffic } from './contract/host-traffic.ts'
import type {
  GatewayCommand,
  GatewayCalls,
  GatewayReport,
  GatewaySettings,
  GatewayStart,
  SignInFacts,
} from './contract/gateway-settings.ts'
import { SHUTDOWN_MS_MAX } from './shutdown.ts'
import { formatHost } from './host-name.ts'
import { hostsOf } from './host-table.ts'
import { TrafficTotals } from './traffic-totals.ts'
import { portHolder } from './port-holder.ts'

const RETRY = { minMs: 100, maxMs: 30_000 }
/** The restart backoff resets after the process has run this long. */
const STABLE_MS = 60_000
/** How long a crash continues to be reported after it happens. */
const CRASH_REPORTED_MS = 10 * 60_000
/** Maximum time to wait for the process to start or fail. */
const SETTLING_MS_MAX = 5_000

export interface GatewayProcessNeeds {
  clock: Clock
  random: Random
  log: Logger
}

/** Calls the coordinator on behalf of the gateway process. */
export type CallHandler = (method: keyof GatewayCalls, params: object, coordinator: NodeId) => Promise<unknown>

/** The command that starts the gateway process, including its permission flags. */
export interface GatewayLaunchCommand {
  command: string
  args: readonly string[]
}

interface RunningProcess {
  child: ChildProcess
  ports: string
  isEnding: boolean
  ended: Promise<void>
}

/**
 * Supervises the process that accepts external requests. It is a separate process so that a flood of TLS handshakes cannot delay the node's
 * gossip or calls.
 */
export class GatewayProcess {
  readonly #needs: GatewayProcessNeeds
  readonly #launchCommand: GatewayLaunchCommand
  #settings: GatewaySettings | undefined
  #signIns: SignInFacts | undefined
  #handleCall: CallHandler = async () => ({})
  /** The process that holds the ports. */
  #running: RunningProcess | undefined
  /** Processes that are finishing their in-flight requests. */
  readonly #stopping = new Set<Promise<void>>()
  #retry: Timer | undefined
  #failures = 0
  #crashes: { count: number; expiry: Timer } | undefined
  readonly #traffic = new TrafficTotals()
  #isStarting = false
  /** Resolves once the process is accepting requests or has failed. */
  #settled = Promise.withResolvers<void>()

  constructor(needs: GatewayProcessNeeds, program: GatewayLaunchCommand) {
    this.#needs = needs
    this.#launchCommand = program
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
    this.#traffic.retainOnly(new Set(settings && hostsOf(settings.plan).map(formatHost)))
    const running = this.#running
    if (!running) this.#start()
    else if (!settings || portsOf(settings.plan.gateway) !== running.ports) this.#stopProcess(running)
    else this.#send(running, { type: 'settings', settings })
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
    if (this.#running) this.#send(this.#running, { type: 'sign-ins', facts })
  }

  /** Makes the process reset its tunnels to a revoked node. */
  disconnect(nodeId: NodeId): void {
    if (this.#running) this.#send(this.#running, { type: 'revoked', nodeId })
  }

  /** Sets the handler for calls from the process. */
  onQuestion(handler: CallHandler): void {
    this.#handleCall = handler
  }

  async stop(): Promise<void> {
    this.#retry?.cancel()
    this.#crashes?.expiry.cancel()
    if (this.#running) this.#stopProcess(this.#running, true)
    this.applySettings(undefined)
    await this.ended
  }

  #start(): void {
    if (!this.#settings || this.#running || this.#isStarting) return
    this.#retry?.cancel()
    this.#isStarting = true
    const { gateway } = this.#settings.plan
    openPorts(gateway).then(
      (servers) => {
        this.#isStarting = false
        const isNeeded = this.#settings && portsOf(this.#settings.plan.gateway) === portsOf(gateway)
        if (this.#settings && isNeeded) this.#spawn(this.#settings, servers)
        // The child now owns the sockets, so this process must not accept connections on them.
        for (const server of servers) server.close()
        if (!isNeeded) this.#start()
      },
      (error: unknown) => {
        this.#isStarting = false
        this.#scheduleRestart(messageOf(error))
      },
    )
  }

  #spawn(settings: GatewaySettings, servers: readonly Server[]): void {
    const { clock, log } = this.#needs
    const { gateway } = settings.plan
    const startedMs = clock.nowMs()
    const { command, args } = this.#launchCommand
    const child = spawn(command, args, {
      // Do not inherit the node's environment, which may contain passwords.
      env: {},
      stdio: ['ignore', 'ignore', 'inherit', 'ipc', ...servers.map(descriptorOf)],
      windowsHide: true,
    })
    const ended = new Promise<void>((resolve) => {
      child.once('error', (error) => {
        if (!running.isEnding) this.#scheduleRestart(messageOf(error))
        resolve()
      })
      child.once('exit', (code, signal) => {
        if (clock.nowMs() - startedMs > STABLE_MS) this.#failures = 0
        if (!running.isEnding) {
          const cause = signal ?? `exit code ${code}`
          this.#recordCrash(cause)
          this.#scheduleRestart(signal ? `killed by ${signal}` : `exited with code ${code}`)
        }
        resolve()
      })
    })
    const running: RunningProcess = { child, ended, ports: portsOf(gateway), isEnding: false }
    const free = (): void => {
      if (this.#running !== running) return
      this.#running = undefined
      this.#traffic.onExit()
      if (running.isEnding) this.#start()
    }
    child.prependOnceListener('exit', free)
    child.prependOnceListener('error', free)
    child.on('message', (report: GatewayReport) => {
      if (report.type === 'question') void this.#reply(running, report)
      else if (report.type === 'ready') {
        this.#traffic.problem = undefined
        this.#settled.resolve()
        log.info('Gateway is accepting external requests', { http: gateway.httpPort, https: gateway.httpsPort })
      } else if (report.type === 'closed') free()
      else if (report.type === 'traffic') this.#traffic.add(report, this.#running === running)
      else log.child(report.logger)[LEVELS[report.level]](report.message, report.fields)
    })
    this.#running = running
    if (this.#signIns) this.#send(running, { type: 'sign-ins', facts: this.#signIns })
    this.#send(running, { type: 'settings', settings })
  }

  /** Handles a call from the gateway process and sends it the result. Never rejects. */
  async #reply(
    running: RunningProcess,
    { id, method, params, coordinator }: Extract<GatewayReport, { type: 'question' }>,
  ): Promise<void> {
    try {
      this.#send(running, { type: 'answer', id, answer: await this.#handleCall(method, params, coordinator) })
    } catch (error) {
      this.#send(running, { type: 'answer', id, error: { code: codeOf(error), message: messageOf(error) } })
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

  /** Stops a process. It releases its ports before finishing its last requests, so that the next process can start. */
  #stopProcess(running: RunningProcess, isNodeStopping = false): void {
    if (running.isEnding) return
    running.isEnding = true
    this.#settled = Promise.withResolvers()
    this.#send(running, { type: 'stop', isNodeStopping })
    const kill = this.#needs.clock.after(SHUTDOWN_MS_MAX, () => running.child.kill('SIGKILL'))
    const ending = running.ended.then(() => {
      kill.cancel()
      this.#stopping.delete(ending)
    })
    this.#stopping.add(ending)
  }

  #send({ child }: RunningProcess, command: GatewayCommand): void {
    // The process may be exiting.
    if (child.connected) child.send(command, () => {})
  }
}

const LEVELS = { DEBUG: 'debug', INFO: 'info', WARNING: 'warning', ERROR: 'error', CRITICAL: 'critical' } as const

function portsOf({ httpPort, httpsPort }: Gateway): string {
  return `${httpPort} ${httpsPort}`
}

function descriptorOf(server: Server): number {
  return (server as unknown as { _handle: { fd: number } })._handle.fd
}

/** @throws {TransportError} P2P_TRANSPORT_PORT_TAKEN or P2P_TRANSPORT_LISTEN_FAILED with a suggested fix */
async function openPorts({ httpPort, httpsPort }: Gateway): Promise<Server[]> {
  if (process.platform === 'win32') {
    // The gateway process inherits its listening sockets as file descriptors, which sockets on Windows do not have.
    throw new TransportError(
      'P2P_TRANSPORT_LISTEN_FAILED',
      'A node on Windows cannot be a gateway. Choose a Linux or macOS node',
    )
  }
  const open: Server[] = []
  try {
    for (const port of [httpPort, httpsPort]) open.push(await openPort(port))
    return open
  } catch (error) {
    for (const server of open) server.close()
    throw error
  }
}

async function openPort(port: number): Promise<Server> {
  // Listens on both IPv4 and IPv6 if the machine has IPv6.
  const server = createServer({ pauseOnConnect: true }).listen(port)
  try {
    await once(server, 'listening')
    return server
  } catch (error) {
    throw await listenError(port, error as NodeJS.ErrnoException)
  }
}

async function listenError(port: number, error: NodeJS.ErrnoException): Promise<TransportError> {
  if (error.code === 'EADDRINUSE') {
    const holder = (await portHolder(port)) ?? 'another process'
    const message = `Port ${port} is in use by ${holder}. Stop it, or put the gateway behind it: p2p gateways add NODE --http-port 8080 --https-port 8443 --trust-proxy 127.0.0.1`
    return new TransportError('P2P_TRANSPORT_PORT_TAKEN', message, { port })
  }
  const remedy =
    error.code === 'EACCES'
      ? 'this user may not bind ports below 1024. Add AmbientCapabilities=CAP_NET_BIND_SERVICE to the systemd service, or run: sysctl -w net.ipv4.ip_unprivileged_port_start=80'
      : messageOf(error)
  return new TransportError('P2P_TRANSPORT_LISTEN_FAILED', `Cannot listen on port ${port}: ${remedy}`, { port })
}

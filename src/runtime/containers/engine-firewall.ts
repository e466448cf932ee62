import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:net'
import { text } from 'node:stream/consumers'
import { DOCKER_BRIDGES, type FirewallBlock, USE_PORTS } from '../../base/services/container-ports.ts'
import type { SignalProbe } from '../../base/services/container-probe.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import { Listeners } from '../../base/async/listeners.ts'
import { type Clock, MINUTE_MS, type Timer } from '../../base/time.ts'
import type { ServiceSpec } from '../service-spec.ts'
import { listenOnFirstFree } from '../processes/listen-on-first-free.ts'
import { EngineError } from './engine-client.ts'
import type { EngineNetworks } from './engine-networks.ts'
import { type NodeContainerNeeds, runNodeContainer } from './node-container.ts'
import { judgeSignals, SIGNAL_CAPABILITIES, SIGNAL_FUNCTION, type SignalOutcome } from './signal-probe.ts'

/** A container's start repeats a check that is older than this. */
const FRESH_MS = 10 * MINUTE_MS
/** How soon a new rule is noticed. */
const RECHECK_MS = MINUTE_MS
const PROGRAM_MS_MAX = MINUTE_MS
const PORTS = Array.from({ length: 64 }, (_, index) => USE_PORTS.last - index)
/** No service has a dot in its name, so the network belongs to the check alone. */
const SPEC = { name: 'firewall.check', instances: 1, manifest: {} }
/** The kernel accepts the connection, however busy the node is. Ticks are counted, because a container may wait long for the CPU. */
const CONNECT_FUNCTION = `() => new Promise((end) => {
  net.connect(process.argv[2], process.argv[1], () => end('connected')).on('error', ({ code }) => end(code === 'ECONNRESET' ? 'connected' : code))
  let ticks = 0
  setInterval(() => ++ticks < 40 || end('ETIMEDOUT'), 100)
})`
const PROGRAM = `Promise.all([(${CONNECT_FUNCTION})(), (${SIGNAL_FUNCTION})()]).then(([connection, signals]) => {
  console.log(JSON.stringify({ connection, signals }))
  process.exit()
})`

interface ProgramOutput {
  /** `connected`, or the code of the error. */
  connection: string
  signals: SignalOutcome
}

export interface EngineProbe {
  block: FirewallBlock | undefined
  signals: SignalProbe
}

interface FirewallEngine extends NodeContainerNeeds {
  networks: EngineNetworks
  isClosing: boolean
  reserve(purpose: string): Promise<string>
}

/** Whether a service reaches what it uses through a bridge, and thus through the machine's firewall. */
export function usesThroughBridge({ manifest, uses = manifest.uses ?? {}, isIsolated }: ServiceSpec): boolean {
  const { container } = manifest
  return !!container && !container.hostNamespaces?.includes('network') && !isIsolated && Object.keys(uses).length > 0
}

/**
 * Finds out whether the machine's firewall lets containers connect to the node's listeners for `uses`. A node may not read the rules, so it
 * tries. The same container tries whether its processes can signal each other.
 */
export class EngineFirewall {
  readonly #clock: Clock
  readonly #engine: FirewallEngine
  readonly #changes = new Listeners()
  #last: EngineProbe | undefined
  #running: Promise<EngineProbe> | undefined
  /** Removing the container and its network takes as long as creating them, so the answer does not wait for that. */
  #cleaned = Promise.resolve()
  #startedMs = -Infinity
  #recheck: Timer | undefined

  constructor(clock: Clock, engine: FirewallEngine) {
    this.#clock = clock
    this.#engine = engine
  }

  /** What the last check has found. */
  get block(): FirewallBlock | undefined {
    return this.#last?.block
  }

  onChange(listener: () => void): () => void {
    return this.#changes.add(listener)
  }

  /** Checks now, or joins the check that is running. @throws {EngineError} if the answer is unknown */
  check(): Promise<EngineProbe> {
    this.#running ??= this.#update()
    return this.#running
  }

  /** Like {@link check}, but trusts a recent success. Never rejects. */
  async checkIfDue(): Promise<EngineProbe | undefined> {
    const hasFailed = this.block !== undefined || this.#last?.signals.state === 'denied'
    const isDue = this.#running !== undefined || hasFailed || this.#clock.nowMs() - this.#startedMs > FRESH_MS
    return isDue ? this.check().catch(() => this.#last) : this.#last
  }

  async stop(): Promise<void> {
    await this.#running?.catch(() => {})
    await this.#cleaned
    this.#recheck?.cancel()
  }

  async #update(): Promise<EngineProbe> {
    this.#recheck?.cancel()
    this.#startedMs = this.#clock.nowMs()
    const before = this.block
    const cleanup = new AsyncDisposableStack()
    try {
      await this.#cleaned
      this.#last = await this.#runContainer(cleanup)
      if (before?.reason !== this.block?.reason) this.#changes.emit()
      return this.#last
    } finally {
      // The node removes any leftover at its next start.
      this.#cleaned = cleanup.disposeAsync().catch(() => {})
      this.#running = undefined
      if (this.block && !this.#engine.isClosing)
        this.#recheck = this.#clock.after(RECHECK_MS, () => void this.checkIfDue())
    }
  }

  async #runContainer(cleanup: AsyncDisposableStack): Promise<EngineProbe> {
    const engine = this.#engine
    const { isPodman } = await engine.client.version()
    const name = await engine.reserve('firewall-check')
    const server = createServer((socket) => socket.destroy())
    cleanup.defer(async () => {
      server.close()
      await engine.remove(name)
    })
    const [network] = await engine.networks.join(name, SPEC)
    const host = network?.nodeAddress
    if (!network || host === undefined) throw new EngineError("The engine's networks have no IPv4 gateway")
    cleanup.defer(() => engine.networks.removeIfUnused(network.name))
    // Podman creates a network's interface only when its first container starts.
    const port = await listenOnFirstFree(server, isPodman ? '0.0.0.0' : host, PORTS)
    const program = await runNodeContainer(engine, name, ['-e', PROGRAM, host, String(port)], {
      CapAdd: SIGNAL_CAPABILITIES,
      NetworkMode: network.name,
    })
    cleanup.defer(() => program.close())
    const limit = this.#clock.after(PROGRAM_MS_MAX, () =>
      program.stdout.destroy(new EngineError('The test container did not finish')),
    )
    const [output, errors] = await Promise.all([text(program.stdout), text(program.stderr)]).finally(() =>
      limit.cancel(),
    )

    const result = tryParseJson(output) as ProgramOutput | undefined
    if (!result || !/^(connected|E[A-Z]+)$/.test(result.connection))
      throw new EngineError(`The test container failed: ${errors.trim().slice(-300)}`)

    const signals = judgeSignals(result.signals, isPodman)
    if (result.connection === 'connected') return { block: undefined, signals }

    const reason = `the machine's firewall keeps containers from their databases and other used services (${result.connection})`
    return { block: { reason, rule: await missingRule(isPodman) }, signals }
  }
}

/** Returns the command that admits the engine's bridges, for the firewall that the machine has. */
async function missingRule(isPodman: boolean): Promise<string> {
  const { first, last } = USE_PORTS
  const bridges = isPodman ? 'podman+' : DOCKER_BRIDGES
  if (/^ENABLED=yes/m.test(await readFile('/etc/ufw/ufw.conf', 'utf8').catch(() => '')))
    return `sudo ufw allow in on ${bridges} to any port ${first}:${last} proto tcp`
  if (existsSync('/etc/systemd/system/sysinit.target.wants/nftables.service'))
    return `sudo nft 'insert rule inet filter input iifname "${bridges.replace('+', '*')}" tcp dport ${first}-${last} accept'  # also in /etc/nftables.conf`
  return `sudo iptables -I INPUT -i ${bridges} -p tcp --dport ${first}:${last} -j ACCEPT  # also in the rules that are loaded at boot`
}

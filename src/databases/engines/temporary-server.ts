import { randomInt } from 'node:crypto'
import { messageOf } from '../../base/errors.ts'
import { type Clock, delay, MINUTE_MS } from '../../base/time.ts'
import { listenersInside, type ServiceHost, type ServiceSpec } from '../../runtime/index.ts'
import { hostnameOf, type Manifest, RESTART_DEFAULT } from '../../service/index.ts'
import { toolVariables } from './tool-variables.ts'
import type { PrivateNetwork } from './private-network.ts'
import { runScript, type ScriptRunner } from './service-script.ts'

/** A database may have to create its data directory or replay its log first. */
const START_MS_MAX = 10 * MINUTE_MS
const POLL_MS = 200
/** A program without a health check counts as healthy once it has run this long. */
const SETTLE_MS = 1_000
const NO_CHECK = { kind: 'none' } as const
const PORTS = { min: 20_000, max: 30_000 }

/** The node is not in the server's network, so a script makes the request of an `http` health check. */
const HTTP_CHECK = `http.get(process.argv[1], (response) => process.exit(response.statusCode < 400 ? 0 : 1))`

type SharedNetwork = NonNullable<Manifest['container']>['network']

export interface TemporaryServerNeeds {
  clock: Clock
  host: ServiceHost
}

/**
 * A second instance of a service under another name, with its own data directory. No host routes to it, no other service uses it, and
 * other nodes do not list it. A container has a network only for its uses, and a program has only the private one, if there is one.
 */
export class TemporaryServer {
  readonly #needs: TemporaryServerNeeds
  readonly #spec: ServiceSpec
  readonly #network: PrivateNetwork | undefined
  readonly #hasPorts: boolean

  /** @param shared lets the temporary server of one container use the loopback interface of another */
  constructor(
    needs: TemporaryServerNeeds,
    name: string,
    original: ServiceSpec,
    network: PrivateNetwork | undefined,
    shared?: SharedNetwork,
  ) {
    this.#needs = needs
    this.#network = network
    this.#hasPorts = Object.keys(original.manifest.ports ?? {}).length > 0
    const { lease: _lease, ...spec } = original
    // The check of a managed database would create its accounts while a dump is being loaded.
    const health = spec.manifest.managedDatabase && { health: NO_CHECK }
    const manifest = { ...spec.manifest, ...health, name, restart: { ...RESTART_DEFAULT, policy: 'never' } } as const
    const temporary = { ...spec, name, instances: 1, manifest }
    this.#spec = manifest.container
      ? temporaryContainer(temporary, original.name, shared)
      : temporaryProgram(temporary, network)
  }

  /**
   * Starts the server, and waits for its health check and its port.
   * @param mustListen whether it is a server even if it declares no port
   * @param options.skipsHealthCheck for a server that first replays its log, which may take any time
   */
  async start(mustListen: boolean, signal: AbortSignal, { skipsHealthCheck = false } = {}): Promise<void> {
    const { clock, host } = this.#needs
    const { manifest } = this.#spec
    const spec = skipsHealthCheck ? { ...this.#spec, manifest: { ...manifest, health: NO_CHECK } } : this.#spec
    host.setHidden(spec.name, true)
    await host.deploy(spec, { signal, readyTimeoutMs: START_MS_MAX }).catch((error: unknown) => {
      signal.throwIfAborted()
      throw notHealthy(messageOf(error))
    })
    const beganMs = clock.nowMs()
    for (;;) {
      await delay(clock, POLL_MS, signal)
      const instance = this.#instance()
      if (instance?.state !== 'running') throw notHealthy(instance?.reason ?? 'it exited')
      const pid = manifest.container ? instance.pid : this.#network?.pid
      const needsPort = pid !== undefined && (mustListen || this.#hasPorts)
      if (needsPort ? await listens(pid, manifest) : clock.nowMs() - beganMs >= SETTLE_MS) return
      if (clock.nowMs() - beganMs > START_MS_MAX) throw notHealthy('it does not listen on any port')
    }
  }

  /** Waits for work that needs the server. If the server has exited, its reason says more than the work's error. */
  async whileRunning(work: Promise<void>): Promise<void> {
    await work.catch(async (error: unknown) => {
      await delay(this.#needs.clock, SETTLE_MS)
      const instance = this.#instance()
      throw instance?.state === 'running' || !instance?.reason ? error : notHealthy(instance.reason)
    })
  }

  readonly run: ScriptRunner = (script) => {
    const { host } = this.#needs
    const spec = this.#spec
    const idle = host.stateOf(spec.name) ? undefined : spec
    const env = { ...toolVariables(spec.manifest, spec.manifest.ports ?? {}), ...script.env }
    return runScript((command) => host.runCommand(spec.name, command, idle), spec, { ...script, env })
  }

  async stop(): Promise<void> {
    const { host } = this.#needs
    await host.remove(this.#spec.name)
    host.setHidden(this.#spec.name, false)
  }

  #instance() {
    return this.#needs.host.stateOf(this.#spec.name)?.instances[0]
  }
}

/** While an image initialises its database, it runs a server that listens on loopback only, or not at all. */
export async function listens(pid: number, { container }: Manifest): Promise<boolean> {
  const sockets = await Promise.all([listenersInside(pid, 'tcp'), listenersInside(pid, 'udp')])
  return sockets.some((open) => !open || open.reachable.length > 0 || (!container && open.loopback.length > 0))
}

function notHealthy(reason: string): Error {
  return new Error(`A temporary copy of the service did not become healthy: ${reason.replace(/\.$/, '')}`)
}

function temporaryContainer(spec: ServiceSpec, service: string, network: SharedNetwork): ServiceSpec {
  const { ports: _ports, health, permissions, container = {}, ...rest } = spec.manifest
  const { network: _network, ...program } = container
  // The listeners of `uses` need a network, but the server does not need its project's.
  const net = spec.permissions.net && Object.keys(spec.uses ?? rest.uses ?? {}).length > 0
  const manifest: Manifest = {
    ...rest,
    health: health?.kind === 'script' ? health : { kind: 'none' },
    ...(permissions && { permissions: { ...permissions, net } }),
    container: { ...program, hostname: hostnameOf(service, container), ...(network && { network }) },
  }
  return { ...spec, manifest, permissions: { ...spec.permissions, net } }
}

function temporaryProgram(spec: ServiceSpec, network: PrivateNetwork | undefined): ServiceSpec {
  const { health, web, exec, env } = spec.manifest
  // Programs name sockets and lock files after their port, so the server gets other ports unless they are hard-coded.
  const readsPorts = web !== undefined || JSON.stringify([exec, env, spec.env]).includes('{port')
  const first = randomInt(PORTS.min, PORTS.max)
  const ports = Object.fromEntries(
    Object.entries(spec.manifest.ports ?? {}).map(([name, port], i) => [name, readsPorts || !port ? first + i : port]),
  )
  if (!network) return { ...spec, manifest: { ...spec.manifest, ports } }
  const manifest = { ...spec.manifest, ports, health: healthInside(health, ports) }
  return { ...spec, manifest, permissions: { ...spec.permissions, net: true }, networkEntry: network.entry }
}

function healthInside(health: Manifest['health'], ports: Record<string, number>): NonNullable<Manifest['health']> {
  if (health?.kind !== 'http') return health?.kind === 'script' ? health : { kind: 'none' }
  const { path, port, ...timing } = health
  const url = `http://127.0.0.1:${port === undefined ? Object.values(ports)[0] : ports[port]}${path}`
  return { ...timing, kind: 'script', command: process.execPath, args: ['-e', HTTP_CHECK, url] }
}

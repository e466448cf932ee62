import { causeOfOutput } from '../../../base/services/failure-cause.ts'
import type { SilenceReport } from '../../../base/services/silence.ts'
import { type Clock, untilAborted } from '../../../base/time.ts'
import { closeGracefully, connectLocally } from '../../../platform/os/index.ts'
import type { InstanceRun } from '../../drivers/instance-run.ts'
import type { ServiceSpec } from '../../service-spec.ts'
import type { HangVerdict, InspectedServer } from '../../supervision/hang-verdict.ts'
import { visitorHeaders } from '../http-probe.ts'
import { HangWatch } from './hang-watch.ts'
import { inspectServer } from './inspect-server.ts'

/** Every site gets requests for this path, and hardly any needs a database to respond to them. */
const PROBE_PATH = '/robots.txt'

interface RunHangsNeeds {
  clock: Clock
  run: InstanceRun
  /** Returns the hostnames that are routed to the service. */
  hostnames(): readonly string[]
  /** Called when `verdict` may have changed. */
  onChange(): void
}

/** Watches the ports of one run of a program or container for hangs. */
export class RunHangs {
  readonly #needs: RunHangsNeeds
  readonly #spec: ServiceSpec
  readonly #watches = new Map<number, HangWatch>()

  constructor(needs: RunHangsNeeds, spec: ServiceSpec) {
    this.#needs = needs
    this.#spec = spec
  }

  get isSilent(): boolean {
    return this.#watches.values().some(({ isSilent }) => isSilent)
  }

  get verdict(): HangVerdict | undefined {
    const found = this.#watches.values().find(({ verdict }) => verdict !== undefined)?.verdict
    if (found?.kind !== 'hung') return found

    const setting = settingAgainstRestart(this.#spec)
    if (setting === undefined) return found
    return { kind: 'unresponsive', reason: `${found.reason}. It is not restarted, because ${setting}` }
  }

  /** @see HangWatch.report */
  report(port: number, report: SilenceReport): Promise<void> {
    const watch = this.#watches.get(port) ?? this.#createWatch(port)
    this.#watches.set(port, watch)
    return watch.report(report)
  }

  stop(): void {
    for (const watch of this.#watches.values()) watch.stop()
  }

  #createWatch(port: number): HangWatch {
    const needs = this.#needs
    return new HangWatch({
      clock: needs.clock,
      probe: (signal) => awaitAnyResponse(port, needs.hostnames()[0] ?? 'localhost', signal),
      inspect: (signal) => this.#inspect(port, signal),
      onChange: () => needs.onChange(),
    })
  }

  async #inspect(port: number, signal: AbortSignal): Promise<InspectedServer | undefined> {
    const { run } = this.#needs
    const { manifest, uses = {}, dependsOn = [] } = this.#spec
    const portName = Object.keys(run.ports).find((name) => run.ports[name] === port) ?? ''
    const innerPort = Number.parseInt(String(manifest.container?.ports?.[portName] ?? port), 10)

    const server = await inspectServer(run, innerPort, signal)
    if (!server || server.hasDependencies) return server

    // An app has no connection to a database that is down, and may hold its requests while it retries.
    const isRetrying = causeOfOutput(run.log?.recentError() ?? '') === 'dependency'
    return { ...server, hasDependencies: isRetrying || Object.keys(uses).length > 0 || dependsOn.length > 0 }
  }
}

function settingAgainstRestart({ manifest: { health, restart } }: ServiceSpec): string | undefined {
  if (restart?.policy === 'never') return 'restart.policy is never'
  if (health?.kind === 'none') return 'health.kind is none'
  return health?.restartAfter === 0 ? 'health.restartAfter is 0' : undefined
}

/** Any byte counts, and so does closing the connection, because a server may speak only HTTP/2 or reject the hostname. */
async function awaitAnyResponse(port: number, hostname: string, signal: AbortSignal): Promise<void> {
  const visitor = visitorHeaders(hostname.replace(/^\*/, 'www'))
  const headers = { ...visitor, 'user-agent': 'p2p-core health check', connection: 'close' }
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`)

  const socket = await connectLocally(port)
  try {
    socket.on('error', () => {}).write(`GET ${PROBE_PATH} HTTP/1.1\r\n${lines.join('')}\r\n`)
    await untilAborted(new Promise((resolve) => socket.once('data', resolve).once('end', resolve)), signal)
  } finally {
    closeGracefully(socket)
  }
}

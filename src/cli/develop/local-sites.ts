import { once } from 'node:events'
import { connect } from 'node:net'
import type { Duplex } from 'node:stream'
import type { CliContext } from '../../client/context.ts'
import { confirmedGateways } from '../../client/session/host-coverage.ts'
import type { WantedService } from '../../project-file/project/project.ts'
import { crc32 } from 'node:zlib'
import { usageError } from '../../base/errors.ts'
import { isPortFree, nextFreePort } from '../local/free-port.ts'
import { DEVELOPMENT_NODE } from './development-name.ts'
import type { ReadyNode } from './development-node.ts'
import { PageServer } from './page-server.ts'

const HOST = '127.0.0.1'
const PAGE_PORT_FIRST = 3_000
/** Each project has its own place in this range, so that two can start at once, and the address of a bucket stays the same. */
const GATEWAY_PORTS = { first: 9_300, count: 600 }

export interface SitePorts {
  /** Browsers use this one. */
  page: number
  http: number
  https: number
}

export interface LocalSite {
  service: string
  url: string
}

/**
 * Call it before the node starts, because its gateway takes the ports of the previous run.
 * @param taken the ports that services ask for
 * @throws {CliError} P2P_CLI_USAGE if the chosen port is not free
 */
export async function freeSitePorts(
  folder: string,
  taken: ReadonlySet<number>,
  chosen: number | undefined,
): Promise<SitePorts> {
  if (chosen !== undefined && !(await isPortFree(chosen, HOST)))
    throw usageError(`Cannot listen on port ${chosen}. Stop the program that uses it, or choose another --site-port`)

  const http = await nextFreePort(GATEWAY_PORTS.first + (crc32(folder) % GATEWAY_PORTS.count), HOST, taken)
  return {
    page: chosen ?? (await nextFreePort(PAGE_PORT_FIRST, HOST, taken)),
    http,
    https: await nextFreePort(http + 1, HOST, taken),
  }
}

/** Serves a project's sites: a real gateway routes them, behind a page server that adds live reload. */
export class LocalSites {
  readonly #node: ReadyNode
  readonly #ports: SitePorts
  /** Windows has no gateways, so each service gets a page server of its own there. */
  readonly #hasGateway: boolean
  readonly #pages = new Map<string, PageServer>()

  constructor(node: ReadyNode, ports: SitePorts, platform: NodeJS.Platform) {
    this.#node = node
    this.#ports = ports
    this.#hasGateway = platform !== 'win32'
  }

  /** Takes the port before another project does, because variables may contain it. */
  async listen(): Promise<void> {
    if (this.#hasGateway) await this.#pageServer('')
  }

  /** Call it before the deploy, which takes the addresses of buckets from the gateway. */
  async addGateway(): Promise<void> {
    if (!this.#hasGateway) return

    const body = { http_port: this.#ports.http, https_port: this.#ports.https }
    await this.#node.session.call('PUT /api/gateways/{id}', { params: { id: DEVELOPMENT_NODE }, body })
  }

  /** Opens the ports for the hosts of these services. */
  async serve(services: readonly WantedService[]): Promise<LocalSite[]> {
    const sites: LocalSite[] = []
    for (const { service, hosts = [] } of services) {
      if (hosts.length === 0) continue

      const pages = await this.#pageServer(service)
      if (!this.#hasGateway) sites.push({ service, url: pages.url })
      else sites.push(...hosts.map(({ host }) => ({ service, url: urlOf(host, new URL(pages.url).port) })))
    }
    return sites
  }

  /** Waits until the gateway routes the current hosts. @returns why it cannot, if so */
  async gatewayProblem(cli: CliContext): Promise<string | undefined> {
    if (!this.#hasGateway) return undefined

    const { gateways } = await confirmedGateways(cli, this.#node.session)
    return gateways[0]?.problem
  }

  /** Reloads every open page. */
  reload(): void {
    for (const pages of this.#pages.values()) pages.reload()
  }

  stop(): void {
    for (const pages of this.#pages.values()) pages.stop()
  }

  async #pageServer(service: string): Promise<PageServer> {
    const id = this.#hasGateway ? '' : service
    const known = this.#pages.get(id)
    if (known) return known

    const target = this.#hasGateway
      ? { connect: () => this.#connectToGateway(), name: 'The gateway' }
      : { connect: () => this.#connectToService(service), name: service }
    const pages = await PageServer.start(target, await nextFreePort(this.#ports.page, HOST, new Set()))
    this.#pages.set(id, pages)
    return pages
  }

  /** Connects to the newest running instance. */
  #connectToService(name: string): Promise<Duplex> {
    const { services } = this.#node
    const instance = services.stateOf(name)?.instances.findLast(({ isWeb, state }) => isWeb && state === 'running')
    return services.openWeb(instance?.id ?? '')
  }

  async #connectToGateway(): Promise<Duplex> {
    const socket = connect({ port: this.#ports.http, host: HOST, noDelay: true })
    await once(socket, 'connect')
    return socket
  }
}

function urlOf(host: string, port: string): string {
  const [name = '', ...segments] = host.split('/')
  return `http://${name}:${port}/${segments.join('/')}`
}

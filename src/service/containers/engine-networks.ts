import { SerialQueue } from '../../base/serial-queue.ts'
import type { ServiceSpec } from '../definition/service-spec.ts'
import { type EngineClient, EngineError, ignoreStatuses } from './engine-client.ts'
import { type AddressPool, DOCKER_POOLS, freeSubnet, machineSubnets } from './free-subnets.ts'

export const INSTALLATION_LABEL = 'p2p.installation'
/** Any number of services may join a named network later. */
const NAMED_PREFIX_LENGTH = 24
/** The network's own three addresses, and room for commands. */
const SPARE_ADDRESSES = 8
/** Another client of the engine may take a subnet first. */
const CREATE_ATTEMPTS_MAX = 3
const MTU_OPTION = 'com.docker.network.driver.mtu'

/** An engine network, as seen from a container. */
export interface EngineNetwork {
  name: string
  /** The IPv4 address at which the network's containers reach the node. */
  nodeAddress: string | undefined
}

interface DockerNetwork {
  Name: string
  Labels?: Record<string, string> | null
  Options?: Record<string, string> | null
  IPAM?: { Config?: { Subnet?: string; Gateway?: string }[] | null }
}

interface PodmanNetwork {
  name: string
  options?: { isolate?: string }
  subnets?: { gateway?: string }[]
}

/** The networks of this node's containers. The engine's firewall rules keep them apart. Every operation throws {@link EngineError}. */
export class EngineNetworks {
  readonly #client: EngineClient
  readonly #installation: string
  readonly #labels: Record<string, string>
  /** The network of each container that may exist. */
  readonly #used = new Map<string, string>()
  readonly #changes = new SerialQueue()

  constructor(client: EngineClient, installation: string) {
    this.#client = client
    this.#installation = installation
    this.#labels = { [INSTALLATION_LABEL]: installation }
  }

  /** Returns the network that a service names, or else one for that service alone. It exists until {@link leave}. */
  join(container: string, spec: Pick<ServiceSpec, 'name' | 'instances' | 'manifest'>): Promise<EngineNetwork> {
    const named = spec.manifest.container?.network?.name
    // Each instance has a successor during an update. A service that outgrows its network gets another one.
    const prefixLength = named ? NAMED_PREFIX_LENGTH : 32 - Math.ceil(Math.log2(2 * spec.instances + SPARE_ADDRESSES))
    // The prefixes differ, so that no manifest can name the network of another service.
    const name = `${named ? `p2p-${named}` : `p2p_${spec.name}-${prefixLength}`}-${this.#installation.slice(0, 8)}`
    this.#used.set(container, name)
    return this.#changes.run(async () => {
      const { isPodman } = await this.#client.version()
      const nodeAddress = await (isPodman
        ? this.#ensureInPodman(name, !!named)
        : this.#ensureInDocker(name, !!named, prefixLength))
      return { name, nodeAddress }
    })
  }

  leave(container: string): void {
    this.#used.delete(container)
  }

  async removeUnused(): Promise<void> {
    const query = { filters: { label: [`${INSTALLATION_LABEL}=${this.#installation}`] } }
    const names = (await this.#client.version()).isPodman
      ? (await this.#client.call<PodmanNetwork[]>('GET', '/libpod/networks/json', { query })).map(({ name }) => name)
      : (await this.#client.call<DockerNetwork[]>('GET', '/networks', { query })).map(({ Name }) => Name)
    for (const name of names) {
      await this.#changes.run(async () => {
        if ([...this.#used.values()].includes(name)) return
        // The engine refuses if a user has connected another container.
        await this.#client.call('DELETE', `/networks/${name}`).catch(ignoreStatuses(403, 404, 409, 500))
      })
    }
  }

  /**
   * Podman's own pools hold thousands of small subnets. Only its native API can ask for isolation, and do without a DNS server.
   * @returns the node's address
   */
  async #ensureInPodman(name: string, isNamed: boolean): Promise<string | undefined> {
    const major = Number(/\d+/.exec((await this.#client.version()).name)?.[0])
    // Podman 4 isolates a network only from others that have this option too. From version 6, `strict` is the default.
    const options = { isolate: major < 5 ? 'true' : 'strict' }
    const isIsolated = (network: PodmanNetwork): boolean => major >= 6 || network.options?.isolate !== undefined
    const create = (desired: string) =>
      this.#client.call<PodmanNetwork>('POST', '/libpod/networks/create', {
        body: { name: desired, driver: 'bridge', dns_enabled: isNamed, options, labels: this.#labels },
      })
    const inspect = () => this.#client.call<PodmanNetwork>('GET', `/libpod/networks/${name}/json`)
    let network = (await inspect().catch(ignoreStatuses(404))) ?? (await create(name))
    if (!isIsolated(network)) {
      // Podman drops the option from its cache whenever any client reads the network through Docker's API. A change makes it reload them all.
      await create(`${name}.reload`).catch(ignoreStatuses(409))
      await this.#client.call('DELETE', `/networks/${name}.reload`)
      network = await inspect()
    }
    if (isIsolated(network)) return network.subnets?.find(({ gateway }) => gateway?.includes('.'))?.gateway
    throw new EngineError(
      `The network ${name} is not isolated from others. Stop its services, run "podman network rm ${name}", and start them again`,
    )
  }

  /** @returns the node's address */
  async #ensureInDocker(name: string, isNamed: boolean, prefixLength: number): Promise<string | undefined> {
    const inspect = (desired: string) =>
      this.#client.call<DockerNetwork>('GET', `/networks/${desired}`).catch(ignoreStatuses(404))
    if (!(await inspect(name))) await this.#createInDocker(name, prefixLength)
    // Some programs store the address of their database, and the address of the default bridge never changes.
    return (isNamed ? undefined : gatewayOf(await inspect('bridge'))) ?? gatewayOf(await inspect(name))
  }

  /** Left to itself, Docker gives each network a whole block of its pools, and its built-in pools have only 31. */
  async #createInDocker(name: string, prefixLength: number): Promise<void> {
    const info = await this.#client.call<{ DefaultAddressPools?: AddressPool[] | null }>('GET', '/info')
    const pools = info.DefaultAddressPools?.length ? info.DefaultAddressPools : DOCKER_POOLS
    for (let attempt = 1; ; attempt++) {
      const networks = await this.#client.call<DockerNetwork[]>('GET', '/networks')
      const Subnet = freeSubnet(pools, prefixLength, {
        own: networks.filter(({ Labels }) => Labels?.[INSTALLATION_LABEL] !== undefined).flatMap(subnetsOf),
        other: [...networks.flatMap(subnetsOf), ...(await machineSubnets())],
      })
      // Docker applies its `mtu` setting only to the default bridge.
      const mtu = networks.find(({ Name }) => Name === 'bridge')?.Options?.[MTU_OPTION]
      const body = {
        Name: name,
        Driver: 'bridge',
        Labels: this.#labels,
        Options: { [MTU_OPTION]: mtu },
        // Otherwise Docker chooses. It may accept a pool that lies within a wider route.
        ...(Subnet !== undefined && { IPAM: { Config: [{ Subnet }] } }),
      }
      try {
        return await this.#client.call('POST', '/networks/create', { body })
      } catch (error) {
        if (!(error instanceof EngineError) || !/overlap|subnetted/i.test(error.message)) throw error
        if (Subnet !== undefined && attempt < CREATE_ATTEMPTS_MAX) continue
        throw new EngineError(
          `No subnet is free for the network ${name} (${error.message}). Remove unused networks, or add a range to default-address-pools in Docker's daemon.json`,
        )
      }
    }
  }
}

function subnetsOf({ IPAM }: DockerNetwork): string[] {
  return IPAM?.Config?.flatMap(({ Subnet }) => Subnet ?? []) ?? []
}

function gatewayOf(network: DockerNetwork | undefined): string | undefined {
  const { Subnet, Gateway } = network?.IPAM?.Config?.find((range) => range.Subnet?.includes('.')) ?? {}
  // Docker may omit the gateway, which is then the first address.
  return Gateway || Subnet?.replace(/(\d+)\/\d+$/, (_, last: string) => String(Number(last) + 1))
}

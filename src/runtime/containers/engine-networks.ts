import { hash } from 'node:crypto'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { BRIDGE_PREFIX } from '../../base/net/port-table.ts'
import type { NetworkSegment } from '../../service/definition/container-options.ts'
import type { ServiceSpec } from '../service-spec.ts'
import type { AddressFile } from './address-file.ts'
import { type EngineClient, EngineError, ignoreStatuses } from './engine-client.ts'
import { type AddressPool, DOCKER_POOLS, freeSubnet, machineSubnets } from './free-subnets.ts'
import { StableAddresses } from './stable-addresses.ts'

export const INSTALLATION_LABEL = 'p2p.installation'
/** Any number of services may join a named network later. */
const NAMED_PREFIX_LENGTH = 24
/** The network's own three addresses, and room for commands. */
const SPARE_ADDRESSES = 8
/** Another client of the engine may take a subnet first. */
const CREATE_ATTEMPTS_MAX = 3
/** Marks a network whose subnet Docker chose. Docker lets no container choose its address there. */
const AUTOMATIC_LABEL = 'p2p.automatic-subnet'
const MTU_OPTION = 'com.docker.network.driver.mtu'
const BRIDGE_NAME_OPTION = 'com.docker.network.bridge.name'
const INTERFACE_NAME_LENGTH_MAX = 15

/** An engine network, as seen from a container. */
export interface EngineNetwork {
  name: string
  /** The IPv4 address at which the network's containers reach the node. */
  nodeAddress: string | undefined
  /** The container's `EndpointSettings`. */
  endpoint: object
}

/** A container's place in a network. */
export interface NetworkPlace {
  name: string
  stable?: { subnet: string; address: string }
}

type DesiredNetwork = NetworkSegment & { name: string; isNamed: boolean; prefixLength: number }

interface NetworkFacts extends Pick<EngineNetwork, 'nodeAddress'> {
  /** Set if the node may assign the addresses. */
  subnet?: string | undefined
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
  subnets?: { subnet?: string; gateway?: string }[]
}

/** The networks of this node's containers. The engine's firewall rules keep them apart. Every operation throws {@link EngineError}. */
export class EngineNetworks {
  readonly #client: EngineClient
  readonly #installation: string
  readonly #labels: Record<string, string>
  /** The networks of each container that may exist. */
  readonly #used = new Map<string, NetworkPlace[]>()
  readonly #addresses: Map<string, StableAddresses>
  readonly #addressFile: AddressFile
  readonly #changes = new SerialQueue()
  /** Networks that were found in Docker while containers have been waiting to join. A busy engine takes long to describe one. */
  readonly #found = new Map<string, NetworkFacts>()
  #joiningCount = 0

  constructor(client: EngineClient, installation: string, addressFile: AddressFile) {
    this.#addressFile = addressFile
    this.#addresses = addressFile.read()
    this.#client = client
    this.#installation = installation
    this.#labels = { [INSTALLATION_LABEL]: installation }
  }

  /**
   * Returns the networks that a service names, or else one for that service alone. They exist until {@link leave}. The first one leads to other
   * machines, if any does.
   * @param slot the instance's position on this node; undefined for a command, which gets neither aliases nor a stable address
   */
  join(
    container: string,
    spec: Pick<ServiceSpec, 'name' | 'instances' | 'manifest'>,
    slot?: number,
  ): Promise<EngineNetwork[]> {
    const { network: named, compose } = spec.manifest.container ?? {}
    // Each instance has a successor during an update. A service that outgrows its network gets another one.
    const prefixLength = named ? NAMED_PREFIX_LENGTH : 32 - Math.ceil(Math.log2(2 * spec.instances + SPARE_ADDRESSES))
    const segments = Object.entries<NetworkSegment>(named?.segments ?? { default: {} })
      .map(([key, segment]) => {
        // The prefixes differ, so that no manifest can name the network of another service.
        const own = named ? segmentName(named.name, key, segment) : `p2p_${spec.name}-${prefixLength}`
        return { ...segment, name: segment.external ?? `${own}-${this.#installation.slice(0, 8)}` }
      })
      .sort((a, b) => Number(a.internal ?? false) - Number(b.internal ?? false))
    const places = segments.map(({ name }): NetworkPlace => ({ name }))
    this.#used.set(container, places)
    this.#joiningCount++
    return this.#changes
      .run(async () => {
        const joined: EngineNetwork[] = []
        for (const [index, segment] of segments.entries()) {
          const { name, aliases = named?.aliases } = segment
          const { nodeAddress, subnet } = await this.#ensure({ ...segment, isNamed: !!named, prefixLength })
          let address = slot === undefined ? undefined : segment.address
          if (compose && named && slot !== undefined && subnet !== undefined) {
            address = this.#addressesOf(name, subnet).take(container, `${spec.name}#${slot}`, address)
            if (address !== undefined) places[index] = { name, stable: { subnet, address } }
          }
          const endpoint = {
            ...(slot !== undefined && aliases && { Aliases: aliases }),
            // With a new hardware address, neighbours would send to the old one until their ARP caches expire.
            ...(address && { IPAMConfig: { IPv4Address: address }, MacAddress: hardwareAddressOf(address) }),
          }
          joined.push({ name, nodeAddress, endpoint })
        }
        await this.#addressFile.write(this.#addresses)
        return joined
      })
      .finally(() => {
        if (--this.#joiningCount === 0) this.#found.clear()
      })
  }

  placesOf(container: string): NetworkPlace[] {
    return this.#used.get(container) ?? []
  }

  /** Registers a container that an earlier node process has started. */
  adopt(container: string, service: string, slot: number, places: NetworkPlace[]): void {
    this.#used.set(container, places)
    for (const { name, stable } of places)
      if (stable) this.#addressesOf(name, stable.subnet).take(container, `${service}#${slot}`, stable.address)
  }

  /** Stores the current addresses, including those of adopted containers. */
  storeAddresses(): Promise<void> {
    return this.#changes.run(() => this.#addressFile.write(this.#addresses))
  }

  leave(container: string): void {
    for (const { name } of this.#used.get(container) ?? []) this.#addresses.get(name)?.release(container)
    this.#used.delete(container)
  }

  async removeUnused(): Promise<void> {
    const query = { filters: { label: [`${INSTALLATION_LABEL}=${this.#installation}`] } }
    const names = (await this.#client.version()).isPodman
      ? (await this.#client.call<PodmanNetwork[]>('GET', '/libpod/networks/json', { query })).map(({ name }) => name)
      : (await this.#client.call<DockerNetwork[]>('GET', '/networks', { query })).map(({ Name }) => Name)
    for (const name of names) await this.removeIfUnused(name)
    await this.storeAddresses()
  }

  removeIfUnused(name: string): Promise<void> {
    return this.#changes.run(async () => {
      if (this.#used.values().some((used) => used.some((place) => place.name === name))) return
      this.#addresses.delete(name)
      this.#found.delete(name)
      // The engine refuses if a user has connected another container.
      await this.#client.call('DELETE', `/networks/${name}`).catch(ignoreStatuses(403, 404, 409, 500))
    })
  }

  #addressesOf(network: string, subnet: string): StableAddresses {
    const known = this.#addresses.get(network)
    // A network that was pruned may have been created again with another subnet.
    const addresses = known?.subnet === subnet ? known : new StableAddresses(subnet)
    this.#addresses.set(network, addresses)
    return addresses
  }

  async #ensure(network: DesiredNetwork): Promise<NetworkFacts> {
    const { isPodman } = await this.#client.version()
    if (network.external === undefined) return isPodman ? this.#ensureInPodman(network) : this.#ensureInDocker(network)
    const { name } = network
    const found = await this.#client
      .call<DockerNetwork & PodmanNetwork>('GET', isPodman ? `/libpod/networks/${name}/json` : `/networks/${name}`)
      .catch(ignoreStatuses(404))
    if (found) return { nodeAddress: isPodman ? found.subnets?.[0]?.gateway : gatewayOf(found) }
    throw new EngineError(
      `The external network ${name} does not exist. Run "${isPodman ? 'podman' : 'docker'} network create ${name}" on the node`,
    )
  }

  /** Podman's own pools hold thousands of small subnets. Only its native API can ask for isolation, and do without a DNS server. */
  async #ensureInPodman({ name, isNamed, internal, subnet }: DesiredNetwork): Promise<NetworkFacts> {
    const major = Number(/\d+/.exec((await this.#client.version()).name)?.[0])
    // Podman 4 isolates a network only from others that have this option too. From version 6, `strict` is the default.
    const options = { isolate: major < 5 ? 'true' : 'strict' }
    const isIsolated = (network: PodmanNetwork): boolean => major >= 6 || network.options?.isolate !== undefined
    const create = (desired: string, settings = {}) =>
      this.#client.call<PodmanNetwork>('POST', '/libpod/networks/create', {
        body: { name: desired, driver: 'bridge', dns_enabled: isNamed, options, labels: this.#labels, ...settings },
      })
    const inspect = () => this.#client.call<PodmanNetwork>('GET', `/libpod/networks/${name}/json`)
    let network =
      (await inspect().catch(ignoreStatuses(404))) ??
      (await create(name, { internal, subnets: subnet && [{ subnet }] }))
    if (!isIsolated(network)) {
      // Podman drops the option from its cache whenever any client reads the network through Docker's API. A change makes it reload them all.
      await create(`${name}.reload`).catch(ignoreStatuses(409))
      await this.#client.call('DELETE', `/networks/${name}.reload`)
      network = await inspect()
    }
    const range = network.subnets?.find((each) => each.subnet?.includes('.'))
    if (isIsolated(network)) return { nodeAddress: range?.gateway, subnet: range?.subnet }
    throw new EngineError(
      `The network ${name} is not isolated from others. Stop its services, run "podman network rm ${name}", and start them again`,
    )
  }

  async #ensureInDocker(network: DesiredNetwork): Promise<NetworkFacts> {
    const { name, isNamed } = network
    const known = this.#found.get(name)
    if (known) return known
    const inspect = (desired: string) =>
      this.#client.call<DockerNetwork>('GET', `/networks/${desired}`).catch(ignoreStatuses(404))
    const found = (await inspect(name)) ?? (await this.#createInDocker(network).then(() => inspect(name)))
    // Some programs store the address of their database, and the address of the default bridge never changes.
    const nodeAddress = (isNamed ? undefined : gatewayOf(await inspect('bridge'))) ?? gatewayOf(found)
    const subnets = found && found.Labels?.[AUTOMATIC_LABEL] === undefined ? subnetsOf(found) : []
    const facts = { nodeAddress, subnet: subnets.find((subnet) => subnet.includes('.')) }
    if (found) this.#found.set(name, facts)
    return facts
  }

  /** Left to itself, Docker gives each network a whole block of its pools, and its built-in pools have only 31. */
  async #createInDocker({ name, prefixLength, internal, subnet }: DesiredNetwork): Promise<void> {
    const info = await this.#client.call<{ DefaultAddressPools?: AddressPool[] | null }>('GET', '/info')
    const pools = info.DefaultAddressPools?.length ? info.DefaultAddressPools : DOCKER_POOLS
    for (let attempt = 1; ; attempt++) {
      const networks = await this.#client.call<DockerNetwork[]>('GET', '/networks')
      const Subnet =
        subnet ??
        freeSubnet(pools, prefixLength, {
          own: networks.filter(({ Labels }) => Labels?.[INSTALLATION_LABEL] !== undefined).flatMap(subnetsOf),
          other: [...networks.flatMap(subnetsOf), ...(await machineSubnets())],
        })
      // Docker applies its `mtu` setting only to the default bridge.
      const mtu = networks.find(({ Name }) => Name === 'bridge')?.Options?.[MTU_OPTION]
      const body = {
        Name: name,
        Driver: 'bridge',
        Internal: internal,
        Labels: { ...this.#labels, ...(Subnet === undefined && { [AUTOMATIC_LABEL]: 'true' }) },
        Options: { [MTU_OPTION]: mtu, [BRIDGE_NAME_OPTION]: bridgeNameOf(name) },
        // Otherwise Docker chooses. It may accept a pool that lies within a wider route.
        ...(Subnet !== undefined && { IPAM: { Config: [{ Subnet }] } }),
      }
      try {
        return await this.#client.call('POST', '/networks/create', { body })
      } catch (error) {
        if (!(error instanceof EngineError) || !/overlap|subnetted/i.test(error.message)) throw error
        if (subnet !== undefined)
          throw new EngineError(`The subnet ${subnet} overlaps another network of this node. Choose another subnet`)
        if (Subnet !== undefined && attempt < CREATE_ATTEMPTS_MAX) continue
        throw new EngineError(
          `No subnet is free for the network ${name} (${error.message}). Remove unused networks, or add a range to default-address-pools in Docker's daemon.json`,
        )
      }
    }
  }
}

/** An engine cannot change a network, so a segment with other settings gets another name. */
function segmentName(network: string, key: string, { internal, subnet }: NetworkSegment): string {
  if (key === 'default' && !internal && subnet === undefined) return `p2p-${network}`
  const digest = hash('sha256', JSON.stringify([network, key, internal === true, subnet]))
  return `p2p.${network}.${key}-${digest.slice(0, 8)}`
}

/** By this name, the node's firewall table tells its own containers from the machine's others. */
function bridgeNameOf(network: string): string {
  return `${BRIDGE_PREFIX}${hash('sha256', network)}`.slice(0, INTERFACE_NAME_LENGTH_MAX)
}

/** A locally administered address, derived as Docker derived it before version 28. */
function hardwareAddressOf(address: string): string {
  return ['02', '42', ...address.split('.').map((byte) => Number(byte).toString(16).padStart(2, '0'))].join(':')
}

function subnetsOf({ IPAM }: DockerNetwork): string[] {
  return IPAM?.Config?.flatMap(({ Subnet }) => Subnet ?? []) ?? []
}

function gatewayOf(network: DockerNetwork | undefined): string | undefined {
  const { Subnet, Gateway } = network?.IPAM?.Config?.find((range) => range.Subnet?.includes('.')) ?? {}
  // Docker may omit the gateway, which is then the first address.
  return Gateway || Subnet?.replace(/(\d+)\/\d+$/, (_, last: string) => String(Number(last) + 1))
}

import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import type { Clock } from '../../base/time.ts'
import type { ContainerImage } from '../definition/container.ts'
import { type EngineClient, EngineError, ignoreStatuses } from './engine-client.ts'
import { EngineImages } from './engine-images.ts'
import type { EngineNetworks } from './engine-networks.ts'

export interface EngineBuild {
  /** A tar archive. The engine trusts its Dockerfile with all of its images and with the node's network. */
  context: AsyncIterable<Uint8Array>
  dockerfile: string
  args: Readonly<Record<string, string>>
  labels: Readonly<Record<string, string>>
  usesCache: boolean
  memoryMb: number
  onOutput(text: string): void
  signal: AbortSignal
}

interface ListedImage {
  Id: string
  ParentId?: string
  Size: number
  RepoTags?: string[] | null
  Labels?: Record<string, string> | null
}

interface BuildMessage {
  stream?: string
  aux?: { ID?: string }
  errorDetail?: { message: string; code?: number }
}

const CPU_SHARES_MIN = 2
/** No service can have this name, so no service shares its network. */
const NETWORK_OWNER = { name: '.build', instances: 1, manifest: {} }

/**
 * Builds images with Docker's classic builder, whose steps are ordinary containers with limits and a network of their own. BuildKit offers
 * neither. A build creates no tag. What it leaves behind belongs to a cache, and is found by that cache's label or by the tags of its base images.
 */
export class EngineBuilds {
  readonly #clock: Clock
  readonly #client: EngineClient
  readonly #networks: EngineNetworks
  readonly #installation: string

  constructor(clock: Clock, client: EngineClient, networks: EngineNetworks, installation: string) {
    this.#clock = clock
    this.#client = client
    this.#networks = networks
    this.#installation = installation
  }

  /** Returns the key of the label that each stage must begin with. A Dockerfile can change a label's value, but cannot remove it. */
  labelOf(cache: string): string {
    return `p2p.build.${this.#installation}.${cache}`
  }

  /** Returns the engine's data directory. @throws {EngineError} also if the engine cannot build */
  async directory(): Promise<string> {
    if ((await this.#client.version()).isPodman)
      throw new EngineError(
        'its engine is Podman, and only Docker builds on a node. Choose another node with "build.label"',
      )
    return (await this.#client.call<{ DockerRootDir: string }>('GET', '/info')).DockerRootDir
  }

  /** Loads a base image. @returns its name in the engine, and whether it has instructions that would run in a build */
  async loadBase(
    cache: string,
    image: ContainerImage,
    signal: AbortSignal,
  ): Promise<{ tag: string; hasTriggers: boolean }> {
    const images = new EngineImages(this.#clock, this.#client, `${this.#installation}/build-${cache}`)
    const tag = await images.ensure(image, signal)
    const { Config } = await this.#client.call<{ Config?: { OnBuild?: string[] | null } }>('GET', `/images/${tag}/json`)
    return { tag, hasTriggers: Boolean(Config?.OnBuild?.length) }
  }

  /** Closing the request makes the engine kill the current step. @returns the image ID of each stage, or the engine's reason for a failure */
  async run(build: EngineBuild): Promise<{ stages: string[]; failure?: BuildMessage['errorDetail'] }> {
    const { context: archive, dockerfile, args: buildargs, labels, signal } = build
    const memory = build.memoryMb * 2 ** 20
    try {
      const [network] = await this.#networks.join(NETWORK_OWNER.name, NETWORK_OWNER)
      if (!network) throw new EngineError('The build has no network')
      const limits = { memory, memswap: memory, cpushares: CPU_SHARES_MIN, networkmode: network.name }
      const query = { version: 1, dockerfile, buildargs, labels, nocache: !build.usesCache, forcerm: true, ...limits }
      const response = await this.#client.open('POST', '/build', { query, archive, signal })
      const stages: string[] = []
      for await (const line of createInterface({ input: response, crlfDelay: Infinity })) {
        const { stream, aux, errorDetail } = JSON.parse(line || '{}') as BuildMessage
        if (stream) build.onOutput(stream)
        if (aux?.ID) stages.push(aux.ID)
        if (errorDetail) return { stages, failure: errorDetail }
      }
      if (response.complete && stages.length > 0) return { stages }
      throw new EngineError("The container engine stopped during the build. Check the engine's log")
    } catch (error) {
      throw signal.aborted ? signal.reason : error
    } finally {
      this.#networks.leave(NETWORK_OWNER.name)
    }
  }

  /** Streams an image in the format of `docker save`. */
  save(id: string, signal: AbortSignal): Promise<Readable> {
    return this.#client.open('GET', `/images/${id}/get`, { signal })
  }

  /** Returns the size of a cache's base images and steps. */
  async sizeOf(cache: string): Promise<number> {
    const images = await this.#list()
    const sizes = [...images.values()]
      .filter((image) => this.#cachesOf(image).includes(cache))
      .map(({ Size, ParentId = '' }) => Math.max(0, Size - (images.get(ParentId)?.Size ?? 0)))
    return sizes.reduce((sum, size) => sum + size, 0)
  }

  /**
   * Removes the unwanted steps and base images of builds. An image that runs here has a tag of its own, and stays.
   * @param isWanted gets an image's ID, or a base image's tag. The steps that lead to a wanted image stay too
   */
  async keepOnly(isWanted: (cache: string, name: string) => boolean): Promise<void> {
    const images = await this.#list()
    const chainOf = (image: ListedImage | undefined): ListedImage[] =>
      image ? [image, ...chainOf(images.get(image.ParentId ?? ''))] : []
    const isKept = (image: ListedImage): boolean => {
      const caches = this.#cachesOf(image)
      return tagsOf(image).length > 0 || caches.length === 0 || caches.some((cache) => isWanted(cache, image.Id))
    }
    const all = [...images.values()]
    const kept = new Set(all.filter(isKept).flatMap(chainOf))
    const steps = all.filter((image) => !kept.has(image)).sort((a, b) => chainOf(b).length - chainOf(a).length)
    const bases = all.flatMap(tagsOf).filter((tag) => this.#cacheOfTag(tag).some((cache) => !isWanted(cache, tag)))
    const remove = (name: string, noprune: boolean) =>
      this.#client.call('DELETE', `/images/${name}`, { query: { noprune } }).catch(ignoreStatuses(404, 409))
    for (const { Id, ParentId = '' } of steps) {
      const parent = images.get(ParentId)
      // A base image that has lost its tag goes with its last step.
      await remove(Id, !parent || this.#cachesOf(parent).length > 0)
    }
    for (const tag of bases) await remove(tag, true)
  }

  async #list(): Promise<Map<string, ListedImage>> {
    const images = await this.#client.call<ListedImage[]>('GET', '/images/json', { query: { all: true } })
    return new Map(images.map((image) => [image.Id, image]))
  }

  #cachesOf(image: ListedImage): string[] {
    const prefix = this.labelOf('')
    const labelled = Object.keys(image.Labels ?? {}).flatMap((key) =>
      key.startsWith(prefix) ? key.slice(prefix.length) : [],
    )
    return [...labelled, ...tagsOf(image).flatMap((tag) => this.#cacheOfTag(tag))]
  }

  #cacheOfTag(tag: string): string[] {
    const [, installation, cache = ''] = /^p2p\.local\/(.+)\/build-(\w+):/.exec(tag) ?? []
    return installation === this.#installation ? [cache] : []
  }
}

function tagsOf({ RepoTags }: ListedImage): string[] {
  return (RepoTags ?? []).filter((tag) => !tag.startsWith('<none>'))
}

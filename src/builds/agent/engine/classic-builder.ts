import { createReadStream } from 'node:fs'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { Clock } from '../../../base/time.ts'
import {
  type EngineClient,
  EngineError,
  EngineImages,
  type EngineNetworks,
  ignoreStatuses,
  openFilesLimit,
} from '../../../runtime/index.ts'
import type { ContainerImage } from '../../../service/index.ts'
import { BUILD_CPU_SHARES, BUILD_NETWORK, contextEntries, type EngineBuild, requestBuild } from './engine-build.ts'

interface ListedImage {
  Id: string
  ParentId?: string
  Size: number
  RepoTags?: string[] | null
  Labels?: Record<string, string> | null
}

const DOCKERFILE = '.p2p-dockerfile'

/**
 * Builds images in the node's own engine, where a current BuildKit cannot run. Each step is an ordinary container with limits and a network of
 * its own. A build creates no tag. What it leaves behind belongs to a cache, and is found by that cache's label or by the tags of its base images.
 */
export class ClassicBuilder {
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

  repositoryOf(cache: string): string {
    return `${this.#installation}/build-${cache}`
  }

  /** Loads a base image. @returns whether it has instructions that would run in a build */
  async loadBase(cache: string, image: ContainerImage, signal: AbortSignal): Promise<{ hasTriggers: boolean }> {
    const tag = await new EngineImages(this.#clock, this.#client, this.repositoryOf(cache)).ensure(image, signal)
    const { Config } = await this.#client.call<{ Config?: { OnBuild?: string[] | null } }>('GET', `/images/${tag}/json`)
    return { hasTriggers: Boolean(Config?.OnBuild?.length) }
  }

  /** The engine trusts the Dockerfile with all of its images and with the node's network. @returns the image ID of each stage */
  async build(build: EngineBuild, memoryMb: number): Promise<string[]> {
    const memory = memoryMb * 2 ** 20
    try {
      const [network] = await this.#networks.join(BUILD_NETWORK.name, BUILD_NETWORK)
      if (!network) throw new EngineError('The build has no network')
      const limits = { memory, memswap: memory, cpushares: BUILD_CPU_SHARES, networkmode: network.name }
      const query = { version: 1, dockerfile: DOCKERFILE, forcerm: true, ulimits: [openFilesLimit()], ...limits }
      return await requestBuild(this.#client, build, { query, archive: archiveOf(build) })
    } finally {
      this.#networks.leave(BUILD_NETWORK.name)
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

async function* archiveOf({ context, dockerfile }: EngineBuild): AsyncGenerator<Uint8Array> {
  const archive = (await import('tar-stream')).pack()
  const fill = async (): Promise<void> => {
    // The engine removes what this file lists.
    archive.entry({ name: '.dockerignore' }, `.dockerignore\n${DOCKERFILE}\n`)
    archive.entry({ name: DOCKERFILE }, dockerfile)
    for await (const entry of contextEntries(context)) {
      if (entry.name.split('/')[0] === DOCKERFILE) continue
      if (entry.type === 'file') await pipeline(createReadStream(join(context, entry.name)), archive.entry(entry))
      else archive.entry(entry)
    }
    archive.finalize()
  }
  fill().catch((error: unknown) => archive.destroy(error as Error))
  yield* archive as AsyncIterable<Uint8Array>
}

function tagsOf({ RepoTags }: ListedImage): string[] {
  return (RepoTags ?? []).filter((tag) => !tag.startsWith('<none>'))
}

import { isDeepStrictEqual } from 'node:util'
import type { Clock } from '../../../base/time.ts'
import { EngineError, ignoreStatuses } from '../../../runtime/index.ts'
import { type BuilderEngine, BuildKit } from './buildkit.ts'
import { ClassicBuilder } from './classic-builder.ts'

/** Not the label of the node's other volumes, which it removes when it starts. */
const CACHE_LABEL = 'p2p.build-cache'
/** Its BuildKit knows here-documents and `COPY --link`, and has the fixes for CVE-2024-23651 to CVE-2024-23653. */
const CURRENT_DOCKER = 26

/** A node's image builders and their caches. The caller runs one operation at a time. */
export class EngineBuilds {
  readonly classic: ClassicBuilder
  readonly #clock: Clock
  readonly #engine: BuilderEngine
  readonly #installation: string
  /** It stays after a build, because the next one is often for the same cache. */
  #running: BuildKit | undefined

  constructor(clock: Clock, engine: BuilderEngine, installation: string) {
    this.classic = new ClassicBuilder(clock, engine.client, engine.networks, installation)
    this.#clock = clock
    this.#engine = engine
    this.#installation = installation
  }

  /** Returns the engine's data directory. @throws {EngineError} also if the engine cannot build */
  async directory(): Promise<string> {
    const { client } = this.#engine
    if ((await client.version()).isPodman)
      throw new EngineError(
        'its engine is Podman, and only Docker builds on a node. Choose another node with "build.label"',
      )
    return (await client.call<{ DockerRootDir: string }>('GET', '/info')).DockerRootDir
  }

  async version(): Promise<{ name: string; isCurrent: boolean }> {
    const { name } = await this.#engine.client.version()
    return { name, isCurrent: Number(/\d+/.exec(name)?.[0]) >= CURRENT_DOCKER }
  }

  /** Returns the name that a base image has in either builder. */
  tagOf(cache: string, imageId: string): string {
    return `p2p.local/${this.classic.repositoryOf(cache)}:${imageId.replace('sha256:', '')}`
  }

  /** @throws {EngineError}; the abort reason */
  async buildKit(cache: string, memoryMb: number, signal: AbortSignal): Promise<BuildKit> {
    const volume = this.#volumeOf(cache)
    const repository = this.classic.repositoryOf(cache)
    const options = { volume, repository, memoryMb, isCurrent: (await this.version()).isCurrent }
    if (isDeepStrictEqual(this.#running?.options, options) && (await this.#running?.responds()))
      return this.#running as BuildKit
    await this.stopBuildKit()
    const body = { Name: volume, Labels: { [CACHE_LABEL]: this.#installation } }
    await this.#engine.client.call('POST', '/volumes/create', { body })
    this.#running = await BuildKit.start(this.#clock, this.#engine, options, signal)
    return this.#running
  }

  async stopBuildKit(): Promise<void> {
    const running = this.#running
    this.#running = undefined
    await running?.stop()
  }

  /** Trims the cache of the build that has just ended. @returns its size */
  async prune(cache: string, signal: AbortSignal): Promise<number> {
    const own = this.#running?.options.volume === this.#volumeOf(cache) ? await this.#running.prune(signal) : 0
    return own + (await this.classic.sizeOf(cache))
  }

  async keepOnly(isWanted: (cache: string) => boolean): Promise<void> {
    const query = { filters: { label: [`${CACHE_LABEL}=${this.#installation}`] } }
    const listed = await this.#engine.client.call<{ Volumes: { Name: string }[] | null }>('GET', '/volumes', { query })
    for (const { Name } of listed.Volumes ?? []) {
      const cache = Name.slice(this.#volumeOf('').length)
      if (!isWanted(cache)) await this.removeVolume(cache)
    }
    await this.classic.keepOnly(isWanted)
  }

  async removeVolume(cache: string): Promise<void> {
    const volume = this.#volumeOf(cache)
    if (this.#running?.options.volume === volume) await this.stopBuildKit()
    // A builder of an earlier node process would keep the volume in use.
    await this.#engine.ready()
    await this.#engine.client.call('DELETE', `/volumes/${volume}`).catch(ignoreStatuses(404, 409))
  }

  #volumeOf(cache: string): string {
    return `p2p-build-${this.#installation}-${cache}`
  }
}

import { codeOf, RpcError } from '../../base/errors.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { abortAfter, type Clock, MINUTE_MS } from '../../base/time.ts'
import type { ContainerImage } from '../../service/definition/container.ts'
import { type EngineClient, EngineError, ignoreStatuses } from './engine-client.ts'

/** An engine reads the whole archive first, and then unpacks it without reporting progress. */
const SILENCE_MS_MAX = 30 * MINUTE_MS
const LOAD_ATTEMPTS_MAX = 5
/** One start asks for its image three times, and the containerd image store is slow to describe one. A lookup is reused for this long. */
const LOOKUP_REUSE_MS = 5_000
const EMPTY_TAG = 'empty'
const EMPTY_ARCHIVE_BYTES = 1_024
/** The containerd image store reports this among its progress, as plain text or in a JSON string, and keeps the image. */
const UNPACK_FAILED = /Error unpacking image \S+ (.*?)(?:\\n"|$)/m

/** This node's images in the engine, which are tagged `p2p.local/<installation>:<bundle digest>`. */
export class EngineImages {
  readonly #clock: Clock
  readonly #client: EngineClient
  readonly #repository: string
  /** Keeps two instances from loading the same image, and a removal from taking layers that a load relies on. */
  readonly #changes = new SerialQueue()
  /** Names whose load is running or has failed. The containerd image store lists an image before it has unpacked it. */
  readonly #incomplete = new Set<string>()
  /** Lookups in flight, which instances that start together share. */
  readonly #lookups = new Map<string, Promise<boolean>>()
  /** The image ID of each name in use. The containerd image store knows an image only by the digest of a manifest that it has made up. */
  readonly #ids = new Map<string, string>()
  /** When the engine was last known to have each name. */
  readonly #seenMs = new Map<string, number>()
  /** The names in the engine's last list, and those that were created since. Undefined before the first list. */
  #names: Set<string> | undefined

  constructor(clock: Clock, client: EngineClient, installation: string) {
    this.#clock = clock
    this.#client = client
    this.#repository = `p2p.local/${installation}`
  }

  /**
   * Loads an image unless the engine has it.
   * @returns its name in the engine
   * @throws {RpcError} P2P_SERVICE_LOAD_FAILED if it is for another platform; {EngineError}; the errors of {@link ContainerImage.archive}
   */
  async ensure(image: ContainerImage, signal?: AbortSignal): Promise<string> {
    const { platform } = await this.#client.version()
    if (!`${image.platform}/`.startsWith(`${platform}/`)) {
      const message = `The image is for ${image.platform}, but this node's engine runs ${platform}. Deploy with --platform ${platform}`
      throw new RpcError('P2P_SERVICE_LOAD_FAILED', message)
    }
    const tag = tagOf(image.bundle)
    this.#ids.set(this.#nameOf(tag), image.id)
    return this.#ensure(tag, async (name) => {
      // Each service, and each change of its manifest, makes another bundle of the same image.
      const twins = [...this.#ids].flatMap(([other, id]) =>
        id === image.id && !this.#incomplete.has(other) ? other : [],
      )
      for (const twin of [...twins, image.id]) {
        const tagging = this.#client.call('POST', `/images/${twin}/tag`, { query: { repo: this.#repository, tag } })
        if (await tagging.then(() => true, ignoreStatuses(404))) return
      }
      for (let attempt = 1; ; attempt++) {
        try {
          return await this.#load(image, name, signal)
        } catch (error) {
          // The next archive fetches a corrupted layer again.
          if (codeOf(error) !== 'P2P_ARTIFACT_DIGEST_MISMATCH' || attempt === LOAD_ATTEMPTS_MAX) throw error
        }
      }
    })
  }

  /** Calls `request` with an image's name. If someone has removed the image since it was looked up, this loads it and calls again. */
  async use<T>(image: ContainerImage, signal: AbortSignal, request: (name: string) => Promise<T>): Promise<T> {
    const name = await this.ensure(image, signal)
    try {
      return await request(name)
    } catch (error) {
      ignoreStatuses(404)(error)
      this.#seenMs.delete(name)
      return request(await this.ensure(image, signal))
    }
  }

  #load(image: ContainerImage, name: string, signal: AbortSignal | undefined): Promise<void> {
    const late = (): Error =>
      new EngineError('The container engine stopped responding while it loaded the image. Restart it')
    return abortAfter(this.#clock, SILENCE_MS_MAX, { signal, late }, (limit, onProgress) => {
      async function* archive(): AsyncGenerator<Uint8Array> {
        for await (const chunk of image.archive(name, limit)) {
          onProgress()
          yield chunk
        }
      }
      return this.#upload(name, '/images/load', { query: { quiet: true }, archive: archive(), signal: limit })
    })
  }

  /** Returns the name of an image without files, for containers that mount all that they need. */
  empty(): Promise<string> {
    async function* archive(): AsyncGenerator<Uint8Array> {
      yield new Uint8Array(EMPTY_ARCHIVE_BYTES)
    }
    return this.#ensure(EMPTY_TAG, (name) =>
      this.#upload(name, '/images/create', { query: { fromSrc: '-', repo: name }, archive: archive() }),
    )
  }

  /** Removes this node's tags, except those of the wanted bundles. An image that has other tags or a container stays in the engine. */
  keepOnly(required: () => ReadonlySet<string>): Promise<void> {
    return this.#changes.run(async () => {
      const images = await this.#client.call<{ RepoTags: string[] | null }[]>('GET', '/images/json')
      const listed = images.flatMap(({ RepoTags }) => RepoTags ?? [])
      this.#names = new Set(listed.filter((name) => name.startsWith(`${this.#repository}:`)))
      for (const name of this.#names) {
        if (this.#wantedNames(required()).has(name)) continue
        this.#ids.delete(name)
        await this.#remove(name).catch(ignoreStatuses(409))
      }
    })
  }

  /** Whether {@link keepOnly} could remove anything, provided that only this object creates tags in its repository. */
  mayHaveOthers(required: ReadonlySet<string>): boolean {
    return !this.#names?.isSubsetOf(this.#wantedNames(required))
  }

  #wantedNames(required: ReadonlySet<string>): Set<string> {
    return new Set([EMPTY_TAG, ...required].map((each) => this.#nameOf(each)))
  }

  #nameOf(bundle: string): string {
    return `${this.#repository}:${tagOf(bundle)}`
  }

  async #ensure(tag: string, create: (name: string) => Promise<void>): Promise<string> {
    const name = this.#nameOf(tag)
    // The users of the empty image do not go through `use`.
    const seenMs = tag === EMPTY_TAG ? undefined : this.#seenMs.get(name)
    if (seenMs !== undefined && this.#clock.nowMs() - seenMs < LOOKUP_REUSE_MS) return name

    const isLoaded = async (): Promise<boolean> => {
      if (!(await this.#has(name)) || this.#incomplete.has(name)) return false
      this.#seenMs.set(name, this.#clock.nowMs())
      return true
    }
    const lookup = this.#lookups.get(name) ?? isLoaded().finally(() => this.#lookups.delete(name))
    this.#lookups.set(name, lookup)
    if (await lookup) return name
    return this.#changes.run(async () => {
      if (await isLoaded()) return name
      this.#incomplete.add(name)
      this.#names?.add(name)
      try {
        await create(name)
      } catch (error) {
        await this.#remove(name).then(
          () => this.#incomplete.delete(name),
          () => {},
        )
        throw error
      }
      this.#incomplete.delete(name)
      this.#seenMs.set(name, this.#clock.nowMs())
      return name
    })
  }

  async #remove(name: string): Promise<void> {
    this.#seenMs.delete(name)
    await this.#client.call('DELETE', `/images/${name}`, { query: { noprune: true } }).catch(ignoreStatuses(404))
    this.#seenMs.delete(name)
    this.#names?.delete(name)
  }

  async #has(name: string): Promise<boolean> {
    return (await this.#client.call<object>('GET', `/images/${name}/json`).catch(ignoreStatuses(404))) !== undefined
  }

  /** Docker reports a failure in the body of a successful response. */
  async #upload(name: string, path: string, request: Parameters<EngineClient['open']>[2]): Promise<void> {
    const body = await this.#client.read(await this.#client.open('POST', path, request))
    const line = body.split('\n').find((each) => each.includes('"errorDetail"'))
    const reason = line
      ? (JSON.parse(line) as { errorDetail: { message: string } }).errorDetail.message
      : UNPACK_FAILED.exec(body)?.[1]
    if (reason !== undefined) throw new EngineError(`The container engine cannot load the image: ${reason}`)
    if (!(await this.#has(name)))
      throw new EngineError("The container engine accepted the image but did not store it. Check the engine's log")
  }
}

function tagOf(digest: string): string {
  return digest.replace(/^sha256[:-]/, '')
}

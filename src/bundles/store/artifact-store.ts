import { createHash } from 'node:crypto'
import { join } from 'node:path'
import { assert } from '../../base/assert.ts'
import { formatBytes, utf8 } from '../../base/binary/bytes.ts'
import type { Component } from '../../base/component.ts'
import { parseJsonValue } from '../../base/store/control-store.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Files, OpenFile } from '../../base/files.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isUnreadable, systemCode } from '../../base/system/system-errors.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { BUNDLE_LIMITS } from '../archive/bundle-limits.ts'
import type { BundleManifest } from '../archive/bundle-manifest.ts'
import { asDiskFull } from '../archive/disk-full.ts'
import type { SignedBundle } from '../archive/signed-bundle.ts'
import type { StoredLayer } from '../contract/artifact-uploads.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { type ArtifactFacts, factsOf, layersOf } from './artifact-facts.ts'
import { CHUNK_BYTES_MAX } from './artifact-source.ts'
import { ArtifactWriter } from './artifact-writer.ts'
import { type KnownProjects, ProjectIndex } from '../../base/services/project-index.ts'
import { largestShare, shareLimit, memberShareLimit } from '../../base/services/fair-share.ts'
import { type ArtifactUse, usesByProject } from './artifact-shares.ts'
import { CLUSTER_LIMITS, type Limit } from '../../base/cluster/limits.ts'
import type { Holding, LimitUse } from '../../base/cluster/limit-use.ts'

type ArtifactType = 'bundle' | 'layer'

export interface ArtifactStoreNeeds {
  files: Files
  clock: Clock
  log: Logger
  /** Returns the free space on the store's disk. */
  freeBytes?: () => Promise<number>
  projects?: KnownProjects
}

export interface ArtifactStoreOptions {
  /** Directory reserved for the store. */
  directory: string
  /** Maximum total size of all complete and partial artifacts. Defaults to 32 GiB. */
  bytesMax?: number
}

const BYTES_MAX_DEFAULT = 32 * 1_024 ** 3
/** Maximum number of artifacts. Their metadata is held in memory. */
const ARTIFACTS_MAX = CLUSTER_LIMITS.artifacts.max
/** A partial artifact is deleted after being idle for this long. */
const PART_LIFETIME_MS = 24 * 60 * 60 * 1_000

/** Artifacts younger than this are not garbage-collected, because a user who has just uploaded a bundle is about to deploy it. */
const GRACE_MS = 60 * 60 * 1_000
/** The shorter grace period that is used instead of {@link GRACE_MS} when the store is low on space. */
const GRACE_MS_MIN = 5 * 60 * 1_000

/** Delay before retrying an unreadable artifact. */
const UNREADABLE_RETRY_MS = 10 * 1_000

const DIGEST = /^[0-9a-f]{64}$/
const NAME = /^([0-9a-f]{64})\.(bundle|json|part)$/
/** A layer's file name holds its digest and its diff ID, so it needs no metadata file. */
const LAYER_NAME = /^([0-9a-f]{64})\.([0-9a-f]{64})\.layer$/

/** Stores bundles and image layers on this node's disk, keyed by digest. A layer is kept as long as a stored bundle lists it. */
export class ArtifactStore implements Component {
  readonly name = 'artifact store'
  readonly #files: Files
  readonly #clock: Clock
  readonly #log: Logger
  readonly #freeBytes: ArtifactStoreNeeds['freeBytes']
  readonly #projects: KnownProjects
  readonly #directory: string
  readonly #bytesMax: number
  readonly #artifacts = new Map<ArtifactDigest, ArtifactFacts>()
  readonly #layers = new Map<ArtifactDigest, StoredLayer>()
  /** Until when each layer is kept even though no bundle lists it, in Unix milliseconds. */
  readonly #reserved = new Map<ArtifactDigest, number>()
  /** Sizes of partial artifacts that have no active writer. */
  readonly #parts = new Map<ArtifactDigest, number>()
  /** Final sizes of the artifacts being written. */
  readonly #writing = new Map<ArtifactDigest, number>()
  /** Number of readers of each artifact. */
  readonly #reading = new Map<ArtifactDigest, number>()
  /** Retry timers for artifacts that exist but could not be read. */
  readonly #retries = new Map<ArtifactDigest, Timer>()

  constructor(
    { files, clock, log, freeBytes, projects }: ArtifactStoreNeeds,
    { directory, bytesMax }: ArtifactStoreOptions,
  ) {
    this.#files = files
    this.#clock = clock
    this.#log = log
    this.#freeBytes = freeBytes
    this.#projects = projects ?? (() => ProjectIndex.EMPTY)
    this.#directory = directory
    this.#bytesMax = bytesMax ?? BYTES_MAX_DEFAULT
  }

  /** Loads the stored artifacts and cleans up after any crash. */
  async start(_signal?: AbortSignal): Promise<void> {
    await this.#files.makeDirectory(this.#directory)
    const names = new Set((await this.#files.list(this.#directory)).sort())
    for (const name of names) {
      const [, digest, kind] = NAME.exec(name) ?? []
      const [, layer, diffId] = LAYER_NAME.exec(name) ?? []
      if (layer !== undefined && diffId !== undefined) await this.#findLayer(layer, diffId)
      else if (digest === undefined) await this.#files.removeTree(join(this.#directory, name))
      else if (kind === 'bundle') await this.#find(digest)
      else if (kind === 'json' && !names.has(`${digest}.bundle`)) await this.#files.remove(this.#path(digest, 'json'))
      else if (kind === 'part') await this.#findPart(digest)
    }
  }

  async stop(): Promise<void> {
    for (const retry of this.#retries.values()) retry.cancel()
    this.#retries.clear()
  }

  has(digest: ArtifactDigest): boolean {
    return this.#artifacts.has(digest) || this.#layers.has(digest)
  }

  get(digest: ArtifactDigest): ArtifactFacts | undefined {
    return this.#artifacts.get(digest)
  }

  /** Lists the bundles, oldest first. */
  list(): ArtifactFacts[] {
    return [...this.#artifacts.values()].sort((a, b) => a.storedAtMs - b.storedAtMs)
  }

  layer(digest: ArtifactDigest): StoredLayer | undefined {
    return this.#layers.get(digest)
  }

  /** Returns those of the layers that are stored, and keeps them until a bundle lists them, for at most a day. */
  reserveLayers(diffIds: readonly string[]): StoredLayer[] {
    const byDiffId = new Map([...this.#layers.values()].map((layer) => [layer.diffId, layer]))
    const found = diffIds.flatMap((diffId) => byDiffId.get(diffId) ?? [])
    for (const { digest } of found) this.#reserved.set(digest, this.#clock.wallMs() + PART_LIFETIME_MS)
    return found
  }

  /** Whether a stored bundle lists a layer that is not stored. */
  lacksLayers(bundle: ArtifactDigest): boolean {
    return layersOf(this.get(bundle)).some(({ digest }) => !this.#layers.has(digest))
  }

  /**
   * Streams an artifact from `offset`, in chunks of at most 256 KiB.
   * @throws {DeployError} P2P_ARTIFACT_UNKNOWN; P2P_ARTIFACT_OFFSET_MISMATCH if `offset` is beyond the end;
   * P2P_ARTIFACT_DIGEST_MISMATCH in place of the last chunk of a corrupted layer, which is then removed
   */
  async *read(digest: ArtifactDigest, offset = 0, signal?: AbortSignal): AsyncGenerator<Uint8Array, void, undefined> {
    const { sizeBytes } = this.#known(digest)
    if (offset > sizeBytes) {
      throw new DeployError(
        'P2P_ARTIFACT_OFFSET_MISMATCH',
        `Offset ${offset} is beyond the end of artifact ${digest} (${sizeBytes} bytes)`,
        { digest, offset: sizeBytes },
      )
    }
    this.#reading.set(digest, (this.#reading.get(digest) ?? 0) + 1)
    try {
      yield* this.#chunks(digest, offset, sizeBytes, signal)
    } finally {
      const readers = (this.#reading.get(digest) ?? 0) - 1
      if (readers > 0) this.#reading.set(digest, readers)
      else this.#reading.delete(digest)
    }
  }

  /**
   * Starts writing an artifact, or resumes where an earlier writer stopped, even across a restart. Only one writer per artifact is allowed at
   * a time.
   * @throws {DeployError} P2P_ARTIFACT_BUSY; P2P_ARTIFACT_TOO_LARGE; P2P_ARTIFACT_NO_ROOM if the store would exceed its limit
   */
  async write(
    digest: ArtifactDigest,
    sizeBytes: number,
    signal: AbortSignal,
    type: ArtifactType = 'bundle',
  ): Promise<ArtifactWriter> {
    assert(!this.has(digest), `artifact ${digest} already exists`)
    this.#checkCapacity(digest, sizeBytes, type)
    this.#writing.set(digest, sizeBytes)
    const path = this.#path(digest, 'part')
    let file: OpenFile
    try {
      if (type === 'layer') await this.#checkDisk(sizeBytes - (this.#parts.get(digest) ?? 0))
      file = await this.#files.open(path, 'rw')
    } catch (error) {
      this.#writing.delete(digest)
      throw asDiskFull(error, path)
    }
    this.#parts.delete(digest)
    const writer = new ArtifactWriter(digest, sizeBytes, path, file, {
      publish: (bundle, signed) => this.#publish(digest, sizeBytes, bundle, signed),
      publishLayer: (diffId) => this.#publishLayer({ diffId, digest, sizeBytes }),
      release: (keptBytes) => this.#release(digest, keptBytes),
    })
    try {
      await writer.resume(signal)
    } catch (error) {
      await writer.close()
      throw error
    }
    return writer
  }

  /** Removes a bundle unless it is being read or written. @returns whether it was removed */
  async remove(digest: ArtifactDigest): Promise<boolean> {
    if (this.#reading.has(digest) || !this.#artifacts.delete(digest)) return false
    await this.#files.remove(this.#path(digest, 'bundle'))
    await this.#files.remove(this.#path(digest, 'json'))
    return true
  }

  /** Removes a bundle together with the layers that no other bundle or upload needs. */
  async discard(digest: ArtifactDigest): Promise<void> {
    if (await this.remove(digest)) await this.#removeUnusedLayers()
  }

  /** Removes artifacts that are not in `keep` and are more than an hour old, and partial artifacts that have been idle for a day. */
  async collect(keep: ReadonlySet<ArtifactDigest>): Promise<ArtifactDigest[]> {
    for (const digest of this.#parts.keys()) await this.#findPart(digest)
    await this.#removeUnusedLayers()
    const removed: ArtifactDigest[] = []
    for (const bundle of this.#removable(keep, GRACE_MS))
      if (await this.#removeWithLayers(bundle)) removed.push(bundle.digest)
    return removed
  }

  /**
   * Removes artifacts that are not in `keep` until the store is half empty. The project with the most loses its oldest first, and one that has
   * no more than an equal part of that half loses none. Artifacts stored in the last few minutes are retained.
   */
  async makeRoom(keep: ReadonlySet<ArtifactDigest>): Promise<ArtifactDigest[]> {
    await this.#removeUnusedLayers()
    if (this.#fractionOf(this.#use()) <= 1 / 2) return []

    const removed: ArtifactDigest[] = []
    const projects = this.#projects()
    const queues = Map.groupBy(this.#removable(keep, GRACE_MS_MIN), ({ service }) => projects.of(service))
    while (this.#fractionOf(this.#use()) > 1 / 2) {
      const uses = usesByProject([...this.#artifacts.values()], projects)
      const losers = [...uses].filter(
        ([project, use]) =>
          queues.get(project)?.length && (uses.size === 1 || this.#fractionOf(use) > 1 / 2 / uses.size),
      )
      const [largest] = largestShare(
        losers,
        ([project]) => [project],
        ([, use]) => this.#fractionOf(use),
      )
      const bundle = largest && queues.get(largest[0])?.shift()
      if (!bundle) break
      if (await this.#removeWithLayers(bundle)) removed.push(bundle.digest)
    }
    return removed
  }

  /**
   * Refuses more artifacts to a project that would leave the others too little room.
   * @param unlisted what the project has uploaded that no bundle lists yet
   * @throws {DeployError} P2P_ARTIFACT_NO_ROOM
   */
  requireShare(project: string, unlisted: ArtifactUse = { bytes: 0, count: 0 }): void {
    const all = this.#use()
    const most = { bytes: all.bytes + unlisted.bytes, count: all.count + unlisted.count }
    // Adding up the projects takes time, and none can have more than all of them together.
    if (this.#fractionOf(most) < shareLimit(this.#fractionOf(all), 1)) return

    const uses = usesByProject([...this.#artifacts.values()], this.#projects())
    const { bytes = 0, count = 0 } = uses.get(project) ?? {}
    const own = { bytes: bytes + unlisted.bytes, count: count + unlisted.count }
    const teams = [...(this.#projects().members?.().values() ?? [])].filter((projects) => projects.has(project))
    const totalOf = (projects: ReadonlySet<string>, of: keyof ArtifactUse): number =>
      projects.values().reduce((sum, each) => sum + (uses.get(each)?.[of] ?? 0), unlisted[of])
    const isOver = (of: keyof ArtifactUse, max: number): boolean =>
      (own[of] > 0 && own[of] >= shareLimit(all[of], max)) ||
      teams.some((projects) => totalOf(projects, of) > memberShareLimit(all[of], max))
    const isAlone = uses.keys().every((each) => each === project)
    if (isAlone || !(isOver('bytes', this.#bytesMax) || isOver('count', ARTIFACTS_MAX))) return
    throw new DeployError(
      'P2P_ARTIFACT_NO_ROOM',
      `The project ${project} has used its share of the bundle store: ${own.count} artifacts with ${formatBytes(own.bytes)}. The remaining space is for other projects. Remove unused services or previews, make their bundles smaller, or ask an admin to raise artifact_store_max_mb`,
      { reason: 'share', project, usedBytes: own.bytes, bytesMax: this.#bytesMax },
    )
  }

  limitUses(): LimitUse[] {
    const remedy = 'Remove unused services or previews, or raise artifact_store_max_mb'
    const size: Limit = { max: this.#bytesMax, noun: 'bundles', isBytes: true, remedy }
    const holdings = (of: keyof ArtifactUse): Holding[] =>
      [...usesByProject([...this.#artifacts.values()], this.#projects())].map(([project, use]) => [project, use[of]])
    return [
      { limit: CLUSTER_LIMITS.artifacts, used: this.#count(), holdings: () => holdings('count') },
      { limit: size, used: this.#usedBytes(), holdings: () => holdings('bytes') },
    ]
  }

  /** Returns the project whose share a service uses. */
  projectOf(service: string): string {
    return this.#projects().of(service)
  }

  /** Whether a layer is stored, but no bundle lists it yet. */
  isReserved(layer: ArtifactDigest): boolean {
    return this.#reserved.has(layer)
  }

  /** Oldest first. */
  #removable(keep: ReadonlySet<ArtifactDigest>, minAgeMs: number): ArtifactFacts[] {
    const youngFromMs = this.#clock.wallMs() - minAgeMs
    return [...this.#artifacts.values()]
      .filter(({ digest, storedAtMs }) => storedAtMs <= youngFromMs && !keep.has(digest))
      .sort((a, b) => a.storedAtMs - b.storedAtMs)
  }

  async #removeWithLayers({ digest, image, output }: ArtifactFacts): Promise<boolean> {
    const isRemoved = await this.remove(digest)
    if (isRemoved && (image ?? output)) await this.#removeUnusedLayers()
    return isRemoved
  }

  #use(): ArtifactUse {
    return { bytes: this.#usedBytes(), count: this.#count() }
  }

  #fractionOf({ bytes, count }: ArtifactUse): number {
    return Math.max(bytes / this.#bytesMax, count / ARTIFACTS_MAX)
  }

  async #removeUnusedLayers(): Promise<void> {
    // A bundle that is unreadable for now may list any layer.
    if (this.#layers.size === 0 || this.#retries.size > 0) return
    const listed = this.#listedLayers()
    const unused = [...this.#layers.values()].filter(
      ({ digest }) =>
        !listed.has(digest) && !this.#reading.has(digest) && (this.#reserved.get(digest) ?? 0) <= this.#clock.wallMs(),
    )
    await Promise.all(unused.map((layer) => this.#removeLayer(layer)))
  }

  #listedLayers(): Set<ArtifactDigest> {
    const listed = new Set<ArtifactDigest>()
    for (const facts of this.#artifacts.values()) for (const { digest } of layersOf(facts)) listed.add(digest)
    return listed
  }

  #removeLayer(layer: StoredLayer): Promise<void> {
    this.#layers.delete(layer.digest)
    this.#reserved.delete(layer.digest)
    return this.#files.removeTree(this.#layerPath(layer))
  }

  #known(digest: ArtifactDigest): ArtifactFacts | StoredLayer {
    const facts = this.#artifacts.get(digest) ?? this.#layers.get(digest)
    if (facts) return facts
    throw new DeployError('P2P_ARTIFACT_UNKNOWN', `Artifact ${digest} not found on this node`, { digest })
  }

  async *#chunks(
    digest: ArtifactDigest,
    from: number,
    sizeBytes: number,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<Uint8Array, void, undefined> {
    const layer = this.#layers.get(digest)
    // Nothing else would notice a corrupted layer, and no deploy would upload it again.
    const hash = layer && from === 0 ? createHash('sha256') : undefined
    const discard = async (what: string): Promise<never> => {
      if (layer) await this.#removeLayer(layer)
      throw damagedError(digest, what)
    }
    const file = await this.#files
      .open(layer ? this.#layerPath(layer) : this.#path(digest, 'bundle'), 'r')
      .catch((error: unknown) =>
        layer && systemCode(error) === 'ENOENT' ? discard('was deleted') : Promise.reject(error),
      )
    try {
      for (let offset = from; offset < sizeBytes; ) {
        signal?.throwIfAborted()
        const chunk = await file.read(offset, Math.min(CHUNK_BYTES_MAX, sizeBytes - offset))
        if (chunk.byteLength === 0) await discard(`is truncated at ${offset} of ${sizeBytes} bytes`)
        offset += chunk.byteLength
        hash?.update(chunk)
        if (hash && offset === sizeBytes && hash.digest('hex') !== digest) await discard('does not match its digest')
        yield chunk
      }
    } finally {
      await file.close()
    }
  }

  #checkCapacity(digest: ArtifactDigest, sizeBytes: number, type: ArtifactType): void {
    if (this.#writing.has(digest)) {
      throw new DeployError(
        'P2P_ARTIFACT_BUSY',
        `Artifact ${digest} is already being written. Wait for that transfer to finish`,
        {
          digest,
        },
      )
    }
    if (type === 'layer' && sizeBytes > BUNDLE_LIMITS.layerBytesMax) {
      const message = `Image layer too large: ${formatBytes(sizeBytes)} exceeds the limit of ${formatBytes(BUNDLE_LIMITS.layerBytesMax)}. Split it into several layers`
      throw new DeployError('P2P_ARTIFACT_TOO_LARGE', message, { digest, sizeBytes })
    }
    if (type === 'bundle' && sizeBytes > BUNDLE_LIMITS.bundleBytesMax) {
      throw new DeployError(
        'P2P_ARTIFACT_TOO_LARGE',
        `Bundle too large: ${formatBytes(sizeBytes)} exceeds the limit of ${formatBytes(BUNDLE_LIMITS.bundleBytesMax)}. Exclude unneeded files with "files" in manifest.json`,
        { digest, sizeBytes, sizeBytesMax: BUNDLE_LIMITS.bundleBytesMax },
      )
    }
    const others = this.#usedBytes() - (this.#parts.get(digest) ?? 0)
    const isFull = this.#count() + this.#writing.size >= ARTIFACTS_MAX
    if (!isFull && others + sizeBytes <= this.#bytesMax) return
    throw new DeployError(
      'P2P_ARTIFACT_NO_ROOM',
      `Not enough space for ${formatBytes(sizeBytes)} in ${this.#directory}: ${this.#count()} artifacts use ${formatBytes(others)}, and the limits are ${ARTIFACTS_MAX} artifacts and ${formatBytes(this.#bytesMax)}. Remove unused services or make their bundles smaller, or raise artifact_store_max_mb`,
      { reason: 'bound', digest, usedBytes: others, bytesMax: this.#bytesMax },
    )
  }

  /** Filling the disk with a layer that cannot fit would harm the services that run here. */
  async #checkDisk(neededBytes: number): Promise<void> {
    const freeBytes = (await this.#freeBytes?.()) ?? Number.POSITIVE_INFINITY
    if (neededBytes <= freeBytes) return
    const message = `The disk containing ${this.#directory} is too full for an image layer: ${formatBytes(neededBytes)} needed, ${formatBytes(freeBytes)} free. Free up space on that disk, then deploy again`
    throw new DeployError('P2P_ARTIFACT_NO_ROOM', message, { reason: 'disk-full' })
  }

  #count(): number {
    return this.#artifacts.size + this.#layers.size
  }

  #usedBytes(): number {
    let bytes = 0
    for (const files of [this.#artifacts, this.#layers]) for (const { sizeBytes } of files.values()) bytes += sizeBytes
    return [...this.#parts.values(), ...this.#writing.values()].reduce((sum, each) => sum + each, bytes)
  }

  async #publish(
    digest: ArtifactDigest,
    sizeBytes: number,
    bundle: BundleManifest,
    signed: SignedBundle,
  ): Promise<ArtifactFacts> {
    const facts = factsOf(bundle, { digest, sizeBytes, storedAtMs: this.#clock.wallMs(), signed })
    // Write the metadata first, so that a crash never leaves a bundle without metadata.
    await this.#writeFacts(facts)
    await this.#files.rename(this.#path(digest, 'part'), this.#path(digest, 'bundle'))
    await this.#files.syncDirectory(this.#directory)
    this.#writing.delete(digest)
    this.#artifacts.set(digest, facts)
    for (const layer of layersOf(facts)) this.#reserved.delete(layer.digest)
    return facts
  }

  async #publishLayer(layer: StoredLayer): Promise<void> {
    const { digest } = layer
    await this.#files.rename(this.#path(digest, 'part'), this.#layerPath(layer))
    await this.#files.syncDirectory(this.#directory)
    this.#writing.delete(digest)
    this.#layers.set(digest, layer)
    if (!this.#listedLayers().has(digest)) this.#reserved.set(digest, this.#clock.wallMs() + PART_LIFETIME_MS)
  }

  async #findLayer(digest: ArtifactDigest, diffId: string): Promise<void> {
    const path = this.#layerPath({ digest, diffId })
    const file = await this.#files.facts(path)
    if (!file?.sizeBytes) return this.#files.removeTree(path)
    this.#layers.set(digest, { diffId, digest, sizeBytes: file.sizeBytes })
    // A deploy that was interrupted by the restart may still need it.
    this.#reserved.set(digest, this.#clock.wallMs() + GRACE_MS)
  }

  async #writeFacts(facts: ArtifactFacts): Promise<void> {
    const path = this.#path(facts.digest, 'json')
    await this.#files.removeTree(`${path}.new`)
    const file = await this.#files.open(`${path}.new`, 'wx')
    try {
      await file.write(0, utf8(JSON.stringify(facts)))
      await file.sync()
    } finally {
      await file.close()
    }
    await this.#files.rename(`${path}.new`, path)
  }

  async #release(digest: ArtifactDigest, keptBytes: number): Promise<void> {
    try {
      if (keptBytes > 0) this.#parts.set(digest, keptBytes)
      else await this.#removeAll(digest)
    } finally {
      this.#writing.delete(digest)
    }
  }

  async #find(digest: ArtifactDigest): Promise<void> {
    try {
      const bundle = await this.#files.facts(this.#path(digest, 'bundle'))
      const bytes = await this.#files.readFile(this.#path(digest, 'json'))
      const facts = parseJsonValue(bytes) as ArtifactFacts
      if (facts.digest !== digest || facts.sizeBytes !== bundle?.sizeBytes)
        throw damagedError(digest, 'has the wrong size')
      this.#artifacts.set(digest, facts)
    } catch (error) {
      if (isUnreadable(error)) {
        this.#findLater(digest, error)
        return
      }
      this.#log.warning('Removing corrupted artifact', { digest, reason: messageOf(error) })
      await this.#removeAll(digest)
    }
  }

  #findLater(digest: ArtifactDigest, error: unknown): void {
    const reason = messageOf(error)
    this.#log.warning('Failed to read artifact; will retry', { digest, reason })
    const retry = this.#clock.after(UNREADABLE_RETRY_MS, () => {
      this.#retries.delete(digest)
      // The same bundle may have been uploaded in the meantime.
      if (this.has(digest) || this.#writing.has(digest)) return
      this.#find(digest).catch((retryError: unknown) => this.#findLater(digest, retryError))
    })
    this.#retries.set(digest, retry)
  }

  async #findPart(digest: ArtifactDigest): Promise<void> {
    const path = this.#path(digest, 'part')
    const part = await this.#files.facts(path)
    if (part && !this.has(digest) && this.#clock.wallMs() - part.modifiedMs < PART_LIFETIME_MS) {
      this.#parts.set(digest, part.sizeBytes)
    } else {
      this.#parts.delete(digest)
      await this.#files.removeTree(path)
    }
  }

  async #removeAll(digest: ArtifactDigest): Promise<void> {
    for (const kind of ['part', 'bundle', 'json', 'json.new']) await this.#files.removeTree(this.#path(digest, kind))
  }

  #layerPath({ digest, diffId }: Omit<StoredLayer, 'sizeBytes'>): string {
    assert(DIGEST.test(diffId), 'digests are validated on input')
    return this.#path(digest, `${diffId}.layer`)
  }

  #path(digest: ArtifactDigest, kind: string): string {
    assert(DIGEST.test(digest), 'digests are validated on input')
    return join(this.#directory, `${digest}.${kind}`)
  }
}

function damagedError(digest: ArtifactDigest, what: string): DeployError {
  return new DeployError('P2P_ARTIFACT_DIGEST_MISMATCH', `Artifact ${digest} is corrupted on disk: it ${what}`, {
    digest,
  })
}

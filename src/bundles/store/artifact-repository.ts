import type { NodeSigner } from '../../base/secrets/credentials.ts'
import type {
  ArtifactUploads,
  BaseBundle,
  StoredArtifact,
  StoredLayer,
  UploadStatus,
} from '../contract/artifact-uploads.ts'
import type { Component } from '../../base/component.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isUnreadable } from '../../base/system/system-errors.ts'
import type { Clock, Timer } from '../../base/time.ts'
import { readBundle } from '../archive/read-bundle.ts'
import { isSegment, type ListedSegment, listParts, type Reference } from '../archive/segments.ts'
import { type SignedBundle, signBundle } from '../archive/signed-bundle.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { isZstdLayer } from '../contract/build.ts'
import { verifyLayer } from '../image/verify-layer.ts'
import { missingGrants, NO_PERMISSIONS } from '../permissions.ts'
import { applyPatch, wrongBase } from './apply-patch.ts'
import { type ArtifactFacts, layersOf } from './artifact-facts.ts'
import type { ArtifactStore } from './artifact-store.ts'
import type { ArtifactWriter } from './artifact-writer.ts'
import { baseOf } from './stored-segments.ts'
import { eachUntilAborted } from './until-aborted.ts'
import { shareLimit } from '../../base/services/fair-share.ts'
import { withoutPreview } from '../../base/services/project-index.ts'

export interface ArtifactRepositoryNeeds {
  store: ArtifactStore
  signer: NodeSigner
  clock: Clock
  log: Logger
}

/** Maximum number of concurrent uploads. Each holds an open file. */
const UPLOADS_MAX = 16
/** Enough for about 50 apps of 20,000 files, in about 2 MB of memory. */
const VERIFIED_SEGMENTS_MAX = 16_384
const IDLE_MS_MAX = 60 * 60 * 1_000

type UploadRequest = Parameters<ArtifactUploads['begin']>[0]
type Authorise = NonNullable<Parameters<ArtifactUploads['commit']>[1]>

interface Upload {
  writer: ArtifactWriter
  /** Set for an image layer. */
  diffId: string | undefined
  /** Whether its digest is all that there is to verify. */
  isZstd: boolean
  /** A layer is verified while it arrives, which saves its uploader most of the wait. */
  verifying?: Promise<void> | undefined
  /** Set while a chunk is being received or the bundle is being verified. */
  isBusy: boolean
  /** The number of terms that had ended when it began. */
  term: number
  expiry: Timer
}

/** A coordinator's store of all bundles in the cluster. */
export class ArtifactRepository implements ArtifactUploads, Component {
  readonly name = 'artifact repository'
  readonly #store: ArtifactStore
  readonly #signer: NodeSigner
  readonly #clock: Clock
  readonly #log: Logger
  readonly #cluster: string
  readonly #uploads = new Map<ArtifactDigest, Upload>()
  /** Digests of the segments that this process has verified, least recently used first. */
  readonly #verified = new Set<string>()
  /** The project of each upload that is in progress, or whose layer no bundle lists yet. */
  readonly #uploaders = new Map<ArtifactDigest, { project: string; sizeBytes: number; isStarting: boolean }>()
  /** Number of uploads whose files are being opened. */
  #pendingStarts = 0
  #endedTerms = 0
  readonly #stopped = new AbortController()
  /** Upload operations in progress. */
  readonly #running = new Set<Promise<unknown>>()

  constructor({ store, signer, clock, log }: ArtifactRepositoryNeeds, { cluster }: { cluster: string }) {
    this.#store = store
    this.#signer = signer
    this.#clock = clock
    this.#log = log
    this.#cluster = cluster
  }

  async start(_signal?: AbortSignal): Promise<void> {}

  /** Stops the repository. Unfinished uploads are retained and can be resumed after the node restarts. */
  async stop(): Promise<void> {
    this.#stopped.abort(new DeployError('P2P_ARTIFACT_UNAVAILABLE', 'The node is stopping. Resume the upload later'))
    await Promise.allSettled(this.#running)
    for (const { writer, expiry } of this.#uploads.values()) {
      expiry.cancel()
      await writer.close()
    }
    this.#uploads.clear()
  }

  /**
   * Closes the uploads, each as soon as it is idle. They continue at the next leader, and an open one would keep this node from fetching that
   * bundle.
   */
  async endTerm(): Promise<void> {
    this.#endedTerms++
    await Promise.all([...this.#uploads].map(([digest, upload]) => this.#closeIfOrphaned(digest, upload)))
  }

  async list(): Promise<StoredArtifact[]> {
    return this.#store.list().map(entryOf).reverse()
  }

  findLayers(diffIds: readonly string[]): StoredLayer[] {
    return this.#store.reserveLayers(diffIds)
  }

  async findImages(digest: ArtifactDigest): Promise<{ name: string; config: string }[]> {
    const { sizeBytes = 0, manifest, baseLayers } = this.#store.get(digest) ?? {}
    const name = manifest?.container?.image
    if (name === undefined && !baseLayers) return []
    const { signal } = this.#stopped
    const bundle = await this.#run(() =>
      readBundle(this.#store.read(digest, 0, signal), { digest, sizeBytes, signal, skips: () => true }),
    ).catch((error: unknown) => {
      // A deploy must be able to replace a corrupted bundle.
      if (signal.aborted || isUnreadable(error)) throw error
    })
    const named = bundle?.image && name !== undefined ? [{ name, ...bundle.image }] : (bundle?.bases ?? [])
    return named.map((image) => ({ name: image.name, config: image.config }))
  }

  async findBase(service: string): Promise<BaseBundle | undefined> {
    const base = await this.#run(() => baseOf(this.#store, service, this.#stopped.signal, true))
    return (
      base && { ...base, segments: base.segments.map(({ id, fileCount, sizeBytes }) => ({ id, fileCount, sizeBytes })) }
    )
  }

  async status(digest: ArtifactDigest): Promise<UploadStatus | undefined> {
    const stored = this.#store.get(digest)
    if (stored) return { digest, sizeBytes: stored.sizeBytes, offset: stored.sizeBytes, artifact: entryOf(stored) }
    const layer = this.#store.layer(digest)
    if (layer) return { digest, sizeBytes: layer.sizeBytes, offset: layer.sizeBytes, layer }
    const upload = this.#uploads.get(digest)
    return upload && { digest, sizeBytes: upload.writer.sizeBytes, offset: upload.writer.offset }
  }

  async begin(request: UploadRequest): Promise<UploadStatus> {
    const { digest, sizeBytes, project } = request
    const existing = await this.status(digest)
    if (existing && !existing.artifact && !existing.layer && existing.sizeBytes !== sizeBytes) {
      throw new DeployError(
        'P2P_ARTIFACT_OFFSET_MISMATCH',
        `The upload of ${digest} was started with a size of ${existing.sizeBytes} bytes, not ${sizeBytes}. Resume it with the original size`,
        { ...existing },
      )
    }
    if (existing) return existing
    const uploader =
      project === undefined ? undefined : { project: withoutPreview(project), sizeBytes, isStarting: true }
    if (uploader) {
      this.#requireShare(uploader.project)
      this.#uploaders.set(digest, uploader)
    }
    return this.#run(() => this.#begin(request)).finally(() => uploader && (uploader.isStarting = false))
  }

  /** @throws {DeployError} P2P_ARTIFACT_BUSY; P2P_ARTIFACT_NO_ROOM */
  #requireShare(project: string): void {
    const unlisted = { bytes: 0, count: 0 }
    let uploads = 0
    for (const [digest, uploader] of this.#uploaders) {
      const isOpen = uploader.isStarting || this.#uploads.has(digest)
      if (!isOpen && !this.#store.isReserved(digest)) this.#uploaders.delete(digest)
      else if (uploader.project === project) {
        unlisted.bytes += uploader.sizeBytes
        unlisted.count++
        if (isOpen) uploads++
      }
    }
    if (uploads > 0 && uploads >= shareLimit(this.#uploads.size + this.#pendingStarts, UPLOADS_MAX))
      throw new DeployError(
        'P2P_ARTIFACT_BUSY',
        `Too many uploads of the project ${project} are in progress. Wait for one to finish`,
      )
    this.#store.requireShare(project, unlisted)
  }

  append(digest: ArtifactDigest, offset: number, source: AsyncIterable<Uint8Array>): Promise<UploadStatus> {
    return this.#exclusively(digest, async ({ writer }) => {
      if (offset !== writer.offset) throw misplacedError(writer, `The chunk starts at offset ${offset}`)
      for await (const chunk of eachUntilAborted(source, this.#stopped.signal)) await writer.append(chunk)
      return { digest, sizeBytes: writer.sizeBytes, offset: writer.offset }
    })
  }

  async commit(digest: ArtifactDigest, authorise: Authorise = () => {}): Promise<UploadStatus> {
    const existing = await this.status(digest)
    if (existing?.artifact || existing?.layer) return existing
    return this.#exclusively(digest, async (upload) => {
      const { writer, diffId, verifying } = upload
      const { sizeBytes, offset } = writer
      if (offset < sizeBytes) throw misplacedError(writer, `${sizeBytes - offset} bytes are missing`)
      try {
        if (diffId !== undefined) {
          // If the file cannot be read now, the next attempt starts again.
          upload.verifying = undefined
          if (!upload.isZstd) await (verifying ?? verifyLayer(writer.content(), diffId, this.#stopped.signal))
          await writer.commitLayer(diffId)
          return { digest, sizeBytes, offset, layer: { diffId, digest, sizeBytes } }
        }
        const parts = writer.isWhole ? await listParts(writer.content()) : []
        const facts = await (parts.every(isSegment)
          ? this.#accept(writer, parts, authorise)
          : this.#acceptPatch(writer, parts, authorise))
        return { digest, sizeBytes, offset, artifact: entryOf(facts) }
      } catch (error) {
        if (!this.#stopped.signal.aborted && !isUnreadable(error)) await writer.discard()
        throw error
      }
    })
  }

  /**
   * Removes all bundles that are not in `keep` and are more than an hour old. Then, while the store is more than half full, removes the oldest
   * bundles that are not in `needed`.
   */
  async keepOnly(keep: ReadonlySet<ArtifactDigest>, needed: ReadonlySet<ArtifactDigest>): Promise<void> {
    await this.#store.collect(keep)
    await this.#store.makeRoom(needed)
  }

  /**
   * Signs a bundle with the coordinator's current certificate. Called when a node is fetching the bundle.
   * @returns undefined if the bundle is not stored here
   */
  sign(digest: ArtifactDigest): SignedBundle | undefined {
    const stored = this.#store.get(digest)
    if (!stored) return undefined
    const { sizeBytes, service, version } = stored
    return signBundle(this.#signer, { cluster: this.#cluster, digest, sizeBytes, service, version })
  }

  /** Verifies, signs and stores a bundle. A segment is not decompressed if the same bytes have been verified before. */
  async #accept(
    writer: ArtifactWriter,
    segments: readonly ListedSegment[],
    authorise: Authorise,
  ): Promise<ArtifactFacts> {
    const { digest, sizeBytes } = writer
    const known = new Set(segments.filter((each) => this.#verified.has(each.digest)).map(({ offset }) => offset))
    const bundle = await readBundle(writer.content(), {
      digest,
      sizeBytes,
      signal: this.#stopped.signal,
      onManifest: async ({ service }) => {
        authorise(service)
        this.#store.requireShare(this.#store.projectOf(service))
      },
      skips: (_files, offset) => known.has(offset),
    })
    for (const layer of layersOf(bundle)) this.#requireLayer(layer)
    this.#remember(segments)
    const { service, version } = bundle
    const signed = signBundle(this.#signer, { cluster: this.#cluster, digest, sizeBytes, service, version })
    const facts = await writer.commit(bundle, signed)
    this.#log.info('Bundle accepted', { service, version, digest, bytes: sizeBytes })
    return facts
  }

  async #acceptPatch(
    patch: ArtifactWriter,
    parts: readonly (ListedSegment | Reference)[],
    authorise: Authorise,
  ): Promise<ArtifactFacts> {
    const { signal } = this.#stopped
    const bundle = await applyPatch(this.#store, patch, parts, signal)
    authorise(bundle.service)
    let facts = this.#store.get(bundle.digest)
    if (!facts) {
      let writer = await this.#store.write(bundle.digest, bundle.sizeBytes, signal)
      try {
        if (writer.offset > 0) {
          await writer.discard()
          writer = await this.#store.write(bundle.digest, bundle.sizeBytes, signal)
        }
        for await (const chunk of bundle.content()) await writer.append(chunk)
        facts = await this.#accept(writer, (await listParts(writer.content())).filter(isSegment), (service) => {
          // A patch must not be a way to read another service's files.
          if (service !== bundle.service) throw wrongBase('a bundle of another service')
        })
      } finally {
        await writer.discard()
      }
    }
    await patch.discard()
    return facts
  }

  #remember(segments: readonly ListedSegment[]): void {
    for (const { digest } of segments) {
      this.#verified.delete(digest)
      this.#verified.add(digest)
    }
    for (const oldest of this.#verified) {
      if (this.#verified.size <= VERIFIED_SEGMENTS_MAX) break
      this.#verified.delete(oldest)
    }
  }

  /** Nodes trust the layers that a signed bundle lists, so each must be one that was verified here. */
  #requireLayer({ diffId, digest, sizeBytes }: StoredLayer): void {
    const stored = this.#store.layer(digest)
    if (stored?.diffId === diffId && stored.sizeBytes === sizeBytes) return
    const message = `The bundle lists layer ${diffId}, which has not been uploaded. Deploy again`
    throw new DeployError('P2P_BUNDLE_INVALID', message, { reason: 'layer-missing', digest })
  }

  async #begin(request: UploadRequest): Promise<UploadStatus> {
    const { digest, sizeBytes, diffId } = request
    const isZstd = request.isZstd === true && isZstdLayer(request)
    if (this.#uploads.size + this.#pendingStarts >= UPLOADS_MAX) {
      throw new DeployError(
        'P2P_ARTIFACT_BUSY',
        `Too many uploads in progress (limit ${UPLOADS_MAX}). Wait for one to finish`,
        {
          digest,
        },
      )
    }
    const term = this.#endedTerms
    this.#pendingStarts++
    try {
      const writer = await this.#store.write(digest, sizeBytes, this.#stopped.signal, diffId ? 'layer' : 'bundle')
      const verifying =
        diffId === undefined || isZstd ? undefined : verifyLayer(writer.follow(), diffId, this.#stopped.signal)
      // `commit` reports a failure.
      verifying?.catch(() => {})
      const upload = { writer, diffId, isZstd, verifying, isBusy: false, term, expiry: this.#expire(digest) }
      this.#uploads.set(digest, upload)
      await this.#closeIfOrphaned(digest, upload)
      return { digest, sizeBytes, offset: writer.offset }
    } finally {
      this.#pendingStarts--
    }
  }

  /** Allows only one operation on an upload at a time. Each operation resets the upload's one-hour expiry timer. */
  #exclusively(digest: ArtifactDigest, action: (upload: Upload) => Promise<UploadStatus>): Promise<UploadStatus> {
    return this.#run(async () => {
      const upload = this.#uploads.get(digest)
      if (!upload) throw new DeployError('P2P_ARTIFACT_UNKNOWN', `No upload of ${digest} is in progress`, { digest })
      if (upload.isBusy) {
        throw new DeployError(
          'P2P_ARTIFACT_BUSY',
          `Another chunk of ${digest} is being uploaded. Wait for it to finish`,
          {
            digest,
          },
        )
      }
      upload.isBusy = true
      upload.expiry.cancel()
      try {
        return await action(upload)
      } finally {
        upload.isBusy = false
        if (upload.writer.isOpen) upload.expiry = this.#expire(digest)
        else this.#uploads.delete(digest)
        await this.#closeIfOrphaned(digest, upload)
      }
    })
  }

  async #closeIfOrphaned(digest: ArtifactDigest, { writer, isBusy, term, expiry }: Upload): Promise<void> {
    if (isBusy || term === this.#endedTerms) return

    expiry.cancel()
    this.#uploads.delete(digest)
    await writer.close()
  }

  #expire(digest: ArtifactDigest): Timer {
    return this.#clock.after(IDLE_MS_MAX, () => {
      const upload = this.#uploads.get(digest)
      if (!upload) return
      this.#uploads.delete(digest)
      this.#log.info('Discarding abandoned upload', { digest, bytes: upload.writer.offset })
      this.#run(() => upload.writer.discard()).catch((error: unknown) => {
        this.#log.warning('Failed to remove abandoned upload', { digest, reason: messageOf(error) })
      })
    })
  }

  async #run<T>(action: () => Promise<T>): Promise<T> {
    this.#stopped.signal.throwIfAborted()
    const running = action()
    this.#running.add(running)
    try {
      return await running
    } finally {
      this.#running.delete(running)
    }
  }
}

function entryOf({ digest, sizeBytes, service, version, storedAtMs, manifest, image }: ArtifactFacts): StoredArtifact {
  const asks = missingGrants(manifest.permissions ?? NO_PERMISSIONS, NO_PERMISSIONS)
  const container = image && {
    platform: image.platform,
    image: manifest.container?.image,
    port: image.port,
    network: manifest.container?.network?.name,
  }
  return { digest, sizeBytes, service, version, asks, ...(container && { container }), storedAtMs }
}

function misplacedError({ digest, offset, sizeBytes }: ArtifactWriter, what: string): DeployError {
  return new DeployError(
    'P2P_ARTIFACT_OFFSET_MISMATCH',
    `${what}. Received ${offset} of ${sizeBytes} bytes of ${digest}; resume from that offset`,
    { digest, offset, sizeBytes },
  )
}

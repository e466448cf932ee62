import type { NodeVerifier } from '../../base/secrets/credentials.ts'
import { DeployError } from '../../base/errors.ts'
import type { Random } from '../../base/random.ts'
import { Semaphore } from '../../base/async/semaphore.ts'
import { SharedTask } from '../../base/async/shared-task.ts'
import { readBundleManifest } from '../archive/read-bundle.ts'
import { type SignedBundle, verifiedStatement } from '../archive/signed-bundle.ts'
import type { StoredLayer } from '../contract/artifact-uploads.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { ArtifactDownload, type DownloadTask, type FetchProgress, type DownloadNeeds } from './artifact-download.ts'
import type { ArtifactFacts } from './artifact-facts.ts'
import type { ArtifactSource } from './artifact-source.ts'
import type { ArtifactWriter } from './artifact-writer.ts'
import { reusingSource } from './reusing-source.ts'
import { SourceQueue } from './source-queue.ts'
import { baseOf } from './stored-segments.ts'

export interface FetchOptions {
  signal: AbortSignal
  /** See {@link verifiedStatement}. */
  trustedDigest?: ArtifactDigest | undefined
  onProgress?: (progress: FetchProgress) => void
}

export interface ArtifactFetcherNeeds extends DownloadNeeds {
  verifier: NodeVerifier
  random: Random
}

/** More concurrent fetches would only compete for the same bandwidth. */
const FETCHES_MAX = 2

interface Fetch {
  work: SharedTask<unknown>
  listeners: Set<(progress: FetchProgress) => void>
}

interface FetchJob {
  statement: DownloadTask['statement'] & { service?: string }
  sources: readonly ArtifactSource[]
  slots: Semaphore
  commit(writer: ArtifactWriter, signal: AbortSignal): Promise<unknown>
}

/** Fetches artifacts from other nodes into this node's store. */
export class ArtifactFetcher {
  readonly #needs: ArtifactFetcherNeeds
  readonly #cluster: string
  readonly #slots = new Semaphore(FETCHES_MAX)
  /** Layers have their own slots, so that a large image does not delay the bundles of other services. */
  readonly #layerSlots = new Semaphore(FETCHES_MAX)
  readonly #fetches = new Map<ArtifactDigest, Fetch>()

  constructor(needs: ArtifactFetcherNeeds, { cluster }: { cluster: string }) {
    this.#needs = needs
    this.#cluster = cluster
  }

  /**
   * Fetches an artifact signed by a coordinator of this cluster, trying neighbours in random order and coordinators last. Partial downloads
   * resume, even after a failure or restart. Concurrent callers share one fetch, which uses the first caller's sources and is cancelled once
   * all callers have aborted. Segments that the service's newest stored bundle has too are copied from that bundle.
   * @throws {DeployError} P2P_BUNDLE_SIGNATURE_INVALID; P2P_ARTIFACT_UNAVAILABLE with each source's reason; P2P_ARTIFACT_NO_ROOM;
   * P2P_ARTIFACT_BUSY; errors from {@link readBundleManifest}
   */
  async fetch(signed: SignedBundle, sources: readonly ArtifactSource[], options: FetchOptions): Promise<ArtifactFacts> {
    const statement = verifiedStatement(this.#needs.verifier, signed, this.#cluster, options.trustedDigest)
    const commit: FetchJob['commit'] = async (writer, signal) =>
      writer.commit(await readBundleManifest(writer.content(), signal), signed)
    return (await this.#join({ statement, sources, slots: this.#slots, commit }, options)) as ArtifactFacts
  }

  /**
   * Fetches the missing layers of a verified bundle, whose signature covers their digests. Progress counts all of them together.
   * @param sources called for each layer, because a large image takes long enough for nodes to come and go
   * @throws {DeployError} the same errors as {@link fetch}
   */
  async fetchLayers(
    layers: readonly StoredLayer[],
    sources: () => readonly ArtifactSource[],
    { signal, onProgress }: FetchOptions,
  ): Promise<void> {
    const missing = layers.filter(({ digest }) => !this.#needs.store.has(digest))
    const sizeBytes = missing.reduce((sum, layer) => sum + layer.sizeBytes, 0)
    let doneBytes = 0
    const report = (progress: FetchProgress): void =>
      onProgress?.({ ...progress, bytes: doneBytes + progress.bytes, sizeBytes })
    for (const layer of missing) {
      const commit: FetchJob['commit'] = (writer) => writer.commitLayer(layer.diffId)
      await this.#join(
        { statement: layer, sources: sources(), slots: this.#layerSlots, commit },
        { signal, onProgress: report },
      )
      doneBytes += layer.sizeBytes
    }
  }

  async #join(job: FetchJob, { signal, onProgress }: FetchOptions): Promise<unknown> {
    const { digest } = job.statement
    signal.throwIfAborted()
    let fetch = this.#fetches.get(digest)
    while (fetch?.work.isOver) {
      await fetch.work.ended
      fetch = this.#fetches.get(digest)
    }
    fetch ??= this.#begin(job)
    if (onProgress) fetch.listeners.add(onProgress)
    try {
      return await fetch.work.join(signal)
    } finally {
      if (onProgress) fetch.listeners.delete(onProgress)
    }
  }

  #begin(job: FetchJob): Fetch {
    const { digest } = job.statement
    const listeners = new Set<(progress: FetchProgress) => void>()
    const notify = (progress: FetchProgress): void => {
      for (const listener of listeners) listener(progress)
    }
    const run = async (signal: AbortSignal): Promise<unknown> => {
      try {
        return await job.slots.run(() => this.#fetch(job, signal, notify), signal)
      } finally {
        this.#fetches.delete(digest)
      }
    }
    const fetch = { work: new SharedTask(run), listeners }
    this.#fetches.set(digest, fetch)
    return fetch
  }

  async #fetch(job: FetchJob, signal: AbortSignal, onProgress: (progress: FetchProgress) => void): Promise<unknown> {
    const { store, random } = this.#needs
    const { statement, sources } = job
    if (store.has(statement.digest)) return store.get(statement.digest)
    const base = statement.service === undefined ? undefined : await baseOf(store, statement.service, signal)
    let reusedBytes = 0
    const onReused = (bytes: number): void => void (reusedBytes += bytes)
    const reusing = base && sources.map((source) => reusingSource(source, { store, base, onReused }))
    const line = new SourceQueue(statement.digest, reusing ?? sources, random)
    const task = { statement, line, signal, onProgress, reusedBytes: () => reusedBytes }
    const writer = await new ArtifactDownload(this.#needs, task).run()
    try {
      return await job.commit(writer, signal)
    } catch (error) {
      // The bytes match the signed digest but are not a usable bundle, so there is no point in keeping them for a retry.
      if (error instanceof DeployError) await writer.discard()
      throw error
    } finally {
      await writer.close()
    }
  }
}

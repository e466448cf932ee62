import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock } from '../../base/time.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import type { ArtifactSource } from './artifact-source.ts'
import type { ArtifactStore } from './artifact-store.ts'
import type { ArtifactWriter } from './artifact-writer.ts'
import type { SourceQueue } from './source-queue.ts'
import { readSource, SourceFailure } from './source-reader.ts'

export interface FetchProgress {
  digest: ArtifactDigest
  /** Bytes written to disk so far. */
  bytes: number
  sizeBytes: number
  /** Node currently sending the artifact. */
  nodeId: NodeId
}

export interface DownloadNeeds {
  store: ArtifactStore
  clock: Clock
  log: Logger
}

export interface DownloadTask {
  /** The artifact's size and digest, from a signed source. `diffId` marks a layer. */
  statement: { digest: ArtifactDigest; sizeBytes: number; diffId?: string }
  line: SourceQueue
  signal: AbortSignal
  onProgress: (progress: FetchProgress) => void
  /** Returns the number of bytes that were copied from a local bundle instead of being downloaded. */
  reusedBytes: () => number
}

/**
 * Downloads an artifact by trying sources in turn. Each source resumes where the previous source stopped. If the result has the wrong digest,
 * any of the sources may have sent bad data. To identify the bad source, each further attempt then fetches the entire artifact from a single
 * source.
 */
export class ArtifactDownload {
  readonly #needs: DownloadNeeds
  readonly #task: DownloadTask
  /** Sources that have contributed bytes so far. An undefined entry stands for bytes left on disk by an earlier download. */
  readonly #contributors = new Set<NodeId | undefined>()
  #isSingleSource = false

  constructor(needs: DownloadNeeds, task: DownloadTask) {
    this.#needs = needs
    this.#task = task
  }

  /**
   * Runs the download.
   * @returns the writer holding the complete artifact
   * @throws {DeployError} P2P_ARTIFACT_UNAVAILABLE, or any error from `ArtifactStore.write` and `ArtifactWriter.append`. Partial data is
   * retained for a later download.
   */
  async run(): Promise<ArtifactWriter> {
    let writer = await this.#write()
    if (writer.offset > 0) this.#contributors.add(undefined)
    const startedMs = this.#needs.clock.nowMs()
    const offset = writer.offset
    try {
      while (!writer.isWhole) {
        if (writer.offset === writer.sizeBytes) {
          this.#blame()
          writer = await this.#startOver(writer)
        }
        const source = this.#task.line.next()
        if (this.#isSingleSource && writer.offset > 0 && !this.#contributors.has(source.nodeId))
          writer = await this.#startOver(writer)
        this.#contributors.add(source.nodeId)
        await this.#take(source, writer)
      }
      this.#needs.log.info('Artifact fetched', {
        digest: this.#task.statement.digest,
        bytes: writer.sizeBytes,
        ...(this.#task.reusedBytes() > 0 && { reused: this.#task.reusedBytes() }),
        from: [...this.#contributors].map((source) => source ?? `an earlier fetch (${offset} bytes)`),
        ms: Math.round(this.#needs.clock.nowMs() - startedMs),
      })
      return writer
    } catch (error) {
      await writer.close()
      throw error
    }
  }

  #write(): Promise<ArtifactWriter> {
    const { statement, signal } = this.#task
    return this.#needs.store.write(statement.digest, statement.sizeBytes, signal, statement.diffId ? 'layer' : 'bundle')
  }

  async #startOver(writer: ArtifactWriter): Promise<ArtifactWriter> {
    await writer.discard()
    this.#contributors.clear()
    return this.#write()
  }

  #blame(): void {
    const [source] = this.#contributors
    const isKnown = this.#contributors.size === 1 && source !== undefined
    if (isKnown) this.#abandon(source, 'it sent data that does not match the digest', true)
    this.#isSingleSource = true
  }

  async #take(source: ArtifactSource, writer: ArtifactWriter): Promise<void> {
    const { clock } = this.#needs
    const { signal, onProgress } = this.#task
    const { digest, sizeBytes, offset } = writer
    const { nodeId } = source
    const chunks = readSource(source, { clock, digest, sizeBytes, offset, signal })
    try {
      for await (const chunk of chunks) {
        await writer.append(chunk)
        onProgress({ digest, bytes: writer.offset, sizeBytes, nodeId })
      }
    } catch (error) {
      if (!(error instanceof SourceFailure)) throw error
      this.#abandon(nodeId, error.message, error.isFinal)
    }
  }

  #abandon(nodeId: NodeId, reason: string, isFinal: boolean): void {
    this.#task.line.failed(nodeId, reason, isFinal)
    this.#needs.log.debug('Artifact source failed', {
      node: nodeId,
      digest: this.#task.statement.digest,
      reason,
    })
  }
}

import { createHash, type Hash } from 'node:crypto'
import { formatBytes } from '../../base/binary/bytes.ts'
import { DeployError } from '../../base/errors.ts'
import type { OpenFile } from '../../base/files.ts'
import type { BundleManifest } from '../archive/bundle-manifest.ts'
import { asDiskFull } from '../archive/disk-full.ts'
import type { SignedBundle } from '../archive/signed-bundle.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import type { ArtifactFacts } from './artifact-facts.ts'
import { CHUNK_BYTES_MAX } from './artifact-source.ts'

/** Callbacks that notify the store when a writer closes. */
export interface WriterOwner {
  /** Called when the file is closed and complete. */
  publish(bundle: BundleManifest, signed: SignedBundle): Promise<ArtifactFacts>
  publishLayer(diffId: string): Promise<void>
  /** Called when the incomplete file has been closed. `keptBytes` is the number of bytes that remain on disk. */
  release(keptBytes: number): Promise<void>
}

/**
 * Writes one artifact to disk sequentially; calls must not overlap. Data is hashed as it is written; existing data is hashed once on resume.
 * The writer is closed by `commit`, `close`, `discard` or a failed `append`.
 */
export class ArtifactWriter {
  readonly digest: ArtifactDigest
  readonly sizeBytes: number
  readonly #path: string
  readonly #file: OpenFile
  readonly #owner: WriterOwner
  readonly #hash: Hash = createHash('sha256')
  #offset = 0
  #isOpen = true
  /** Wakes the reader of {@link follow}. */
  #onChange: (() => void) | undefined

  /** @param path the file's path, used in error messages */
  constructor(digest: ArtifactDigest, sizeBytes: number, path: string, file: OpenFile, owner: WriterOwner) {
    this.digest = digest
    this.sizeBytes = sizeBytes
    this.#path = path
    this.#file = file
    this.#owner = owner
  }

  /** Number of bytes written, which is the offset of the next chunk. */
  get offset(): number {
    return this.#offset
  }

  /** Resumes an earlier writer's file, or starts from scratch if the file is too large to be a prefix of the artifact. */
  async resume(signal: AbortSignal): Promise<void> {
    const foundBytes = await this.#file.size()
    if (foundBytes > this.sizeBytes) await this.#file.truncate(0)
    else this.#offset = foundBytes
    for await (const chunk of this.content()) {
      signal.throwIfAborted()
      this.#hash.update(chunk)
    }
  }

  /**
   * Writes a chunk. Wait for the promise before writing the next chunk.
   * @throws {DeployError} P2P_ARTIFACT_TOO_LARGE if the chunk would exceed the declared size (the chunk is not written). P2P_ARTIFACT_NO_ROOM
   * and disk errors discard all data written so far.
   */
  async append(chunk: Uint8Array): Promise<void> {
    if (this.#offset + chunk.byteLength > this.sizeBytes) {
      throw new DeployError(
        'P2P_ARTIFACT_TOO_LARGE',
        `Artifact ${this.digest} exceeds its declared size of ${formatBytes(this.sizeBytes)}`,
        { digest: this.digest, sizeBytes: this.sizeBytes },
      )
    }
    await this.#orDiscard(() => this.#file.write(this.#offset, chunk))
    this.#hash.update(chunk)
    this.#offset += chunk.byteLength
    this.#onChange?.()
  }

  /** Reads the bytes written so far, from `start`. */
  async *content(start = 0): AsyncGenerator<Uint8Array, void, undefined> {
    for (let offset = start; offset < this.#offset; ) {
      const chunk = await this.#file.read(offset, Math.min(CHUNK_BYTES_MAX, this.#offset - offset))
      if (chunk.byteLength === 0) return
      offset += chunk.byteLength
      yield chunk
    }
  }

  /** Reads the whole artifact while it is being written. Ends early if the writer closes. Only one reader may do so at a time. */
  async *follow(): AsyncGenerator<Uint8Array, void, undefined> {
    for (let offset = 0; offset < this.sizeBytes && this.#isOpen; ) {
      if (offset === this.#offset) {
        await new Promise<void>((resolve) => (this.#onChange = resolve))
        continue
      }
      const start = offset
      for await (const chunk of this.content(start)) {
        offset += chunk.byteLength
        yield chunk
      }
      if (offset === start) return
    }
  }

  /** False once the writer is closed. */
  get isOpen(): boolean {
    return this.#isOpen
  }

  /** Whether all bytes have been written and match the digest. */
  get isWhole(): boolean {
    return this.#offset === this.sizeBytes && this.#hash.copy().digest('hex') === this.digest
  }

  /**
   * Durably adds the artifact to the store, or discards it if it is invalid.
   * @param bundle the bundle's own manifest
   * @throws {DeployError} P2P_ARTIFACT_DIGEST_MISMATCH if it is incomplete; any error from `append`
   */
  commit(bundle: BundleManifest, signed: SignedBundle): Promise<ArtifactFacts> {
    return this.#commit(() => this.#owner.publish(bundle, signed))
  }

  /** Like {@link commit}, for an image layer. The caller is responsible for the diff ID. */
  commitLayer(diffId: string): Promise<void> {
    return this.#commit(() => this.#owner.publishLayer(diffId))
  }

  #commit<T>(publish: () => Promise<T>): Promise<T> {
    return this.#orDiscard(async () => {
      if (!this.isWhole) throw this.#mismatch()
      await this.#file.sync()
      await this.#end()
      return publish()
    })
  }

  /** Closes the writer and keeps the partial data, so that another writer can resume. Idempotent. */
  async close(): Promise<void> {
    if (!this.#isOpen) return
    await this.#end()
    await this.#owner.release(this.#offset)
  }

  /** Deletes the partial data. Idempotent. */
  async discard(): Promise<void> {
    if (!this.#isOpen) return
    await this.#end()
    await this.#owner.release(0)
  }

  async #end(): Promise<void> {
    this.#isOpen = false
    this.#onChange?.()
    await this.#file.close()
  }

  async #orDiscard<T>(action: () => Promise<T>): Promise<T> {
    try {
      return await action()
    } catch (error) {
      if (this.#isOpen) await this.discard()
      else await this.#owner.release(0)
      throw asDiskFull(error, this.#path)
    }
  }

  #mismatch(): DeployError {
    return new DeployError(
      'P2P_ARTIFACT_DIGEST_MISMATCH',
      `The ${this.#offset} bytes received do not match artifact ${this.digest}: the data was corrupted in transit`,
      { digest: this.digest },
    )
  }
}

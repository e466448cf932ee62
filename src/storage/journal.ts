import type { OpenFile } from '../base/files.ts'
import type { Random } from '../base/random.ts'
import { isDiskFull } from '../base/system/system-errors.ts'
import { diskFull, fileError, syncOrFail } from './vault-file.ts'
import { type Commit, encodeCommits } from './vault/records.ts'
import { type ChainPosition, SEGMENT_ID_BYTES, type SegmentKeys, SegmentSealer } from './vault/segment.ts'

/** Position of the next record in the journal. */
export interface JournalPlace {
  path: string
  file: OpenFile
  /** End of the last durable record. */
  end: number
  position: ChainPosition
}

/** Appends commits to the open vault file, one durable record per group. Calls must not overlap. */
export class Journal {
  readonly #random: Random
  readonly #keys: SegmentKeys
  readonly #path: string
  readonly #file: OpenFile
  #end: number
  #position: ChainPosition
  /** Created on the first append, so that opening a file only for reading does not start a new encryption segment. */
  #sealer: SegmentSealer | undefined

  constructor(random: Random, keys: SegmentKeys, place: JournalPlace) {
    this.#random = random
    this.#keys = keys
    this.#path = place.path
    this.#file = place.file
    this.#end = place.end
    this.#position = place.position
  }

  /** File offset of the end of the last durable record. */
  get end(): number {
    return this.#end
  }

  /** Number of durable records. */
  get recordCount(): number {
    return this.#position.seq - 1
  }

  /**
   * Resolves once the commits are durable.
   * @throws {StorageError} P2P_STORAGE_FULL if nothing was written and a later append may succeed; P2P_STORAGE_FAILED if the end of the file
   * is unknown and no more appends are allowed
   */
  async append(commits: readonly Commit[]): Promise<void> {
    this.#sealer ??= new SegmentSealer(this.#keys, this.#random.bytes(SEGMENT_ID_BYTES), this.#position)
    const frame = this.#sealer.seal('commits', encodeCommits(commits))
    await this.#write(frame)
    await syncOrFail(this.#file, this.#path)
    this.#end += frame.byteLength
    this.#position = this.#sealer.position
  }

  close(): Promise<void> {
    return this.#file.close()
  }

  async #write(frame: Uint8Array): Promise<void> {
    try {
      await this.#file.write(this.#end, frame)
    } catch (error) {
      if (!isDiskFull(error)) throw fileError(this.#path, 'Cannot write to', error)
      await this.#rollBack()
      throw diskFull(this.#path, error)
    }
  }

  /**
   * Removes a partial append from the file. Some of the appended bytes may have reached the disk, so their nonce must not be reused, and the
   * next append starts a new segment. The removal is synced, so that a crash never leaves two incomplete appends in one file.
   */
  async #rollBack(): Promise<void> {
    this.#sealer = undefined
    try {
      await this.#file.truncate(this.#end)
    } catch (error) {
      throw fileError(this.#path, 'Cannot roll back a partial write to', error)
    }
    await syncOrFail(this.#file, this.#path)
  }
}

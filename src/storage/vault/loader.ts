import { crc32 } from 'node:zlib'
import type { ChangeEvent } from '../../base/store/control-store.ts'
import type { StorageError } from '../../base/errors.ts'
import { damagedError } from './damage.ts'
import {
  containsFrame,
  decodeFrameHeader,
  FRAME_BYTES_MAX,
  FRAME_HEADER_BYTES,
  type FrameHeader,
  hasDamagedHeader,
  hasUnwrittenSector,
} from './frame.ts'
import { chainStart, type ReadHeader } from './header.ts'
import { decodeCommits, decodeEntries, decodeSnapshotHead } from './records.ts'
import { type ChainPosition, SegmentOpener } from './segment.ts'
import { VaultState } from './state.ts'

/**
 * Result of one loading step: a record was read, more bytes are needed, the file has ended, or the last append is incomplete because of a
 * crash. In the last case, `bytes` is the length of the incomplete data.
 */
export type LoadStep =
  | { type: 'record'; bytes: number }
  | { type: 'need'; bytes: number }
  | { type: 'end' }
  | { type: 'torn'; bytes: number }

/** Called for every commit replayed from the journal, in order. */
export type ReplayListener = (revision: number, events: ChangeEvent[]) => void

/**
 * Rebuilds the state from a vault file's records, and determines the cause of any broken record.
 * Each append is one frame, and is synced before the next frame is written. A crash can therefore leave only the last frame incomplete
 * ("torn"). A crash cannot affect the snapshot, which was verified before the file was renamed into place.
 * Any other broken record indicates corruption (checksum failure) or tampering (authentication failure), and causes an error that gives its
 * offset.
 */
export class VaultLoader {
  readonly state = new VaultState()
  readonly #path: string
  readonly #opener: SegmentOpener
  readonly #onReplay: ReplayListener
  #offset: number
  #snapshotEntries = 0
  #isSnapshotComplete = false
  #snapshotEnd = 0

  constructor(header: ReadHeader, masterKey: Uint8Array, onReplay: ReplayListener = () => {}) {
    this.#path = header.path
    this.#offset = header.bytes.length
    this.#opener = new SegmentOpener({ masterKey, storageId: header.storageId }, chainStart(header.bytes))
    this.#onReplay = onReplay
  }

  /** File offset of the next record. */
  get offset(): number {
    return this.#offset
  }

  get position(): ChainPosition {
    return this.#opener.position
  }

  get segmentCount(): number {
    return this.#opener.segmentCount
  }

  /** Where the snapshot ends and the journal begins. */
  get snapshotEnd(): number {
    return this.#snapshotEnd
  }

  /** Whether the entire snapshot has been read. Until then, the state does not correspond to any commit. */
  get isSnapshotComplete(): boolean {
    return this.#isSnapshotComplete
  }

  /**
   * Reads the record at `offset`.
   * @param window the bytes read so far, starting at `offset`
   * @param fileBytes length of the file
   * @throws {StorageError} P2P_STORAGE_DAMAGED
   */
  step(window: Uint8Array, fileBytes: number): LoadStep {
    const remaining = fileBytes - this.#offset
    if (remaining === 0) return this.#end()
    if (window.length < Math.min(FRAME_HEADER_BYTES, remaining)) return { type: 'need', bytes: FRAME_HEADER_BYTES }
    const header = decodeFrameHeader(window)
    if (!header) return this.#classifyTail(window, remaining)
    const frameBytes = FRAME_HEADER_BYTES + header.bodyBytes
    if (frameBytes > remaining) return this.#torn(remaining, 'its last record is truncated')
    if (window.length < frameBytes) return { type: 'need', bytes: frameBytes }
    const frame = window.subarray(0, frameBytes)
    if (crc32(frame.subarray(FRAME_HEADER_BYTES)) !== header.bodyCrc) {
      const isLast = frameBytes === remaining
      if (isLast && hasUnwrittenSector(frame, this.#offset)) return this.#torn(remaining, 'its last record has gaps')
      const evidence = isLast ? 'although the record was written completely' : 'and it is not the last record'
      throw this.#damaged(`the checksum of record ${header.seq} does not match, ${evidence}`)
    }
    this.#take(header, frame)
    this.#offset += frameBytes
    return { type: 'record', bytes: frameBytes }
  }

  #end(): LoadStep {
    if (!this.#isSnapshotComplete) throw this.#damaged('the file ends inside its snapshot')
    return { type: 'end' }
  }

  /** Classifies bytes without a frame header as either an interrupted append or a corrupt header. */
  #classifyTail(window: Uint8Array, remaining: number): LoadStep {
    if (remaining > FRAME_BYTES_MAX) throw this.#damaged('no valid record starts here')
    if (window.length < remaining) return { type: 'need', bytes: remaining }
    const rest = window.subarray(0, remaining)
    if (containsFrame(rest)) throw this.#damaged('no valid record starts here, but later records exist')
    if (hasDamagedHeader(rest, this.position.seq) && !hasUnwrittenSector(rest, this.#offset)) {
      throw this.#damaged('the header of the last record was changed after it was written')
    }
    return this.#torn(remaining, 'no valid record starts here')
  }

  #torn(bytes: number, what: string): LoadStep {
    if (!this.#isSnapshotComplete) throw this.#damaged(`${what}, inside the snapshot`)
    return { type: 'torn', bytes }
  }

  #take(header: FrameHeader, frame: Uint8Array): void {
    try {
      this.#replay(header, this.#opener.open(header, frame))
    } catch (cause) {
      if (cause instanceof RangeError) throw this.#damaged(cause.message, cause)
      throw cause
    }
  }

  #replay(header: FrameHeader, plaintext: Uint8Array): void {
    const isCommits = header.kind === 'commits'
    if (isCommits !== this.#isSnapshotComplete) throw new RangeError(`unexpected ${header.kind} record`)
    if (isCommits) {
      for (const commit of decodeCommits(plaintext)) this.#onReplay(commit.revision, this.state.apply(commit))
      return
    }
    const isHead = header.seq === 1
    if (isHead !== (header.kind === 'snapshot')) throw new RangeError('the snapshot head is missing or misplaced')
    if (isHead) this.#beginSnapshot(plaintext)
    else for (const entry of decodeEntries(plaintext)) this.state.restoreEntry(entry)
    if (header.isLast) this.#endSnapshot(frameEnd(this.#offset, header))
  }

  #beginSnapshot(plaintext: Uint8Array): void {
    const head = decodeSnapshotHead(plaintext)
    this.#snapshotEntries = head.entryCount
    this.state.restoreHead(head)
  }

  #endSnapshot(end: number): void {
    if (this.state.size !== this.#snapshotEntries) {
      throw new RangeError(`the snapshot declares ${this.#snapshotEntries} entries but contains ${this.state.size}`)
    }
    this.#isSnapshotComplete = true
    this.#snapshotEnd = end
  }

  #damaged(what: string, cause?: unknown): StorageError {
    const lastGood = this.#isSnapshotComplete
      ? { lastGoodSeq: this.position.seq - 1, lastGoodRevision: this.state.revision }
      : undefined
    return damagedError({ path: this.#path, offset: this.#offset }, what, lastGood, cause)
  }
}

function frameEnd(offset: number, header: FrameHeader): number {
  return offset + FRAME_HEADER_BYTES + header.bodyBytes
}

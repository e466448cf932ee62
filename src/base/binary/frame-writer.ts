import type { Buffer } from 'node:buffer'
import { returnBlock, SMALL_BLOCK_BYTES, takeBlock } from './block-pool.ts'
import { FRAME_HEADER_BYTES } from './frames.ts'
import { flushSoon } from '../async/flush-queue.ts'

/** Backlog size at which frames are written immediately, so that the peer can start processing them. */
const EAGER_BYTES = 4 * 1024

/** The subset of a writable stream that the writer needs. */
export interface ByteSink {
  /** @param done called, possibly synchronously, once `bytes` may be reused or the write has failed */
  write(bytes: Uint8Array, done: (error?: Error | null) => void): unknown
}

/** A block in the queue. */
interface QueuedFrame {
  readonly block: Buffer
  length: number
  next: QueuedFrame | undefined
}

/**
 * Writes frames to a sink. Small frames written in the same callback are coalesced. Frames are copied into blocks. The sink gets one block at
 * a time, because a TLS socket would otherwise concatenate the blocks into a newly allocated buffer.
 */
export class FrameWriter {
  readonly #sink: ByteSink
  #first: QueuedFrame | undefined
  #last: QueuedFrame | undefined
  #inSink: QueuedFrame | undefined
  #backlogBytes = 0
  #willFlush = false
  #isFlushing = false

  constructor(sink: ByteSink) {
    this.#sink = sink
  }

  /** Number of bytes that the sink has not finished writing. The caller is responsible for limiting this backlog. */
  get backlogBytes(): number {
    return this.#backlogBytes
  }

  /** Queues a clone of one frame. @param rest second part of the payload */
  write(kind: number, payload: Uint8Array, rest?: Uint8Array): void {
    const length = payload.length + (rest?.length ?? 0)
    this.#backlogBytes += FRAME_HEADER_BYTES + length
    const queued = this.#blockWithSpaceFor(FRAME_HEADER_BYTES)
    queued.block.writeUInt32BE(length, queued.length)
    queued.block[queued.length + 4] = kind
    queued.length += FRAME_HEADER_BYTES
    this.#append(payload)
    if (rest) this.#append(rest)
    if (this.#backlogBytes >= EAGER_BYTES) this.#flush()
    else if (!this.#willFlush) {
      this.#willFlush = true
      flushSoon(this.#flushGathered)
    }
  }

  /** Passes the entire queue to the sink immediately. Call this before closing the sink. */
  drain(): void {
    for (let queued = this.#shift(); queued; queued = this.#shift()) {
      this.#backlogBytes -= queued.length
      this.#sink.write(queued.block.subarray(0, queued.length), () => {})
    }
  }

  #append(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length; ) {
      const queued = this.#blockWithSpaceFor(1)
      const count = Math.min(bytes.length - at, queued.block.length - queued.length)
      queued.block.set(count === bytes.length ? bytes : bytes.subarray(at, at + count), queued.length)
      queued.length += count
      at += count
    }
  }

  #blockWithSpaceFor(bytes: number): QueuedFrame {
    const last = this.#last
    if (last && last.length + bytes <= last.block.length) return last
    const block = takeBlock(this.#backlogBytes <= SMALL_BLOCK_BYTES ? 'small' : 'large')
    this.#last = { block, length: 0, next: undefined }
    if (last) last.next = this.#last
    else this.#first = this.#last
    return this.#last
  }

  #shift(): QueuedFrame | undefined {
    const first = this.#first
    this.#first = first?.next
    if (!this.#first) this.#last = undefined
    return first
  }

  readonly #flushGathered = (): void => {
    this.#willFlush = false
    this.#flush()
  }

  #flush(): void {
    if (this.#isFlushing) return
    this.#isFlushing = true
    while (this.#first && !this.#inSink) {
      const queued = this.#shift() as QueuedFrame
      this.#inSink = queued
      this.#sink.write(queued.block.subarray(0, queued.length), this.#onWritten)
    }
    this.#isFlushing = false
  }

  readonly #onWritten = (error?: Error | null): void => {
    // After a failed write, stop writing. Do not reuse the block either, because the sink may still hold a reference to it.
    if (error) return
    const { block, length } = this.#inSink as QueuedFrame
    this.#inSink = undefined
    this.#backlogBytes -= length
    returnBlock(block)
    this.#flush()
  }
}

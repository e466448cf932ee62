import { Buffer } from 'node:buffer'
import { formatBytes } from './bytes.ts'
import { TransportError } from '../errors.ts'
import { gather } from '../async/flush-queue.ts'

/** A frame on the wire: payload length (u32, big endian), kind (u8), payload. */
export const FRAME_HEADER_BYTES = 5

const NO_BYTES = Buffer.alloc(0)

/**
 * Splits a byte stream into frames. A frame within a single chunk is passed on as a view of that chunk. A frame that spans chunks is copied
 * once.
 */
export class FrameParser {
  readonly #frameBytesMax: number
  readonly #onFrame: (kind: number, payload: Uint8Array) => void
  /** Header that is split between two chunks. */
  readonly #header = Buffer.alloc(FRAME_HEADER_BYTES)
  #headerFilled = 0
  /** Payload that spans several chunks. */
  #payload: Buffer | undefined
  #payloadFilled = 0
  #kind = 0

  /** @param onFrame receives a view of the chunk or a separate buffer; neither is modified afterwards */
  constructor(frameBytesMax: number, onFrame: (kind: number, payload: Uint8Array) => void) {
    this.#frameBytesMax = frameBytesMax
    this.#onFrame = onFrame
  }

  /**
   * Consumes a chunk and calls `onFrame` for each complete frame. Writes made by the callbacks are coalesced.
   * @throws {TransportError} P2P_TRANSPORT_TOO_LARGE if a frame header exceeds the size limit; the rest of the stream is then unreadable
   */
  push(chunk: Buffer): void {
    gather(this.#parse, chunk)
  }

  readonly #parse = (chunk: Buffer): void => {
    let at = 0
    while (at < chunk.length) {
      if (this.#payload) at += this.#continuePayload(this.#payload, chunk, at)
      else if (this.#headerFilled > 0 || chunk.length - at < FRAME_HEADER_BYTES) at += this.#continueHeader(chunk, at)
      else at += this.#takeFrame(chunk, at)
    }
  }

  #takeFrame(chunk: Buffer, at: number): number {
    const length = this.#checked(chunk.readUInt32BE(at))
    const kind = chunk[at + 4] as number
    const begin = at + FRAME_HEADER_BYTES
    if (chunk.length - begin < length) {
      this.#beginPayload(length, kind)
      return FRAME_HEADER_BYTES
    }
    this.#onFrame(kind, chunk.subarray(begin, begin + length))
    return FRAME_HEADER_BYTES + length
  }

  #continueHeader(chunk: Buffer, at: number): number {
    const taken = chunk.copy(this.#header, this.#headerFilled, at)
    this.#headerFilled += taken
    if (this.#headerFilled < FRAME_HEADER_BYTES) return taken
    this.#headerFilled = 0
    const length = this.#checked(this.#header.readUInt32BE(0))
    const kind = this.#header[4] as number
    if (length === 0) this.#onFrame(kind, NO_BYTES)
    else this.#beginPayload(length, kind)
    return taken
  }

  /**
   * Allocates the payload once instead of growing it chunk by chunk. The length comes from the sender but has already been checked against the
   * limit.
   */
  #beginPayload(length: number, kind: number): void {
    this.#payload = Buffer.allocUnsafe(length)
    this.#payloadFilled = 0
    this.#kind = kind
  }

  #continuePayload(payload: Buffer, chunk: Buffer, at: number): number {
    const taken = chunk.copy(payload, this.#payloadFilled, at)
    this.#payloadFilled += taken
    if (this.#payloadFilled === payload.length) {
      this.#payload = undefined
      this.#onFrame(this.#kind, payload)
    }
    return taken
  }

  #checked(length: number): number {
    if (length <= this.#frameBytesMax) return length
    const message = `Frame too large: ${length} bytes exceeds the limit of ${formatBytes(this.#frameBytesMax)}.`
    throw new TransportError('P2P_TRANSPORT_TOO_LARGE', message, { length, frameBytesMax: this.#frameBytesMax })
  }
}

import { TransportError } from '../../base/errors.ts'

/*
 * A fragment is a frame that carries part of a larger frame, so that other frames can be sent between the parts:
 *
 *   f64 lane | u8 kind of the whole frame | u32 length of the whole payload | part of the payload
 */

export const FRAGMENT_KIND = 16
const HEADER_BYTES = 13
/** Only frames larger than a packet are split, so counting each as at least this size also bounds their number. */
const FRAME_COST_MIN = 1024

/** Returns a number that identifies a lane among the lanes of all frame kinds. */
export function laneKey(kind: number, lane: number): number {
  return lane * 256 + kind
}

export function fragmentHeader(key: number, kind: number, length: number): Buffer {
  const header = Buffer.allocUnsafe(HEADER_BYTES)
  header.writeDoubleBE(key, 0)
  header[8] = kind
  header.writeUInt32BE(length, 9)
  return header
}

interface PartialFrame {
  readonly kind: number
  readonly payload: Buffer
  filled: number
}

interface FragmentLimits {
  frameBytesMax: number
  /** Maximum total size of incomplete frames. They are all still in the sender's queue, which has the same limit. */
  sendQueueBytesMax: number
}

/** Reassembles frames from their fragments. */
export class Reassembly {
  readonly #limits: FragmentLimits
  readonly #partial = new Map<number, PartialFrame>()
  #bytes = 0

  constructor(limits: FragmentLimits) {
    this.#limits = limits
  }

  /** Whether a frame of this lane has begun to arrive. */
  has(key: number): boolean {
    return this.#partial.has(key)
  }

  /**
   * @returns the whole frame if this was its last fragment
   * @throws {TransportError} P2P_TRANSPORT_TOO_LARGE if the fragment is malformed or exceeds a limit
   */
  add(fragment: Uint8Array): { kind: number; payload: Uint8Array } | undefined {
    if (fragment.length <= HEADER_BYTES) throw invalid('it contains no data')
    const header = new DataView(fragment.buffer, fragment.byteOffset, HEADER_BYTES)
    const key = header.getFloat64(0)
    const frame = this.#partial.get(key) ?? this.#begin(key, header.getUint8(8), header.getUint32(9))
    const part = fragment.subarray(HEADER_BYTES)
    if (frame.filled + part.length > frame.payload.length) throw invalid('it extends beyond the end of its frame')
    frame.payload.set(part, frame.filled)
    frame.filled += part.length
    if (frame.filled < frame.payload.length) return undefined
    this.#partial.delete(key)
    this.#bytes -= Math.max(FRAME_COST_MIN, frame.filled)
    return frame
  }

  #begin(key: number, kind: number, length: number): PartialFrame {
    if (length > this.#limits.frameBytesMax) throw invalid(`its frame of ${length} bytes is too large`)
    this.#bytes += Math.max(FRAME_COST_MIN, length)
    if (this.#bytes > this.#limits.sendQueueBytesMax) throw invalid('too many frames are incomplete')
    const frame = { kind, payload: Buffer.allocUnsafe(length), filled: 0 }
    this.#partial.set(key, frame)
    return frame
  }
}

function invalid(reason: string): TransportError {
  return new TransportError('P2P_TRANSPORT_TOO_LARGE', `Invalid fragment: ${reason}.`)
}

import { FRAME_HEADER_BYTES } from '../../base/binary/frames.ts'
import { FRAME_KINDS } from '../../base/cluster/peer.ts'
import type { Channel } from './channel.ts'

/** Enough for a brief burst of calls and gossip. Frames beyond this limit are dropped, as if the node had not started yet. */
const EARLY_BYTES_MAX = 4 * 1024 * 1024
const KNOWN_KINDS: ReadonlySet<number> = new Set(Object.values(FRAME_KINDS))

interface EarlyFrame {
  readonly channel: Channel
  readonly kind: number
  readonly payload: Uint8Array
}

/**
 * Buffers frames that arrive before their handler is registered. Peers can reach a restarting node before its services are up, and a call
 * dropped at that point would hang until its deadline.
 */
export class EarlyFrames {
  #frames: EarlyFrame[] = []
  #bytes = 0

  /** @returns false if the frame kind is unknown or the buffer is full */
  keep(channel: Channel, kind: number, payload: Uint8Array): boolean {
    const bytes = FRAME_HEADER_BYTES + payload.length
    if (!KNOWN_KINDS.has(kind) || this.#bytes + bytes > EARLY_BYTES_MAX) return false
    this.#bytes += bytes
    this.#frames.push({ channel, kind, payload: Buffer.copyBytesFrom(payload) })
    return true
  }

  /** Removes and returns the buffered frames of this kind in arrival order, skipping those from closed channels. */
  take(kind: number): EarlyFrame[] {
    const taken = this.#frames.filter((frame) => frame.kind === kind)
    this.#frames = this.#frames.filter((frame) => frame.kind !== kind)
    this.#bytes = this.#frames.reduce((sum, { payload }) => sum + FRAME_HEADER_BYTES + payload.length, 0)
    return taken.filter(({ channel }) => !channel.closed.aborted)
  }
}

import type { FrameKind, Lanes } from '../base/cluster/peer.ts'
import type { Clock } from '../base/time.ts'

/** Size of the pieces in which frames take turns on a slow link. */
const PIECE_BYTES = 4_096
/** A lane's producer pauses while this much is waiting. */
const LANE_BYTES_MAX = 256 * 1_024
/** Key of the queue for frames without a lane. */
const NO_LANE = ''

export interface SimulatedLanesNeeds {
  clock: Clock
  closed: AbortSignal
  /** Occupies the link with this many bytes. @returns the time until they have been sent, which is 0 on an unlimited link */
  reserveMs(bytes: number): number
  /** Called when a piece has been sent over a slow link. */
  onPiece(): void
  /** Whether the other end is sending a frame in this lane. */
  isPeerSending(kind: FrameKind, lane: number): boolean
}

interface Queue {
  frames: { bytes: number; onSent: () => void }[]
  waiting: (() => void)[]
}

/** The send queues of one end of a channel. Each queue has one piece on the link at a time, so small frames overtake bulk data. */
export class SimulatedLanes implements Lanes {
  readonly #needs: SimulatedLanesNeeds
  readonly #queues = new Map<string, Queue>()

  constructor(needs: SimulatedLanesNeeds) {
    this.#needs = needs
  }

  /** Queues a frame. `onSent` is called once its last byte has left, which is immediately on an unlimited link. */
  send(kind: string, lane: number | undefined, bytes: number, onSent: () => void): void {
    const key = lane === undefined ? NO_LANE : `${kind}/${lane}`
    const busy = this.#queues.get(key)
    if (busy) {
      busy.frames.push({ bytes, onSent })
      return
    }
    const queue = { frames: [{ bytes, onSent }], waiting: [] }
    this.#queues.set(key, queue)
    this.#drain(key, queue)
  }

  isEmpty(): boolean {
    return [...this.#queues.keys()].every((key) => key === NO_LANE)
  }

  isSending(kind: FrameKind, lane: number): boolean {
    return this.#queues.has(`${kind}/${lane}`)
  }

  isReceiving(kind: FrameKind, lane: number): boolean {
    return this.#needs.isPeerSending(kind, lane)
  }

  isFull(kind: FrameKind, lane: number): boolean {
    const { frames = [] } = this.#queues.get(`${kind}/${lane}`) ?? {}
    return frames.reduce((sum, { bytes }) => sum + bytes, 0) > LANE_BYTES_MAX
  }

  whenDrained(kind: FrameKind, lane: number, callback: () => void): void {
    const queue = this.#queues.get(`${kind}/${lane}`)
    if (queue) queue.waiting.push(callback)
    else callback()
  }

  #drain(key: string, queue: Queue): void {
    const needs = this.#needs
    for (let frame = queue.frames[0]; frame; frame = queue.frames[0]) {
      const piece = Math.min(frame.bytes, PIECE_BYTES)
      const waitMs = piece > 0 ? needs.reserveMs(piece) : 0
      if (waitMs > 0) {
        frame.bytes -= piece
        needs.clock.after(waitMs, () => {
          if (needs.closed.aborted) return
          needs.onPiece()
          this.#drain(key, queue)
        })
        return
      }
      queue.frames.shift()
      frame.onSent()
    }
    this.#queues.delete(key)
    for (const callback of queue.waiting) callback()
  }
}

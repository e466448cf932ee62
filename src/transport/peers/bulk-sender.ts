import type { FrameWriter } from '../../base/binary/frame-writer.ts'
import { FRAME_HEADER_BYTES } from '../../base/binary/frames.ts'
import type { Clock } from '../../base/time.ts'
import { FRAGMENT_KIND, fragmentHeader } from './fragments.ts'
import { SendWindow } from './send-window.ts'

/** A lane with this many bytes waiting is full. That is enough to keep a slow link busy while the producer prepares more. */
const LANE_BYTES = 16 * 1024

export interface BulkSenderNeeds {
  clock: Clock
  writer: Pick<FrameWriter, 'write'>
  /** Calls back once the peer has received everything written so far. */
  ping: (onAnswer: () => void) => void
}

interface Lane {
  readonly kind: number
  readonly frames: Buffer[]
  /** Number of bytes of the first frame that have been written. */
  written: number
  /** Size of `frames`, including their headers. */
  bytes: number
  readonly onDrained: (() => void)[]
}

/** Holds back a channel's bulk frames until the {@link SendWindow} has room, and then serves the lanes in turn, one slice each. */
export class BulkSender {
  readonly #needs: BulkSenderNeeds
  readonly #window = new SendWindow()
  /** The lanes that have frames waiting, by key. The first lane is served next. */
  readonly #lanes = new Map<number, Lane>()
  #backlogBytes = 0

  constructor(needs: BulkSenderNeeds) {
    this.#needs = needs
  }

  /** Size of the frames that have not been written completely. */
  get backlogBytes(): number {
    return this.#backlogBytes
  }

  has(key: number): boolean {
    return this.#lanes.has(key)
  }

  isFull(key: number): boolean {
    return (this.#lanes.get(key)?.bytes ?? 0) >= LANE_BYTES
  }

  whenDrained(key: number, callback: () => void): void {
    if (this.isFull(key)) this.#lanes.get(key)?.onDrained.push(callback)
    else callback()
  }

  /** Writes the frame, or queues a clone of it. */
  send(key: number, kind: number, payload: Uint8Array, rest?: Uint8Array): void {
    const length = payload.length + (rest?.length ?? 0)
    this.#window.wake(this.#needs.clock.nowMs())
    if (this.#lanes.size === 0 && this.#window.hasRoom && this.#window.fitsEntirely(length)) {
      this.#write(kind, payload, rest)
      this.#markIfDue(false)
      return
    }
    const lane = this.#lanes.get(key) ?? { kind, frames: [], written: 0, bytes: 0, onDrained: [] }
    this.#lanes.set(key, lane)
    lane.frames.push(Buffer.concat(rest ? [payload, rest] : [payload], length))
    lane.bytes += FRAME_HEADER_BYTES + length
    this.#backlogBytes += FRAME_HEADER_BYTES + length
    this.#pump()
  }

  /** Writes all waiting frames, regardless of the window. Call this before closing the channel. */
  drain(): void {
    for (const [key, lane] of this.#lanes) while (lane.frames.length > 0) this.#writeNext(key, lane, Infinity)
    this.#lanes.clear()
  }

  #pump(): void {
    const drained: (() => void)[] = []
    // A lane that is deleted and set again moves to the end of the map, where this loop visits it again.
    for (const [key, lane] of this.#lanes) {
      if (!this.#window.hasRoom) break
      let left = this.#window.sliceBytes
      while (left > 0 && lane.frames.length > 0) left -= this.#writeNext(key, lane, this.#window.sliceBytes)
      this.#lanes.delete(key)
      if (lane.frames.length > 0) this.#lanes.set(key, lane)
      if (lane.bytes < LANE_BYTES) drained.push(...lane.onDrained.splice(0))
      this.#markIfDue(true)
    }
    this.#markIfDue(true)
    for (const callback of drained) callback()
  }

  /** Writes the lane's first frame, or its next fragment. @returns the number of bytes written */
  #writeNext(key: number, lane: Lane, sliceBytes: number): number {
    const frame = lane.frames[0] as Buffer
    const begin = lane.written
    const isComplete = begin === 0 && this.#window.fitsEntirely(frame.length)
    const end = isComplete ? frame.length : Math.min(frame.length, begin + sliceBytes)
    if (end - begin === frame.length) this.#write(lane.kind, frame)
    else this.#write(FRAGMENT_KIND, fragmentHeader(key, lane.kind, frame.length), frame.subarray(begin, end))
    lane.written = end
    if (end === frame.length) {
      lane.frames.shift()
      lane.written = 0
      lane.bytes -= FRAME_HEADER_BYTES + end
      this.#backlogBytes -= FRAME_HEADER_BYTES + end
    }
    return FRAME_HEADER_BYTES + end - begin
  }

  #write(kind: number, payload: Uint8Array, rest?: Uint8Array): void {
    this.#needs.writer.write(kind, payload, rest)
    this.#window.noteSent(FRAME_HEADER_BYTES + payload.length + (rest?.length ?? 0))
  }

  #markIfDue(isLimited: boolean): void {
    if (!this.#window.isMarkDue) return
    const { clock, ping } = this.#needs
    const mark = this.#window.mark(clock.nowMs(), isLimited)
    ping(() => {
      this.#window.acknowledge(clock.nowMs(), mark)
      this.#pump()
    })
  }
}

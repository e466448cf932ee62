import { FAST_WINDOW_BYTES, PathWindow, type WindowSizes } from '../path-window.ts'

const SIZES: WindowSizes = {
  // The window of a new or idle channel takes a quarter of a second at 512 kbit/s.
  initialBytes: 16 * 1024,
  // Three packets. With fewer in flight, TCP can only recover from a loss by timing out.
  minBytes: 4 * 1024,
  // Twice the window of RPC streams, so that it never limits a fast link.
  maxBytes: 8 * 1024 * 1024,
}
/** Number of acknowledgements requested per window. */
const SLICES = 8
/** About one packet. Smaller slices would waste the link on headers. */
const SLICE_BYTES_MIN = 1_300
/** After a pause of this length the link may have changed, so the window starts small again (as in RFC 5681 section 4.1). */
const IDLE_MS = 250

/** A position in the sent bytes that the peer has been asked to acknowledge. */
export interface Mark {
  readonly position: number
  readonly sentMs: number
  readonly inFlightBytes: number
  /** Whether data was waiting for the window. Otherwise the mark does not show that a larger window is needed. */
  readonly isLimited: boolean
}

/** Counts the bulk data in flight on a channel against its {@link PathWindow}. Uses no clock or I/O. */
export class SendWindow {
  readonly #window = new PathWindow(SIZES)
  #sent = 0
  #marked = 0
  #acknowledged = 0
  #activeMs = Number.NEGATIVE_INFINITY
  #isDraining = false

  get hasRoom(): boolean {
    return !this.#isDraining && this.#sent - this.#acknowledged < this.#window.bytes
  }

  /** Number of bytes between two marks. */
  get sliceBytes(): number {
    return Math.max(SLICE_BYTES_MIN, Math.ceil(this.#window.bytes / SLICES))
  }

  /** Whether a frame of this size is sent in one piece. Splitting means copying at each end, which only a small window justifies. */
  fitsEntirely(bytes: number): boolean {
    return bytes <= this.sliceBytes || (this.#window.bytes >= FAST_WINDOW_BYTES && bytes <= this.#window.bytes)
  }

  /** Call when there is new data to send. Resets the window if the channel has been idle. */
  wake(nowMs: number): void {
    if (nowMs - this.#activeMs >= IDLE_MS && this.#marked === this.#acknowledged) {
      this.#window.restart()
      this.#acknowledged = this.#marked = this.#sent
      this.#window.remeasure(nowMs)
    }
    this.#activeMs = nowMs
  }

  noteSent(bytes: number): void {
    this.#sent += bytes
  }

  /** Whether to ask for an acknowledgement now. A full window always needs one, or it would never reopen. */
  get isMarkDue(): boolean {
    const unmarked = this.#sent - this.#marked
    return unmarked >= this.sliceBytes || (unmarked > 0 && !this.hasRoom)
  }

  mark(nowMs: number, isLimited: boolean): Mark {
    this.#marked = this.#sent
    return { position: this.#sent, sentMs: nowMs, inFlightBytes: this.#sent - this.#acknowledged, isLimited }
  }

  /** Call when the peer has received everything up to the mark. */
  acknowledge(nowMs: number, { position, sentMs, inFlightBytes, isLimited }: Mark): void {
    const deliveredBytes = position - this.#acknowledged
    this.#acknowledged = position
    this.#activeMs = nowMs
    this.#window.adjust({ roundTripMs: nowMs - sentMs, inFlightBytes, deliveredBytes, isLimited })
    if (!this.#window.isPathStale(nowMs)) return
    this.#isDraining = this.#acknowledged < this.#sent
    if (!this.#isDraining) this.#window.remeasure(nowMs)
  }
}

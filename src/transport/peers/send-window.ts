/** The window of a new or idle channel. It takes a quarter of a second at 512 kbit/s. */
const WINDOW_BYTES_INITIAL = 16 * 1024
/** Three packets. With fewer in flight, TCP can only recover from a loss by timing out. */
const WINDOW_BYTES_MIN = 4 * 1024
/** Twice the window of RPC streams, so that it never limits a fast link. */
const WINDOW_BYTES_MAX = 8 * 1024 * 1024
/** A window of this size implies a link of at least 10 Mbit/s, or a round trip so long that one frame's delay hardly matters. */
const FAST_WINDOW_BYTES = 128 * 1024
/** Number of acknowledgements requested per window. */
const SLICES = 8
/** About one packet. Smaller slices would waste the link on headers. */
const SLICE_BYTES_MIN = 1_300
/** How long bulk data may wait in kernel and link queues, in addition to half of the path's round-trip time. */
const QUEUE_MS = 100
/** After a pause of this length the link may have changed, so the window starts small again (as in RFC 5681 section 4.1). */
const IDLE_MS = 250
/** How often the path's round-trip time is measured with nothing in flight (as in BBR's ProbeRTT). */
const REMEASURE_MS = 10_000

/** A position in the sent bytes that the peer has been asked to acknowledge. */
export interface Mark {
  readonly position: number
  readonly sentMs: number
  readonly inFlightBytes: number
  /** Whether data was waiting for the window. Otherwise the mark does not show that a larger window is needed. */
  readonly isLimited: boolean
}

/**
 * Limits the bulk data in flight on a channel to what the link delivers in one round trip plus a short queue. TCP alone would accept megabytes,
 * and every later frame would wait behind them. Uses no clock or I/O.
 * @see docs/adr/0024-slow-links.md
 */
export class SendWindow {
  #bytes = WINDOW_BYTES_INITIAL
  #sent = 0
  #marked = 0
  #acknowledged = 0
  #activeMs = Number.NEGATIVE_INFINITY
  /** The lowest round-trip time since `#measuredMs`. */
  #pathMs = Number.POSITIVE_INFINITY
  /** The lowest round-trip time of the period before. A lost packet can spoil one measurement, but rarely two in a row. */
  #earlierPathMs = Number.POSITIVE_INFINITY
  #measuredMs = 0
  #isDraining = false

  get hasRoom(): boolean {
    return !this.#isDraining && this.#sent - this.#acknowledged < this.#bytes
  }

  /** Number of bytes between two marks. */
  get sliceBytes(): number {
    return Math.max(SLICE_BYTES_MIN, Math.ceil(this.#bytes / SLICES))
  }

  /** Whether a frame of this size is sent in one piece. Splitting costs a copy at each end, which only a small window justifies. */
  fitsEntirely(bytes: number): boolean {
    return bytes <= this.sliceBytes || (this.#bytes >= FAST_WINDOW_BYTES && bytes <= this.#bytes)
  }

  /** Call when there is new data to send. Resets the window if the channel has been idle. */
  wake(nowMs: number): void {
    if (nowMs - this.#activeMs >= IDLE_MS && this.#marked === this.#acknowledged) {
      this.#bytes = Math.min(this.#bytes, WINDOW_BYTES_INITIAL)
      this.#acknowledged = this.#marked = this.#sent
      if (nowMs - this.#measuredMs >= REMEASURE_MS) this.#discardPath(nowMs)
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
    const delivered = position - this.#acknowledged
    const roundTripMs = nowMs - sentMs
    this.#acknowledged = position
    this.#activeMs = nowMs
    this.#pathMs = Math.min(this.#pathMs, roundTripMs)
    const targetMs = Math.min(this.#pathMs, this.#earlierPathMs) * 1.5 + QUEUE_MS
    // The measured rate multiplied by the target delay.
    const fitting = (inFlightBytes * targetMs) / roundTripMs
    // Change in proportion to the delivered bytes, so that neither a token bucket's burst nor one retransmission is mistaken for the rate.
    if (roundTripMs > targetMs) this.#resize(Math.min(this.#bytes, Math.max(fitting, this.#bytes - delivered / 2)))
    else if (isLimited && fitting > this.#bytes) {
      // Grow faster once more data has arrived quickly than the burst of a token bucket would explain.
      const isFast = inFlightBytes >= FAST_WINDOW_BYTES && roundTripMs < targetMs / 4
      this.#resize(Math.min(fitting, this.#bytes + delivered * (isFast ? SLICES : 1)))
    }
    if (nowMs - this.#measuredMs < REMEASURE_MS) return
    // Other traffic may have lengthened the round trip. Without a new measurement, this channel would keep yielding to that traffic.
    this.#isDraining = this.#acknowledged < this.#sent
    if (!this.#isDraining) this.#discardPath(nowMs)
  }

  #resize(bytes: number): void {
    this.#bytes = Math.min(WINDOW_BYTES_MAX, Math.max(WINDOW_BYTES_MIN, bytes))
  }

  #discardPath(nowMs: number): void {
    this.#earlierPathMs = this.#pathMs
    this.#pathMs = Number.POSITIVE_INFINITY
    this.#measuredMs = nowMs
  }
}

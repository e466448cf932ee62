/** A window of this size implies a link of at least 10 Mbit/s, or a round trip so long that one frame's delay hardly matters. */
export const FAST_WINDOW_BYTES = 128 * 1024
/** Growth per delivered byte on a link that has proved to be fast. */
const FAST_GROWTH = 8
/** How long bulk data may wait in kernel and link queues, in addition to half of the path's round-trip time. */
const QUEUE_MS = 100
/** How often the path's round-trip time is measured with nothing in flight (as in BBR's ProbeRTT). */
const REMEASURE_MS = 10_000

export interface WindowSizes {
  initialBytes: number
  minBytes: number
  maxBytes: number
}

/** A ping that travelled together with data. */
export interface RoundTrip {
  roundTripMs: number
  /** The bytes that were in flight with the ping. */
  inFlightBytes: number
  /** The bytes that have arrived since the previous round trip. */
  deliveredBytes: number
  /** Whether data was waiting for the window. Otherwise the round trip does not show that a larger window is needed. */
  isLimited: boolean
}

/**
 * The window controller of channels and tunnels. It sizes a window to what the path delivers in one round trip plus a short queue. TCP alone
 * would accept megabytes, and every later frame would wait behind them. Uses no clock or I/O.
 * @see docs/adr/0024-slow-links.md
 */
export class PathWindow {
  readonly #sizes: WindowSizes
  #bytes: number
  /** The lowest round-trip time since `#measuredMs`. */
  #pathMs = Number.POSITIVE_INFINITY
  /** The lowest round-trip time of the period before. A lost packet can spoil one measurement, but rarely two in a row. */
  #earlierPathMs = Number.POSITIVE_INFINITY
  #measuredMs = 0

  constructor(sizes: WindowSizes) {
    this.#sizes = sizes
    this.#bytes = sizes.initialBytes
  }

  get bytes(): number {
    return this.#bytes
  }

  /** The round-trip time without a queue. */
  get pathMs(): number {
    return Math.min(this.#pathMs, this.#earlierPathMs)
  }

  /** Undoes the window's growth. */
  restart(): void {
    this.#bytes = Math.min(this.#bytes, this.#sizes.initialBytes)
  }

  adjust({ roundTripMs, inFlightBytes, deliveredBytes, isLimited }: RoundTrip): void {
    this.#pathMs = Math.min(this.#pathMs, roundTripMs)
    const targetMs = this.pathMs * 1.5 + QUEUE_MS
    // The measured rate multiplied by the target delay.
    const fitting = (inFlightBytes * targetMs) / roundTripMs
    // Change in proportion to the delivered bytes, so that neither a token bucket's burst nor one retransmission is mistaken for the rate.
    if (roundTripMs > targetMs) this.#resize(Math.min(this.#bytes, Math.max(fitting, this.#bytes - deliveredBytes / 2)))
    else if (isLimited && fitting > this.#bytes) {
      // Grow faster once more data has arrived quickly than the burst of a token bucket would explain.
      const isFast = inFlightBytes >= FAST_WINDOW_BYTES && roundTripMs < targetMs / 4
      this.#resize(Math.min(fitting, this.#bytes + deliveredBytes * (isFast ? FAST_GROWTH : 1)))
    }
  }

  /** Whether to measure the path again. Other traffic may have lengthened the round trip, and the window would keep yielding to that traffic. */
  isPathStale(nowMs: number): boolean {
    return nowMs - this.#measuredMs >= REMEASURE_MS
  }

  /** Starts a new measurement of the path, if one is due. Call only while little or nothing is in flight. */
  remeasure(nowMs: number): void {
    if (!this.isPathStale(nowMs)) return
    this.#earlierPathMs = this.#pathMs
    this.#pathMs = Number.POSITIVE_INFINITY
    this.#measuredMs = nowMs
  }

  #resize(bytes: number): void {
    this.#bytes = Math.min(this.#sizes.maxBytes, Math.max(this.#sizes.minBytes, bytes))
  }
}

import { WINDOW_BYTES_MAX, WINDOW_BYTES_MIN } from './stream-limits.ts'

/** A stream keeps this much sending time in flight, so a relay holds little data for a slow reader. */
const PERIOD_MS_MIN = 250

/** Sizes a stream's window by its measured rate: the window is the number of bytes that were acknowledged in one period. */
export class StreamWindow {
  /** Bytes sent and not yet acknowledged. */
  inFlight = 0
  #periodStartMs = Number.NEGATIVE_INFINITY
  #current = 0
  #previous = 0
  #roundTripMs = Number.POSITIVE_INFINITY
  /** When the oldest unacknowledged bytes were sent, if nothing else was in flight. */
  #sentMs: number | undefined

  bytes(nowMs: number): number {
    this.#advance(nowMs)
    return Math.min(WINDOW_BYTES_MAX, Math.max(WINDOW_BYTES_MIN, this.#previous, this.#current))
  }

  sent(nowMs: number, bytes: number): void {
    if (this.inFlight === 0) this.#sentMs = nowMs
    this.inFlight += bytes
  }

  /** @param isCongested whether the receiver is short of memory, which resets the window to its minimum */
  acknowledged(nowMs: number, bytes: number, isCongested: boolean): void {
    if (this.#sentMs !== undefined) this.#roundTripMs = Math.min(this.#roundTripMs, nowMs - this.#sentMs)
    this.#sentMs = undefined
    this.#advance(nowMs)
    this.inFlight -= bytes
    this.#current += bytes
    if (isCongested) this.#current = this.#previous = 0
  }

  #advance(nowMs: number): void {
    // The window can only grow if a period is longer than a round trip.
    const periodMs = Math.max(PERIOD_MS_MIN, Number.isFinite(this.#roundTripMs) ? 1.5 * this.#roundTripMs : 0)
    const elapsedMs = nowMs - this.#periodStartMs
    if (elapsedMs < periodMs) return
    this.#previous = elapsedMs < 2 * periodMs ? this.#current : 0
    this.#current = 0
    this.#periodStartMs = nowMs
  }
}

import type { Clock } from '../base/time.ts'
import type { Pingable } from './session-probe.ts'

/** Upper limit of {@link TimedPings.graceMs}, so that a peer cannot postpone its own failure detection indefinitely. */
const GRACE_MS_MAX = 15_000
/** A round trip that is this much longer than twice the previous one is measured again at once. */
const JUMP_MS = 50

/** Measures a connection's pings, to derive how much longer than on a LAN the connection may stay silent. */
export class TimedPings implements Pingable {
  readonly #connection: Pingable
  readonly #clock: Clock
  /** The shorter of the last two round trips, so that a single stall of either process is ignored. */
  #roundTripMs = 0
  #lastMs = 0
  #measuredMs = Number.NEGATIVE_INFINITY

  constructor(connection: Pingable, clock: Clock) {
    this.#connection = connection
    this.#clock = clock
  }

  get destroyed(): boolean {
    return this.#connection.destroyed
  }

  get socket(): Pingable['socket'] {
    return this.#connection.socket
  }

  /** Time for TCP to retransmit a packet three times, doubling its timeout each time (RFC 6298 section 5). Close to zero on a LAN. */
  get graceMs(): number {
    return Math.min(GRACE_MS_MAX, 8 * this.#roundTripMs)
  }

  ping(onAnswer?: (error: Error | null) => void): void {
    if (this.destroyed) return
    const sentMs = this.#clock.nowMs()
    this.#connection.ping((error) => {
      // Pings that were in flight together were delayed by the same stall, so only the first of them counts.
      if (!error && sentMs >= this.#measuredMs) this.#measure(sentMs)
      onAnswer?.(error)
    })
  }

  #measure(sentMs: number): void {
    this.#measuredMs = this.#clock.nowMs()
    const tookMs = this.#measuredMs - sentMs
    this.#roundTripMs = Math.min(tookMs, this.#lastMs)
    this.#lastMs = tookMs
    if (tookMs > 2 * this.#roundTripMs + JUMP_MS) this.ping()
  }
}

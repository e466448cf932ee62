import type { Clock } from '../base/time.ts'
import type { Pingable } from './session-probe.ts'

/** Upper limit of {@link TimedPings.graceMs}, so that a peer cannot postpone its own failure detection indefinitely. */
const GRACE_MS_MAX = 15_000
/** Number of recent samples. The median of three ignores a single stall of either process. */
const SAMPLES = 3

/** Measures a connection's pings, to derive how much longer than on a LAN the connection may stay silent. */
export class TimedPings implements Pingable {
  readonly #connection: Pingable
  readonly #clock: Clock
  readonly #recentMs: number[] = []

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
    const sorted = this.#recentMs.toSorted((a, b) => a - b)
    return Math.min(GRACE_MS_MAX, 8 * (sorted[(sorted.length - 1) >> 1] ?? 0))
  }

  ping(onAnswer?: (error: Error | null) => void): void {
    if (this.destroyed) return
    const sentMs = this.#clock.nowMs()
    this.#connection.ping((error) => {
      if (!error && this.#recentMs.push(this.#clock.nowMs() - sentMs) > SAMPLES) this.#recentMs.shift()
      onAnswer?.(error)
    })
  }
}

/** Upper limit of {@link RoundTrips.graceMs}, so that a peer cannot postpone its own failure detection indefinitely. */
const GRACE_MS_MAX = 15_000
/** Number of recent samples. The median of three ignores a single stall of either process. */
const SAMPLES = 3

/** Derives from a connection's recent round-trip times how much longer than on a LAN it may stay silent. */
export class RoundTrips {
  readonly #recent: number[] = []

  note(roundTripMs: number): void {
    if (this.#recent.push(roundTripMs) > SAMPLES) this.#recent.shift()
  }

  /** Time for TCP to retransmit a packet three times, doubling its timeout each time (RFC 6298 section 5). Close to zero on a LAN. */
  get graceMs(): number {
    const sorted = this.#recent.toSorted((a, b) => a - b)
    return Math.min(GRACE_MS_MAX, 8 * (sorted[(sorted.length - 1) >> 1] ?? 0))
  }
}

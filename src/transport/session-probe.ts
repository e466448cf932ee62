/** A connection that supports liveness checks, such as an HTTP/2 session with PING (RFC 9113 section 6.7). */
export interface Pingable {
  readonly destroyed: boolean
  readonly socket: { readonly bytesRead: number }
  ping(onAnswer: (error: Error | null) => void): unknown
}

/**
 * Timeouts expressed as a number of checks rather than a duration, so that a suspended process does not mistake its own pause for an
 * unresponsive peer.
 */
export interface ProbeThresholds {
  /**
   * Number of consecutive checks with no received data before an idle session is pinged. A session that is awaiting a response is pinged
   * immediately.
   */
  idleChecks: number
  /** Number of further checks with no received data before the session counts as dead. */
  responseChecks: number
}

/**
 * A side that receives this many bytes in a second sends an unsolicited ping to show that it is alive. On a slow link, the sender's own ping may
 * be stuck behind its data.
 */
export const BUSY_BYTES = 2 * 1024

/**
 * Number of checks without a reply after which established connections are given up. They must survive an outage of 30 s, and TCP doubles its
 * retransmission timeout, so the silence can last twice as long as the outage.
 */
export const LOST_CHECKS = 70

/** Uses PING to distinguish a dead session from an idle one. Any received data counts as a sign of life. */
export class SessionProbe {
  readonly #session: Pingable
  readonly #thresholds: ProbeThresholds
  #bytesRead = -1
  #silentChecks = 0
  /** Undefined while no PING is outstanding. */
  #checksSincePing: number | undefined

  constructor(session: Pingable, probeThresholds: ProbeThresholds) {
    this.#session = session
    this.#thresholds = probeThresholds
  }

  /** The number of consecutive checks without received data. */
  get silentChecks(): number {
    return this.#silentChecks
  }

  /** Whether a PING has had no reply for {@link LOST_CHECKS}. */
  get isLost(): boolean {
    return (this.#checksSincePing ?? 0) >= LOST_CHECKS
  }

  /**
   * Call once per check period.
   * @param isAnswerAwaited whether data was sent since the last check and nothing has been received since
   * @param extraChecks additional checks to wait for the reply to a PING, for a link with long round trips
   * @returns false if a PING timed out and no other data arrived
   */
  check(isAnswerAwaited = false, extraChecks = 0): boolean {
    if (this.#session.destroyed) return true
    const { bytesRead } = this.#session.socket
    if (bytesRead === this.#bytesRead) this.#silentChecks++
    else {
      this.#bytesRead = bytesRead
      this.#silentChecks = 0
      this.#checksSincePing = undefined
    }
    if (this.#checksSincePing !== undefined)
      return ++this.#checksSincePing < this.#thresholds.responseChecks + extraChecks
    if (isAnswerAwaited || this.#silentChecks >= this.#thresholds.idleChecks) {
      this.#checksSincePing = 0
      this.#session.ping(() => {})
    }
    return true
  }
}

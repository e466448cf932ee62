import type { Http2Session } from 'node:http2'
import { Listeners } from '../../base/async/listeners.ts'
import type { Clock } from '../../base/time.ts'
import { SessionProbe, TimedPings } from '../../transport/index.ts'

const CHECK_MS = 1_000
/** Checks without a reply after which a connection counts as silent. That is soon enough to retry a request on another node. */
const RESPONSE_CHECKS = 3
/** Checks without data after which a peer that is known to be dead is given up. TCP needs up to 13 s to resume after an outage of 10 s. */
const DEAD_PEER_CHECKS = 15

interface WatchOptions {
  /** The seconds without data after which the other end is pinged. */
  idleChecks: number
  /** While this holds, the other end is pinged at every check, so that silence is noticed a second earlier. */
  isUrgent?: () => boolean
  isPeerDead?: (() => boolean) | undefined
}

/**
 * Watches a tunnel connection. After a few seconds without a reply it is *silent*, and work that can go elsewhere should do so. It is destroyed
 * only when it is lost, about a minute later unless its peer is dead, because its tunnels continue if the line recovers.
 */
export class SessionWatch {
  readonly pings: TimedPings
  readonly #session: Http2Session
  readonly #listeners = new Listeners()
  /** The bytes that had been read when the last check found the connection silent. */
  #silentAtBytes: number | undefined
  /** Result of the last PING of `isAlive`. */
  #last: Promise<boolean> = Promise.resolve(true)
  /** Result of the next PING, which is sent once the previous PING is acknowledged. All callers that arrive before then share this promise. */
  #next: Promise<boolean> | undefined

  constructor(session: Http2Session, clock: Clock, { idleChecks, isUrgent, isPeerDead }: WatchOptions) {
    this.#session = session
    this.pings = new TimedPings(session, clock)
    const probe = new SessionProbe(this.pings, { idleChecks, responseChecks: RESPONSE_CHECKS })
    const timer = clock.every(CHECK_MS, () => {
      if (probe.check(isUrgent?.(), Math.floor(this.pings.graceMs / CHECK_MS))) this.#silentAtBytes = undefined
      else if (probe.isLost || (probe.silentChecks >= DEAD_PEER_CHECKS && isPeerDead?.()))
        session.destroy(new Error('the node stopped responding'))
      else {
        this.#silentAtBytes = session.socket.bytesRead
        this.#listeners.emit()
      }
    })
    session.once('close', () => timer.cancel())
  }

  get isSilent(): boolean {
    if (this.#silentAtBytes === undefined) return false
    return this.#session.destroyed || this.#session.socket.bytesRead === this.#silentAtBytes
  }

  /** Calls the listener once a second while the connection is silent. @returns a function that unsubscribes */
  onSilent(listener: () => void): () => void {
    return this.#listeners.add(listener)
  }

  /**
   * Resolves to true when the peer acknowledges a PING sent after this call, or to false if the connection closes or falls silent. Data that is
   * written to a dead peer is lost, and the sender cannot tell afterwards whether the peer read it.
   */
  isAlive(): Promise<boolean> {
    this.#next ??= this.#last.then(() => {
      this.#next = undefined
      this.#last = this.#ping()
      return this.#last
    })
    return this.#next
  }

  async #ping(): Promise<boolean> {
    if (this.#session.destroyed || this.isSilent) return false
    const { promise, resolve } = Promise.withResolvers<boolean>()
    this.#session.ping((error) => resolve(!error))
    return promise.finally(this.onSilent(() => resolve(false)))
  }
}

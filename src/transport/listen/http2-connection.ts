import { constants, type ServerHttp2Session, type ServerHttp2Stream } from 'node:http2'
import { type Indexed, SwapRemoveList } from '../../base/swap-remove-list.ts'
import type { Clock } from '../../base/time.ts'
import type { ConnectionFacts } from '../connection-facts.ts'
import { type SessionPatience, SessionProbe } from '../session-probe.ts'
import type { TransportLimits } from '../transport-limits.ts'
import { TurnShare } from '../turn-share.ts'

/** Counted in checks, one every `keepAliveMs`. */
const PATIENCE: SessionPatience = { idleChecks: 1, answerChecks: 1 }

/**
 * Requests to routes that one connection may begin in a turn of the event loop. node:http2 sends answers at the end of a turn: with a
 * hundred requests in one, client and node would wait for each other, and everybody else for both.
 */
export const TURN_REQUESTS = 16

interface OpenStream extends Indexed {
  readonly stream: ServerHttp2Stream
  /** Its start, if its body has a time limit; else infinity. */
  readonly sinceMs: number
}

/**
 * A client's HTTP/2 session and its open streams; finds those that are dead, idle or overdue. The work per stream is kept small on
 * purpose: no timer, no hash table.
 */
export class Http2Connection {
  readonly facts: ConnectionFacts
  readonly share = new TurnShare(TURN_REQUESTS)
  readonly #session: ServerHttp2Session
  readonly #clock: Clock
  readonly #probe: SessionProbe
  readonly #streams = new SwapRemoveList<OpenStream>()
  #handedOver = 0
  #hasHadStreams = false
  #idleSinceMs: number

  constructor(session: ServerHttp2Session, facts: ConnectionFacts, clock: Clock) {
    this.facts = facts
    this.#session = session
    this.#clock = clock
    this.#probe = new SessionProbe(session, PATIENCE)
    this.#idleSinceMs = clock.nowMs()
  }

  /** @param isReceiptBounded whether the request must have been received whole within the request time */
  addStream(stream: ServerHttp2Stream, isReceiptBounded: boolean): void {
    this.#hasHadStreams = true
    const open = { stream, sinceMs: isReceiptBounded ? this.#clock.nowMs() : Infinity, place: -1 }
    this.#streams.add(open)
    stream.on('close', () => {
      this.#streams.delete(open)
      if (this.#streams.size === 0) this.#idleSinceMs = this.#clock.nowMs()
    })
  }

  /** Leaves the session to the handler of this stream for as long as the stream is open. */
  handOver(stream: ServerHttp2Stream): void {
    this.#handedOver++
    stream.once('close', () => this.#handedOver--)
  }

  /**
   * Call once per period. Does for HTTP/2 what Node does for HTTP/1.1 only: ends the session of a client that is dead or has been
   * idle for too long, and resets streams whose body is overdue.
   */
  check(limits: Pick<TransportLimits, 'headersTimeoutMs' | 'idleTimeoutMs' | 'requestTimeoutMs'>): void {
    if (this.#handedOver === 0 && !this.#probe.check()) {
      this.cut()
      return
    }
    const nowMs = this.#clock.nowMs()
    const idleMsMax = this.#hasHadStreams ? limits.idleTimeoutMs : limits.headersTimeoutMs
    if (this.#streams.size === 0 && nowMs - this.#idleSinceMs >= idleMsMax) this.#session.close()
    for (const { stream, sinceMs } of this.#streams.list()) {
      const isOverdue = nowMs - sinceMs >= limits.requestTimeoutMs && !stream.readableEnded
      if (isOverdue) stream.close(constants.NGHTTP2_CANCEL)
    }
  }

  cut(): void {
    this.#session.destroy()
  }
}

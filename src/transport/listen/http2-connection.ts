import { constants, type ServerHttp2Session, type ServerHttp2Stream } from 'node:http2'
import { type IndexedItem, SwapRemoveList } from '../../base/binary/swap-remove-list.ts'
import type { Clock } from '../../base/time.ts'
import type { ConnectionFacts } from '../connection-facts.ts'
import { type ProbeThresholds, SessionProbe } from '../session-probe.ts'
import type { TransportLimits } from '../transport-limits.ts'
import { TurnShare } from '../turn-share.ts'
import { PROGRESS_BYTES_MIN } from './receipt-deadline.ts'

/** Liveness timeouts, expressed as a number of checks. A check runs every `keepAliveMs`. */
const PROBE_THRESHOLDS: ProbeThresholds = { idleChecks: 1, responseChecks: 1 }
/**
 * A PING waits behind the responses in the kernel's buffer, and a client that is downloading may send nothing for minutes. The client is
 * therefore given time to read up to `bytesMax` at `bytesPerCheck`, which is about 50 kbit/s.
 */
const UNREAD = { bytesMax: 1024 * 1024, bytesPerCheck: 64 * 1024 }

/**
 * Maximum number of route requests that one connection may start per event loop turn. node:http2 flushes responses at the end of a turn, so a
 * hundred requests in one turn would stall both that client and every other client.
 */
export const TURN_REQUESTS = 16

interface OpenStream extends IndexedItem {
  readonly stream: ServerHttp2Stream
  /** When the stream opened or last made progress, or Infinity if it has no body. */
  sinceMs: number
  /** The stream's share of the bytes that the session has received since then. */
  receivedBytes: number
}

/**
 * Tracks a client's HTTP/2 session and its open streams, in order to detect dead or idle sessions and overdue streams. To keep the cost per
 * stream low, it uses neither timers nor hash tables.
 */
export class Http2Connection {
  readonly facts: ConnectionFacts
  readonly share = new TurnShare(TURN_REQUESTS)
  readonly #session: ServerHttp2Session
  readonly #clock: Clock
  readonly #probe: SessionProbe
  readonly #streams = new SwapRemoveList<OpenStream>()
  #hasHadStreams = false
  #idleSinceMs: number
  #bytesRead = 0
  #bytesWritten = 0
  /** Upper estimate of the bytes that the client has not read yet. */
  #unreadBytes = 0

  constructor(session: ServerHttp2Session, facts: ConnectionFacts, clock: Clock) {
    this.facts = facts
    this.#session = session
    this.#clock = clock
    this.#probe = new SessionProbe(session, PROBE_THRESHOLDS)
    this.#idleSinceMs = clock.nowMs()
  }

  addStream(stream: ServerHttp2Stream, hasBody: boolean): void {
    this.#hasHadStreams = true
    const open = { stream, sinceMs: hasBody ? this.#clock.nowMs() : Infinity, receivedBytes: 0, place: -1 }
    this.#streams.add(open)
    stream.on('close', () => {
      this.#streams.delete(open)
      if (this.#streams.size === 0) this.#idleSinceMs = this.#clock.nowMs()
    })
  }

  /**
   * Call once per check period. Enforces the timeouts that Node.js only applies to HTTP/1.1: closes dead or idle sessions and resets streams
   * whose body is overdue.
   */
  check(limits: Pick<TransportLimits, 'headersTimeoutMs' | 'idleTimeoutMs' | 'requestTimeoutMs'>): void {
    if (this.#session.destroyed) return
    const { bytesRead, bytesWritten } = this.#session.socket
    const unread = Math.min(UNREAD.bytesMax, this.#unreadBytes + bytesWritten - this.#bytesWritten)
    this.#unreadBytes = Math.max(0, unread - UNREAD.bytesPerCheck)
    const received = bytesRead - this.#bytesRead
    this.#bytesWritten = bytesWritten
    this.#bytesRead = bytesRead
    if (!this.#probe.check(false, this.#unreadBytes > 0 ? Infinity : 0)) {
      this.cut()
      return
    }
    const nowMs = this.#clock.nowMs()
    const idleMsMax = this.#hasHadStreams ? limits.idleTimeoutMs : limits.headersTimeoutMs
    if (this.#streams.size === 0 && nowMs - this.#idleSinceMs >= idleMsMax) this.#session.close()
    const receiving = this.#streams.list().filter(({ stream, sinceMs }) => sinceMs < Infinity && !stream.readableEnded)
    for (const open of receiving) {
      open.receivedBytes += received / receiving.length
      if (open.receivedBytes >= PROGRESS_BYTES_MIN) {
        open.sinceMs = nowMs
        open.receivedBytes = 0
      } else if (nowMs - open.sinceMs >= limits.requestTimeoutMs) open.stream.close(constants.NGHTTP2_CANCEL)
    }
  }

  cut(): void {
    this.#session.destroy()
  }
}

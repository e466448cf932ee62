import type { Http2Session, Http2Stream } from 'node:http2'
import type { Clock } from '../../base/time.ts'
import { BUSY_BYTES, PathWindow, type TimedPings } from '../../transport/index.ts'
import { TUNNEL_WINDOW_BYTES, TUNNEL_WINDOW_BYTES_MAX } from './tunnel-protocol.ts'

/** HTTP/2 returns credit only after half of a window has been read, so a window must be twice the data that should be in flight. */
const CREDIT_FACTOR = 2
/** One HTTP/2 frame. */
const WINDOW_BYTES_MIN = 16 * 1024
/** A window of up to this size saves system calls even on a LAN. */
const LAN_WINDOW_BYTES = 1024 * 1024
/** A window needs this much for each millisecond of the path's round trip at 2 Gbit/s. More would only lengthen the queue. */
const BYTES_PER_PATH_MS = 512 * 1024
const CHECK_MS = 1_000
/** Minimum time between two measurements. */
const MEASURE_MS = 20
/** A smaller change is not worth a SETTINGS frame. */
const CHANGE_SHARE_MIN = 1 / 8
/** Once the tunnels of this process hold this much unread data, no window is larger than at the start. */
export const UNREAD_BYTES_MAX = 64 * 1024 * 1024
/** The unread data is counted again whenever a connection has received this much. */
const RECOUNT_BYTES = 256 * 1024

/** The tunnels of this process whose readers may have fallen behind. */
const backlogged = new Set<Http2Stream>()

/**
 * Applies a {@link PathWindow} to the data that one end of a tunnel connection receives. The windows grow on a long path, and shrink on a slow
 * link, so that small requests do not wait behind a large transfer. A stalled reader holds a full window, so they also shrink to fit in memory.
 */
export class TunnelWindows {
  readonly #session: Http2Session
  readonly #clock: Clock
  readonly #pings: Pick<TimedPings, 'ping'>
  readonly #path = new PathWindow({
    initialBytes: TUNNEL_WINDOW_BYTES / CREDIT_FACTOR,
    minBytes: WINDOW_BYTES_MIN / CREDIT_FACTOR,
    maxBytes: TUNNEL_WINDOW_BYTES_MAX / CREDIT_FACTOR,
  })
  #windowBytes = TUNNEL_WINDOW_BYTES
  #receivedBytes = 0
  #recountAtBytes = RECOUNT_BYTES
  /** The start of the last measurement. */
  #measured = { atMs: 0, atBytes: 0 }
  #isMeasuring = false

  constructor(session: Http2Session, clock: Clock, pings: Pick<TimedPings, 'ping'>) {
    this.#session = session
    this.#clock = clock
    this.#pings = pings
    let checkedBytes = 0
    const timer = clock.every(CHECK_MS, () => {
      const isBusy = this.#receivedBytes - checkedBytes >= BUSY_BYTES
      checkedBytes = this.#receivedBytes
      // Any ping also shows that this end is alive, while the sender's own pings are stuck behind its data.
      if (isBusy && this.#isMeasuring) pings.ping()
      else if (isBusy) this.#measure()
    })
    session.once('close', () => timer.cancel())
    session.on('localSettings', () => this.#apply())
    if (session.connecting) session.once('connect', () => this.#measure())
    else this.#measure()
  }

  add(tunnel: Http2Stream): void {
    // No event reports data that arrives for a paused stream.
    const push = tunnel.push.bind(tunnel)
    tunnel.push = (chunk: Buffer | null) => {
      const hasRoom = push(chunk)
      if (chunk === null) return hasRoom
      if (!hasRoom && !tunnel.destroyed) backlogged.add(tunnel)
      this.#count(chunk.length)
      return hasRoom
    }
    tunnel.once('close', () => backlogged.delete(tunnel))
  }

  #count(bytes: number): void {
    this.#receivedBytes += bytes
    if (this.#receivedBytes >= this.#recountAtBytes) this.#apply()
    if (this.#isMeasuring || this.#receivedBytes - this.#measured.atBytes < this.#path.bytes / 4) return
    if (this.#clock.nowMs() - this.#measured.atMs >= MEASURE_MS) this.#measure(bytes)
  }

  /**
   * Sends a ping. The data that arrives before its reply was in flight with it.
   * @param frameBytes the frame that has just arrived. If it has used up the window, nothing can follow it before the reply
   */
  #measure(frameBytes = 0): void {
    const atMs = this.#clock.nowMs()
    const atBytes = this.#receivedBytes
    this.#measured = { atMs, atBytes }
    this.#isMeasuring = true
    this.#pings.ping((error) => {
      this.#isMeasuring = false
      if (error) return
      const path = this.#path
      const nowMs = this.#clock.nowMs()
      const roundTripMs = nowMs - atMs
      const deliveredBytes = Math.max(this.#receivedBytes - atBytes, frameBytes)
      if (deliveredBytes <= WINDOW_BYTES_MIN) path.remeasure(nowMs)
      // Each tunnel has a window of its own, so several can deliver more than one window together.
      const inFlightBytes = Math.min(deliveredBytes, path.bytes)
      path.adjust({ roundTripMs, inFlightBytes, deliveredBytes, isLimited: inFlightBytes >= path.bytes / 2 })
      this.#apply()
    })
  }

  #apply(): void {
    const session = this.#session
    this.#recountAtBytes = this.#receivedBytes + RECOUNT_BYTES
    // Node.js closes a session that has too many unacknowledged SETTINGS frames.
    if (session.destroyed || session.closed || session.pendingSettingsAck) return
    const usefulBytes = Math.max(LAN_WINDOW_BYTES, this.#path.pathMs * BYTES_PER_PATH_MS)
    const bytes = Math.floor(Math.min(this.#path.bytes * CREDIT_FACTOR, usefulBytes, affordableWindowBytes()))
    if (Math.abs(bytes - this.#windowBytes) < this.#windowBytes * CHANGE_SHARE_MIN) return
    this.#windowBytes = bytes
    session.settings({ initialWindowSize: bytes })
  }
}

/** Shares half of the memory among the slow readers. The other half is for readers that stalled while the windows were larger. */
function affordableWindowBytes(): number {
  let unreadBytes = 0
  for (const tunnel of backlogged) {
    if (tunnel.readableLength < tunnel.readableHighWaterMark) backlogged.delete(tunnel)
    else unreadBytes += tunnel.readableLength
  }
  return Math.max(TUNNEL_WINDOW_BYTES, unreadBytes > UNREAD_BYTES_MAX ? 0 : UNREAD_BYTES_MAX / 2 / backlogged.size)
}

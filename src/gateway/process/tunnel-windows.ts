import type { ClientHttp2Session, ClientHttp2Stream } from 'node:http2'
import { TUNNEL_WINDOW_BYTES } from '../tunnel/tunnel-protocol.ts'

/** Initial window size of a connection's tunnels. */
export const WIDE_WINDOW_BYTES = 1024 * 1024
/** Flow-control windows shrink when more than this many tunnels are open. They grow again when the count falls to half this number. */
const WIDE_TUNNELS_MAX = 32

/**
 * Widens the flow-control windows of a connection while it has few tunnels. A wide window saves round trips and system calls, but each stalled
 * client holds a full window in memory.
 */
export class TunnelWindows {
  readonly #session: ClientHttp2Session
  #tunnels = 0
  #isWide = true
  #limitBytes = Number.POSITIVE_INFINITY
  #windowBytes = WIDE_WINDOW_BYTES

  constructor(session: ClientHttp2Session) {
    this.#session = session
    session.on('localSettings', () => this.#count(0))
  }

  add(tunnel: ClientHttp2Stream): void {
    this.#count(1)
    tunnel.once('close', () => this.#count(-1))
  }

  /** Limits the windows to what suits a slow link. Ignored while an earlier change is unacknowledged. */
  limit(bytes: number): void {
    if (this.#session.pendingSettingsAck) return
    this.#limitBytes = bytes
    this.#count(0)
  }

  #count(change: number): void {
    this.#tunnels += change
    const session = this.#session
    // Node.js closes a session that has too many unacknowledged SETTINGS frames, so windows are widened only after the last frame is
    // acknowledged. Narrowing is urgent and does not wait.
    const isWide = this.#isWide
      ? this.#tunnels <= WIDE_TUNNELS_MAX
      : this.#tunnels <= WIDE_TUNNELS_MAX / 2 && !session.pendingSettingsAck
    this.#isWide = isWide
    const windowBytes = Math.min(this.#limitBytes, isWide ? WIDE_WINDOW_BYTES : TUNNEL_WINDOW_BYTES)
    if (windowBytes === this.#windowBytes || session.destroyed || session.closed) return
    this.#windowBytes = windowBytes
    session.settings({ initialWindowSize: windowBytes })
  }
}

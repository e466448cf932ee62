import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  constants,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
} from 'node:http2'
import type { Duplex } from 'node:stream'
import type { Clock } from '../../base/time.ts'
import { SessionWatch } from './session-watch.ts'
import { TUNNEL_PATH } from './tunnel-protocol.ts'
import { TunnelWindows } from './tunnel-windows.ts'
import { connectTunnels } from './upgrade-to-tunnels.ts'

/** The other end's response to a request for a tunnel. */
export interface TunnelResponse {
  stream: ClientHttp2Stream
  status: number
  headers: IncomingHttpHeaders
}

/** The end of a connection that opens tunnels. Each of its HTTP/2 streams is one tunnel. */
export class TunnelConnection {
  readonly session: ClientHttp2Session
  readonly watch: SessionWatch
  readonly #socket: Duplex
  readonly #windows: TunnelWindows
  readonly #feeds: ClientHttp2Stream[] = []
  #tunnels = 0
  #isRetired = false

  /** @param socket a connection that has been upgraded to a tunnel protocol */
  constructor(socket: Duplex, clock: Clock) {
    this.#socket = socket
    this.session = connectTunnels(socket).once('goaway', () => this.retire())
    this.watch = new SessionWatch(this.session, clock, { idleChecks: 1, isUrgent: () => this.#tunnels > 0 })
    this.#windows = new TunnelWindows(this.session, clock, this.watch.pings)
  }

  /** Whether the connection takes no more tunnels. */
  get isRetired(): boolean {
    return this.#isRetired || this.session.destroyed
  }

  /** Whether new work should be sent over this connection. */
  get isUsable(): boolean {
    return !this.isRetired && !this.watch.isSilent
  }

  /**
   * Asks for a tunnel. The caller closes the stream, whatever the status.
   * @throws {Error} with the reason as a clause, if the connection closes or falls silent first; no data has reached an instance
   * @throws the signal's reason if aborted
   */
  open(request: OutgoingHttpHeaders, signal?: AbortSignal): Promise<TunnelResponse> {
    const { promise, resolve, reject } = Promise.withResolvers<TunnelResponse>()
    const stream = this.session.request({ ':method': 'POST', ':path': TUNNEL_PATH, ...request })
    this.#tunnels++
    this.#windows.add(stream)
    let isWaiting = true
    const stopWaiting = (): void => {
      isWaiting = false
      unsubscribe()
      signal?.removeEventListener('abort', onAbort)
    }
    const fail = (reason: unknown): void => {
      if (!isWaiting) return
      stopWaiting()
      reject(reason)
      stream.close(constants.NGHTTP2_CANCEL)
      stream.destroy()
    }
    const onAbort = (): void => fail(signal?.reason)
    const unsubscribe = this.watch.onSilent(() => fail(new Error('the node stopped responding')))
    signal?.addEventListener('abort', onAbort)
    // This listener stays attached. Once the tunnel is open, the caller detects failures through the 'close' event.
    stream.on('error', fail)
    stream.once('close', () => {
      if (isWaiting) fail(new Error('the connection was closed'))
      this.#tunnels--
      this.#closeIfUnused()
    })
    stream.once('response', (headers) => {
      stopWaiting()
      resolve({ stream, status: Number(headers[':status']), headers })
    })
    return promise
  }

  /** Opens a stream of notices, which does not keep a retired connection open. */
  follow(path: string): ClientHttp2Stream {
    const feed = this.session.request({ ':method': 'GET', ':path': path }).on('error', () => {})
    this.#feeds.push(feed)
    return feed
  }

  /** Closes the connection after its last tunnel. It cannot start closing earlier, because a closing session sends no pings. */
  retire(): void {
    this.#isRetired = true
    this.#closeIfUnused()
  }

  #closeIfUnused(): void {
    if (!this.#isRetired || this.#tunnels > 0) return
    for (const feed of this.#feeds) feed.close()
    // A closing session waits for the peer, which a hung machine never closes.
    if (this.watch.isSilent) this.#socket.destroy()
    else this.session.close()
  }
}

import { type ClientHttp2Session, connect, performServerHandshake } from 'node:http2'
import type { Duplex } from 'node:stream'
import { RpcError } from '../../base/errors.ts'
import { acceptStream } from '../../base/net/accept-stream.ts'

/*
 * A node passes HTTP connections to a service's process over a single socket, so the service needs no port. The socket carries HTTP/2, and
 * each stream tunnels one HTTP/1.1 connection.
 */

const STREAMS_MAX = 10_000
/** Maximum bytes in flight per connection before backpressure applies. */
const WINDOW_BYTES = 256 * 1024
/** Maximum bytes in flight across all connections. */
const LINK_WINDOW_BYTES = 4 * 1024 * 1024
/** Node.js counts unread data towards this, and then stops reading for all connections, so it leaves room for a full window of each. */
const SESSION_MEMORY_MB = 256 + Math.ceil((STREAMS_MAX * WINDOW_BYTES) / 1e6)
/**
 * Maximum number of HTTP/2 stream resets. All connections share one link, so the limit is high enough that aborted downloads cannot cause the
 * link to close.
 */
const RESETS_MAX = 100_000

/** The node's end of the link. Sends nothing until the first connection. */
export class WebLink {
  readonly #socket: Duplex
  #session: ClientHttp2Session | undefined

  constructor(socket: Duplex) {
    this.#socket = socket
    socket.on('error', () => {})
  }

  /**
   * Opens a connection to the service.
   * @throws {RpcError} P2P_RPC_NO_INSTANCE if its process has exited
   */
  open(): Duplex {
    // A session created on a closed socket never closes its streams.
    if (this.#socket.destroyed) throw new RpcError('P2P_RPC_NO_INSTANCE', 'The service process has exited')
    this.#session ??= this.#begin()
    const stream = this.#session.request({ ':method': 'POST', ':path': '/' })
    stream.on('error', () => {})
    return stream
  }

  /** Closes all connections. */
  close(): void {
    this.#session?.destroy()
  }

  #begin(): ClientHttp2Session {
    const session = connect('http://service', {
      createConnection: () => this.#socket,
      maxSessionMemory: SESSION_MEMORY_MB,
      peerMaxConcurrentStreams: STREAMS_MAX,
      settings: { initialWindowSize: WINDOW_BYTES, enablePush: false },
    })
    session.once('connect', () => session.setLocalWindowSize(LINK_WINDOW_BYTES))
    // Each stream reports the error to its own consumer.
    session.on('error', () => {})
    return session
  }
}

/**
 * Runs the service's end of the link.
 * @param accept called for each connection
 */
export function takeConnections(socket: Duplex, accept: (connection: Duplex) => void): void {
  const session = performServerHandshake(socket, {
    maxSessionMemory: SESSION_MEMORY_MB,
    settings: { maxConcurrentStreams: STREAMS_MAX, initialWindowSize: WINDOW_BYTES },
    streamResetBurst: RESETS_MAX,
    streamResetRate: RESETS_MAX,
  })
  session.setLocalWindowSize(LINK_WINDOW_BYTES)
  session.on('error', () => {})
  session.on('stream', (stream) => {
    if (!acceptStream(stream)) return
    stream.respond({ ':status': 200 })
    accept(stream)
  })
}

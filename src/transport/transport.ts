import { once } from 'node:events'
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import {
  constants,
  type Http2SecureServer,
  type Http2ServerRequest,
  type Http2ServerResponse,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { createServer, type TlsOptions, type TLSSocket } from 'node:tls'
import { assert } from '../base/assert.ts'
import type { Component } from '../base/component.ts'
import type { Credentials, RevocationList } from '../base/secrets/credentials.ts'
import { messageOf, TransportError } from '../base/errors.ts'
import type { Logger } from '../base/logging/log.ts'
import type { PeerChannel } from '../base/cluster/peer.ts'
import type { Clock, Timer } from '../base/time.ts'
import { type ConnectionFacts, type ConnectionTrust, plainAddress, TlsConnection } from './connection-facts.ts'
import type { HostPort } from './host-port.ts'
import { Http2Connection } from './listen/http2-connection.ts'
import { createHttpsServer, handshakeOptions, http1Limits, serverContext } from './listen/https-server.ts'
import { listen } from './listen/listen.ts'
import { type PlainHandler, PlainHttp } from './listen/plain-http.ts'
import {
  respondHttp1,
  respondHttp2,
  problem,
  type RouteContext,
  type RouteHandler,
  type RouteResponse,
  serveHttp1Route,
  serveHttp2Route,
} from './route.ts'
import { limitReceipt } from './listen/receipt-deadline.ts'
import { SocketTable } from './listen/socket-table.ts'
import { DEFAULT_TRANSPORT_LIMITS, type TransportLimits } from './transport-limits.ts'
import { TrustedIssuers } from './trusted-issuers.ts'
import { TurnShare } from './turn-share.ts'
import { createTunnelledHttp } from './listen/tunnelled-http.ts'

export interface TransportNeeds {
  clock: Clock
  log: Logger
  credentials: Credentials
  revocations: RevocationList
}

export interface TransportOptions {
  /** Address to listen on. On dual-stack systems, `::` also accepts IPv4. */
  bindAddress: string
  /** Use 0 to pick any free port. */
  port: number
  /** ID of the cluster. Only certificates from this cluster identify nodes. Pass a function if the ID is known only after joining. */
  cluster: string | (() => string)
  limits?: Partial<TransportLimits>
}

export type FallbackHandler = (
  request: IncomingMessage | Http2ServerRequest,
  response: ServerResponse | Http2ServerResponse,
) => void

export type UpgradeHandler = (request: IncomingMessage, socket: Duplex, head: Buffer) => void

/** A non-HTTP connection. Its handler takes ownership and must enforce timeouts and revocation. */
export interface ProtocolConnection {
  readonly socket: TLSSocket
  readonly connection: ConnectionFacts
  /** Whether the client's address is over its connection limit. If so, the handler must refuse it with an explanation. */
  readonly isSurplus: boolean
}

export type ProtocolHandler = (connection: ProtocolConnection) => void

/** One connection after its handshake. */
interface Connection {
  readonly facts: ConnectionFacts
  cut(): void
}

/**
 * The node's single port. It serves TLS with an optional client certificate, and negotiates HTTP/2 or HTTP/1.1 through ALPN. Handlers can be
 * registered before or after `start`. A request that matches no route goes to the fallback handler, or gets a 404 if there is no fallback
 * handler.
 */
export class Transport implements Component {
  readonly name = 'transport'
  readonly #clock: Clock
  readonly #log: Logger
  readonly #credentials: Credentials
  readonly #revocations: RevocationList
  readonly #trust: ConnectionTrust
  readonly #options: TransportOptions
  readonly #limits: TransportLimits
  readonly #cluster: () => string

  readonly #routes = new Map<string, RouteHandler>()
  readonly #protocolHandlers = new Map<string, ProtocolHandler>()
  #fallback: FallbackHandler = respondNotFound
  /** Keyed by protocol. The default handler uses the empty string. */
  readonly #upgradeHandlers = new Map<string, UpgradeHandler>()

  #server: Http2SecureServer | undefined
  #stopping: Promise<void> | undefined
  #timer: Timer | undefined
  #unsubscribe: (() => void)[] = []
  readonly #sockets: SocketTable
  readonly #plainHttp: PlainHttp
  #tunnelled: Server | undefined
  readonly #sessions = new Map<ServerHttp2Session, Http2Connection>()
  readonly #surplusSessions = new WeakSet<ServerHttp2Session>()
  readonly #http1Connections = new Map<Duplex, Connection>()
  readonly #http1Turn = new TurnShare(0)
  readonly #factsOfCarried = new WeakMap<TLSSocket, ConnectionFacts>()
  readonly #factsOfStream = new WeakMap<ServerHttp2Stream, ConnectionFacts>()

  constructor(needs: TransportNeeds, options: TransportOptions) {
    this.#clock = needs.clock
    this.#log = needs.log
    this.#credentials = needs.credentials
    this.#revocations = needs.revocations
    const issuers = new TrustedIssuers(needs.credentials)
    this.#trust = { revocations: needs.revocations, issuers, clock: needs.clock }
    this.#options = options
    this.#limits = { ...DEFAULT_TRANSPORT_LIMITS, ...options.limits }
    this.#plainHttp = new PlainHttp(needs)
    this.#sockets = new SocketTable(this.#limits.connectionsPerAddressMax)
    const { cluster } = options
    this.#cluster = typeof cluster === 'string' ? () => cluster : cluster
  }

  /** @throws P2P_TRANSPORT_PORT_TAKEN if the port is in use; P2P_TRANSPORT_LISTEN_FAILED if the address is not local or the port is privileged */
  async start(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    const server = this.#createServer()
    await listen(server, this.#options.bindAddress, this.#options.port)
    this.#server = server
    if (this.#upgradeHandlers.size > 0) server.on('upgrade', this.#admitUpgrade)
    this.#unsubscribe = [
      this.#credentials.onChange(() => this.#swapCredentials(server)),
      this.#revocations.onChange(() => this.#cutRevoked()),
    ]
    this.#timer = this.#clock.every(this.#checkPeriodMs(), () => {
      for (const connection of this.#sessions.values()) connection.check(this.#limits)
    })
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#stop()
    return this.#stopping
  }

  /** Returns the listening address. Valid only between `start` and `stop`. */
  address(): HostPort {
    const address = this.#server?.address() as AddressInfo | null | undefined
    assert(address, 'address() is only called while the transport is listening')
    return { host: address.address, port: address.port }
  }

  /** Registers a handler for one method and exact path. Matching requests bypass the fallback handler and its web framework. */
  route(method: string, path: string, handler: RouteHandler): void {
    const key = `${method} ${path}`
    assert(!this.#routes.has(key), `${key} is registered once`)
    this.#routes.set(key, handler)
  }

  /** Serves `GET` on an exact path over plain HTTP. Other plain HTTP requests are directed to HTTPS. */
  plainRoute(path: string, handler: PlainHandler): void {
    this.#plainHttp.route(path, handler)
  }

  /** Passes connections that negotiate this ALPN name (peer channels) to the handler. */
  protocol(name: string, handler: ProtocolHandler): void {
    assert(!this.#protocolHandlers.has(name), `${name} is registered once`)
    this.#protocolHandlers.set(name, handler)
  }

  /** Sets the handler for requests that match no route. */
  fallback(handler: FallbackHandler): void {
    this.#fallback = handler
  }

  /**
   * Registers a handler for HTTP/1.1 upgrades. Without one, upgrades are treated as ordinary requests.
   * @param protocol the `Upgrade` header value to match; if omitted, the handler receives all unmatched upgrades
   */
  onUpgrade(handler: UpgradeHandler, protocol = ''): void {
    assert(!this.#upgradeHandlers.has(protocol), 'a protocol has one upgrade handler')
    this.#upgradeHandlers.set(protocol, handler)
    if (this.#upgradeHandlers.size === 1) this.#server?.on('upgrade', this.#admitUpgrade)
  }

  /** Returns the connection details for a request received through `fallback` or `onUpgrade`. */
  facts(request: IncomingMessage | Http2ServerRequest): ConnectionFacts {
    const facts =
      'stream' in request ? this.#factsOfStream.get(request.stream) : this.#http1Connections.get(request.socket)?.facts
    if (facts) return facts
    throw new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', 'The connection for this request is closed.')
  }

  /** Serves HTTP/1.1 on a connection tunnelled from a gateway. Requests carry the client's address in {@link CLIENT_HEADER}. */
  serve(connection: Duplex): void {
    connection.once('close', () => this.#http1Connections.delete(connection))
    this.#tunnelled ??= createTunnelledHttp(
      {
        onClient: (socket, facts) => this.#http1Connections.set(socket, { facts, cut: () => socket.destroy() }),
        onRequest: (request, response) => this.#onHttp1Request(request, response),
        onUpgrade: this.#admitUpgrade,
      },
      http1Limits(this.#limits),
    )
    this.#tunnelled.emit('connection', connection)
  }

  /**
   * Serves a TLS connection that arrives inside a channel. The client needs a certificate of this cluster. Only `protocol` and `onUpgrade`
   * handlers are available, because other routes rely on the client's address.
   */
  accept(stream: Duplex, via: PeerChannel): void {
    const options = handshakeOptions(this.#credentials.current(), this.#limits, () => this.#protocolHandlers.keys())
    acceptStream(stream, options, (socket) => {
      this.#factsOfCarried.set(socket, new TlsConnection(socket, this.#cluster, this.#trust, via))
      if (socket.authorized && socket.alpnProtocol !== 'h2' && !this.#stopping)
        this.#server?.emit('secureConnection', socket)
      else socket.destroy()
    })
  }

  #createServer(): Http2SecureServer {
    const limits = this.#limits
    const server = createHttpsServer(this.#credentials.current(), limits, {
      otherProtocols: () => this.#protocolHandlers.keys(),
      takeConnection: (socket) => this.#takeConnection(socket),
      onHttp1Request: (request, response) => this.#onHttp1Request(request, response),
      takeStream: (stream, headers, flags) => this.#takeStream(stream, headers, flags),
      onHttp2Request: (request, response) => this.#fallback(request, response),
    })
    this.#plainHttp.attach(server, limits.handshakeTimeoutMs)
    server.on('connection', (socket) => {
      const admission = this.#sockets.admit(socket)
      if (admission === 'admitted') return
      this.#log.warning('Refused connection: too many open connections from this address', {
        from: socket.remoteAddress,
      })
      // Close the socket only as a last resort. To the client, a socket that closes before the handshake looks like a network failure.
      if (admission === 'refused') socket.destroy()
    })
    server.on('session', (session) => this.#onSession(session))
    server.on('drop', () =>
      this.#log.warning('Refused connection: too many open connections', { limit: limits.connectionsMax }),
    )
    server.on('tlsClientError', (error, socket) => {
      const from = plainAddress(socket.remoteAddress)
      this.#log.debug('TLS handshake failed', { from, error: messageOf(error) })
    })
    return server
  }

  /** Existing connections keep the old certificate. New handshakes use the new one. */
  #swapCredentials(server: Http2SecureServer): void {
    try {
      server.setSecureContext(serverContext(this.#credentials.current()))
    } catch (error) {
      this.#log.error('Failed to load the new certificate; keeping the old one', { error })
    }
  }

  /** @returns false if the connection should be served as HTTP */
  #takeConnection(socket: TLSSocket): boolean {
    if (socket.alpnProtocol === 'h2') return false
    const facts = this.#factsOfCarried.get(socket) ?? new TlsConnection(socket, this.#cluster, this.#trust)
    const handler = this.#protocolHandlers.get(socket.alpnProtocol || '')
    if (handler) {
      socket.on('error', () => socket.destroy())
      handler({ socket, connection: facts, isSurplus: this.#sockets.isSurplus(socket) })
      return true
    }
    this.#http1Connections.set(socket, { facts, cut: () => socket.destroy() })
    socket.once('close', () => this.#http1Connections.delete(socket))
    return false
  }

  readonly #admitUpgrade: UpgradeHandler = (request, socket, head) => {
    const handler = this.#upgradeHandlers.get(request.headers.upgrade ?? '') ?? this.#upgradeHandlers.get('')
    if (!this.#sockets.isSurplus(request.socket)) (handler ?? refuseUpgrade)(request, socket, head)
    else socket.end(`HTTP/1.1 ${SURPLUS.status} ${SURPLUS_TITLE}\r\nretry-after: 1\r\nconnection: close\r\n\r\n`)
  }

  #onSession(session: ServerHttp2Session): void {
    if (this.#sockets.isSurplus(session.socket)) this.#surplusSessions.add(session)
    const facts = new TlsConnection(session.socket as TLSSocket, this.#cluster, this.#trust)
    this.#sessions.set(session, new Http2Connection(session, facts, this.#clock))
    session.once('close', () => this.#sessions.delete(session))
  }

  /** @returns false if the stream should go to the fallback handler */
  #takeStream(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, flags: number): boolean {
    stream.on('error', this.#onStreamError)
    const connection = this.#sessions.get(stream.session as ServerHttp2Session)
    if (!connection) {
      stream.destroy()
      return true
    }
    if (this.#surplusSessions.has(stream.session as ServerHttp2Session)) {
      respondHttp2(stream, SURPLUS)
      stream.close()
      stream.session?.close()
      return true
    }
    const { ':method': method = '', ':path': url = '' } = headers
    const hasBody = (flags & constants.NGHTTP2_FLAG_END_STREAM) === 0
    connection.addStream(stream, hasBody)
    const handler = this.#routes.get(routeKey(method, url))
    if (!handler) {
      this.#factsOfStream.set(stream, connection.facts)
      return false
    }
    const context = this.#routeContext(handler, method, url, connection.facts)
    connection.share.run(() => void serveHttp2Route(context, stream, headers))
    return true
  }

  readonly #onStreamError = (error: unknown): void => {
    this.#log.debug('HTTP/2 stream failed', { error: messageOf(error) })
  }

  #onHttp1Request(request: IncomingMessage, response: ServerResponse): void {
    const connection = this.#http1Connections.get(request.socket)
    if (!connection || connection.facts.via) {
      request.destroy()
      return
    }
    if (this.#sockets.isSurplus(request.socket)) {
      limitReceipt(request, response, this.#limits.requestTimeoutMs)
      response.setHeader('connection', 'close')
      respondHttp1(response, SURPLUS)
      return
    }
    const { method = '', url = '' } = request
    const handler = this.#routes.get(routeKey(method, url))
    if (!handler) {
      limitReceipt(request, response, this.#limits.requestTimeoutMs)
      this.#fallback(request, response)
      return
    }

    // The requests of one turn start together, so that they share their writes to a service. Most bodies are complete by then.
    this.#http1Turn.whenRenewed(() => {
      if (request.destroyed) return
      limitReceipt(request, response, this.#limits.requestTimeoutMs)
      void serveHttp1Route(this.#routeContext(handler, method, url, connection.facts), request, response)
    })
  }

  #routeContext(handler: RouteHandler, method: string, url: string, connection: ConnectionFacts): RouteContext {
    return { handler, method, url, connection, bodyBytesMax: this.#limits.bodyBytesMax, log: this.#log }
  }

  #checkPeriodMs(): number {
    const { keepAliveMs, headersTimeoutMs, idleTimeoutMs } = this.#limits
    return Math.min(keepAliveMs, headersTimeoutMs, idleTimeoutMs)
  }

  #cutRevoked(): void {
    for (const connection of [...this.#sessions.values(), ...this.#http1Connections.values()]) {
      const { serial, remoteAddress } = connection.facts
      if (serial === undefined || !this.#revocations.isRevoked(serial)) continue
      this.#log.info('Closed connection: certificate revoked', { serial, from: remoteAddress })
      connection.cut()
    }
  }

  async #stop(): Promise<void> {
    const server = this.#server
    if (!server) return
    for (const unsubscribe of this.#unsubscribe) unsubscribe()
    this.#timer?.cancel()
    const closed = once(server, 'close')
    // Stops listening, sends GOAWAY on HTTP/2 sessions and closes idle HTTP/1.1 connections.
    server.close()
    const cutting = this.#clock.after(this.#limits.stopGraceMs, () => {
      this.#log.info('Closed remaining connections', { count: this.#sockets.size })
      this.#sockets.cutAll()
    })
    await closed
    cutting.cancel()
  }
}

const refuseUpgrade: UpgradeHandler = (_request, socket) => {
  socket.end('HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\nconnection: close\r\n\r\n')
}

const SURPLUS_TITLE = 'Too many connections'
const SURPLUS_PROBLEM = problem(
  503,
  SURPLUS_TITLE,
  'Too many open connections from your address. Reuse a connection, or use HTTP/2, which needs only one.',
)
/** The response sent on an over-limit connection. The request is not processed. */
const SURPLUS: RouteResponse = { ...SURPLUS_PROBLEM, headers: { ...SURPLUS_PROBLEM.headers, 'retry-after': '1' } }

function respondNotFound(
  request: IncomingMessage | Http2ServerRequest,
  response: ServerResponse | Http2ServerResponse,
): void {
  const result = problem(404, 'Not found', 'Nothing is served at this path.')
  if ('stream' in request) respondHttp2(request.stream, result)
  else respondHttp1(response as ServerResponse, result)
}

function routeKey(method: string, url: string): string {
  const queryAt = url.indexOf('?')
  return `${method} ${queryAt === -1 ? url : url.slice(0, queryAt)}`
}

/** Runs the server side of a TLS handshake on a byte stream. The stream is destroyed if the handshake fails. */
function acceptStream(stream: Duplex, options: TlsOptions, onSecure: (socket: TLSSocket) => void): void {
  // A server of its own links the TLS socket to this stream. Node.js verifies client certificates only for sockets of a server.
  createServer(options, onSecure)
    .on('tlsClientError', (_error, socket) => socket.destroy())
    .emit('connection', stream)
}

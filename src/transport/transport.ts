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
import type { TLSSocket } from 'node:tls'
import { assert } from '../base/assert.ts'
import type { Component } from '../base/component.ts'
import type { Credentials, RevocationList } from '../base/credentials.ts'
import { messageOf, TransportError } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import type { Clock, Timer } from '../base/time.ts'
import { type ConnectionFacts, type ConnectionTrust, connectionFacts, plainAddress } from './connection-facts.ts'
import type { HostPort } from './host-port.ts'
import { Http2Connection } from './listen/http2-connection.ts'
import { createHttpsServer, http1Limits, serverContext } from './listen/https-server.ts'
import { listen } from './listen/listen.ts'
import { type PlainHandler, PlainHttp } from './listen/plain-http.ts'
import {
  answerHttp1,
  answerHttp2,
  problem,
  type RouteContext,
  type RouteHandler,
  type RouteResponse,
  serveHttp1Route,
  serveHttp2Route,
} from './route.ts'
import { SocketTable } from './listen/socket-table.ts'
import { DEFAULT_TRANSPORT_LIMITS, type TransportLimits } from './transport-limits.ts'
import { TrustedIssuers } from './trusted-issuers.ts'
import { createTunnelledHttp } from './listen/tunnelled-http.ts'

export interface TransportNeeds {
  clock: Clock
  log: Logger
  credentials: Credentials
  revocations: RevocationList
}

export interface TransportOptions {
  /** Address to listen at; `::` also takes IPv4 where the system is dual-stack. */
  bindAddress: string
  /** 0 takes any free port. */
  port: number
  /** The cluster whose certificates identify a node; a function when it is known only after joining. */
  cluster: string | (() => string)
  limits?: Partial<TransportLimits>
}

export type FallbackHandler = (
  request: IncomingMessage | Http2ServerRequest,
  response: ServerResponse | Http2ServerResponse,
) => void

export type UpgradeHandler = (request: IncomingMessage, socket: Duplex, head: Buffer) => void

/** A request whose HTTP/2 stream the handler takes over, before any body was read. */
export interface StreamRequest {
  readonly stream: ServerHttp2Stream
  readonly headers: IncomingHttpHeaders
  readonly connection: ConnectionFacts
}

export type StreamHandler = (request: StreamRequest) => void

/** A connection that speaks something else than HTTP. Its handler takes it over, with its time limits and revocation. */
export interface ProtocolConnection {
  readonly socket: TLSSocket
  readonly connection: ConnectionFacts
  /** Its address has too many connections open: it is to be told so, and not served. */
  readonly isSurplus: boolean
}

export type ProtocolHandler = (connection: ProtocolConnection) => void

/**
 * The node's one port: TLS with an optional client certificate, HTTP/2 and HTTP/1.1 by ALPN. Handlers are registered
 * before or after `start`; a request goes to its route, else to the fallback, else it gets 404.
 */
export interface Transport {
  /** Address it listens at. Only between `start` and `stop`. */
  address(): HostPort
  /** Serves one method and exact path directly, without the fallback and the framework behind it. */
  route(method: string, path: string, handler: RouteHandler): void
  /** Serves `GET` of an exact path to those who speak HTTP without TLS; everything else sends them to HTTPS. */
  plainRoute(path: string, handler: PlainHandler): void
  /** Hands over whole connections (peer channels) whose client offers this name by ALPN. */
  protocol(name: string, handler: ProtocolHandler): void
  /** Hands over whole HTTP/2 streams (channels of earlier releases); over HTTP/1.1 the path answers 505. */
  stream(method: string, path: string, handler: StreamHandler): void
  /** Gets every request that no route takes. */
  fallback(handler: FallbackHandler): void
  /**
   * Gets HTTP/1.1 upgrades; without a handler they are answered like any other request.
   * @param protocol of the `Upgrade` header; without it the handler gets all that no other one takes
   */
  onUpgrade(handler: UpgradeHandler, protocol?: string): void
  /** Serves HTTP/1.1 on a connection that a gateway has brought; its requests name their client by {@link CLIENT_HEADER}. */
  serve(connection: Duplex): void
  /** Facts about the connection of a request that came by `fallback` or `onUpgrade`. */
  facts(request: IncomingMessage | Http2ServerRequest): ConnectionFacts
}

/**
 * The TLS server of a node. `start` throws TransportError P2P_TRANSPORT_PORT_TAKEN when another program has the port,
 * P2P_TRANSPORT_LISTEN_FAILED when the address is not this machine's or the port not allowed.
 */
export function createTransport(needs: TransportNeeds, options: TransportOptions): Transport & Component {
  return new TlsServer(needs, options)
}

/** One connection after its handshake. */
interface Connection {
  readonly facts: ConnectionFacts
  cut(): void
}

class TlsServer implements Transport, Component {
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
  readonly #streamHandlers = new Map<string, StreamHandler>()
  readonly #protocolHandlers = new Map<string, ProtocolHandler>()
  #fallback: FallbackHandler = answerNotFound
  /** By protocol; that of all others under the empty name. */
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

  address(): HostPort {
    const address = this.#server?.address() as AddressInfo | null | undefined
    assert(address, 'the transport is asked for its address while it listens')
    return { host: address.address, port: address.port }
  }

  route(method: string, path: string, handler: RouteHandler): void {
    this.#register(this.#routes, method, path, handler)
  }

  plainRoute(path: string, handler: PlainHandler): void {
    this.#plainHttp.route(path, handler)
  }

  protocol(name: string, handler: ProtocolHandler): void {
    assert(!this.#protocolHandlers.has(name), `${name} is registered once`)
    this.#protocolHandlers.set(name, handler)
  }

  stream(method: string, path: string, handler: StreamHandler): void {
    this.#register(this.#streamHandlers, method, path, handler)
  }

  fallback(handler: FallbackHandler): void {
    this.#fallback = handler
  }

  onUpgrade(handler: UpgradeHandler, protocol = ''): void {
    assert(!this.#upgradeHandlers.has(protocol), 'a protocol has one upgrade handler')
    this.#upgradeHandlers.set(protocol, handler)
    if (this.#upgradeHandlers.size === 1) this.#server?.on('upgrade', this.#admitUpgrade)
  }

  facts(request: IncomingMessage | Http2ServerRequest): ConnectionFacts {
    const facts =
      'stream' in request ? this.#factsOfStream.get(request.stream) : this.#http1Connections.get(request.socket)?.facts
    if (facts) return facts
    throw new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', 'The connection of this request has ended.')
  }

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

  #register<Handler>(table: Map<string, Handler>, method: string, path: string, handler: Handler): void {
    const key = `${method} ${path}`
    assert(!this.#routes.has(key) && !this.#streamHandlers.has(key), `${key} is registered once`)
    table.set(key, handler)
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
      this.#log.warning('Refused a connection: its address has too many open.', { from: socket.remoteAddress })
      // Closed before the handshake, it would look like a broken network to the client.
      if (admission === 'refused') socket.destroy()
    })
    server.on('session', (session) => this.#onSession(session))
    server.on('drop', () =>
      this.#log.warning('Refused a connection: too many are open.', { limit: limits.connectionsMax }),
    )
    server.on('tlsClientError', (error, socket) => {
      const from = plainAddress(socket.remoteAddress)
      this.#log.debug('A TLS handshake failed.', { from, error: messageOf(error) })
    })
    return server
  }

  /** Open connections live on with the old certificate; every handshake from now on shows the new one. */
  #swapCredentials(server: Http2SecureServer): void {
    try {
      server.setSecureContext(serverContext(this.#credentials.current()))
    } catch (error) {
      this.#log.error('The new certificate cannot be used; the old one stays in service.', { error })
    }
  }

  /** @returns false when the connection is for HTTP */
  #takeConnection(socket: TLSSocket): boolean {
    if (socket.alpnProtocol === 'h2') return false
    const facts = connectionFacts(socket, this.#cluster, this.#trust)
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
    const facts = connectionFacts(session.socket as TLSSocket, this.#cluster, this.#trust)
    this.#sessions.set(session, new Http2Connection(session, facts, this.#clock))
    session.once('close', () => this.#sessions.delete(session))
  }

  /** @returns false when the stream is for the fallback */
  #takeStream(stream: ServerHttp2Stream, headers: IncomingHttpHeaders, flags: number): boolean {
    // Without a listener a stream reset by the client would end the process.
    stream.on('error', this.#onStreamError)
    const connection = this.#sessions.get(stream.session as ServerHttp2Session)
    if (!connection) {
      stream.destroy()
      return true
    }
    if (this.#surplusSessions.has(stream.session as ServerHttp2Session)) {
      answerHttp2(stream, SURPLUS)
      stream.close()
      stream.session?.close()
      return true
    }
    const { ':method': method = '', ':path': url = '' } = headers
    const key = routeKey(method, url)
    const streamHandler = this.#streamHandlers.get(key)
    const hasBody = (flags & constants.NGHTTP2_FLAG_END_STREAM) === 0
    connection.addStream(stream, hasBody && !streamHandler)
    if (streamHandler) {
      connection.handOver(stream)
      streamHandler({ stream, headers, connection: connection.facts })
      return true
    }
    const handler = this.#routes.get(key)
    if (!handler) {
      this.#factsOfStream.set(stream, connection.facts)
      return false
    }
    const context = this.#routeContext(handler, method, url, connection.facts)
    connection.share.run(() => void serveHttp2Route(context, stream, headers))
    return true
  }

  readonly #onStreamError = (error: unknown): void => {
    this.#log.debug('An HTTP/2 stream failed.', { error: messageOf(error) })
  }

  #onHttp1Request(request: IncomingMessage, response: ServerResponse): void {
    const connection = this.#http1Connections.get(request.socket)
    if (!connection) {
      request.destroy()
      return
    }
    if (this.#sockets.isSurplus(request.socket)) {
      response.setHeader('connection', 'close')
      answerHttp1(response, SURPLUS)
      return
    }
    const { method = '', url = '' } = request
    const key = routeKey(method, url)
    const handler = this.#routes.get(key)
    if (handler) void serveHttp1Route(this.#routeContext(handler, method, url, connection.facts), request, response)
    else if (this.#streamHandlers.has(key)) answerHttp1(response, HTTP2_ONLY)
    else this.#fallback(request, response)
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
      this.#log.info('Cut a connection: its certificate has been revoked.', { serial, from: remoteAddress })
      connection.cut()
    }
  }

  async #stop(): Promise<void> {
    const server = this.#server
    if (!server) return
    for (const unsubscribe of this.#unsubscribe) unsubscribe()
    this.#timer?.cancel()
    const closed = once(server, 'close')
    // Closes the port, sends GOAWAY on HTTP/2 and ends idle HTTP/1.1 connections.
    server.close()
    const cutting = this.#clock.after(this.#limits.stopGraceMs, () => {
      this.#log.info('Cut the connections that were still open.', { count: this.#sockets.size })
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
  'Your address has as many connections open here as it may: use one again instead of opening another, or speak HTTP/2, where one is enough.',
)
/** Answer on a surplus connection. Its request was not carried out. */
const SURPLUS: RouteResponse = { ...SURPLUS_PROBLEM, headers: { ...SURPLUS_PROBLEM.headers, 'retry-after': '1' } }

const HTTP2_ONLY = problem(505, 'HTTP version not supported', 'This path is served over HTTP/2 only.')

function answerNotFound(
  request: IncomingMessage | Http2ServerRequest,
  response: ServerResponse | Http2ServerResponse,
): void {
  const answer = problem(404, 'Not found', 'Nothing is served at this path.')
  if ('stream' in request) answerHttp2(request.stream, answer)
  else answerHttp1(response as ServerResponse, answer)
}

function routeKey(method: string, url: string): string {
  const queryAt = url.indexOf('?')
  return `${method} ${queryAt === -1 ? url : url.slice(0, queryAt)}`
}

import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import { createSecureServer, type Http2SecureServer, type ServerHttp2Session } from 'node:http2'
import { Server as NetServer, Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { Server as TlsServer } from 'node:tls'
import { LISTEN_BACKLOG } from '../../base/net/listen-backlog.ts'
import { messageOf } from '../../base/errors.ts'
import type { TlsMaterial } from '../../base/secrets/credentials.ts'
import type { Logger } from '../../base/logging/log.ts'
import { type Clock, delay } from '../../base/time.ts'
import { addressPrefix, plainAddress } from '../../transport/index.ts'
import type { HostCertificate } from '../contract/gateway-admin.ts'
import { GATEWAY_SERVER_NAME, TUNNELS_PROTOCOL } from '../tunnel/tunnel-protocol.ts'
import type { GatewayRequest } from './host-headers.ts'
import { respondWithPage, abortResponse, type GatewayRefusal, refusalText, type Response } from './response-page.ts'
import type { DialBacks } from './dial-backs.ts'
import { HostCertificates } from './host-certificates.ts'
import { OpenResponses } from './open-responses.ts'
import type { Proxy } from './proxy.ts'
import type { ProxyProtocol } from './proxy-protocol.ts'
import { failureOf } from './refusals.ts'
import type { Traffic } from './traffic.ts'

const TLS_VERSION_MIN = 'TLSv1.2'
const HANDSHAKE_MS_MAX = 10_000
const HEADERS_MS_MAX = 10_000
const IDLE_MS_MAX = 75_000
/**
 * TCP keepalive. It closes the connection of a client that has vanished after 80 s, and tolerates 40 s of packet loss whenever that begins.
 * Older versions of Node.js cannot set the interval and would give up after 10 s of loss, so they use the system's settings instead.
 */
const KEEPALIVE: [idleMs?: number, intervalMs?: number, probes?: number] =
  Socket.prototype.setKeepAlive.length > 2 ? [30_000, 10_000, 5] : []
export const HEADER_BYTES_MAX = 32 * 1024
const CONNECTIONS_MAX = 10_000
/** Maximum number of connections per IPv4 address or IPv6 network. Trusted proxies are exempt. */
const CONNECTIONS_PER_ADDRESS_MAX = 1_000
/** Maximum number of request headers. The limit is generous, because HTTP/2 sends each cookie as a separate header. */
const HEADERS_MAX = 1_000
/**
 * Maximum size of the headers that the gateway sends. It must exceed the largest possible response headers, because Node.js closes the whole
 * connection when this limit is exceeded.
 */
const SENT_HEADER_BYTES_MAX = 1024 * 1024
const STREAMS_MAX = 100
/**
 * Maximum unread response data per HTTP/2 connection, in megabytes. It must be enough for all streams of the connection together, because new
 * streams are refused above this limit.
 */
const SESSION_MEMORY_MB = 64
/**
 * Flow-control windows for a single upload and for all uploads on a connection. Both are larger than the amount of data that a distant client
 * can send in one round trip.
 */
const UPLOAD_WINDOW_BYTES = 256 * 1024
const UPLOADS_WINDOW_BYTES = 1024 * 1024
/** Limit on the stream resets that a client may send. It is both the burst size and the rate per second. */
const RESETS_MAX = 200
/** Time allowed during shutdown for a newly connected client to send its request. */
const FIRST_REQUEST_MS_MAX = 500
/** Time allowed for the last response bytes to be flushed. */
const FLUSH_MS_MAX = 1_000

interface ListenerNeeds {
  clock: Clock
  log: Logger
  callBacks: DialBacks
  traffic: Traffic
  proxyProtocol: ProxyProtocol
}

/** The gateway's HTTP and HTTPS servers. Timeouts apply to idle time, never to the total duration of a transfer. */
export class GatewayServers {
  readonly #http: Server
  readonly #https: Http2SecureServer
  /** They accept connections on a second address, and pass them to the two servers above. */
  readonly #acceptors: NetServer[] = []
  readonly #clock: Clock
  readonly #log: Logger
  readonly #responses: OpenResponses
  readonly #ofAddress = new Map<string, number>()
  readonly #sessions = new Set<ServerHttp2Session>()
  readonly #webSockets = new Set<Duplex>()
  #certificates: HostCertificates | undefined
  #defaultChainPem = ''
  #closed: readonly Promise<unknown>[] = []

  constructor({ clock, log, callBacks, traffic, proxyProtocol }: ListenerNeeds, proxy: Proxy) {
    this.#clock = clock
    this.#log = log
    this.#responses = new OpenResponses({ clock, traffic })
    const limits = {
      headersTimeout: HEADERS_MS_MAX,
      requestTimeout: 0,
      keepAliveTimeout: IDLE_MS_MAX,
      maxHeaderSize: HEADER_BYTES_MAX,
    }
    const handleRequest = (request: GatewayRequest, response: Response): void => {
      this.#responses.add(request, response)
      proxy.handleRequest(request, response).catch((error: unknown) => {
        traffic.failed(response, messageOf(error))
        if (response.headersSent) abortResponse(response)
        else respondWithPage(response, failureOf(error))
      })
    }
    this.#http = createServer(limits, handleRequest)
    this.#https = createSecureServer(
      {
        ...limits,
        allowHTTP1: true,
        // Node.js sets this only for HTTP/2. Without it, the end of an HTTP/1.1 response can wait 40 ms for a delayed ACK.
        noDelay: true,
        maxSessionMemory: SESSION_MEMORY_MB,
        maxHeaderListPairs: HEADERS_MAX,
        maxSendHeaderBlockLength: SENT_HEADER_BYTES_MAX,
        minVersion: TLS_VERSION_MIN,
        handshakeTimeout: HANDSHAKE_MS_MAX,
        settings: {
          maxConcurrentStreams: STREAMS_MAX,
          maxHeaderListSize: HEADER_BYTES_MAX,
          initialWindowSize: UPLOAD_WINDOW_BYTES,
        },
        streamResetBurst: RESETS_MAX,
        streamResetRate: RESETS_MAX,
        SNICallback: (name, done) => {
          const context = this.#certificates?.contextFor(name.toLowerCase())
          done(context ? null : new Error('No certificate is configured for this hostname'), context)
        },
      },
      handleRequest,
    )
    for (const server of [this.#http, this.#https]) {
      server.maxConnections = CONNECTIONS_MAX
      server.on('connection', (socket) => this.#admit(socket, proxy))
      server.on('clientError', refuseRequest)
      proxyProtocol.attach(server)
      server.prependListener('connection', (socket: Socket) => socket.setKeepAlive(true, ...KEEPALIVE))
      // Set as a property, because the HTTP/2 server does not accept this option.
      Object.assign(server, { shouldUpgradeCallback: isSupportedUpgrade })
      server.on('upgrade', (request, socket, head) => {
        socket.on('error', () => {})
        if (callBacks.accept(request, socket)) return
        this.#webSockets.add(socket)
        socket.once('close', () => this.#webSockets.delete(socket))
        proxy.upgrade(request, socket, head).catch((error: unknown) => {
          traffic.failed(socket, messageOf(error))
          socket.destroy()
        })
      })
    }
    // An HTTP/2 session does not expose its socket. The session is created synchronously during `secureConnection`, so remember the latest
    // socket.
    let connected: Duplex
    this.#https.prependListener('secureConnection', (socket: Duplex) => (connected = socket))
    this.#https.on('session', (session) => {
      const socket = connected
      this.#sessions.add(session)
      session.setLocalWindowSize(UPLOADS_WINDOW_BYTES)
      session.setTimeout(IDLE_MS_MAX)
      session.on('timeout', () => {
        if (this.#responses.hasStreamOf(session)) return
        session.close()
        // `close` alone would wait forever for a client that does not read.
        clock.after(IDLE_MS_MAX, () => this.#responses.hasStreamOf(session) || socket.destroy())
      })
      session.once('close', () => this.#sessions.delete(session))
    })
    this.#https.on('sessionError', () => {})
  }

  /** @param fds descriptors of the listening sockets that the node has bound */
  listen({ http, https }: { http: number; https: number }): void {
    this.#http.listen({ fd: http }, LISTEN_BACKLOG)
    this.#https.listen({ fd: https }, LISTEN_BACKLOG)
  }

  /** Like {@link listen}, for a second address. A server has only one listening socket of its own. */
  alsoListen({ http, https }: { http: number; https: number }): void {
    this.#acceptors.push(acceptFor(this.#http, http), acceptFor(this.#https, https))
  }

  /** Returns the number of open client connections. */
  async connections(): Promise<number> {
    const counts = [this.#http, this.#https, ...this.#acceptors].map(
      (server) => new Promise<number>((resolve) => server.getConnections((_error, count) => resolve(count))),
    )
    return (await Promise.all(counts)).reduce((sum, count) => sum + count)
  }

  /**
   * Installs the certificates.
   * @param identity the gateway's own certificate, used for nodes that dial the gateway and for clients that send no SNI, such as load
   * balancers
   */
  setCertificates(
    certificates: readonly HostCertificate[],
    { certificateChainPem: chainPem, keyPem }: TlsMaterial,
  ): void {
    const own = { name: GATEWAY_SERVER_NAME, chainPem, keyPem }
    this.#certificates = new HostCertificates([...certificates, own], this.#log)
    // Replace the default context only if it has changed, because doing so invalidates all TLS session tickets.
    if (chainPem === this.#defaultChainPem) return
    this.#defaultChainPem = chainPem
    this.#https.setSecureContext({ cert: chainPem, key: keyPem, minVersion: TLS_VERSION_MIN })
  }

  /** See {@link OpenResponses.untilNoneIsSlow}. */
  untilNoneIsSlow(waitMsMax: number): Promise<void> {
    return this.#responses.untilNoneIsSlow(waitMsMax)
  }

  /** Stops listening. Existing connections stay open. */
  async closePorts(): Promise<void> {
    // Wait until the event loop has accepted the pending connections. Closing the port resets any connection that is still in the kernel's
    // backlog.
    await new Promise((resolve) => setImmediate(resolve))
    this.#closed = [this.#http, this.#https, ...this.#acceptors].map(
      // The HTTP servers' own `close` would also drop connections whose first request is still in transit.
      (server) => new Promise((resolve) => NetServer.prototype.close.call(server, resolve)),
    )
  }

  /** Resolves when the last response is complete or the time limit expires. */
  async end(drainMsMax: number, downloadMsMax?: number): Promise<void> {
    await Promise.race([Promise.all(this.#closed), delay(this.#clock, FIRST_REQUEST_MS_MAX)])
    for (const session of this.#sessions) session.close()
    this.#http.closeIdleConnections()
    // When HTTP/1.1 is allowed, the HTTP/2 server also has this method, although its TypeScript type does not declare it.
    ;(this.#https as unknown as Server).closeIdleConnections()
    await this.#responses.finish(drainMsMax, downloadMsMax)
    // WebSockets would stay open indefinitely. Their clients reconnect to another gateway.
    for (const socket of this.#webSockets) socket.destroy()
    await Promise.race([Promise.all(this.#closed), delay(this.#clock, FLUSH_MS_MAX)])
  }

  /** Limits connections per address, so that one client cannot exhaust the gateway's connections. */
  #admit(socket: Socket, proxy: Proxy): void {
    const address = plainAddress(socket.remoteAddress)
    if (proxy.isTrusted(address)) return
    const prefix = addressPrefix(address)
    const count = (this.#ofAddress.get(prefix) ?? 0) + 1
    this.#ofAddress.set(prefix, count)
    socket.once('close', () => {
      const left = (this.#ofAddress.get(prefix) ?? 1) - 1
      if (left > 0) this.#ofAddress.set(prefix, left)
      else this.#ofAddress.delete(prefix)
    })
    if (count > CONNECTIONS_PER_ADDRESS_MAX) socket.destroy()
  }
}

/** Passes the connections of a listening socket to a server, with the socket options that the server would set. */
function acceptFor(server: NetServer, fd: number): NetServer {
  const options = { noDelay: true, allowHalfOpen: !(server instanceof TlsServer) }
  const acceptor = new NetServer(options, (socket) => server.emit('connection', socket))
  acceptor.maxConnections = CONNECTIONS_MAX
  return acceptor.listen({ fd }, LISTEN_BACKLOG)
}

/** Only WebSocket and tunnel upgrades are supported. Any other upgrade, such as h2c, is ignored and the request is handled normally. */
function isSupportedUpgrade({ headers: { upgrade } }: IncomingMessage): boolean {
  return upgrade?.toLowerCase() === 'websocket' || upgrade === TUNNELS_PROTOCOL
}

/** Responds to requests that the Node.js parser rejects. */
function refuseRequest(error: NodeJS.ErrnoException, socket: Duplex): void {
  const isTooLarge = error.code === 'HPE_HEADER_OVERFLOW'
  const isLate = error.code === 'ERR_HTTP_REQUEST_TIMEOUT'
  const isHttpError = isLate || error.code?.startsWith('HPE_')
  // An error page written in the middle of a response would become part of its body.
  const isResponding = (socket as { _httpMessage?: ServerResponse })._httpMessage?.headersSent
  if (!socket.writable || !isHttpError || isResponding) socket.destroy()
  else
    socket.end(refusalText(isTooLarge ? HEADERS_TOO_LARGE : isLate ? HEADERS_LATE : NO_REQUEST), () => socket.destroy())
}

const HEADERS_TOO_LARGE: GatewayRefusal = {
  status: 431,
  title: 'Request Header Fields Too Large',
  text: 'Your browser sent more than 32 KiB of headers. Try clearing the cookies for this site.',
}
const HEADERS_LATE: GatewayRefusal = {
  status: 408,
  title: 'Request Timeout',
  text: 'The request did not arrive in time.',
}
const NO_REQUEST: GatewayRefusal = { status: 400, title: 'Bad Request', text: 'The request is malformed.' }

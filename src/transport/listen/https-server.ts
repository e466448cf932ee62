import { constants } from 'node:crypto'
import type { IncomingMessage, ServerOptions, ServerResponse } from 'node:http'
import {
  createSecureServer,
  type Http2SecureServer,
  type Http2ServerRequest,
  type Http2ServerResponse,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2'
import type { SecureContextOptions, TlsOptions, TLSSocket } from 'node:tls'
import { assert } from '../../base/assert.ts'
import { acceptStream } from '../../base/net/accept-stream.ts'
import type { TlsMaterial } from '../../base/secrets/credentials.ts'
import type { TransportLimits } from '../transport-limits.ts'

/** How often Node.js checks HTTP/1.1 timeouts. Its default of 30 s would stretch a 10 s timeout to 40 s. */
const HTTP1_CHECK_MS = 1_000
/** Maximum number of invalid frames before a session is closed. The Node.js default is 1,000. */
const INVALID_FRAMES_MAX = 100

/** Callbacks for a server's incoming connections and requests. */
export interface HttpsHandlers {
  /** Returns the ALPN names of the non-HTTP protocols, which take precedence over HTTP. */
  otherProtocols: () => Iterable<string>
  /** Called for every connection after the handshake. @returns false to have the connection served as HTTP */
  takeConnection: (socket: TLSSocket) => boolean
  onHttp1Request: (request: IncomingMessage, response: ServerResponse) => void
  /** @returns false to pass the stream on to `onHttp2Request` */
  takeStream: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, flags: number) => boolean
  onHttp2Request: (request: Http2ServerRequest, response: Http2ServerResponse) => void
}

/** The allowed TLS 1.2 cipher suites: only those with forward secrecy and AEAD (RFC 9325 section 4.2). All TLS 1.3 suites have both properties. */
const CIPHERS = [
  'TLS_AES_256_GCM_SHA384',
  'TLS_CHACHA20_POLY1305_SHA256',
  'TLS_AES_128_GCM_SHA256',
  'ECDHE-ECDSA-AES128-GCM-SHA256',
  'ECDHE-RSA-AES128-GCM-SHA256',
  'ECDHE-ECDSA-AES256-GCM-SHA384',
  'ECDHE-RSA-AES256-GCM-SHA384',
  'ECDHE-ECDSA-CHACHA20-POLY1305',
  'ECDHE-RSA-CHACHA20-POLY1305',
].join(':')

/**
 * Session tickets are disabled, because a resumed session would reuse a client certificate without checking it against the current roots and
 * revocations. Connections are long-lived, so resumption would save little. Renegotiation is disabled because a connection's client
 * certificate must not change (RFC 9113 section 9.2.1).
 */
const SERVER_SECURE_OPTIONS = constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION

/** Creates an HTTP/2 and HTTP/1.1 server that requests a client certificate but does not require one. */
export function createHttpsServer(
  credentials: TlsMaterial,
  limits: TransportLimits,
  handlers: HttpsHandlers,
): Http2SecureServer {
  const server = createSecureServer({
    // Node.js reads the HTTP/1.1 limits from the same options, although its types omit them.
    ...http1Limits(limits),
    ...handshakeOptions(credentials, limits, handlers.otherProtocols),
    allowHTTP1: true,
    // Node.js sets this only for HTTP/2.
    noDelay: true,
    settings: { maxConcurrentStreams: limits.streamsMax, maxHeaderListSize: limits.headerBytesMax },
    maxSessionInvalidFrames: INVALID_FRAMES_MAX,
    streamResetBurst: limits.resetsMax,
    streamResetRate: limits.resetsMax,
  })
  server.maxConnections = limits.connectionsMax
  splitConnections(server, handlers)
  splitRequests(server, handlers)
  return server
}

/** Returns the options for the server side of a TLS handshake. */
export function handshakeOptions(
  credentials: TlsMaterial,
  limits: TransportLimits,
  otherProtocols: HttpsHandlers['otherProtocols'],
): TlsOptions {
  return {
    ...serverContext(credentials),
    ALPNCallback: ({ protocols }) => [...otherProtocols(), 'h2', 'http/1.1'].find((name) => protocols.includes(name)),
    // Anyone may connect. Each request is authorised separately, based on the client certificate (`ConnectionFacts`).
    requestCert: true,
    rejectUnauthorized: false,
    handshakeTimeout: limits.handshakeTimeoutMs,
  }
}

/** Returns the server's certificate, trusted roots and TLS settings. */
export function serverContext({ certificateChainPem, keyPem, trustPem }: TlsMaterial): SecureContextOptions {
  return {
    cert: certificateChainPem,
    key: keyPem,
    ca: trustPem,
    minVersion: 'TLSv1.2',
    ciphers: CIPHERS,
    secureOptions: SERVER_SECURE_OPTIONS,
  }
}

export function http1Limits(limits: TransportLimits): ServerOptions {
  return {
    headersTimeout: limits.headersTimeoutMs,
    // See `limitReceipt`.
    requestTimeout: 0,
    keepAliveTimeout: limits.idleTimeoutMs,
    connectionsCheckingInterval: Math.min(HTTP1_CHECK_MS, limits.headersTimeoutMs),
    maxHeaderSize: limits.headerBytesMax,
  }
}

/**
 * Node.js treats every unknown ALPN protocol as HTTP/2. To prevent that, the built-in connection listener is removed and called only for HTTP
 * connections.
 */
function splitConnections(server: Http2SecureServer, { takeConnection }: HttpsHandlers): void {
  const [speakHttp] = server.listeners('secureConnection') as ((socket: TLSSocket) => void)[]
  assert(speakHttp, 'node:http2 registers a connection listener')
  server.off('secureConnection', speakHttp)
  server.on('secureConnection', (socket) => {
    if (!takeConnection(socket)) speakHttp.call(server, socket)
  })
}

/**
 * Once the 'request' event has a listener, Node.js builds compatibility objects for every HTTP/2 stream. To avoid that cost, the built-in
 * stream listener is removed and called only for streams that need those objects.
 */
function splitRequests(server: Http2SecureServer, { onHttp1Request, takeStream, onHttp2Request }: HttpsHandlers): void {
  server.on('request', (request, response) => {
    if ('stream' in request) onHttp2Request(request, response)
    else onHttp1Request(request as IncomingMessage, response as unknown as ServerResponse)
  })
  const [compatibility] = server.listeners('stream') as ((...event: unknown[]) => void)[]
  assert(compatibility, 'node:http2 registers a stream listener')
  server.removeAllListeners('stream')
  server.on(
    'stream',
    (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, flags: number, rawHeaders: string[]) => {
      if (!acceptStream(stream)) return
      if (!takeStream(stream, headers, flags)) compatibility(stream, headers, flags, rawHeaders)
    },
  )
}

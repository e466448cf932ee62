import type { IncomingMessage, ServerOptions, ServerResponse } from 'node:http'
import {
  createSecureServer,
  type Http2SecureServer,
  type Http2ServerRequest,
  type Http2ServerResponse,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2'
import type { SecureContextOptions, TLSSocket } from 'node:tls'
import { assert } from '../../base/assert.ts'
import type { TlsMaterial } from '../../base/credentials.ts'
import { CIPHERS, SERVER_SECURE_OPTIONS } from '../tls-profile.ts'
import type { TransportLimits } from '../transport-limits.ts'

/** How often Node looks for HTTP/1.1 requests past their time (its default, 30 s, would make 10 s into 40). */
const HTTP1_CHECK_MS = 1_000
/** Frames outside the protocol that one session may send before it is ended; Node's default is 1,000. */
const INVALID_FRAMES_MAX = 100

/** Handlers of what comes over the connections of a server. */
export interface HttpsHandlers {
  /** Names in ALPN of what is spoken besides HTTP, and preferred to it. */
  otherProtocols: () => Iterable<string>
  /** Gets every connection after its handshake. @returns false when it is for HTTP */
  takeConnection: (socket: TLSSocket) => boolean
  onHttp1Request: (request: IncomingMessage, response: ServerResponse) => void
  /** @returns false when the stream is for `onHttp2Request` */
  takeStream: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, flags: number) => boolean
  onHttp2Request: (request: Http2ServerRequest, response: Http2ServerResponse) => void
}

/** Creates a server of HTTP/2 and HTTP/1.1 that asks for a client certificate, and lets in who has none too. */
export function createHttpsServer(
  credentials: TlsMaterial,
  limits: TransportLimits,
  handlers: HttpsHandlers,
): Http2SecureServer {
  const server = createSecureServer({
    // Node takes the limits of its HTTP/1.1 server from the same options; its types do not say so.
    ...http1Limits(limits),
    ...serverContext(credentials),
    allowHTTP1: true,
    ALPNCallback: ({ protocols }) =>
      [...handlers.otherProtocols(), 'h2', 'http/1.1'].find((name) => protocols.includes(name)),
    // Anyone may connect; who may do what is decided per request, by the certificate shown (`ConnectionFacts`).
    requestCert: true,
    rejectUnauthorized: false,
    handshakeTimeout: limits.handshakeTimeoutMs,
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

/** What a server shows and trusts in its handshakes. */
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
    requestTimeout: limits.requestTimeoutMs,
    keepAliveTimeout: limits.idleTimeoutMs,
    connectionsCheckingInterval: Math.min(HTTP1_CHECK_MS, limits.headersTimeoutMs),
    maxHeaderSize: limits.headerBytesMax,
  }
}

/** Node takes every protocol that it does not know for HTTP/2. Its listener is taken off and called only for HTTP. */
function splitConnections(server: Http2SecureServer, { takeConnection }: HttpsHandlers): void {
  const [speakHttp] = server.listeners('secureConnection') as ((socket: TLSSocket) => void)[]
  assert(speakHttp, 'node:http2 listens to its own connections')
  server.off('secureConnection', speakHttp)
  server.on('secureConnection', (socket) => {
    if (!takeConnection(socket)) speakHttp.call(server, socket)
  })
}

/**
 * Node builds compatibility objects for every HTTP/2 stream once somebody listens to 'request'. Its listener is taken
 * off and called only for the streams that need them.
 */
function splitRequests(server: Http2SecureServer, { onHttp1Request, takeStream, onHttp2Request }: HttpsHandlers): void {
  server.on('request', (request, response) => {
    if ('stream' in request) onHttp2Request(request, response)
    else onHttp1Request(request as IncomingMessage, response as unknown as ServerResponse)
  })
  const [compatibility] = server.listeners('stream') as ((...event: unknown[]) => void)[]
  assert(compatibility, 'node:http2 listens to its own streams')
  server.removeAllListeners('stream')
  server.on(
    'stream',
    (stream: ServerHttp2Stream, headers: IncomingHttpHeaders, flags: number, rawHeaders: string[]) => {
      if (!takeStream(stream, headers, flags)) compatibility(stream, headers, flags, rawHeaders)
    },
  )
}

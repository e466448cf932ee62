import type { IncomingHttpHeaders, IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http'
import type { ServerHttp2Stream } from 'node:http2'
import { pipeline, Readable, type Writable } from 'node:stream'
import { codeOf, type ErrorCode, messageOf, TransportError } from '../base/errors.ts'
import type { Logger } from '../base/logging/log.ts'
import { isNodeAtLeast } from '../base/system/node-version.ts'
import { readBody } from './body.ts'
import type { ConnectionFacts } from './connection-facts.ts'

/** One request to a route. */
export interface RouteRequest {
  readonly method: string
  /** Path without query, undecoded. */
  readonly path: string
  readonly query: URLSearchParams
  /** Request headers, with lower-case names. Pseudo-headers such as `:path` are present only for HTTP/2 requests. */
  readonly headers: IncomingHttpHeaders
  readonly connection: ConnectionFacts
  /**
   * Reads the body on demand, so that nothing is buffered for a request that ends up being refused. Small bodies are read in advance.
   * @throws {TransportError} P2P_TRANSPORT_TOO_LARGE, or P2P_TRANSPORT_CHANNEL_CLOSED if the client disconnected
   */
  body(): Promise<Buffer>
  /** Calls `listener`, possibly synchronously, if the client cancels or disconnects before the response is sent. */
  whenGone(listener: (reason: Error) => void): void
}

export interface RouteResponse {
  status: number
  /** Response headers, with lower-case names. `content-length` is set automatically from the body. */
  headers?: Readonly<Record<string, string>>
  /** A stream is sent without a content-length and is destroyed if the client disconnects. */
  body?: string | Uint8Array | Readable
}

export type RouteHandler = (request: RouteRequest) => Promise<RouteResponse>

/** Builds a problem details response (RFC 9457). */
export function problem(status: number, title: string, detail: string, code?: ErrorCode): RouteResponse {
  return {
    status,
    headers: { 'content-type': 'application/problem+json' },
    body: JSON.stringify({ type: 'about:blank', status, title, detail, code }),
  }
}

/** Bodies up to this size are read before the handler runs, so that the connection can be reused even if the request is refused. */
const EARLY_BODY_BYTES_MAX = 8 * 1024

/** The destination of a response: an HTTP/2 stream or an HTTP/1.1 response. */
type ResponseSink = Writable & { readonly headersSent: boolean }

/** The handler for a request, with the request details and limits that it needs. */
export interface RouteContext {
  readonly handler: RouteHandler
  readonly method: string
  readonly url: string
  readonly connection: ConnectionFacts
  readonly bodyBytesMax: number
  readonly log: Logger
}

/** Serves an HTTP/2 stream directly, bypassing the compatibility layer. Never rejects. */
export async function serveHttp2Route(
  context: RouteContext,
  stream: ServerHttp2Stream,
  headers: IncomingHttpHeaders,
): Promise<void> {
  // The stream was reset while it was queued.
  if (stream.destroyed || stream.closed) return
  const response = await responseOf(context, stream, stream, headers)
  if (!response || stream.destroyed || stream.closed) return
  respondHttp2(stream, response)
  // Discard the rest of an unread body. A fully read stream closes automatically.
  if (!stream.readableEnded) stream.close()
}

/** Serves an HTTP/1.1 request. Never rejects. */
export async function serveHttp1Route(
  context: RouteContext,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const result = await responseOf(context, request, response, request.headers)
  if (!result || response.destroyed) return
  // An HTTP/1.1 connection cannot be reused if part of the request body is still unread.
  if (!request.readableEnded) response.setHeader('connection', 'close')
  respondHttp1(response, result)
}

export function respondHttp2(stream: ServerHttp2Stream, { status, headers, body }: RouteResponse): void {
  if (body === undefined) {
    stream.respond(headOf(status, headers), { endStream: true })
    return
  }
  if (body instanceof Readable) {
    stream.respond(headOf(status, headers))
    sendStream(body, stream)
    return
  }
  stream.respond(headOf(status, headers, Buffer.byteLength(body)))
  stream.end(body)
}

/** Passing headers as an array needs Node.js 24.7 or later. Older versions treat the array indexes as header names. */
const TAKES_LIST = isNodeAtLeast(process.versions.node, 24, 7)

/** Returns the response headers as a flat array where supported, which Node.js processes twice as fast as an object. */
function headOf(
  status: number,
  headers: RouteResponse['headers'] = {},
  bodyBytes?: number,
): string[] | OutgoingHttpHeaders {
  if (!TAKES_LIST)
    return { ':status': status, ...headers, ...(bodyBytes !== undefined && { 'content-length': bodyBytes }) }
  const head = [':status', String(status)]
  for (const name in headers) head.push(name, headers[name] as string)
  if (bodyBytes !== undefined) head.push('content-length', String(bodyBytes))
  return head
}

export function respondHttp1(response: ServerResponse, { status, headers, body }: RouteResponse): void {
  if (body instanceof Readable) {
    response.writeHead(status, headers)
    sendStream(body, response)
    return
  }
  response.writeHead(status, { ...headers, 'content-length': body === undefined ? 0 : Buffer.byteLength(body) })
  response.end(body)
}

/** Closes both streams when either closes. A client that disconnects partway through is not an error. */
function sendStream(body: Readable, destination: Writable): void {
  pipeline(body, destination, () => {})
}

/** @returns undefined if the client has disconnected */
async function responseOf(
  context: RouteContext,
  source: Readable,
  destination: ResponseSink,
  headers: IncomingHttpHeaders,
): Promise<RouteResponse | undefined> {
  const queryAt = context.url.indexOf('?')
  const path = queryAt === -1 ? context.url : context.url.slice(0, queryAt)
  const search = queryAt === -1 ? '' : context.url.slice(queryAt + 1)
  try {
    const request = new Request(context, path, search, headers, source, destination)
    const hasBody = context.method !== 'GET' && context.method !== 'HEAD'
    const { 'content-length': length = Infinity } = headers
    if (!hasBody || Number(length) <= EARLY_BODY_BYTES_MAX) await request.body()
    return await context.handler(request)
  } catch (error) {
    if (destination.destroyed && codeOf(error) === 'P2P_TRANSPORT_CHANNEL_CLOSED') return undefined
    if (codeOf(error) === 'P2P_TRANSPORT_TOO_LARGE') return problem(413, 'Body too large', messageOf(error))
    context.log.error('Route handler failed', { method: context.method, path, error })
    return problem(500, 'Internal error', "The request failed. See the node's log for details.")
  }
}

const NO_QUERY = new URLSearchParams()

class Request implements RouteRequest {
  readonly method: string
  readonly path: string
  readonly headers: IncomingHttpHeaders
  readonly connection: ConnectionFacts
  readonly #search: string
  readonly #source: Readable
  readonly #bodyBytesMax: number
  readonly #responseSink: ResponseSink
  #body: Promise<Buffer> | undefined
  #query: URLSearchParams | undefined

  constructor(
    context: RouteContext,
    path: string,
    search: string,
    headers: IncomingHttpHeaders,
    source: Readable,
    destination: ResponseSink,
  ) {
    this.method = context.method
    this.path = path
    this.headers = headers
    this.#source = source
    this.#bodyBytesMax = context.bodyBytesMax
    this.connection = context.connection
    this.#search = search
    this.#responseSink = destination
  }

  body(): Promise<Buffer> {
    this.#body ??= readBody(this.#source, this.#bodyBytesMax, this.headers['content-length']).then((body) => {
      if (body) return body
      throw clientGone()
    })
    return this.#body
  }

  /** Parsed on first use, because most requests to these routes have no query string. */
  get query(): URLSearchParams {
    this.#query ??= this.#search === '' ? NO_QUERY : new URLSearchParams(this.#search)
    return this.#query
  }

  whenGone(listener: (reason: Error) => void): void {
    const destination = this.#responseSink
    const onClose = (): void => {
      if (!destination.headersSent) listener(clientGone())
    }
    if (destination.destroyed || destination.closed) onClose()
    else destination.on('close', onClose)
  }
}

function clientGone(): TransportError {
  return new TransportError(
    'P2P_TRANSPORT_CHANNEL_CLOSED',
    'The client cancelled the request before a response was sent.',
  )
}

import { type IncomingMessage, Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { createRequest, sendResponse } from '@remix-run/node-fetch-server'
import { LISTEN_BACKLOG } from '../../base/net/listen-backlog.ts'
import { USER_ROLES, type UserRole } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import { parseTraceparent } from '../../base/logging/traceparent.ts'
import { Cancellation, newTraceId } from '../../rpc/index.ts'
import { boundService, webService } from '../calls/bound-service.ts'
import { type CallCause, callContext } from '../calls/call-context.ts'
import type { ServiceRuntime } from '../sdk/service-runtime.ts'
import type { WebHandlers } from '../sdk/web-call.ts'

/** Maximum size of request headers. The gateway enforces a lower limit first. */
const HEADER_BYTES_MAX = 64 * 1024

/** Static files, which are checked before a request reaches the service's code. */
export interface WebFiles {
  /** @returns false if no file matches, in which case no response was sent */
  answer(request: IncomingMessage, response: ServerResponse): boolean
  /** Responds to a request that nothing else handled. */
  answerMissing(request: IncomingMessage, response: ServerResponse): void
}

export interface WebServerNeeds {
  random: Random
  service: ServiceRuntime
  handlers: WebHandlers
  files: WebFiles | undefined
}

/** The HTTP server of one service. The server needs no port, because the node hands connections to it. */
export class WebServer {
  readonly #server: ServiceServer
  readonly #connections = new Set<Duplex>()

  private constructor(server: ServiceServer) {
    this.#server = server
  }

  /** @throws any error from the service's `serve` */
  static async create({ random, service, handlers, files }: WebServerNeeds): Promise<WebServer> {
    const server = new ServiceServer(random, files)
    if (handlers.fetch) {
      server.on('request', (request, response) => void result({ service, handlers, files }, request, response))
    }
    await handlers.serve?.(server, webService(service))
    return new WebServer(server)
  }

  /** Accepts an HTTP/1.1 connection. */
  accept(connection: Duplex): void {
    this.#connections.add(connection)
    connection.once('close', () => this.#connections.delete(connection))
    connection.on('error', () => {})
    // The connection is local. Frameworks trust forwarding headers only if they can see the peer's address.
    Object.defineProperty(connection, 'remoteAddress', { value: '127.0.0.1' })
    this.#server.emit('connection', connection)
  }

  /**
   * Also listens on a free port of 127.0.0.1.
   * @returns the address, such as `http://127.0.0.1:40123`
   */
  listen(): Promise<string> {
    const server = this.#server
    return new Promise((resolve, reject) => {
      server.once('error', reject)
      server.listen(0, '127.0.0.1', LISTEN_BACKLOG, () =>
        resolve(`http://127.0.0.1:${(server.address() as AddressInfo).port}`),
      )
    })
  }

  /** Closes all open connections. Callers must drain requests first. */
  close(): void {
    this.#server.close()
    this.#server.closeAllConnections()
    for (const connection of this.#connections) connection.destroy()
  }
}

/** Runs each request in its own trace context. The service's calls, events and log lines inherit that context. */
class ServiceServer extends Server {
  readonly #random: Random
  readonly #files: WebFiles | undefined

  constructor(random: Random, files: WebFiles | undefined) {
    // Request timeouts are disabled here. The gateway enforces them, because they are configured per host.
    super({ maxHeaderSize: HEADER_BYTES_MAX, requestTimeout: 0, headersTimeout: 0, keepAliveTimeout: 0 })
    this.#random = random
    this.#files = files
  }

  override emit(event: string, ...args: unknown[]): boolean {
    if (event !== 'request' && event !== 'upgrade') return super.emit(event as 'close', ...(args as []))
    const [request, reply] = args as [IncomingMessage, ServerResponse | Duplex]
    const visit = new RequestCause(request, this.#random)
    reply.once('close', () => visit.end())
    return callContext.run(visit, () => {
      if (event === 'upgrade') return super.emit(event as 'close', ...(args as []))
      const response = reply as ServerResponse
      if (this.#files?.answer(request, response)) return true
      if (super.emit(event as 'close', ...(args as []))) return true
      respondNotFound(this.#files, request, response)
      return true
    })
  }
}

/** Represents an HTTP request as the cause of the calls and events that the request triggers. */
class RequestCause implements CallCause {
  readonly traceId: string
  readonly spanId: string | undefined
  readonly isSampled: boolean | undefined
  readonly deadlineMs = Number.POSITIVE_INFINITY
  readonly subject = undefined
  readonly hops = 0
  readonly cancellation = new Cancellation()
  hasEnded = false

  constructor({ headers }: IncomingMessage, random: Random) {
    const parent = parseTraceparent(headers.traceparent)
    this.traceId = parent?.traceId ?? newTraceId(random)
    this.spanId = parent?.spanId
    this.isSampled = parent?.isSampled
  }

  end(): void {
    this.hasEnded = true
    this.cancellation.cancel(new Error('The request has finished'))
  }
}

type HandlerNeeds = Pick<WebServerNeeds, 'service' | 'handlers' | 'files'>

/** Passes the request to the service's `fetch` handler. Never rejects. */
async function result(
  { service, handlers, files }: HandlerNeeds,
  incoming: IncomingMessage,
  outgoing: ServerResponse,
): Promise<void> {
  const visit = callContext.getStore() as CallCause
  const { traceId } = visit
  let request: Request
  try {
    // Every connection comes from a gateway by way of the node, so the forwarding headers can be trusted.
    request = createRequest(incoming, outgoing, { trustProxy: true })
  } catch {
    outgoing.writeHead(400, { 'content-type': 'text/plain' }).end('Bad request\n')
    return
  }
  const clientAddress = addressOf(incoming)
  try {
    const response = await handlers.fetch?.(request, {
      caller: callerOf(request.headers),
      clientAddress,
      traceId,
      service: boundService(service, visit),
    })
    if (response) await sendResponse(outgoing, response)
    else respondNotFound(files, incoming, outgoing)
  } catch (error) {
    // The client has disconnected.
    if (request.signal.aborted) return
    service.logger.error('Request handler failed', {
      method: request.method,
      path: new URL(request.url).pathname,
      error,
    })
    if (outgoing.headersSent) outgoing.destroy()
    else outgoing.writeHead(500, { 'content-type': 'text/plain' }).end(`Internal server error. Trace ID: ${traceId}\n`)
  }
}

function respondNotFound(files: WebFiles | undefined, request: IncomingMessage, response: ServerResponse): void {
  if (files) files.answerMissing(request, response)
  else response.writeHead(404, { 'content-type': 'text/plain' }).end('Not found\n')
}

function addressOf({ headers, socket }: IncomingMessage): string {
  return String(headers['x-forwarded-for'] ?? socket.remoteAddress).split(',', 1)[0] as string
}

/** Reads the caller from the request headers. These headers can be trusted, because the gateway removes any that the client sends. */
function callerOf(headers: Headers): { name?: string; role?: UserRole } {
  const name = headers.get('x-p2p-user')
  const role = USER_ROLES.find((each) => each === headers.get('x-p2p-role'))
  return { ...(name !== null && { name: decodeURI(name) }), ...(role && { role }) }
}

import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { Server, Socket } from 'node:net'
import { assert } from '../../base/assert.ts'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock } from '../../base/time.ts'
import { respondHttp1, problem, type RouteResponse } from '../route.ts'

/** First byte of every TLS connection: the type of a handshake record (RFC 8446 section 5.1). */
const TLS_HANDSHAKE = 22

/** Handles an unencrypted `GET`. The response must contain no secrets, and the client must be able to verify it independently. */
export type PlainHandler = (query: URLSearchParams) => Promise<RouteResponse>

/**
 * Handles plain HTTP requests sent to the HTTPS port. Serves a few registered paths and redirects the rest to HTTPS. Each connection carries
 * one request.
 */
export class PlainHttp {
  readonly #clock: Clock
  readonly #log: Logger
  readonly #routes = new Map<string, PlainHandler>()
  readonly #server = createServer((request, response) => void this.#respond(request, response))

  constructor({ clock, log }: { clock: Clock; log: Logger }) {
    this.#clock = clock
    this.#log = log
  }

  route(path: string, handler: PlainHandler): void {
    assert(!this.#routes.has(path), `${path} is registered once`)
    this.#routes.set(path, handler)
  }

  /**
   * Inspects the first byte of each connection before passing it to the TLS server.
   * @param timeoutMs timeout for the first byte, and the maximum lifetime of a plain HTTP connection
   */
  attach(server: Server, timeoutMs: number): void {
    const [handshake] = server.listeners('connection') as ((socket: Socket) => void)[]
    assert(handshake, 'the TLS server registers a connection listener')
    server.off('connection', handshake)
    server.on('connection', (socket) => {
      const end = (): void => void socket.destroy()
      socket.setTimeout(timeoutMs, end)
      socket.once('error', end)
      socket.once('readable', () => {
        const bytes = socket.read() as Buffer | null
        socket.off('timeout', end).off('error', end).setTimeout(0)
        if (bytes === null) return end()
        socket.unshift(bytes)
        if (bytes[0] === TLS_HANDSHAKE) handshake.call(server, socket)
        else this.#take(socket, timeoutMs)
      })
    })
  }

  #take(socket: Socket, timeoutMs: number): void {
    // Node.js only enforces request timeouts on a server that is listening on a port.
    const late = this.#clock.after(timeoutMs, () => socket.destroy())
    socket.once('close', () => late.cancel())
    this.#server.emit('connection', socket)
  }

  /** Never rejects. */
  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    response.setHeader('connection', 'close')
    try {
      respondHttp1(response, await this.#responseTo(request))
    } catch (error) {
      this.#log.error('Plain HTTP request failed', { path: pathOf(request), error: messageOf(error) })
      respondHttp1(response, problem(500, 'Internal error', "The request failed. See the node's log for details."))
    }
  }

  async #responseTo(request: IncomingMessage): Promise<RouteResponse> {
    const { method, url = '', headers } = request
    const isRead = method === 'GET' || method === 'HEAD'
    const handler = this.#routes.get(pathOf(request))
    if (isRead && handler) return handler(new URLSearchParams(url.split('?', 2)[1]))
    const response = problem(400, 'HTTPS required', 'This port only accepts HTTPS. Retry with https://.')
    const isPlace = /^[\w.:[\]-]{1,255}$/.test(headers.host ?? '') && /^\/(?!\/)[\x21-\x7e]*$/.test(url)
    // A request with a token or a body gets an error instead of a redirect, so that the sender notices that the data was sent unencrypted.
    if (!isRead || !isPlace || headers.authorization !== undefined) return response
    return { ...response, status: 308, headers: { ...response.headers, location: `https://${headers.host}${url}` } }
  }
}

function pathOf({ url = '' }: IncomingMessage): string {
  return url.split('?', 1)[0] as string
}

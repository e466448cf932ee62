import { Agent, type IncomingMessage, request } from 'node:http'
import { type ClientHttp2Session, connect } from 'node:http2'

export interface Gateway {
  httpPort: number
  httpsPort: number
}

export interface Page {
  method: 'GET' | 'POST'
  host: string
  path: string
  body?: string
}

/** A request that got no response. `isUnsent` means that no gateway processed it, so a browser would retry. */
class NoResponseError extends Error {
  readonly isUnsent: boolean

  constructor(cause: unknown, isUnsent: boolean) {
    super(cause instanceof Error ? cause.message : String(cause), { cause })
    this.isUnsent = isUnsent
  }
}

/** A client for one gateway. */
interface GatewayClient {
  /** @throws {NoResponseError} */
  ask(page: Page): Promise<{ status: number; text: string }>
  close(): void
}

/**
 * Simulates a browser whose hostname resolves to several gateways. If a gateway refuses the connection or closes it before reading the
 * request, the request is retried on the next gateway.
 */
export class Browser {
  readonly #clients: readonly GatewayClient[]
  #at: number
  /** Number of requests that were retried. */
  resent = 0

  /** @param protocol http with HTTP/1.1, or https with HTTP/2 */
  constructor(gateways: readonly Gateway[], protocol: 'http' | 'https', first = 0) {
    this.#clients = gateways.map(({ httpPort, httpsPort }) =>
      protocol === 'http' ? new Http1Client(httpPort) : new Http2Client(httpsPort),
    )
    this.#at = first
  }

  /**
   * @returns the body of a 200 response
   * @throws on any other outcome
   */
  async ask(page: Page): Promise<string> {
    for (let left = 2 * this.#clients.length; ; left--) {
      const at = this.#at
      try {
        const { status, text } = await (this.#clients[at % this.#clients.length] as GatewayClient).ask(page)
        if (status !== 200) throw new Error(`status ${status}`)
        return text
      } catch (error) {
        if (!(error instanceof NoResponseError && error.isUnsent) || left === 1) throw error
        this.resent++
        if (this.#at === at) this.#at++
      }
    }
  }

  close(): void {
    for (const way of this.#clients) way.close()
  }
}

class Http1Client implements GatewayClient {
  readonly #port: number
  readonly #agent = new Agent({ keepAlive: true })

  constructor(port: number) {
    this.#port = port
  }

  ask({ method, host, path, body }: Page): Promise<{ status: number; text: string }> {
    return new Promise((resolve, reject) => {
      const options = { host: '127.0.0.1', port: this.#port, method, path, agent: this.#agent, headers: { host } }
      const asked = request(options, (answer: IncomingMessage) => {
        answer.once('error', (error) => reject(new NoResponseError(error, false)))
        readText(answer, (text) => resolve({ status: answer.statusCode as number, text }))
      })
      asked.once('error', (error: NodeJS.ErrnoException) => {
        // The gateway closed the connection while the request was in transit.
        const wasClosed = asked.reusedSocket && ['ECONNRESET', 'EPIPE'].includes(error.code ?? '')
        reject(new NoResponseError(error, wasClosed || error.code === 'ECONNREFUSED'))
      })
      asked.end(body)
    })
  }

  close(): void {
    this.#agent.destroy()
  }
}

class Http2Client implements GatewayClient {
  readonly #port: number
  #session: ClientHttp2Session | undefined

  constructor(port: number) {
    this.#port = port
  }

  ask({ method, host, path, body }: Page): Promise<{ status: number; text: string }> {
    return new Promise((resolve, reject) => {
      const session = this.#connected(host)
      const stream = session.request({ ':method': method, ':path': path, ':authority': host })
      let status: number | undefined
      stream.once('response', (headers) => (status = Number(headers[':status'])))
      stream.once('error', (error: NodeJS.ErrnoException) => {
        // RFC 9113 section 8.7 allows a retry after REFUSED_STREAM. A refused connection is also safe to retry.
        const isUnsent =
          stream.rstCode === 7 || (error.cause as NodeJS.ErrnoException | undefined)?.code === 'ECONNREFUSED'
        reject(new NoResponseError(error, status === undefined && isUnsent))
      })
      stream.once('close', () =>
        reject(new NoResponseError(`closed with code ${stream.rstCode}`, stream.rstCode === 7)),
      )
      readText(stream, (text) => {
        if (status !== undefined) resolve({ status, text })
      })
      stream.end(body)
    })
  }

  close(): void {
    this.#session?.close()
  }

  #connected(host: string): ClientHttp2Session {
    if (this.#session && !this.#session.closed && !this.#session.destroyed) return this.#session
    const session = connect(`https://127.0.0.1:${this.#port}`, { servername: host, rejectUnauthorized: false })
    // Session errors are reported through each request.
    session.on('error', () => {})
    session.once('goaway', () => {
      if (this.#session === session) this.#session = undefined
    })
    this.#session = session
    return session
  }
}

function readText(source: NodeJS.ReadableStream, done: (text: string) => void): void {
  let text = ''
  source.setEncoding('utf8').on('data', (chunk: string) => (text += chunk))
  source.once('end', () => done(text))
}

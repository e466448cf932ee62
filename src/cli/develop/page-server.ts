import { createServer, type IncomingMessage, request, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'

const HOST = '127.0.0.1'
const RELOAD_PATH = '/.p2p/reload'
const SCRIPT_PATH = '/.p2p/reload.js'
const SCRIPT_TAG = `<script src="${SCRIPT_PATH}"></script>`
/** Browser script for live reload. It also reloads the page after reconnecting, because `p2p dev` may have restarted with different code. */
const SCRIPT = `const events = new EventSource('${RELOAD_PATH}')
let wasOpen = false
events.onopen = () => { if (wasOpen) location.reload(); wasOpen = true }
events.onmessage = () => location.reload()
`

/** Where a page server sends its requests. */
export interface PageTarget {
  connect: () => Promise<Duplex>
  name: string
}

/** Development proxy for pages, with live reload. Forwards requests the way a gateway does. */
export class PageServer {
  readonly #target: PageTarget
  readonly #server: Server
  readonly #pages = new Set<ServerResponse>()

  private constructor(target: PageTarget) {
    this.#target = target
    this.#server = createServer((incoming, response) => void this.#respond(incoming, response))
    this.#server.on('upgrade', (incoming: IncomingMessage, socket: Duplex, head: Buffer) => {
      void this.#upgrade(incoming, socket, head)
    })
  }

  static async start(target: PageTarget, port: number): Promise<PageServer> {
    const pages = new PageServer(target)
    await new Promise<void>((resolve, reject) => {
      pages.#server.once('error', reject).listen(port, HOST, resolve)
    })
    return pages
  }

  get url(): string {
    return `http://localhost:${(this.#server.address() as AddressInfo).port}/`
  }

  /** Reloads every open page. */
  reload(): void {
    for (const page of this.#pages) page.write('data: reload\n\n')
  }

  stop(): void {
    this.#server.close()
    this.#server.closeAllConnections()
  }

  /** Never rejects. */
  async #respond(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    if (incoming.url === RELOAD_PATH) return this.#follow(response)
    if (incoming.url === SCRIPT_PATH) {
      response.writeHead(200, { 'content-type': 'text/javascript', 'cache-control': 'no-store' }).end(SCRIPT)
      return
    }
    const connection = await this.#target.connect().catch(() => undefined)
    if (!connection) return this.#wait(response)
    // HTML that a script fetches becomes part of a page that already has the reload script.
    const isFetched = incoming.headers['sec-fetch-dest'] === 'empty'
    const isPage = incoming.method === 'GET' && incoming.headers.accept?.includes('text/html') === true && !isFetched
    const headers = headersFor(incoming)
    // The reload script cannot be appended to a compressed page.
    if (isPage) headers['accept-encoding'] = 'identity'
    const passed = request({ createConnection: () => connection, method: incoming.method, path: incoming.url, headers })
    passed.once('error', () => this.#wait(response))
    response.once('close', () => connection.destroy())
    passed.once('response', (received) => {
      const { 'content-length': length, connection: _closed, ...others } = received.headers
      const isShown = isPage && received.statusCode !== 304 && others['content-type']?.startsWith('text/html') === true
      const isComplete = length !== undefined && !isShown
      response.writeHead(received.statusCode as number, { ...others, ...(isComplete && { 'content-length': length }) })
      received.pipe(response, { end: !isShown })
      received.once('error', () => response.destroy())
      if (isShown) received.once('end', () => response.end(SCRIPT_TAG))
    })
    incoming.pipe(passed)
  }

  async #upgrade(incoming: IncomingMessage, socket: Duplex, head: Buffer): Promise<void> {
    socket.on('error', () => {})
    const connection = await this.#target.connect().catch(() => undefined)
    if (!connection) {
      socket.destroy()
      return
    }
    connection.on('error', () => {})
    connection.once('close', () => socket.destroy())
    socket.once('close', () => connection.destroy())
    const lines = Object.entries({ ...headersFor(incoming), connection: 'Upgrade' }).flatMap(([name, value]) =>
      [value ?? []].flat().map((each) => `${name}: ${each}`),
    )
    connection.write(`GET ${incoming.url} HTTP/1.1\r\n${lines.join('\r\n')}\r\n\r\n`)
    connection.write(head)
    connection.pipe(socket).pipe(connection)
  }

  #follow(page: ServerResponse): void {
    page.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' }).flushHeaders()
    this.#pages.add(page)
    page.once('close', () => this.#pages.delete(page))
  }

  /** Serves a placeholder page that reloads once the service is running. */
  #wait(response: ServerResponse): void {
    if (response.headersSent) {
      response.destroy()
      return
    }
    const text = `${this.#target.name} is not running. See the p2p dev terminal for details.`
    response.writeHead(503, { 'content-type': 'text/html; charset=utf-8' })
    response.end(`<!doctype html><title>${text}</title><p>${text}</p>${SCRIPT_TAG}`)
  }
}

/** Returns the headers that a gateway would send. */
function headersFor({ headers }: IncomingMessage): NodeJS.Dict<string | string[]> {
  return {
    ...headers,
    connection: 'close',
    'x-forwarded-for': HOST,
    'x-forwarded-proto': 'http',
    'x-forwarded-host': headers.host,
  }
}

import { hash, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { type Duplex, pipeline } from 'node:stream'
import { createSecureContext, type SecureContext } from 'node:tls'
import { messageOf } from '../../base/errors.ts'
import { createLocalhostAuthority } from '../../pki/index.ts'
import { LOCALHOST } from '../../project-file/develop/local-hosts.ts'
import { collectBody, type SiteClient, type SiteRequest } from './site-client.ts'
import type { TestTraffic } from './test-traffic.ts'

/** Above the gateway's limit, so that the gateway is the one to refuse. */
const HEADER_BYTES_MAX = 64 * 1_024
/** Below those that systems give to outgoing connections, and above those that browsers refuse. */
const PORTS = { first: 20_000, count: 10_000 }
const SUBDOMAIN = /^[\w.-]{1,240}\.localhost$/i
const CONTEXTS_MAX = 1_000

/** Serves a rehearsal's hosts with HTTPS on this computer, and records what passes. */
export class SiteServer {
  readonly #authority = createLocalhostAuthority(`p2p try ${randomUUID()}`)
  /** By hostname. A wildcard host has any number of them. */
  readonly #contexts = new Map<string, SecureContext>()
  readonly #server: Server = createServer({
    ...this.#authority.issue(LOCALHOST),
    SNICallback: (name, done) => done(null, this.#contextOf(name)),
    requestTimeout: 0,
    maxHeaderSize: HEADER_BYTES_MAX,
  })
  readonly #sockets = new Set<Duplex>()

  /** The certificate that a client has to trust. */
  get authorityPem(): string {
    return this.#authority.cert
  }

  /** Takes a port before the deploy, because variables may contain it. A project keeps its port if it can, so that its builds stay the same. */
  async listen(project: string): Promise<number> {
    this.#server.on('connection', (socket) =>
      this.#sockets.add(socket.once('close', () => this.#sockets.delete(socket))),
    )
    const listen = (port: number): Promise<unknown> => once(this.#server.listen(port, '127.0.0.1'), 'listening')
    const usualPort = PORTS.first + (hash('sha256', project, 'buffer').readUInt32BE() % PORTS.count)
    await listen(usualPort).catch(() => listen(0))
    return (this.#server.address() as AddressInfo).port
  }

  serve(client: SiteClient, traffic: TestTraffic): void {
    this.#server.on('request', (incoming, response) => {
      passRequest(client, traffic, incoming, response).catch((error: unknown) => refuse(response, error))
    })
    this.#server.on('upgrade', (incoming, socket, head) => {
      socket.on('error', () => {})
      passWebSocket(client, traffic, incoming, socket, head).catch(() => socket.destroy())
    })
  }

  close(): void {
    this.#server.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  /** @returns undefined for the certificate of `localhost` */
  #contextOf(name: string): SecureContext | undefined {
    if (!SUBDOMAIN.test(name)) return undefined
    if (this.#contexts.size >= CONTEXTS_MAX) this.#contexts.clear()

    const context = this.#contexts.get(name) ?? createSecureContext(this.#authority.issue(name))
    this.#contexts.set(name, context)
    return context
  }
}

function requestOf({ method = 'GET', url = '/', headers }: IncomingMessage): SiteRequest {
  return { method, url, headers }
}

async function passRequest(
  client: SiteClient,
  traffic: TestTraffic,
  incoming: IncomingMessage,
  response: ServerResponse,
): Promise<void> {
  const request = requestOf(incoming)
  const outgoing = await client.open(request)
  const sentBody = collectBody(incoming)
  incoming.pipe(outgoing.on('error', () => {}))
  response.once('close', () => outgoing.destroy())

  const [received] = (await once(outgoing, 'response')) as [IncomingMessage]
  const { statusCode: status = 502, headers } = received
  const { connection: _connection, ...passed } = headers
  const receivedBody = collectBody(received)
  // The test may exit as soon as it has the headers.
  const recordBody = traffic.record(request, sentBody(), { status, type: headers['content-type'] })
  response.writeHead(status, passed).flushHeaders()
  pipeline(received, response, () => recordBody(receivedBody()))
}

function refuse(response: ServerResponse, error: unknown): void {
  if (response.headersSent) response.destroy()
  else response.writeHead(502).end(`p2p try cannot reach the rehearsal: ${messageOf(error)}\n`)
}

async function passWebSocket(
  client: SiteClient,
  traffic: TestTraffic,
  incoming: IncomingMessage,
  socket: Duplex,
  head: Buffer,
): Promise<void> {
  const request = requestOf(incoming)
  const outgoing = await client.open(request)
  const join = (received: IncomingMessage, far: Duplex, farHead: Buffer): void => {
    traffic.record(request, Buffer.alloc(0), { status: received.statusCode ?? 0 })
    socket.write(Buffer.concat([Buffer.from(headOf(received), 'latin1'), farHead]))
    far.write(head)
    pipeline(socket, far, socket, () => {})
  }

  outgoing.once('upgrade', join)
  outgoing.once('response', ({ statusCode: status = 502 }) => {
    traffic.record(request, Buffer.alloc(0), { status })
    socket.end(`HTTP/1.1 ${status} Refused\r\ncontent-length: 0\r\nconnection: close\r\n\r\n`)
    outgoing.destroy()
  })
  outgoing.on('error', () => socket.destroy()).end()
}

function headOf({ statusCode, statusMessage, headersDistinct }: IncomingMessage): string {
  const lines = Object.entries(headersDistinct).flatMap(([name, values = []]) =>
    values.map((value) => `${name}: ${value}`),
  )
  return `HTTP/1.1 ${statusCode} ${statusMessage}\r\n${lines.join('\r\n')}\r\n\r\n`
}

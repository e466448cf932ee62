import { createServer, type Server, type Socket } from 'node:net'
import { connectLocally } from '../../../platform/os/index.ts'
import { listenOnFirstFree } from '../../processes/listen-on-first-free.ts'
import { reset } from '../../processes/splice-tcp.ts'
import type { ParamsOf, ShimEvent } from '../protocol.ts'
import { RelayedSocket } from './relayed-socket.ts'

/** A connection waits this long for a node to join or refuse it. */
const WAIT_MS_MAX = 90_000
const CONNECTIONS_MAX = 4_096

interface Waiting {
  key: string
  client: RelayedSocket
  limit: NodeJS.Timeout
}

/** Listeners whose connections the shim carries. The node decides where each one leads, so new connections wait while there is no node. */
export class HeldListeners {
  readonly #send: (event: ShimEvent) => boolean
  readonly #servers = new Map<string, { server: Server; port: Promise<number> }>()
  /** The listeners that the current node has asked for. */
  readonly #claimed = new Set<string>()
  readonly #waiting = new Map<number, Waiting>()
  #count = 0

  constructor(send: (event: ShimEvent) => boolean) {
    this.#send = send
  }

  listen({ key, host, ports }: ParamsOf<'listen'>): Promise<number> {
    this.#claimed.add(key)
    for (const [connection, waiting] of this.#waiting) if (waiting.key === key) this.#announce(connection, waiting)
    const known = this.#servers.get(key)
    if (known) return known.port
    const server = createServer({ noDelay: true, pauseOnConnect: true }, (socket) => this.#accept(key, socket))
    server.maxConnections = CONNECTIONS_MAX
    server.on('error', () => {})
    const port = listenOnFirstFree(server, host, ports)
    this.#servers.set(key, { server, port })
    port.catch(() => this.#servers.delete(key))
    return port
  }

  unlisten(key: string): void {
    const { server, port } = this.#servers.get(key) ?? {}
    this.#servers.delete(key)
    this.#claimed.delete(key)
    const close = (): void => void server?.close()
    port?.then(close, close)
  }

  async join({ connection, port, prefix }: ParamsOf<'join'>): Promise<void> {
    if (!this.#waiting.has(connection)) throw new Error('the connection was closed')
    const target = new RelayedSocket(await connectLocally(port))
    const client = this.#take(connection)
    if (!client) {
      target.socket.destroy()
      throw new Error('the connection was closed')
    }
    if (prefix !== undefined) target.socket.write(prefix)
    client.join(target)
  }

  refuse(connection: number): void {
    const waiting = this.#waiting.get(connection)
    if (waiting) reset(waiting.client.socket)
  }

  /** Call this when a node has disconnected. */
  dropClaims(): void {
    this.#claimed.clear()
  }

  closeUnclaimed(): void {
    for (const key of this.#servers.keys()) if (!this.#claimed.has(key)) this.unlisten(key)
  }

  #accept(key: string, accepted: Socket): void {
    const connection = ++this.#count
    const client = new RelayedSocket(accepted)
    const { socket } = client
    const waiting = { key, client, limit: setTimeout(reset, WAIT_MS_MAX, socket) }
    this.#waiting.set(connection, waiting)
    socket.once('close', () => this.#take(connection) && this.#send({ type: 'closed', connection }))
    if (this.#claimed.has(key)) this.#announce(connection, waiting)
  }

  #announce(connection: number, { key, client }: Waiting): void {
    this.#send({ type: 'connection', key, connection, from: client.socket.remoteAddress })
  }

  #take(connection: number): RelayedSocket | undefined {
    const waiting = this.#waiting.get(connection)
    this.#waiting.delete(connection)
    clearTimeout(waiting?.limit)
    return waiting?.client
  }
}

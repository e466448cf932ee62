import { createServer, type Server, type Socket } from 'node:net'
import { connectLocally } from '../../../platform/os/index.ts'
import { createTlsAcceptor, type TlsAcceptor } from '../../processes/accept-tls.ts'
import { limitConnections } from '../../processes/limit-connections.ts'
import { listenOnFirstFree } from '../../processes/listen-on-first-free.ts'
import { reset, spliceTcp } from '../../processes/splice-tcp.ts'
import type { ParamsOf, ShimEvent } from '../protocol.ts'
import { RelayedSocket } from './relayed-socket.ts'

/** A connection waits this long for a node to claim its listener. A node that has done so decides when to refuse it. */
const WAIT_MS_MAX = 90_000

interface Waiting {
  key: string
  from: string | undefined
  client: RelayedSocket
  /** Set if the client uses TLS, and then takes its place. */
  secured?: Socket | undefined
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

  listen({ key, host, ports, tls, refusal }: ParamsOf<'listen'>): Promise<number> {
    this.#claimed.add(key)
    for (const [connection, waiting] of this.#waiting) if (waiting.key === key) this.#announce(connection, waiting)
    const known = this.#servers.get(key)
    if (known) return known.port
    const acceptTls = tls && createTlsAcceptor(tls)
    const server = createServer({ noDelay: true, pauseOnConnect: true })
    limitConnections(server, {
      refusal,
      onConnection: (socket) => this.#accept(key, socket, acceptTls),
      onFull: () => this.#send({ type: 'full', key }),
    })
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
    const target = await connectLocally(port)
    const waiting = this.#take(connection)
    if (!waiting) {
      target.destroy()
      throw new Error('the connection was closed')
    }

    if (waiting.secured) {
      target.allowHalfOpen = true
      if (prefix !== undefined) target.write(prefix)
      return spliceTcp(waiting.secured, target)
    }

    const relayed = new RelayedSocket(target)
    if (prefix !== undefined) relayed.socket.write(prefix)
    waiting.client.join(relayed)
  }

  refuse(connection: number): void {
    const waiting = this.#waiting.get(connection)
    if (waiting) reset(waiting.secured ?? waiting.client.socket)
  }

  /** Call this when a node has disconnected. */
  dropClaims(): void {
    this.#claimed.clear()
  }

  closeUnclaimed(): void {
    for (const key of this.#servers.keys()) if (!this.#claimed.has(key)) this.unlisten(key)
  }

  #accept(key: string, accepted: Socket, acceptTls: TlsAcceptor | undefined): void {
    const client = new RelayedSocket(accepted)
    const { socket } = client
    const from = socket.remoteAddress
    if (!acceptTls) return this.#hold({ key, from, client })

    // A check whether the port is open sends nothing.
    const close = (): void => void socket.destroy()
    socket.once('end', close)
    client.onFirst = (first) => {
      socket.off('end', close)
      const secured = acceptTls(socket, first)
      this.#hold({ key, from, client, secured })
      return secured !== undefined
    }
  }

  #hold(accepted: Omit<Waiting, 'limit'>): void {
    const connection = ++this.#count
    const socket = accepted.secured ?? accepted.client.socket
    const checkLimit = (): void => void (this.#claimed.has(accepted.key) ? waiting.limit.refresh() : reset(socket))
    const waiting: Waiting = { ...accepted, limit: setTimeout(checkLimit, WAIT_MS_MAX) }
    this.#waiting.set(connection, waiting)
    socket.once('close', () => this.#take(connection) && this.#send({ type: 'closed', connection }))
    if (this.#claimed.has(waiting.key)) this.#announce(connection, waiting)
  }

  #announce(connection: number, { key, from }: Waiting): void {
    this.#send({ type: 'connection', key, connection, from })
  }

  #take(connection: number): Waiting | undefined {
    const waiting = this.#waiting.get(connection)
    this.#waiting.delete(connection)
    clearTimeout(waiting?.limit)
    return waiting
  }
}

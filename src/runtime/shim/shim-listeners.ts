import { randomBytes } from 'node:crypto'
import { createServer, type Socket } from 'node:net'
import { Semaphore } from '../../base/async/semaphore.ts'
import { listenOnFirstFree } from '../processes/listen-on-first-free.ts'
import { type ParamsOf, SHIM_VERSION_WITH_TLS, type ShimEvent } from './protocol.ts'
import type { ShimClient } from './shim-client.ts'

const TICKET_BYTES = 16
const TICKET_MS_MAX = 30_000
/** All listeners pass their connections through one port, whose backlog may be this short. The others wait in the shim. */
const HANDOVERS_MAX = 128

/** A connection that waits in the shim. */
export interface WaitingConnection {
  readonly from: string | undefined
  readonly isClosed: boolean
  refuse(): void
  /** Makes the shim carry the connection to a local port, so that it outlives the node process. @throws {Error} if that port is closed */
  join(port: number): Promise<void>
  /** Makes the shim carry the connection to this process. */
  take(): Promise<Socket>
}

interface ListenerHandlers {
  onConnection: (connection: WaitingConnection) => void
  onFull: () => void
}

/** Listens through the shim, which keeps the ports open while the node process restarts. */
export class ShimListeners {
  readonly #shim: ShimClient
  readonly #handlers = new Map<string, ListenerHandlers>()
  readonly #waiting = new Map<number, { isClosed: boolean }>()
  /** Receive the connections that the shim has been told to carry here, by the ticket that each begins with. */
  readonly #takers = new Map<string, (socket: Socket) => void>()
  readonly #handovers = new Semaphore(HANDOVERS_MAX)
  #ownPort: Promise<number> | undefined

  constructor(shim: ShimClient) {
    this.#shim = shim
    shim.onEvent((event) => this.#receive(event))
  }

  get acceptsTls(): boolean {
    return this.#shim.version >= SHIM_VERSION_WITH_TLS
  }

  /** @returns the port of an earlier listener with this key, or else the first free one */
  listen(key: string, address: Omit<ParamsOf<'listen'>, 'key'>, handlers: ListenerHandlers): Promise<number> {
    this.#handlers.set(key, handlers)
    return this.#shim.request('listen', { key, ...address })
  }

  close(key: string): void {
    this.#handlers.delete(key)
    this.#shim.send('unlisten', { key })
  }

  /** Leaves the listeners and their waiting connections to the next node process. */
  leave(): void {
    this.#handlers.clear()
    for (const waiting of this.#waiting.values()) waiting.isClosed = true
  }

  #receive(event: ShimEvent): void {
    if (event.type === 'closed') this.#end(event.connection)
    if (event.type === 'full') this.#handlers.get(event.key)?.onFull()
    if (event.type !== 'connection' || this.#waiting.has(event.connection)) return
    const { key, connection, from } = event
    const handler = this.#handlers.get(key)?.onConnection
    if (!handler) return
    const join = async (port: number, prefix?: string): Promise<void> => {
      await this.#shim.request('join', { connection, port, prefix })
      this.#end(connection)
    }
    const refuse = (): void => this.#shim.send('refuse', { connection })
    const take = (): Promise<Socket> => this.#handovers.run(() => this.#take(join))
    const waiting = { from, isClosed: false, refuse, join, take }
    this.#waiting.set(connection, waiting)
    handler(waiting)
  }

  #end(connection: number): void {
    const waiting = this.#waiting.get(connection)
    if (waiting) waiting.isClosed = true
    this.#waiting.delete(connection)
  }

  async #take(join: (port: number, prefix: string) => Promise<void>): Promise<Socket> {
    this.#ownPort ??= this.#listenForShim()
    const ticket = randomBytes(TICKET_BYTES / 2).toString('hex')
    const { promise, resolve, reject } = Promise.withResolvers<Socket>()
    const limit = setTimeout(reject, TICKET_MS_MAX, new Error('the shim did not pass the connection on')).unref()
    this.#takers.set(ticket, resolve)
    this.#ownPort.then((port) => join(port, ticket)).catch(reject)
    return promise.finally(() => {
      clearTimeout(limit)
      this.#takers.delete(ticket)
    })
  }

  /** Uses TCP, because a Unix socket cannot pass on a reset. */
  #listenForShim(): Promise<number> {
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
      const limit = setTimeout(() => socket.destroy(), TICKET_MS_MAX).unref()
      const onReadable = (): void => {
        const ticket = socket.read(TICKET_BYTES) as Buffer | null
        if (!ticket) return
        clearTimeout(limit)
        socket.off('readable', onReadable)
        const taker = this.#takers.get(ticket.toString('latin1'))
        // The stream notices only in the next tick that it may flow again.
        if (taker) process.nextTick(taker, socket)
        else socket.destroy()
      }
      socket.on('error', () => {}).on('readable', onReadable)
    })
    server.on('error', () => {}).unref()
    return listenOnFirstFree(server, '127.0.0.1', []).catch((error: unknown) => {
      this.#ownPort = undefined
      throw error
    })
  }
}

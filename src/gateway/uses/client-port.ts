import { createServer, type Socket } from 'node:net'
import {
  createTlsAcceptor,
  limitConnections,
  listenOnFirstFree,
  reset,
  type ShimListeners,
  type TlsAcceptor,
  type TlsIdentity,
  USE_CONNECTIONS_MAX,
  type WaitingConnection,
} from '../../runtime/index.ts'

/** A connection from an app. It has `join` only if it waits in the shim. */
export type UseClient = Omit<WaitingConnection, 'join'> & { join?: (port: number) => Promise<void> }

export interface ClientPortNeeds {
  /** If set, the shim listens, and carries the connections to instances on this node. */
  shim?: ShimListeners | undefined
  /** The response to connections beyond the limit. */
  refusal?: string | undefined
  onClient: (client: UseClient) => void
  onProblem: (reason: string) => void
}

/** A local port to which apps connect, in the shim or else in this process. */
export class ClientPort {
  readonly #needs: ClientPortNeeds
  /** Names the listener in the shim. */
  readonly #key: string
  readonly #server = createServer({ allowHalfOpen: true, noDelay: true })
  readonly #sockets = new Set<Socket>()

  constructor(needs: ClientPortNeeds, key: string) {
    this.#needs = needs
    this.#key = key
  }

  /** Listens on the first of the ports that is free, or else on any port. Call it once. @throws a system error */
  async listen(host: string, ports: readonly number[], tls?: TlsIdentity): Promise<number> {
    const { shim, refusal, onClient, onProblem } = this.#needs
    const onFull = (): void => onProblem(`more than ${USE_CONNECTIONS_MAX} connections are open`)
    if (shim) {
      const onConnection = (client: WaitingConnection): void =>
        onClient({
          ...client,
          take: async () => this.#track(await client.take()),
          get isClosed() {
            return client.isClosed
          },
        })
      return shim.listen(this.#key, { host, ports, tls, refusal }, { onConnection, onFull })
    }

    const acceptTls = tls && createTlsAcceptor(tls)
    const onConnection = (socket: Socket): void => this.#accept(this.#track(socket), acceptTls)
    limitConnections(this.#server, { refusal, onConnection, onFull })
    const port = await listenOnFirstFree(this.#server, host, ports)
    this.#server.on('error', (error) => onProblem(error.message))
    return port
  }

  /**
   * Stops listening. Open connections may still deliver what an exited program has written.
   * @param isAbrupt whether the node is stopping. That resets the connections through it, and leaves the shim's listener open.
   */
  close(isAbrupt = false): void {
    this.#server.close()
    if (isAbrupt) for (const socket of this.#sockets) reset(socket)
    else this.#needs.shim?.close(this.#key)
  }

  #accept(socket: Socket, acceptTls: TlsAcceptor | undefined): void {
    const from = socket.remoteAddress
    const announce = (client: Socket): void =>
      this.#needs.onClient({
        from,
        get isClosed() {
          return client.destroyed
        },
        refuse: () => reset(client),
        take: async () => client,
      })
    if (!acceptTls) return announce(socket)

    socket.once('readable', () => {
      const first = socket.read() as Buffer | null
      if (!first) return void socket.destroy()

      const secured = acceptTls(socket, first)
      if (!secured) socket.unshift(first)
      // The stream notices only in the next tick that it may flow again.
      process.nextTick(announce, secured ?? socket)
    })
  }

  #track(socket: Socket): Socket {
    this.#sockets.add(socket)
    return socket.on('error', () => {}).once('close', () => this.#sockets.delete(socket))
  }
}

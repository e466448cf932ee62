import { hash } from 'node:crypto'
import type { Http2Stream } from 'node:http2'
import { createServer, type Server, Socket } from 'node:net'
import { USE_PORTS } from '../../base/services/container-ports.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { PAUSE_WAIT_MS_MAX } from '../../base/services/planned-stop.ts'
import { type Clock, delay, type Timer } from '../../base/time.ts'
import { closeGracefully } from '../../platform/os/index.ts'
import {
  type ListenerOptions,
  listenOnFirstFree,
  type ShimListeners,
  type WaitingConnection,
  reset,
  spliceTcp,
} from '../../runtime/index.ts'
import { plainAddress } from '../../transport/index.ts'

const BIND_ATTEMPTS_MAX = 64
/** A connection waits this long for an instance, which covers a restart, and is then reset unless the target is paused. */
export const WAIT_MS_MAX = 30_000
const RETRY_MS = 250
/** Writes pause for as long as a standby waits for a new primary. */
const UPSTREAM_RETRY_MS = 50
/** A target counts as unreachable once connections have failed for this long. It is then checked at the same interval. */
const UNREACHABLE_MS = 5_000
const CONNECTIONS_MAX = 4_096

type UseClient = Omit<WaitingConnection, 'join'> & { join?: (port: number) => Promise<void> }

/** Where a client is carried: through a connection, or to a server in this process. */
type Destination = Socket | Http2Stream | ((client: Socket) => void)

export interface UseListenerNeeds {
  clock: Clock
  log: Logger
  /** If set, the shim listens, and carries the connections to instances on this node. */
  shim?: ShimListeners | undefined
  /**
   * @param join connects the client to a local port; the result is then `joined`
   * @throws {Error} with the reason
   */
  connect(method: 'POST' | 'HEAD', join?: UseClient['join']): Promise<Destination | 'joined'>
  isPaused(): boolean
  /** Set for a database's route to its primary, which is often closed on purpose. */
  isUpstream?: true
  /** Called when {@link UseListener.problem} has changed. */
  onChange(): void
}

/** The local address at which one service reaches one target. */
export class UseListener {
  readonly service: string
  readonly target: string
  /** One entry for each run that holds this listener. */
  readonly holders = new Set<ListenerOptions & { name: string }>()
  readonly #needs: UseListenerNeeds
  readonly #server: Server
  readonly #sockets = new Set<Socket>()
  #port: Promise<number> | undefined
  /** Names the listener in the shim. */
  #key: string | undefined
  #problem: string | undefined
  /** Set from the first failure until the next success. */
  #check: Timer | undefined
  #isClosed = false

  constructor(needs: UseListenerNeeds, service: string, target: string) {
    this.#needs = needs
    this.service = service
    this.target = target
    this.#server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => void this.#onConnection(socket))
    this.#server.maxConnections = CONNECTIONS_MAX
    this.#server.on('drop', () => this.#setProblem(`more than ${CONNECTIONS_MAX} connections are open`))
  }

  /** Why the target is unreachable. */
  get problem(): string | undefined {
    return this.#problem
  }

  /**
   * Starts listening, once. The port is derived from the names, so it is the same after a restart and on other nodes unless it is taken.
   * @throws {RpcError} P2P_SERVICE_START_FAILED
   */
  listen(host: string): Promise<number> {
    this.#port ??= this.#bind(host)
    return this.#port
  }

  /**
   * Stops listening. Open connections may still deliver what an exited program has written.
   * @param isAbrupt whether the node is stopping. That resets the connections through it, and leaves the shim's listener open.
   */
  close(isAbrupt = false): void {
    this.#isClosed = true
    this.#check?.cancel()
    this.#server.close()
    if (!isAbrupt && this.#key !== undefined) this.#needs.shim?.close(this.#key)
    if (isAbrupt) for (const socket of this.#sockets) reset(socket)
  }

  async #bind(host: string): Promise<number> {
    const offset = hash('sha256', `${this.service} ${this.target}`, 'buffer').readUInt32BE()
    const ports = Array.from(
      { length: BIND_ATTEMPTS_MAX - 1 },
      (_, i) => USE_PORTS.first + ((offset + i + 1) % (USE_PORTS.last - USE_PORTS.first + 1)),
    )
    const { shim } = this.#needs
    try {
      this.#key = `${this.service} ${this.target} ${host}`
      if (shim) return await shim.listen(this.#key, { host, ports }, (client) => void this.#forward(client))
      const port = await listenOnFirstFree(this.#server, host, ports)
      this.#server.on('error', (error) => this.#setProblem(messageOf(error)))
      return port
    } catch (error) {
      throw new RpcError('P2P_SERVICE_START_FAILED', `uses: cannot listen on ${host}: ${messageOf(error)}`)
    }
  }

  /** Never rejects. */
  async #onConnection(socket: Socket): Promise<void> {
    socket.on('error', () => {})
    this.#sockets.add(socket)
    socket.once('close', () => this.#sockets.delete(socket))
    await this.#forward({
      from: socket.remoteAddress,
      get isClosed() {
        return socket.destroyed
      },
      refuse: () => reset(socket),
      take: async () => socket,
    })
  }

  /** Never rejects. */
  async #forward(client: UseClient): Promise<void> {
    const { clock } = this.#needs
    if (!(await this.#accepts(plainAddress(client.from)))) return client.refuse()
    let limit = clock.after(WAIT_MS_MAX, () => {
      if (this.#needs.isPaused()) limit = clock.after(PAUSE_WAIT_MS_MAX - WAIT_MS_MAX, () => client.refuse())
      else client.refuse()
    })
    while (!client.isClosed) {
      const connection = await this.#needs.connect('POST', client.join).catch(() => this.#checkLater())
      if (connection) {
        this.#setProblem(undefined)
        if (connection !== 'joined') await this.#carry(client, connection)
        break
      }
      await delay(clock, this.#needs.isUpstream ? UPSTREAM_RETRY_MS : RETRY_MS)
    }
    limit.cancel()
  }

  async #carry(client: UseClient, destination: Destination): Promise<void> {
    const isServer = typeof destination === 'function'

    // The connection may fail while the shim is passing the client on.
    if (!isServer) destination.on('error', () => {})
    const socket = await client.take().catch(() => client.refuse())
    if (!socket) return isServer ? undefined : reset(destination)

    if (this.#needs.shim) {
      this.#sockets.add(socket)
      socket.once('close', () => this.#sockets.delete(socket))
    }
    if (isServer) destination(socket)
    else spliceTcp(socket, destination)
  }

  /** Checks the oldest run first, so that a run which is still starting does not delay the others. */
  async #accepts(from: string): Promise<boolean> {
    for (const { accepts } of this.holders) if (await (accepts?.(from) ?? true)) return true
    return false
  }

  #checkLater(): undefined {
    if (this.#isClosed || this.#needs.isUpstream) return
    this.#check ??= this.#needs.clock.every(UNREACHABLE_MS, () => {
      this.#needs.connect('HEAD').then(
        (connection) => {
          if (connection instanceof Socket) closeGracefully(connection)
          else if (typeof connection === 'object') connection.destroy()
          this.#setProblem(undefined)
        },
        (error: unknown) => this.#check && this.#setProblem(messageOf(error)),
      )
    })
  }

  #setProblem(reason: string | undefined): void {
    if (reason !== undefined) this.#checkLater()
    else {
      this.#check?.cancel()
      this.#check = undefined
    }
    if (reason === this.#problem || this.#isClosed) return
    this.#problem = reason
    const { service, target } = this
    if (reason === undefined) this.#needs.log.info('Used service is reachable again', { service, target })
    else this.#needs.log.warning('Cannot reach used service', { service, target, reason })
    this.#needs.onChange()
  }
}

import { hash } from 'node:crypto'
import { once } from 'node:events'
import type { Http2Stream } from 'node:http2'
import { createServer, type Server, Socket } from 'node:net'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { PAUSE_WAIT_MS_MAX } from '../../base/planned-stop.ts'
import { systemCode } from '../../base/system-errors.ts'
import { type Clock, delay, type Timer } from '../../base/time.ts'
import { closeGracefully, type ListenerOptions } from '../../service/index.ts'
import { plainAddress } from '../../transport/index.ts'
import { reset, spliceTcp } from './splice-tcp.ts'

/** Above the ports that Linux assigns to outgoing connections, and above the usual ports of servers. */
const PORTS = { first: 61_000, count: 4_000 }
const BIND_ATTEMPTS_MAX = 64
/** A connection waits this long for an instance, which covers a restart, and is then reset unless the target is paused. */
export const WAIT_MS_MAX = 30_000
const RETRY_MS = 250
/** A target counts as unreachable once connections have failed for this long. It is then checked at the same interval. */
const UNREACHABLE_MS = 5_000
const CONNECTIONS_MAX = 4_096

export interface UseListenerNeeds {
  clock: Clock
  log: Logger
  /** @throws {Error} with the reason */
  connect(method: 'POST' | 'HEAD'): Promise<Socket | Http2Stream>
  isPaused(): boolean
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

  /** Stops listening. Open connections may still deliver what an exited program has written, unless `isAbrupt` is set. */
  close(isAbrupt = false): void {
    this.#isClosed = true
    this.#check?.cancel()
    this.#server.close()
    if (isAbrupt) for (const socket of this.#sockets) reset(socket)
  }

  async #bind(host: string): Promise<number> {
    const offset = hash('sha256', `${this.service} ${this.target}`, 'buffer').readUInt32BE()
    for (let attempt = 1; ; attempt++) {
      const port = attempt < BIND_ATTEMPTS_MAX ? PORTS.first + ((offset + attempt) % PORTS.count) : 0
      try {
        await once(this.#server.listen(port, host), 'listening')
        this.#server.on('error', (error) => this.#setProblem(messageOf(error)))
        return (this.#server.address() as { port: number }).port
      } catch (error) {
        if (port !== 0 && (systemCode(error) === 'EADDRINUSE' || systemCode(error) === 'EACCES')) continue
        throw new RpcError('P2P_SERVICE_START_FAILED', `uses: cannot listen on ${host}: ${messageOf(error)}`)
      }
    }
  }

  /** Never rejects. */
  async #onConnection(socket: Socket): Promise<void> {
    const { clock } = this.#needs
    socket.on('error', () => {})
    const from = plainAddress(socket.remoteAddress)
    if (!(await this.#accepts(from))) return reset(socket)
    if (socket.destroyed) return
    this.#sockets.add(socket)
    socket.once('close', () => this.#sockets.delete(socket))
    let limit = clock.after(WAIT_MS_MAX, () => {
      if (this.#needs.isPaused()) limit = clock.after(PAUSE_WAIT_MS_MAX - WAIT_MS_MAX, () => reset(socket))
      else reset(socket)
    })
    while (!socket.destroyed) {
      const connection = await this.#needs.connect('POST').catch(() => this.#checkLater())
      if (connection) {
        this.#setProblem(undefined)
        spliceTcp(socket, connection)
        break
      }
      await delay(clock, RETRY_MS)
    }
    limit.cancel()
  }

  /** Checks the oldest run first, so that a run which is still starting does not delay the others. */
  async #accepts(from: string): Promise<boolean> {
    for (const { accepts } of this.holders) if (await (accepts?.(from) ?? true)) return true
    return false
  }

  #checkLater(): undefined {
    if (this.#isClosed) return
    this.#check ??= this.#needs.clock.every(UNREACHABLE_MS, () => {
      this.#needs.connect('HEAD').then(
        (connection) => {
          if (connection instanceof Socket) closeGracefully(connection)
          else connection.destroy()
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

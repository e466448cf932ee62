import { hash, randomInt } from 'node:crypto'
import type { Http2Stream } from 'node:http2'
import { Socket } from 'node:net'
import { USE_PORTS } from '../../base/services/container-ports.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import { NODE_LISTENERS } from '../../base/net/port-table.ts'
import { PAUSE_WAIT_MS_MAX } from '../../base/services/planned-stop.ts'
import { type Clock, delay, type Timer } from '../../base/time.ts'
import { closeGracefully } from '../../platform/os/index.ts'
import { type ListenerOptions, reset, type ShimListeners, spliceTcp, type TlsIdentity } from '../../runtime/index.ts'
import { plainAddress } from '../../transport/index.ts'
import { ClientPort, type UseClient } from './client-port.ts'

const BIND_ATTEMPTS_MAX = 64
/** A connection waits this long for an instance, which covers a restart, and is then reset unless the target is paused. */
export const WAIT_MS_MAX = 30_000
const RETRY_MS = 250
/** Writes pause for as long as a standby waits for a new primary. */
const UPSTREAM_RETRY_MS = 50
/** A target counts as unreachable once connections have failed for this long. It is then checked at the same interval. */
const UNREACHABLE_MS = 5_000

/** Where a client is carried: through a connection, or to a server in this process. */
type Destination = Socket | Http2Stream | ((client: Socket) => void)

export interface UseListenerNeeds {
  clock: Clock
  log: Logger
  /** If set, the shim listens, and carries the connections to instances on this node. */
  shim?: ShimListeners | undefined
  /** The response to connections beyond the limit, if their protocol is known. */
  refusal?: string | undefined
  /**
   * @param join connects the client to a local port; the result is then `joined`
   * @throws {Error} with the reason
   */
  connect(method: 'POST' | 'HEAD', join?: UseClient['join']): Promise<Destination | 'joined'>
  isPaused(): boolean
  /** Whether the target is paused for an update, which its own deadlines limit. */
  isUpdating?(): boolean
  /** Set for a database's route to its primary, which is often closed on purpose. */
  isUpstream?: true
  /** Called when {@link UseListener.problem} has changed. */
  onChange(): void
}

/** Names a listener, also in the shim, which keeps it for later releases. */
export function listenerKey(service: string, target: string, host: string, acceptsTls: boolean): string {
  return `${service} ${target} ${host}${acceptsTls ? ' tls' : ''}`
}

/** The local address at which one service reaches one target. */
export class UseListener {
  readonly service: string
  readonly target: string
  /** One entry for each run that holds this listener. */
  readonly holders = new Set<ListenerOptions & { name: string }>()
  readonly #needs: UseListenerNeeds
  #clients: ClientPort | undefined
  #ownClients: ClientPort | undefined
  #ownAddress: Promise<string | undefined> | undefined
  #port: Promise<number> | undefined
  #problem: string | undefined
  /** Set from the first failure until the next success. */
  #check: Timer | undefined
  #isClosed = false

  constructor(needs: UseListenerNeeds, service: string, target: string) {
    this.#needs = needs
    this.service = service
    this.target = target
  }

  /** Why the target is unreachable. */
  get problem(): string | undefined {
    return this.#problem
  }

  /**
   * Starts listening, once. The port is derived from the names, so it is the same after a restart and on other nodes unless it is taken.
   * @throws {RpcError} P2P_SERVICE_START_FAILED
   */
  listen(host: string, tls?: TlsIdentity): Promise<number> {
    this.#port ??= this.#bind(host, tls)
    return this.#port
  }

  /**
   * Also listens in this process, once, for connections that are redirected past the shim. Never rejects.
   * @returns one of {@link NODE_LISTENERS}, or undefined if it cannot be bound
   */
  listenInNode(tls?: TlsIdentity): Promise<string | undefined> {
    this.#ownAddress ??= this.#bindInNode(tls)
    return this.#ownAddress
  }

  /** @see ClientPort.close */
  close(isAbrupt = false): void {
    this.#isClosed = true
    this.#check?.cancel()
    this.#clients?.close(isAbrupt)
    this.#ownClients?.close(isAbrupt)
  }

  /** Checks the oldest run first, so that a run which is still starting does not delay the others. */
  async accepts({ from }: UseClient): Promise<boolean> {
    for (const { accepts } of this.holders) if (await (accepts?.(plainAddress(from)) ?? true)) return true
    return false
  }

  /** Carries a client that {@link accepts} has approved to the target. Never rejects. */
  async forward(client: UseClient): Promise<void> {
    const { clock } = this.#needs
    const beganMs = clock.nowMs()
    const checkLimit = (): void => {
      const isEarly = clock.nowMs() - beganMs < PAUSE_WAIT_MS_MAX
      const mayWait = this.#needs.isUpdating?.() === true || (isEarly && this.#needs.isPaused())
      if (mayWait) limit = clock.after(WAIT_MS_MAX, checkLimit)
      else client.refuse()
    }
    let limit: Timer = clock.after(WAIT_MS_MAX, checkLimit)
    while (!client.isClosed) {
      const connection = await this.#needs.connect('POST', client.join).catch(() => this.#checkLater())
      if (connection) {
        // In a burst, it may still have to wait for its turn to be passed on.
        limit.cancel()
        this.#setProblem(undefined)
        if (connection !== 'joined') await this.#carry(client, connection)
        break
      }
      await delay(clock, this.#needs.isUpstream ? UPSTREAM_RETRY_MS : RETRY_MS)
    }
    limit.cancel()
  }

  async #bind(host: string, tls: TlsIdentity | undefined): Promise<number> {
    const offset = hash('sha256', `${this.service} ${this.target}`, 'buffer').readUInt32BE()
    const ports = Array.from(
      { length: BIND_ATTEMPTS_MAX - 1 },
      (_, i) => USE_PORTS.first + ((offset + i + 1) % (USE_PORTS.last - USE_PORTS.first + 1)),
    )

    this.#clients = this.#createPort(this.#needs.shim, listenerKey(this.service, this.target, host, tls !== undefined))
    try {
      return await this.#clients.listen(host, ports, tls)
    } catch (error) {
      throw new RpcError('P2P_SERVICE_START_FAILED', `uses: cannot listen on ${host}: ${messageOf(error)}`)
    }
  }

  async #bindInNode(tls: TlsIdentity | undefined): Promise<string | undefined> {
    const address = `${NODE_LISTENERS.prefix}.${randomInt(256)}.${randomInt(256)}`
    const clients = this.#createPort(undefined, address)
    this.#ownClients = clients

    const port = await clients.listen(address, [NODE_LISTENERS.port], tls).catch(() => undefined)
    if (port === NODE_LISTENERS.port && !this.#isClosed) return address

    clients.close()
    return undefined
  }

  #createPort(shim: ShimListeners | undefined, key: string): ClientPort {
    const onClient = async (client: UseClient): Promise<void> =>
      (await this.accepts(client)) ? this.forward(client) : client.refuse()
    const needs = {
      shim,
      refusal: this.#needs.refusal,
      onClient: (client: UseClient) => void onClient(client),
      onProblem: (reason: string) => this.#setProblem(reason),
    }
    return new ClientPort(needs, key)
  }

  async #carry(client: UseClient, destination: Destination): Promise<void> {
    const isServer = typeof destination === 'function'

    // The connection may fail while the shim is passing the client on.
    if (!isServer) destination.on('error', () => {})
    const socket = await client.take().catch(() => client.refuse())
    if (!socket) return isServer ? undefined : reset(destination)

    if (isServer) destination(socket)
    else spliceTcp(socket, destination)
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

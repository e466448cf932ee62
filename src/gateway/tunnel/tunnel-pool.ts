import type { Duplex } from 'node:stream'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Clock } from '../../base/time.ts'
import { TunnelConnection } from './tunnel-connection.ts'

/** How often an indirect connection is checked for a shorter path. */
const SHORTER_PATH_RETRY_MS = 60_000
/** Delay between dials of a node whose connection is silent. Its address or its NAT entry may have changed. */
const SILENT_RETRY_MS = 5_000
/** Work that can go to another node waits only until a dial has taken this long. */
const SLOW_DIAL_MS = 3_000

/** A connection that has been upgraded to a tunnel protocol. */
export interface Dialled {
  socket: Duplex
  /** How indirect its path is: 0 for a direct connection, and more for each node that forwards it. */
  detours: number
}

export interface TunnelPoolNeeds<Path extends Dialled> {
  clock: Clock
  /** @param detoursMax paths with more detours need not be tried */
  dial(nodeId: NodeId, detoursMax: number): Promise<Path>
  /** Called for each new connection, before its first tunnel. */
  onConnection?(connection: TunnelConnection, nodeId: NodeId): void
}

export interface Pooled<Path> {
  nodeId: NodeId
  connection: TunnelConnection
  path: Path
}

/**
 * Holds one connection per node for new tunnels, dialled on first use. It is replaced when it falls silent or a shorter path appears. Open
 * tunnels cannot move, so they finish on the connection that they have.
 */
export class TunnelPool<Path extends Dialled = Dialled> {
  readonly #needs: TunnelPoolNeeds<Path>
  readonly #current = new Map<NodeId, Pooled<Path>>()
  readonly #dials = new Map<NodeId, Promise<Pooled<Path>>>()
  readonly #dialledMs = new WeakMap<Promise<unknown>, number>()
  /** Includes retired connections. */
  readonly #all = new Set<Pooled<Path>>()

  constructor(needs: TunnelPoolNeeds<Path>) {
    this.#needs = needs
  }

  /**
   * Returns the connection for a new tunnel, which must be opened at once.
   * @param hasAlternative whether to give up on a slow dial, which then continues for later tunnels
   * @throws the error of the dial
   */
  async connect(nodeId: NodeId, hasAlternative = false): Promise<Pooled<Path>> {
    const current = this.#current.get(nodeId)
    if (current?.connection.isUsable) return current
    const dial = this.#dials.get(nodeId) ?? this.#dial(nodeId)
    if (!hasAlternative) return dial
    const { clock } = this.#needs
    const { promise: late, reject } = Promise.withResolvers<never>()
    const leftMs = (this.#dialledMs.get(dial) ?? 0) + SLOW_DIAL_MS - clock.nowMs()
    const timer = clock.after(Math.max(0, leftMs), () => reject(new Error('the node has not responded yet')))
    return Promise.race([dial, late]).finally(() => timer.cancel())
  }

  /** Whether the node has stopped responding, so that other nodes should be tried first. */
  isSilent(nodeId: NodeId): boolean {
    return this.#current.get(nodeId)?.connection.watch.isSilent ?? false
  }

  /** Moves new tunnels to a shorter path, if there is one. Never rejects. */
  async shortenPath(nodeId: NodeId): Promise<void> {
    const current = this.#current.get(nodeId)
    if (!current?.path.detours) return
    const path = await this.#needs.dial(nodeId, current.path.detours - 1).catch(() => undefined)
    const detours = this.#current.get(nodeId)?.path.detours ?? 0
    if (path && path.detours < detours) this.#use(nodeId, path)
    else path?.socket.destroy()
  }

  /** Closes the node's connection after its last tunnel. The next tunnel gets a new connection. */
  retire(nodeId: NodeId): void {
    this.#current.get(nodeId)?.connection.retire()
    this.#current.delete(nodeId)
    // Callers that are waiting for the dial still open their tunnels.
    void this.#dials.get(nodeId)?.then(
      ({ connection }) => this.#needs.clock.after(0, () => connection.retire()),
      () => {},
    )
    this.#dials.delete(nodeId)
  }

  /** Resets the tunnels of the chosen connections immediately. */
  cut(reason: string, isChosen: (pooled: Pooled<Path>) => boolean = () => true): void {
    for (const pooled of this.#all) if (isChosen(pooled)) pooled.connection.session.destroy(new Error(reason))
  }

  #dial(nodeId: NodeId): Promise<Pooled<Path>> {
    const isCurrent = (): boolean => this.#dials.get(nodeId) === dial
    const dial: Promise<Pooled<Path>> = this.#needs
      .dial(nodeId, Number.POSITIVE_INFINITY)
      .then((path) => (isCurrent() ? this.#use(nodeId, path) : this.#add(nodeId, path)))
      .finally(() => isCurrent() && this.#dials.delete(nodeId))
    this.#dials.set(nodeId, dial)
    this.#dialledMs.set(dial, this.#needs.clock.nowMs())
    return dial
  }

  #use(nodeId: NodeId, path: Path): Pooled<Path> {
    const { clock } = this.#needs
    const pooled = this.#add(nodeId, path)
    const isCurrent = (): boolean => this.#current.get(nodeId) === pooled
    this.#current.get(nodeId)?.connection.retire()
    this.#current.set(nodeId, pooled)
    let redialMs = 0
    pooled.connection.watch.onSilent(() => {
      if (!isCurrent() || clock.nowMs() < redialMs) return
      redialMs = clock.nowMs() + SILENT_RETRY_MS
      this.connect(nodeId).catch(() => {})
    })
    const retry =
      path.detours > 0
        ? clock.every(SHORTER_PATH_RETRY_MS, () => isCurrent() && void this.shortenPath(nodeId))
        : undefined
    pooled.connection.session.once('close', () => {
      retry?.cancel()
      if (isCurrent()) this.#current.delete(nodeId)
    })
    return pooled
  }

  #add(nodeId: NodeId, path: Path): Pooled<Path> {
    const connection = new TunnelConnection(path.socket, this.#needs.clock)
    const pooled = { nodeId, connection, path }
    this.#all.add(pooled)
    connection.session.once('close', () => this.#all.delete(pooled))
    this.#needs.onConnection?.(connection, nodeId)
    return pooled
  }
}

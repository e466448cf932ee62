import { messageOf, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import { type Random, shuffle } from '../../base/random.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { GatewaySettings, ServiceNode } from '../contract/gateway-settings.ts'
import { parseTarget, stickyOrder } from '../tunnel/tunnel-target.ts'
import type { Affinity } from './affinity.ts'
import type { DialBack } from './dial-node.ts'
import { clientOn } from './instance-client.ts'
import { NodeConnections } from './node-connections.ts'
import { speaksHttp2 } from './pass-http2.ts'
import type { Tunnel } from './tunnel.ts'

/** Maximum time that a request waits for an instance, for example while the instance or its node restarts or a replacement starts. */
const INSTANCE_WAIT_MS_MAX = 15_000
/**
 * Long-lived streams to an old instance can prevent the new instance from starting. Such streams are closed once a request has waited this
 * long.
 */
const STREAM_GRACE_MS = 3_000
/** Delay before retrying after every node has refused to open a tunnel. A settings update ends the delay early. */
const RETRY_MS = 250
/** Idle tunnel timeout. It is short because many servers close idle connections after 2 to 5 s, and a request sent at that moment would fail. */
const IDLE_MS_MAX = 1_000
/** Maximum number of requests waiting for an instance of one service. */
const WAITING_MAX = 1_000
const DRAINING_MAX = 10_000

interface TakeOptions {
  failed?: NodeId
  isNew?: boolean
  isNonIdempotent?: boolean
  isHttp2?: boolean | undefined
  onWait?: () => void
  affinity?: Affinity | undefined
}

/** Opens tunnels to services and pools idle tunnels for reuse. In this class, `service` means `targetOf(host)`. */
export class Tunnels {
  readonly #clock: Clock
  readonly #random: Random
  #settings: GatewaySettings | undefined
  readonly #connections: NodeConnections
  /** Idle tunnels by service, most recently used last. */
  readonly #idle = new Map<string, { tunnel: Tunnel; expiry: Timer }[]>()
  /** Number of in-flight requests by node and service. */
  readonly #busy = new Map<string, number>()
  readonly #waiting = new Map<string, Set<() => void>>()
  /** Draining instances, as `node instance`. The oldest entries are evicted. */
  readonly #draining = new Set<string>()
  /** Tunnels that carry a long-lived stream, keyed by service name (without a port name). */
  readonly #streams = new Map<string, Set<Tunnel>>()

  /** Nodes that have already triggered a warning because they do not support sticky sessions. */
  readonly #notSticky = new Set<NodeId>()
  readonly #log: Logger

  constructor(needs: { clock: Clock; random: Random; log: Logger; callBack: DialBack }) {
    this.#log = needs.log
    const onDraining = (nodeId: NodeId, instance: string): void => this.#drain(nodeId, instance)
    this.#connections = new NodeConnections({ clock: needs.clock, dialBack: needs.callBack, onDraining })
    this.#clock = needs.clock
    this.#random = needs.random
  }

  /** Applies new settings, including the nodes on which each service runs. */
  applySettings(settings: GatewaySettings): void {
    this.#settings = settings
    this.#connections.applySettings(settings)
    for (const wake of [...this.#waiting.values()].flatMap((set) => [...set])) wake()
  }

  /**
   * Acquires a tunnel to an instance, waiting if none is available.
   * @param options.failed node whose instance has just failed; it is tried last, over a new tunnel
   * @param options.isNew whether the tunnel must be unused
   * @param options.isNonIdempotent whether the request must not be retried; if so, the node is pinged before a tunnel is reused
   * @param options.isHttp2 whether the tunnel is for HTTP/2; a tunnel keeps the protocol of its first request
   * @param options.onWait called once if the request has to wait
   * @param options.affinity identifies a sticky client, whose own instance is preferred
   * @throws {RpcError} P2P_GATEWAY_NO_INSTANCE if no instance became available in time
   */
  async take(
    service: string,
    signal: AbortSignal,
    { failed, isNew = false, isNonIdempotent = false, isHttp2 = false, onWait, affinity }: TakeOptions = {},
  ): Promise<Tunnel> {
    const deadlineMs = this.#clock.nowMs() + INSTANCE_WAIT_MS_MAX
    const fits = (tunnel: Tunnel): boolean => speaksHttp2(tunnel) === isHttp2 && (affinity?.accepts(tunnel) ?? true)
    let hasWaited = false
    let hasClosedStreams = false
    for (let reason = 'it is not running on any node'; ; ) {
      const tunnel = isNew ? undefined : await this.#reuse(service, failed, isNonIdempotent, fits)
      if (tunnel) return tunnel
      for (const node of this.#ranked(service, failed, affinity)) {
        try {
          return await this.open(service, node, affinity)
        } catch (error) {
          reason = messageOf(error)
          signal.throwIfAborted()
        }
      }
      const leftMs = deadlineMs - this.#clock.nowMs()
      if (leftMs <= 0) {
        throw new RpcError('P2P_GATEWAY_NO_INSTANCE', `No instance of ${service} is accepting requests: ${reason}`, {
          service,
        })
      }
      if (!hasWaited) onWait?.()
      hasWaited = true
      if (!hasClosedStreams && INSTANCE_WAIT_MS_MAX - leftMs >= STREAM_GRACE_MS) {
        hasClosedStreams = true
        this.#closeDrainingStreams(service)
      }
      await this.#waitForUpdate(service, Math.min(RETRY_MS, leftMs), signal)
    }
  }

  /**
   * Fails a tunnel's request if its connection falls silent while another node could serve the request. Otherwise the request waits, and
   * continues if the line recovers. A newer connection to the same node is no alternative, because it may be about to fall silent too.
   * @param mayRepeat whether the request can still be sent again
   * @returns a function that stops watching
   */
  abandonIfSilent(service: string, { nodeId, stream, connection }: Tunnel, mayRepeat = () => true): () => void {
    return connection.watch.onSilent(() => {
      const others = this.#settings?.services[service]?.filter((node) => node.nodeId !== nodeId) ?? []
      if (mayRepeat() && others.some((node) => !this.#connections.pool.isSilent(node.nodeId)))
        stream.destroy(new Error(`${nodeId} stopped responding`))
    })
  }

  /** Marks a tunnel's request as long-lived: a WebSocket, an event stream or a gRPC stream. */
  markStream(service: string, tunnel: Tunnel): void {
    const name = parseTarget(service).service
    this.#streams.set(name, (this.#streams.get(name) ?? new Set<Tunnel>()).add(tunnel))
  }

  /**
   * Closes long-lived streams to draining instances. During a move, or an update that stops the old instance first, the new instance cannot
   * start until these streams have closed.
   */
  #closeDrainingStreams(service: string): void {
    for (const tunnel of this.#streams.get(parseTarget(service).service) ?? []) {
      if (this.#draining.has(keyOf(tunnel))) end(tunnel)
    }
  }

  /** Returns a tunnel to the pool after its request, or discards it if it cannot be reused. */
  release(service: string, tunnel: Tunnel, isReusable: boolean): void {
    this.#count(service, tunnel.nodeId, -1)
    if (this.#streams.size > 0) this.#streams.get(parseTarget(service).service)?.delete(tunnel)
    if (!isReusable || !tunnel.connection.isUsable || tunnel.stream.closed || this.#draining.has(keyOf(tunnel))) {
      end(tunnel)
      return
    }
    const idle = this.#idle.get(service) ?? []
    this.#idle.set(service, idle)
    const forget = (): void => {
      const at = idle.findIndex((each) => each.tunnel === tunnel)
      if (at !== -1) idle.splice(at, 1)
      end(tunnel)
    }
    idle.push({ tunnel, expiry: this.#clock.after(IDLE_MS_MAX, forget) })
  }

  /** Resets all tunnels to a revoked node. */
  disconnect(nodeId: NodeId): void {
    this.#connections.pool.cut('its certificate was revoked', (pooled) => pooled.nodeId === nodeId)
  }

  close(): void {
    for (const idle of this.#idle.values()) for (const { tunnel } of idle.splice(0)) end(tunnel)
    this.#connections.close()
  }

  async #reuse(
    service: string,
    failed: NodeId | undefined,
    isNonIdempotent: boolean,
    fits: (tunnel: Tunnel) => boolean,
  ): Promise<Tunnel | undefined> {
    for (;;) {
      const tunnel = this.#takeIdle(service, failed, fits)
      if (!tunnel || !isNonIdempotent || ((await tunnel.connection.watch.isAlive()) && !tunnel.stream.closed))
        return tunnel
      this.release(service, tunnel, false)
    }
  }

  #takeIdle(service: string, failed: NodeId | undefined, fits: (tunnel: Tunnel) => boolean): Tunnel | undefined {
    const idle = this.#idle.get(service) ?? []
    const next = (): (typeof idle)[number] | undefined => {
      const at = idle.findLastIndex(({ tunnel }) => fits(tunnel))
      return at === -1 ? undefined : idle.splice(at, 1)[0]
    }
    for (let last = next(); last; last = next()) {
      const { tunnel, expiry } = last
      expiry.cancel()
      const isOpen = !tunnel.stream.closed && !tunnel.connection.watch.isSilent
      if (tunnel.nodeId !== failed && isOpen && this.#runsOn(service, tunnel.nodeId)) {
        this.#count(service, tunnel.nodeId, 1)
        return tunnel
      }
      end(tunnel)
    }
    return undefined
  }

  /**
   * Picks a node that runs the service and has not been tried yet. Prefers a node that runs a different version of the service than the last
   * node tried.
   */
  pickOtherNode(service: string, tried: readonly NodeId[]): ServiceNode | undefined {
    const nodes = this.#settings?.services[service] ?? []
    const version = nodes.find(({ nodeId }) => nodeId === tried.at(-1))?.version
    const others = shuffle(
      this.#random,
      nodes.filter(({ nodeId }) => !tried.includes(nodeId)),
    )
    return others.find((node) => node.version !== version) ?? others[0]
  }

  /** Opens a tunnel to an instance on that node. @throws {TransportError} P2P_TRANSPORT_UNREACHABLE */
  async open(service: string, node: ServiceNode, affinity?: Affinity): Promise<Tunnel> {
    const { nodeId } = node
    this.#count(service, nodeId, 1)
    try {
      const { stream, isSticky, ...of } = await this.#connections.open(nodeId, service, affinity)
      if (affinity && !isSticky && !this.#notSticky.has(nodeId)) {
        this.#notSticky.add(nodeId)
        this.#log.warning(
          `${nodeId} runs an older version: --sticky pins clients to that node but not to an instance. Upgrade the node`,
        )
      }
      return { ...of, nodeId, stream, client: clientOn(stream), sticky: affinity?.describe(nodeId, of.instance) }
    } catch (error) {
      this.#count(service, nodeId, -1)
      throw error
    }
  }

  /** Closes the tunnels to a draining instance. Idle tunnels are closed immediately, and busy tunnels when their request finishes. */
  #drain(nodeId: NodeId, instance: string): void {
    this.#draining.add(keyOf({ nodeId, instance }))
    if (this.#draining.size > DRAINING_MAX) this.#draining.delete(this.#draining.values().next().value as string)
    for (const idle of this.#idle.values()) {
      for (const each of idle.filter(({ tunnel }) => this.#draining.has(keyOf(tunnel)))) {
        each.expiry.cancel()
        idle.splice(idle.indexOf(each), 1)
        end(each.tunnel)
      }
    }
  }

  /**
   * Returns the service's nodes in the order in which they should be tried. If the client is pinned to a node, that node comes first.
   * Otherwise two nodes are chosen at random, and the less loaded node comes first. Silent nodes come last.
   */
  #ranked(service: string, failed: NodeId | undefined, affinity: Affinity | undefined): ServiceNode[] {
    const nodes = this.#settings?.services[service] ?? []
    const [first, second, ...rest] = affinity
      ? stickyOrder(nodes, ({ nodeId }) => nodeId, affinity.client, affinity.node)
      : shuffle(this.#random, [...nodes])
    if (!first || !second) return first ? [first] : []
    const isSecondFreer = !affinity && this.#load(service, second.nodeId) < this.#load(service, first.nodeId)
    const ranked = isSecondFreer ? [second, first, ...rest] : [first, second, ...rest]
    const doubt = ({ nodeId }: ServiceNode): number =>
      this.#connections.pool.isSilent(nodeId) ? 2 : Number(nodeId === failed)
    return ranked.sort((a, b) => doubt(a) - doubt(b))
  }

  /** Returns the number of in-flight requests, biased so that the gateway's own node wins ties. */
  #load(service: string, nodeId: NodeId): number {
    return (this.#busy.get(`${nodeId} ${service}`) ?? 0) + (nodeId === this.#settings?.plan.gateway.nodeId ? 0 : 0.5)
  }

  #count(service: string, nodeId: NodeId, change: number): void {
    const key = `${nodeId} ${service}`
    const count = (this.#busy.get(key) ?? 0) + change
    if (count > 0) this.#busy.set(key, count)
    else this.#busy.delete(key)
  }

  #runsOn(service: string, nodeId: NodeId): boolean {
    return this.#settings?.services[service]?.some((node) => node.nodeId === nodeId) ?? false
  }

  /** Resolves at the next settings update, or after the delay. */
  async #waitForUpdate(service: string, pauseMs: number, signal: AbortSignal): Promise<void> {
    const waiting = this.#waiting.get(service) ?? new Set()
    this.#waiting.set(service, waiting)
    if (waiting.size >= WAITING_MAX) {
      throw new RpcError(
        'P2P_GATEWAY_NO_INSTANCE',
        `Too many requests are waiting for ${service} (limit ${WAITING_MAX})`,
        { service },
      )
    }
    const { promise, resolve } = Promise.withResolvers<void>()
    const timer = this.#clock.after(pauseMs, resolve)
    waiting.add(resolve)
    signal.addEventListener('abort', () => resolve(), { once: true })
    await promise
    timer.cancel()
    waiting.delete(resolve)
    signal.throwIfAborted()
  }
}

function keyOf({ nodeId, instance }: Pick<Tunnel, 'nodeId' | 'instance'>): string {
  return `${nodeId} ${instance}`
}

function end({ client, stream }: Tunnel): void {
  // The client has already destroyed the stream, so there is nothing left to close.
  if (stream.destroyed) return
  client.destroy().catch(() => {})
  if (!stream.closed) stream.close()
}

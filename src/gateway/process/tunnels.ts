import { messageOf, P2PError, RpcError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { PAUSE_WAIT_MS_MAX } from '../../base/services/planned-stop.ts'
import { type Random, shuffle } from '../../base/random.ts'
import { isServedPath } from '../../base/services/served-paths.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { GatewaySettings, ServiceNode } from '../contract/gateway-settings.ts'
import { parseTarget, stickyOrder } from '../tunnel/tunnel-target.ts'
import type { Affinity } from './affinity.ts'
import type { DialBack } from './dial-node.ts'
import { clientOn } from './instance-client.ts'
import { NodeConnections, type OpenOptions } from './node-connections.ts'
import { speaksHttp2 } from './pass-http2.ts'
import type { Tunnel } from './tunnel.ts'
import { type Turn, WaitingRequests } from './waiting-requests.ts'

/** Maximum time that a request waits for a service that is not paused, for example while its instance restarts or its node has crashed. */
const INSTANCE_WAIT_MS_MAX = 15_000
/**
 * Downloads and streams from a draining instance can keep its successor from starting, so they get this long to finish. During a pause, the
 * time counts from their start. Otherwise it counts from when a request began to wait, because another instance may be about to take it.
 */
export const STREAM_GRACE_MS = 2_000
/** Delay before retrying after every node has refused to open a tunnel. A settings update ends the delay early. */
const RETRY_MS = 250
/** Idle tunnel timeout. It is short because many servers close idle connections after 2 to 5 s, and a request sent at that moment would fail. */
const IDLE_MS_MAX = 1_000
const DRAINING_MAX = 10_000

/** Decides whether a request to a draining instance must give way to one that has waited this long. */
type MayCut = (waitedMs: number) => boolean

interface TakeOptions {
  failed?: NodeId
  isNew?: boolean
  isNonIdempotent?: boolean
  isHttp2?: boolean | undefined
  bodyBytes?: number
  onWait?: () => void
  affinity?: Affinity | undefined
  path?: string | undefined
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
  readonly #waiting: WaitingRequests
  /** The turns of the requests that had to wait. */
  readonly #turns = new WeakMap<Tunnel, Turn>()
  /**
   * The sequence number of the last draining notice by `node instance`. An instance takes requests again after a pause, so a notice applies only
   * to earlier tunnels. The oldest entries are evicted.
   */
  readonly #draining = new Map<string, number>()
  #sequence = 0
  /** Busy tunnels that may be cut, keyed by service name (without a port name). */
  readonly #cuttable = new Map<string, Map<Tunnel, MayCut>>()

  /** Nodes that have already triggered a warning because they do not support sticky sessions. */

  constructor(needs: { clock: Clock; random: Random; callBack: DialBack }) {
    const onDraining = (nodeId: NodeId, instance: string): void => this.#drain(nodeId, instance)
    this.#connections = new NodeConnections({ clock: needs.clock, dialBack: needs.callBack, onDraining })
    this.#waiting = new WaitingRequests(needs.clock)
    this.#clock = needs.clock
    this.#random = needs.random
  }

  /** Applies new settings, including the nodes on which each service runs. */
  applySettings(settings: GatewaySettings): void {
    this.#settings = settings
    this.#connections.applySettings(settings)
    this.#waiting.wake()
  }

  /**
   * Acquires a tunnel to an instance, waiting if none is available.
   * @param options.failed node whose instance has just failed; it is tried last, over a new tunnel
   * @param options.isNew whether the tunnel must be unused
   * @param options.isNonIdempotent whether the request must not be retried; if so, the node is pinged before a tunnel is reused
   * @param options.isHttp2 whether the tunnel is for HTTP/2; a tunnel keeps the protocol of its first request
   * @param options.bodyBytes size of the request's body; infinite if it is unknown
   * @param options.onWait called once if the request has to wait
   * @param options.affinity identifies a sticky client, whose own instance is preferred
   * @param options.path set if a file of a volume could answer the request
   * @throws {RpcError} P2P_GATEWAY_NO_INSTANCE if no instance became available in time
   */
  async take(
    service: string,
    signal: AbortSignal,
    {
      failed,
      isNew = false,
      isNonIdempotent = false,
      isHttp2 = false,
      bodyBytes = 0,
      onWait,
      affinity,
      path,
    }: TakeOptions = {},
  ): Promise<Tunnel> {
    const beganMs = this.#clock.nowMs()
    const fits = (tunnel: Tunnel): boolean =>
      speaksHttp2(tunnel) === isHttp2 &&
      tunnel.isForFiles === isServedPath(tunnel.servedPaths, path) &&
      (affinity?.accepts(tunnel) ?? true)
    let isPaused = false
    let pauseLimitMs = PAUSE_WAIT_MS_MAX
    let leave: (() => void) | undefined
    let turn: Turn | undefined
    const withTurn = (tunnel: Tunnel): Tunnel => {
      if (turn) this.#turns.set(tunnel, turn)
      turn?.limit()
      turn = undefined
      return tunnel
    }
    try {
      for (let reason = 'it is not running on any node'; ; ) {
        const tunnel = isNew ? undefined : await this.#reuse(service, failed, isNonIdempotent, fits)
        if (tunnel) return withTurn(tunnel)
        const nodes = this.#ranked(service, failed, affinity)
        let isBlocked = false
        for (const node of nodes) {
          try {
            return withTurn(await this.open(service, node, { affinity, path, hasAlternative: node !== nodes.at(-1) }))
          } catch (error) {
            reason = messageOf(error)
            isBlocked ||= error instanceof P2PError && error.details['isPaused'] === true
            signal.throwIfAborted()
          }
        }
        isPaused ||= isBlocked || (this.#settings?.paused?.includes(service) ?? false)
        const waitedMs = this.#clock.nowMs() - beganMs
        // The service's node limits both of these pauses, so the request's own limit counts from their end.
        if (isBlocked || this.#settings?.updating?.includes(service)) pauseLimitMs = waitedMs + PAUSE_WAIT_MS_MAX
        const leftMs = (isPaused ? pauseLimitMs : INSTANCE_WAIT_MS_MAX) - waitedMs
        if (leftMs <= 0) {
          const message = `No instance of ${service} is accepting requests: ${reason}`
          throw new RpcError('P2P_GATEWAY_NO_INSTANCE', message, { service })
        }
        if (!leave) onWait?.()
        leave ??= this.#waiting.enter(service, bodyBytes)
        if (isPaused || waitedMs >= STREAM_GRACE_MS) this.#cutDraining(service, waitedMs)
        if (turn) await this.#waiting.sleep(Math.min(RETRY_MS, leftMs), signal)
        else turn = await this.#waiting.turn(service, leftMs, signal)
        signal.throwIfAborted()
      }
    } finally {
      turn?.end()
      leave?.()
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

  /** Allows cutting a tunnel's request if its instance is draining and others are waiting ({@link STREAM_GRACE_MS}). */
  allowCut(service: string, tunnel: Tunnel, mayCut: MayCut = () => true): void {
    const name = parseTarget(service).service
    this.#cuttable.set(name, (this.#cuttable.get(name) ?? new Map<Tunnel, MayCut>()).set(tunnel, mayCut))
  }

  /** During a pause, the instance stops only when its requests have ended, so one slow client would keep all others waiting. */
  #cutDraining(service: string, waitedMs: number): void {
    const tunnels = this.#cuttable.get(parseTarget(service).service)
    for (const [tunnel, mayCut] of tunnels ?? []) {
      if (!this.#isDraining(tunnel) || !mayCut(waitedMs)) continue
      tunnels?.delete(tunnel)
      end(tunnel)
    }
  }

  #isDraining(tunnel: Tunnel): boolean {
    return tunnel.sequence < (this.#draining.get(keyOf(tunnel)) ?? 0)
  }

  /** Returns a tunnel to the pool after its request, or discards it if it cannot be reused. */
  release(service: string, tunnel: Tunnel, isReusable: boolean): void {
    this.#count(service, tunnel.nodeId, -1)
    this.#turns.get(tunnel)?.end()
    this.#cuttable.get(parseTarget(service).service)?.delete(tunnel)
    if (!isReusable || !tunnel.connection.isUsable || tunnel.stream.closed || this.#isDraining(tunnel)) {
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
      if (!tunnel || !isNonIdempotent || tunnel.isDirect) return tunnel
      if ((await tunnel.connection.watch.isAlive()) && !tunnel.stream.closed) return tunnel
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
      const isOpen = !tunnel.stream.closed && !tunnel.stream.destroyed && !tunnel.connection.watch.isSilent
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
  async open(service: string, node: ServiceNode, options: OpenOptions = {}): Promise<Tunnel> {
    const { affinity } = options
    const { nodeId } = node
    const sequence = ++this.#sequence
    this.#count(service, nodeId, 1)
    try {
      const { stream, ...of } = await this.#connections.open(nodeId, service, options)
      return {
        ...of,
        nodeId,
        sequence,
        stream,
        client: clientOn(stream),
        sticky: affinity?.describe(nodeId, of.instance),
      }
    } catch (error) {
      this.#count(service, nodeId, -1)
      throw error
    }
  }

  /** Closes the tunnels to a draining instance. Idle tunnels are closed immediately, and busy tunnels when their request finishes. */
  #drain(nodeId: NodeId, instance: string): void {
    this.#draining.delete(keyOf({ nodeId, instance }))
    this.#draining.set(keyOf({ nodeId, instance }), ++this.#sequence)
    if (this.#draining.size > DRAINING_MAX) this.#draining.delete(this.#draining.keys().next().value as string)
    for (const idle of this.#idle.values()) {
      for (const each of idle.filter(({ tunnel }) => this.#isDraining(tunnel))) {
        each.expiry.cancel()
        idle.splice(idle.indexOf(each), 1)
        end(each.tunnel)
      }
    }
  }

  /**
   * Returns the service's nodes in the order in which they should be tried. If the client is pinned to a node, that node comes first.
   * Otherwise two nodes are chosen at random, and the less loaded node comes first. Nodes that are silent, or whose instances are, come last.
   */
  #ranked(service: string, failed: NodeId | undefined, affinity: Affinity | undefined): ServiceNode[] {
    const nodes = this.#settings?.services[service] ?? []
    const [first, second, ...rest] = affinity
      ? stickyOrder(nodes, ({ nodeId }) => nodeId, affinity.client, affinity.node)
      : shuffle(this.#random, [...nodes])
    if (!first || !second) return first ? [first] : []
    const isSecondFreer = !affinity && this.#load(service, second.nodeId) < this.#load(service, first.nodeId)
    const ranked = isSecondFreer ? [second, first, ...rest] : [first, second, ...rest]
    const unresponsive = this.#connections.silences.silentNodes(service)
    const doubt = ({ nodeId }: ServiceNode): number =>
      this.#connections.pool.isSilent(nodeId) || unresponsive.includes(nodeId) ? 2 : Number(nodeId === failed)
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

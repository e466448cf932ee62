import { TransportError } from '../base/errors.ts'
import type { NodeId, NodeIdentity } from '../base/cluster/identity.ts'
import type { PeerChannel, ReleasablePeers } from '../base/cluster/peer.ts'
import { type Random, randomInt, shuffle } from '../base/random.ts'
import type { Clock } from '../base/time.ts'
import { isOtherRun } from '../transport/index.ts'
import { SimulatedConnection } from './simulated-connection.ts'
import { SimulatedHost } from './simulated-host.ts'
import {
  type NetworkNode,
  relayedLink,
  RETRANSMIT_MS,
  runOf,
  SILENCE_MS_MAX,
  SILENCE_MS_MIN,
  type SimulatedLink,
} from './simulated-link.ts'
import { SimulatedPeers } from './simulated-peers.ts'

/** Quality of the network. Channels are reliable streams, so a lost packet is retransmitted and delays the packets that follow it. */
export interface NetworkConditions {
  /** Delay in one direction. */
  delayMsMin: number
  delayMsMax: number
  /** Fraction of packets that are lost. */
  lossRatio: number
  /** Fraction of dials that are refused even though the peer is listening. */
  refusalRatio: number
}

export const LAN_CONDITIONS: NetworkConditions = { delayMsMin: 0.2, delayMsMax: 2, lossRatio: 0, refusalRatio: 0 }

/** The first retransmission of a SYN (RFC 6298 section 2.1). */
const SYN_RETRANSMIT_MS = 1_000
const DIAL_TIMEOUT_MS = 5_000
/** Head start of a direct dial over a relay. */
const RELAY_DELAY_MS = 1_000
/** Interval between attempts to replace a relayed channel with a direct one. */
const DIRECT_RETRY_MS = 30_000
/** Number of round trips until a channel is usable: one each for TCP, TLS 1.3 and the request that opens the channel. */
const HANDSHAKE_ROUND_TRIPS = 3

/** The links between simulated machines, with seeded randomness and faults that a test can toggle. */
export class SimulatedNetwork implements SimulatedLink {
  readonly clock: Clock
  readonly random: Random
  conditions: NetworkConditions
  /** Decides whether two nodes may open a channel to each other. This simulates certificate verification. */
  admits: (node: string, peer: string) => boolean = () => true
  /** Called when a node refuses a machine because another machine is already using the same identity. */
  onCopyRefused: (clone: string, by: string) => void = () => {}
  readonly #nodes = new Map<string, NetworkNode>()
  readonly #byAddress = new Map<string, NetworkNode>()
  /** Blocked links, as `from>to`. */
  readonly #blocked = new Set<string>()
  /** Machines that can make outgoing connections but cannot accept incoming connections. */
  readonly #hidden = new Set<string>()
  /** Bandwidth of the machines on slow links, and the times until which their two directions are occupied. */
  readonly #limits = new Map<string, { bitsPerSecond: number; up: number; down: number }>()
  readonly #connections = new Set<SimulatedConnection>()
  #connectionsCreated = 0

  constructor(clock: Clock, random: Random, conditions: NetworkConditions = LAN_CONDITIONS) {
    this.clock = clock
    this.random = random
    this.conditions = conditions
  }

  /**
   * Adds a machine without a process.
   * @param name identifies the machine in other methods; for a cloned machine, pass a name other than the node ID
   */
  add(identity: NodeIdentity, addresses: readonly string[], name: string = identity.nodeId): NetworkNode {
    const host = new SimulatedHost(this.clock)
    const node: NetworkNode = { name, identity, addresses, host, peers: this.#peersOf(name) }
    this.#nodes.set(name, node)
    for (const address of addresses) this.#byAddress.set(address, node)
    return node
  }

  /** Changes a machine's address. The old address becomes unreachable, so existing channels are closed. */
  move(nodeId: NodeId, address: string): void {
    const node = this.#node(nodeId)
    for (const old of node.addresses) this.#byAddress.delete(old)
    node.addresses = [address]
    this.#byAddress.set(address, node)
    for (const connection of this.#of(nodeId)) connection.cut('the machine changed its address')
  }

  /** Starts a process. @returns its channels */
  boot(nodeId: NodeId): ReleasablePeers {
    const node = this.#node(nodeId)
    node.host.boot()
    node.peers = this.#peersOf(nodeId)
    return node.peers
  }

  /** Kills the process. The kernel closes its connections, unless the whole machine goes `silent`. */
  kill(nodeId: NodeId, state: 'killed' | 'silent'): void {
    this.#node(nodeId).host.die(state)
    for (const connection of this.#of(nodeId)) {
      connection.forget(nodeId)
      if (state === 'killed') connection.resetFrom(nodeId)
      else this.#cutWhileBroken(connection)
    }
  }

  stop(nodeId: NodeId): void {
    this.#node(nodeId).host.stop()
    for (const connection of this.#of(nodeId)) this.#cutWhileBroken(connection)
  }

  resume(nodeId: NodeId): void {
    this.#node(nodeId).host.resume()
  }

  /** Blocks one direction from now on; the other stays open. */
  block(from: NodeId, to: NodeId): void {
    this.#blocked.add(`${from}>${to}`)
    for (const connection of this.#of(from)) if (connection.hasEnd(to)) this.#cutWhileBroken(connection)
  }

  /** Blocks incoming connections to the machine, as if it were behind NAT. Outgoing connections still work. */
  hide(nodeId: NodeId): void {
    this.#hidden.add(nodeId)
  }

  isHidden(nodeId: NodeId): boolean {
    return this.#hidden.has(nodeId)
  }

  /** Limits the machine's bandwidth in each direction. All its connections share the limit. `Infinity` removes it. */
  limit(nodeId: NodeId, bitsPerSecond: number): void {
    if (!(bitsPerSecond > 0))
      throw new RangeError(`Invalid bandwidth ${bitsPerSecond}: expected bits per second above 0.`)
    const { name } = this.#node(nodeId)
    if (Number.isFinite(bitsPerSecond))
      this.#limits.set(name, { up: 0, down: 0, ...this.#limits.get(name), bitsPerSecond })
    else this.#limits.delete(name)
  }

  reserveMs(from: NodeId, to: NodeId, bytes: number): number {
    if (this.#limits.size === 0) return 0
    const nowMs = this.clock.nowMs()
    const reserve = (nodeId: NodeId, direction: 'up' | 'down'): number => {
      const limit = this.#limits.get(nodeId)
      if (!limit) return 0
      limit[direction] = Math.max(nowMs, limit[direction]) + (bytes * 8_000) / limit.bitsPerSecond
      return limit[direction] - nowMs
    }
    return Math.max(reserve(from, 'up'), reserve(to, 'down'))
  }

  /** The total number of connections made so far, and the number that are currently open. */
  get connections(): { made: number; open: number } {
    return { made: this.#connectionsCreated, open: this.#connections.size }
  }

  /** Partitions the network into groups that cannot reach each other. */
  partition(groups: readonly (readonly NodeId[])[]): void {
    for (const group of groups) {
      for (const other of groups) {
        if (group === other) continue
        for (const from of group) for (const to of other) this.block(from, to)
      }
    }
  }

  /** Unblocks every link. */
  heal(): void {
    this.#blocked.clear()
  }

  /** Whether any link of the machine is blocked. */
  isCutOff(nodeId: NodeId): boolean {
    return [...this.#blocked].some((link) => link.split('>').includes(nodeId))
  }

  /** Breaks some of the open channels at once, at both ends. */
  resetSome(ratio: number): void {
    for (const connection of this.#connections) {
      if (this.random.float() < ratio) connection.cut('reset by the network')
    }
  }

  /** Whether a packet sent now can reach the other machine, ignoring random loss. */
  carries(from: NodeId, to: NodeId): boolean {
    return (
      !this.#blocked.has(`${from}>${to}`) &&
      this.#node(from).host.state !== 'silent' &&
      this.#node(to).host.state !== 'silent'
    )
  }

  isLost(): boolean {
    return this.conditions.lossRatio > 0 && this.random.float() < this.conditions.lossRatio
  }

  delayMs(): number {
    const { delayMsMin, delayMsMax } = this.conditions
    return delayMsMin + this.random.float() * (delayMsMax - delayMsMin)
  }

  #peersOf(nodeId: NodeId): SimulatedPeers {
    return new SimulatedPeers((target) => this.#dialOrRelay(this.#node(nodeId), target.nodeId, target.addresses))
  }

  /** Dials directly, and tries a relay if that has failed or is slow. Rejects with the direct dial's error. */
  #dialOrRelay(from: NetworkNode, nodeId: NodeId | undefined, addresses: readonly string[]): Promise<PeerChannel> {
    const direct = this.#dial(from, nodeId, addresses)
    if (nodeId === undefined) return direct
    const { life } = from.host
    return new Promise((resolve, reject) => {
      const tryRelay = (): void => {
        const channel = this.#relay(from, nodeId)
        if (channel) resolve(channel)
      }
      const timer = this.clock.after(RELAY_DELAY_MS, () => from.host.run(life, tryRelay))
      void direct
        .finally(() => timer.cancel())
        .then(resolve, (error: unknown) => {
          tryRelay()
          reject(error)
        })
    })
  }

  /** Connects through a node that has a working direct channel to both ends. The channel closes with either of those channels. */
  #relay(from: NetworkNode, nodeId: NodeId): PeerChannel | undefined {
    const open = from.peers.get(nodeId)
    if (open) return open
    const paths = from.peers.list().flatMap(({ peer }) => {
      const first = from.peers.get(peer.nodeId)
      const second = first?.peerNode.peers.get(nodeId)
      if (!first || !second || [first, second].some((leg) => leg.relay !== undefined || !leg.answers())) return []
      return this.admits(second.peerNode.name, from.name) && !isClone(from, second.peerNode) ? [{ first, second }] : []
    })
    const [path] = shuffle(this.random, paths)
    if (!path) return undefined
    const to = path.second.peerNode
    const connection = this.#newConnection(relayedLink(this, path.first.peerNode), from, to)
    const channel = connection.endOf(from.name)
    const cut = (): void => void this.clock.after(this.delayMs(), () => connection.cut('the relay was lost'))
    const retry = this.clock.every(DIRECT_RETRY_MS, () => this.#leaveRelay(connection))
    for (const leg of [path.first, path.second]) {
      leg.carry()
      leg.closed.addEventListener('abort', cut, { once: true })
    }
    channel.closed.addEventListener('abort', () => {
      retry.cancel()
      for (const leg of [path.first, path.second]) leg.closed.removeEventListener('abort', cut)
    })
    return channel
  }

  /** Replaces a relayed channel if one of its ends can dial the other. */
  #leaveRelay(connection: SimulatedConnection): void {
    const [a, b] = connection.nodes
    const [from, to] = this.#hidden.has(b.name) ? [b, a] : [a, b]
    const isInUse = [a, b].every(({ name, host }) => host.state === 'running' && !connection.endOf(name).isOutOfUse)
    if (!isInUse || this.#hidden.has(to.name) || !this.#isLinked(a.name, b.name) || !this.admits(to.name, from.name))
      return
    for (const { name, peers } of [a, b]) peers.onReleased(connection.endOf(name))
    this.#newConnection(this, from, to)
  }

  /** @throws {TransportError} P2P_TRANSPORT_UNREACHABLE */
  async #dial(from: NetworkNode, nodeId: NodeId | undefined, addresses: readonly string[]): Promise<PeerChannel> {
    let failure: unknown = unreachable(nodeId ?? 'the peer', 'no known address')
    for (const address of addresses) {
      try {
        return await this.#dialAddress(from, nodeId, address)
      } catch (error) {
        failure = error
      }
    }
    throw failure
  }

  nodeOf(nodeId: NodeId): NetworkNode {
    return this.#node(nodeId)
  }

  #dialAddress(from: NetworkNode, nodeId: NodeId | undefined, address: string): Promise<PeerChannel> {
    const to = this.#byAddress.get(address)
    const { life } = from.host
    return new Promise((resolve, reject) => {
      const after = (delayMs: number, fn: () => void): void => {
        this.clock.after(delayMs, () => from.host.run(life, fn))
      }
      const fail = (why: string, cause?: Error): void => reject(unreachable(address, why, cause))
      const deadlineMs = this.clock.nowMs() + DIAL_TIMEOUT_MS
      const attempt = (waitMs: number): void => {
        if (!to || to === from) {
          after(this.delayMs(), () => fail('no machine has this address'))
          return
        }
        const isThrough = !this.#hidden.has(to.name) && this.#isThrough(from.name, to.name)
        if (isThrough && (to.host.state === 'killed' || this.random.float() < this.conditions.refusalRatio)) {
          const refusalError = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' })
          after(this.delayMs() + this.delayMs(), () => fail('refused', refusalError))
        } else if (isThrough && to.host.state === 'running') {
          after(this.#handshakeMs(), () => establish())
        } else if (this.clock.nowMs() + waitMs >= deadlineMs) {
          after(deadlineMs - this.clock.nowMs(), () => fail('the connection timed out'))
        } else after(waitMs, () => attempt(waitMs * 2))
      }
      const establish = (): void => {
        if (!to || to.host.state !== 'running' || !this.#isLinked(from.name, to.name)) {
          after(Math.max(0, deadlineMs - this.clock.nowMs()), () => fail('the handshake timed out'))
        } else if (nodeId !== undefined && to.identity.nodeId !== nodeId)
          fail(`it is ${to.identity.nodeId}, not ${nodeId}`)
        else if (to.identity.nodeId === from.identity.nodeId) fail('the address belongs to this node')
        else if (!this.admits(to.name, from.name)) fail('the nodes do not trust each other')
        else if (isClone(from, to)) {
          this.onCopyRefused(from.name, to.name)
          fail(`another machine is already connected as ${from.identity.nodeId}`)
        } else resolve(this.#connect(from, to))
      }
      attempt(SYN_RETRANSMIT_MS)
    })
  }

  #connect(from: NetworkNode, to: NetworkNode): PeerChannel {
    const open = from.peers.get(to.identity.nodeId)
    if (open?.peerNode === to && to.peers.get(from.identity.nodeId)) return open
    return this.#newConnection(this, from, to).endOf(from.name)
  }

  #newConnection(link: SimulatedLink, from: NetworkNode, to: NetworkNode): SimulatedConnection {
    const connection = new SimulatedConnection(link, from, to, (over) => this.#connections.delete(over))
    this.#connections.add(connection)
    this.#connectionsCreated++
    to.peers.register(connection.endOf(to.name))
    from.peers.register(connection.endOf(from.name))
    return connection
  }

  #handshakeMs(): number {
    let timeMs = 0
    for (let flight = 0; flight < 2 * HANDSHAKE_ROUND_TRIPS; flight++) {
      timeMs += this.delayMs()
      for (let waitMs = RETRANSMIT_MS; this.isLost() && waitMs < DIAL_TIMEOUT_MS; waitMs *= 2) timeMs += waitMs
    }
    return timeMs
  }

  /** Whether both a packet and its reply arrive. */
  #isThrough(from: NodeId, to: NodeId): boolean {
    return this.#isLinked(from, to) && !this.isLost() && !this.isLost()
  }

  #isLinked(from: NodeId, to: NodeId): boolean {
    return this.carries(from, to) && this.carries(to, from)
  }

  /** Closes both ends after a timeout, if the link is still blocked then. */
  #cutWhileBroken(connection: SimulatedConnection): void {
    const waitMs = SILENCE_MS_MIN + randomInt(this.random, SILENCE_MS_MAX - SILENCE_MS_MIN)
    this.clock.after(waitMs, () => {
      const [a, b] = connection.nodes
      const isWorking = connection.isLinked && a.host.state !== 'stopped' && b.host.state !== 'stopped'
      if (!isWorking) connection.cut('the connection timed out')
    })
  }

  #of(nodeId: NodeId): SimulatedConnection[] {
    return [...this.#connections].filter((connection) => connection.hasEnd(nodeId))
  }

  #node(nodeId: NodeId): NetworkNode {
    const node = this.#nodes.get(nodeId)
    if (!node) throw new Error(`The simulated network has no node ${nodeId}.`)
    return node
  }
}

/** Whether `from` is a clone: another machine with the same identity already has a working channel to `to`. */
function isClone(from: NetworkNode, to: NetworkNode): boolean {
  const first = to.peers.get(from.identity.nodeId)
  return first !== undefined && isOtherRun(runOf(from), first.peerDial) && first.answers()
}

function unreachable(address: string, why: string, cause?: unknown): TransportError {
  return new TransportError('P2P_TRANSPORT_UNREACHABLE', `${address} cannot be reached: ${why}`, { address }, { cause })
}

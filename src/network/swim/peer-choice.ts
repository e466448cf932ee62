import type { NodeId } from '../../base/cluster/identity.ts'
import { type Random, randomInt } from '../../base/random.ts'
import { isGone, type MemberState, type Members } from './members.ts'
import { ProbeOrder } from './probe-order.ts'

/** Once a node has this many open channels, it opens no new channels for rumours or state exchanges. */
const CONNECTED_ENOUGH = 8
/**
 * With at least this many open channels, most probes target members that are already connected. Otherwise handshakes would dominate the
 * traffic of a large cluster.
 */
const CONNECTED_FOR_PROBES = 16
/** Share of a suspicion's confirming probes that come from members without a channel to the suspect, which may have few channels. */
const FAR_CONFIRMATIONS = 0.25

/** Selects the members that a node probes, gossips to, and uses for indirect probes. */
export class PeerChoice {
  readonly #random: Random
  readonly #members: Members
  readonly #selfId: NodeId
  /** Peers with an open channel, including those that are not members yet. */
  readonly #connected = new Set<NodeId>()
  readonly #order: ProbeOrder
  /** Probe order of the members with an open channel. */
  readonly #nearOrder: ProbeOrder
  #nearPeriods = 0

  constructor(random: Random, members: Members, selfId: NodeId) {
    this.#random = random
    this.#members = members
    this.#selfId = selfId
    this.#order = new ProbeOrder(random)
    this.#nearOrder = new ProbeOrder(random)
  }

  channelOpened(nodeId: NodeId): void {
    this.#connected.add(nodeId)
  }

  channelClosed(nodeId: NodeId): void {
    this.#connected.delete(nodeId)
  }

  isConnected(nodeId: NodeId): boolean {
    return this.#connected.has(nodeId)
  }

  /** Inserts a new member into the probe order. */
  added(nodeId: NodeId): void {
    this.#order.insert(nodeId)
  }

  /**
   * Returns the next member to probe, round-robin. A node with many channels probes connected members. Only one probe in `n` targets the next
   * of all `n` members, so the whole cluster dials at most once per period, yet every member still probes every other in bounded time.
   */
  nextToProbe(isProbing: (nodeId: NodeId) => boolean): NodeId | undefined {
    const isIdle = (nodeId: NodeId): boolean => this.#isPeer(nodeId) && !isProbing(nodeId)
    const isFar = ++this.#nearPeriods >= this.#members.living
    if (isFar) this.#nearPeriods = 0
    const near = (): NodeId[] => [...this.#connected].filter((nodeId) => this.#isPeer(nodeId))
    const nearTarget =
      isFar || this.#connected.size < CONNECTED_FOR_PROBES
        ? undefined
        : this.#nearOrder.next(near, (nodeId) => this.#connected.has(nodeId) && isIdle(nodeId))
    return nearTarget ?? this.#order.next(() => this.#peerIds(), isIdle)
  }

  /**
   * Decides at random whether this node probes a suspect, so that about `wanted` members do. Members with a channel to the suspect are preferred,
   * because a burst of handshakes would slow down a suspect that is merely overloaded.
   */
  shouldConfirm(suspect: NodeId, wanted: number): boolean {
    const share = wanted / this.#members.living
    if (this.#connected.size < CONNECTED_FOR_PROBES) return this.#random.float() < share
    return (
      this.#random.float() < (this.isConnected(suspect) ? wanted / this.#connected.size : share * FAR_CONFIRMATIONS)
    )
  }

  /** Picks random members, preferring those with an open channel. */
  peers(count: number): NodeId[] {
    const isEnough = this.#connected.size >= CONNECTED_ENOUGH
    const connected = isEnough ? this.connectedPeers(count) : []
    if (connected.length === count) return connected
    return this.#pick(count, () => true)
  }

  /** Random members with an open channel. */
  connectedPeers(count: number): NodeId[] {
    const candidates = [...this.#connected]
    const picked: NodeId[] = []
    while (picked.length < count && candidates.length > 0) {
      const index = randomInt(this.#random, candidates.length)
      const nodeId = candidates[index] as NodeId
      if (this.#isPeer(nodeId)) picked.push(nodeId)
      candidates[index] = candidates.at(-1) as NodeId
      candidates.pop()
    }
    return picked
  }

  /**
   * Picks random members to perform an indirect probe, including one coordinator. Some nodes cannot accept connections and have no channel to
   * this node. The coordinator can still reach them, because nearly every node has a channel to a coordinator. A node with many
   * channels asks connected members, which needs no handshake.
   */
  helpers(target: NodeId, count: number): NodeId[] {
    const canHelp = ({ nodeId, status }: MemberState): boolean => status === 'alive' && nodeId !== target
    const isEnough = this.#connected.size >= CONNECTED_FOR_PROBES
    const near = isEnough ? this.#pick(count, (member) => canHelp(member) && this.isConnected(member.nodeId)) : []
    const helpers = near.length === count ? near : this.#pick(count, canHelp)
    const [coordinator] = this.#pick(
      1,
      (member) => member.record.role === 'coordinator' && canHelp(member) && !helpers.includes(member.nodeId),
    )
    if (coordinator !== undefined && helpers.length === count) helpers[0] = coordinator
    return helpers
  }

  /** Whether the node is another member that is neither dead nor departed. */
  #isPeer(nodeId: NodeId): boolean {
    const member = this.#members.get(nodeId)
    return member !== undefined && nodeId !== this.#selfId && !isGone(member.status)
  }

  #peerIds(): NodeId[] {
    const nodeIds: NodeId[] = []
    for (const { nodeId, status } of this.#members.all()) {
      if (nodeId !== this.#selfId && !isGone(status)) nodeIds.push(nodeId)
    }
    return nodeIds
  }

  #pick(count: number, fits: (member: MemberState) => boolean): NodeId[] {
    return this.#members
      .pick(count, (member) => member.nodeId !== this.#selfId && !isGone(member.status) && fits(member))
      .map(({ nodeId }) => nodeId)
  }
}

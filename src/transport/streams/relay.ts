import type { Duplex } from 'node:stream'
import { messageOf } from '../../base/errors.ts'
import { isNodeId, type NodeId } from '../../base/cluster/identity.ts'
import type { PeerChannel } from '../../base/cluster/peer.ts'
import { type Random, shuffle } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { ChannelStream } from './channel-stream.ts'
import { splice } from './splice.ts'
import type { StreamLimits } from './stream-limits.ts'
import { type StreamChannel, StreamTable, type StreamUsage } from './stream-table.ts'

/** Maximum number of relays asked for one connection. */
const RELAYS_MAX = 8

export interface RelayNeeds {
  clock: Clock
  random: Random
  /** The channels in use. */
  peers: { get(nodeId: NodeId): PeerChannel | undefined; list(): PeerChannel[] }
  /** Called with each stream whose target is this node. */
  accept: (stream: Duplex, via: PeerChannel) => void
}

/** Opens streams on this node's direct channels, and forwards the streams that peers open to each other (ADR 23). */
export class Relay {
  readonly #needs: RelayNeeds
  readonly #nodeId: NodeId
  readonly #limits: StreamLimits
  readonly #tables = new WeakMap<PeerChannel, StreamTable>()
  readonly #usage: StreamUsage = { streams: 0, bufferedBytes: 0 }

  constructor(needs: RelayNeeds, nodeId: NodeId, limits: StreamLimits) {
    this.#needs = needs
    this.#nodeId = nodeId
    this.#limits = limits
  }

  /** Enables streams on a direct channel. */
  attach(channel: StreamChannel): void {
    const onStream = (stream: ChannelStream, target: string): void => void this.#serve(stream, channel, target)
    const { clock } = this.#needs
    this.#tables.set(channel, new StreamTable({ channel, clock, limits: this.#limits, usage: this.#usage, onStream }))
  }

  hasStreams(channel: PeerChannel): boolean {
    return this.#tables.get(channel)?.isEmpty === false
  }

  receive(channel: PeerChannel, payload: Uint8Array): void {
    this.#tables.get(channel)?.receive(payload)
  }

  /**
   * Returns the channels through which a node may be reachable, best first. After the node's own channel come the coordinators, which have a channel to
   * every node, and then the peers that are known to accept connections.
   */
  channelsTo(target: NodeId): PeerChannel[] {
    const { peers, random } = this.#needs
    const rank = (channel: PeerChannel): number => {
      if (channel.peer.nodeId === target) return 0
      return channel.peer.role === 'coordinator' ? 1 : channel.dialled ? 2 : 3
    }
    const direct = peers.list().filter(({ relay }) => relay === undefined)
    return shuffle(random, direct)
      .sort((a, b) => rank(a) - rank(b))
      .slice(0, RELAYS_MAX)
  }

  /**
   * Opens a stream to the port of `target` on the given channel.
   * @throws {Error} with the reason as a clause, or the signal's reason if aborted
   */
  async open(channel: PeerChannel, target: NodeId, signal: AbortSignal): Promise<Duplex> {
    const table = this.#tables.get(channel)
    if (!table) throw new Error(`no direct channel to ${channel.peer.nodeId}`)
    return table.open(target, signal)
  }

  /** A stream is only ever forwarded to a verified peer, by its node ID, so a relay cannot be made to dial an address. Never rejects. */
  async #serve(stream: ChannelStream, from: PeerChannel, target: string): Promise<void> {
    if (target === this.#nodeId) {
      stream.accept()
      this.#needs.accept(stream, from)
      return
    }
    const closed = new AbortController()
    stream.once('close', () => closed.abort())
    try {
      if (!isNodeId(target) || target === from.peer.nodeId) throw new Error('invalid relay target')
      const channel = this.#needs.peers.get(target)
      if (!channel || channel.relay !== undefined) throw new Error(`no direct channel to ${target}`)
      const upstream = await this.open(channel, target, closed.signal)
      stream.accept()
      splice(stream, upstream)
    } catch (error) {
      stream.destroy(new Error(messageOf(error)))
    }
  }
}

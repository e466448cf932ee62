import { messageOf } from '../base/errors.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import type { PeerChannel, Peers, PeerTarget } from '../base/cluster/peer.ts'

/** Maximum number of concurrent dials. Frames to additional peers are dropped; later gossip rounds make up for the loss. */
const DIALS_MAX = 64
/** Maximum number of frames buffered for a peer that is being dialled. */
const WAITING_FRAMES_MAX = 64
/** Maximum depth to search in the cause chain of a dial error. */
const CAUSE_DEPTH_MAX = 5

export interface GossipSenderNeeds {
  peers: Peers
  log: Logger
  targetOf: (nodeId: NodeId) => PeerTarget | undefined
  /** Called when a dial fails. `isRefused` means that the machine is reachable but nothing is listening on the port. */
  onUnreachable: (nodeId: NodeId, isRefused: boolean) => void
}

/** Sends frames to members, opening a channel first if necessary. */
export class GossipSender {
  readonly #needs: GossipSenderNeeds
  readonly #stopped = new AbortController()
  readonly #waiting = new Map<NodeId, Uint8Array[]>()
  readonly #dials = new Set<Promise<void>>()
  /** Channels that this node closed itself. Their closure says nothing about the peer's health. */
  readonly #closedLocally = new WeakSet<PeerChannel>()
  #framesSent = 0
  #bytesSent = 0
  #framesUnsent = 0

  constructor(needs: GossipSenderNeeds) {
    this.#needs = needs
  }

  get counters(): { framesSent: number; bytesSent: number; unsent: number } {
    return { framesSent: this.#framesSent, bytesSent: this.#bytesSent, unsent: this.#framesUnsent }
  }

  /** Sends the frames. If there are none, this only opens the channel. */
  send(nodeId: NodeId, frames: readonly Uint8Array[]): void {
    const channel = this.#needs.peers.get(nodeId)
    if (channel && !channel.closed.aborted) this.#write(channel, frames)
    else this.#dial(nodeId, frames)
  }

  disconnect(nodeId: NodeId): void {
    const channel = this.#needs.peers.get(nodeId)
    if (!channel) return
    this.#closedLocally.add(channel)
    channel.close('membership probes on this channel got no response', { keepsStreams: true })
  }

  /** Whether this node closed the channel, by {@link disconnect}. */
  wasClosedLocally(channel: PeerChannel): boolean {
    return this.#closedLocally.has(channel)
  }

  /** Aborts in-flight dials and waits for them to settle. */
  async stop(): Promise<void> {
    this.#stopped.abort(new Error('Gossip has stopped.'))
    await Promise.all(this.#dials)
  }

  #dial(nodeId: NodeId, frames: readonly Uint8Array[]): void {
    if (this.#stopped.signal.aborted) return
    const waiting = this.#waiting.get(nodeId)
    if (waiting) {
      const available = WAITING_FRAMES_MAX - waiting.length
      waiting.push(...frames.slice(0, available))
      this.#framesUnsent += Math.max(0, frames.length - available)
    } else if (this.#waiting.size >= DIALS_MAX) this.#framesUnsent += frames.length
    else {
      this.#waiting.set(nodeId, [...frames])
      const dial = this.#open(nodeId).finally(() => this.#dials.delete(dial))
      this.#dials.add(dial)
    }
  }

  /** Never rejects. */
  async #open(nodeId: NodeId): Promise<void> {
    const { peers, log, targetOf, onUnreachable } = this.#needs
    try {
      const channel = await peers.open(targetOf(nodeId) ?? { nodeId, addresses: [] }, this.#stopped.signal)
      this.#write(channel, this.#takeWaiting(nodeId))
    } catch (error) {
      this.#framesUnsent += this.#takeWaiting(nodeId).length
      if (this.#stopped.signal.aborted) return
      log.debug('Failed to reach member', { peer: nodeId, why: messageOf(error) })
      onUnreachable(nodeId, isRefused(error))
    }
  }

  #takeWaiting(nodeId: NodeId): Uint8Array[] {
    const frames = this.#waiting.get(nodeId) ?? []
    this.#waiting.delete(nodeId)
    return frames
  }

  #write(channel: PeerChannel, frames: readonly Uint8Array[]): void {
    for (const frame of frames) {
      try {
        channel.send('gossip', frame)
        this.#framesSent++
        this.#bytesSent += frame.length
      } catch (error) {
        // The channel is closing or its queue is full. Later rounds make up for the lost frame.
        this.#framesUnsent++
        this.#needs.log.debug('Gossip frame dropped', { peer: channel.peer.nodeId, why: messageOf(error) })
      }
    }
  }
}

/** Whether the dial failed with "connection refused", directly or anywhere in the cause chain. */
export function isRefused(error: unknown, depth = 0): boolean {
  if (!(error instanceof Error) || depth > CAUSE_DEPTH_MAX) return false
  if ('code' in error && error.code === 'ECONNREFUSED') return true
  if (error instanceof AggregateError && error.errors.some((inner) => isRefused(inner, depth + 1))) return true
  return isRefused(error.cause, depth + 1)
}

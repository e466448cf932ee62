import type { NodeId } from '../base/cluster/identity.ts'
import { Listeners } from '../base/async/listeners.ts'
import type { FrameHandler, FrameKind, PeerChannel, PeerTarget } from '../base/cluster/peer.ts'
import { untilAborted } from '../base/time.ts'
import type { ChannelOwner, ReleasableChannel } from './simulated-link.ts'

/** The channels of one simulated process. */
export class SimulatedPeers implements ChannelOwner {
  readonly #dial: (target: PeerTarget) => Promise<PeerChannel>
  readonly #channels = new Map<NodeId, ReleasableChannel>()
  readonly #dials = new Map<string, Promise<PeerChannel>>()
  readonly #handlers = new Map<FrameKind, FrameHandler>()
  readonly #openListeners = new Listeners<[channel: PeerChannel]>()
  readonly #closeListeners = new Listeners<[channel: PeerChannel]>()

  constructor(dial: (target: PeerTarget) => Promise<PeerChannel>) {
    this.#dial = dial
  }

  get(nodeId: NodeId): ReleasableChannel | undefined {
    return this.#channels.get(nodeId)
  }

  list(): PeerChannel[] {
    return [...this.#channels.values()]
  }

  open(target: PeerTarget, signal?: AbortSignal): Promise<PeerChannel> {
    const open = target.nodeId === undefined ? undefined : this.get(target.nodeId)
    if (open) return Promise.resolve(open)
    const key = target.nodeId ?? target.addresses.join(' ')
    let dial = this.#dials.get(key)
    if (!dial) {
      dial = this.#dial(target).finally(() => this.#dials.delete(key))
      this.#dials.set(key, dial)
    }
    return signal ? untilAborted(dial, signal) : dial
  }

  release(channel: PeerChannel): boolean {
    const current = this.#channels.get(channel.peer.nodeId)
    if (!current || current !== channel || current.hasCarriedCalls) return false
    current.announceReleased()
    this.onReleased(current)
    return true
  }

  handle(kind: FrameKind, handler: FrameHandler): void {
    this.#handlers.set(kind, handler)
  }

  onOpen(listener: (channel: PeerChannel) => void): () => void {
    return this.#openListeners.add(listener)
  }

  onClose(listener: (channel: PeerChannel) => void): () => void {
    return this.#closeListeners.add(listener)
  }

  /** Registers a channel, replacing any stale channel to the same peer. */
  register(channel: ReleasableChannel): void {
    const replaced = this.#channels.get(channel.peer.nodeId)
    this.#channels.set(channel.peer.nodeId, channel)
    replaced?.close('the peer opened a newer channel')
    this.#openListeners.emit(channel)
  }

  onReleased(channel: ReleasableChannel): void {
    if (this.#channels.get(channel.peer.nodeId) !== channel) return
    this.#channels.delete(channel.peer.nodeId)
    channel.retire()
    this.#closeListeners.emit(channel)
  }

  onClosed(channel: ReleasableChannel): void {
    if (this.#channels.get(channel.peer.nodeId) === channel) this.#channels.delete(channel.peer.nodeId)
    // Listeners were already notified when the channel was retired.
    if (channel.isOutOfUse) return
    this.#closeListeners.emit(channel)
  }

  onFrame(channel: PeerChannel, kind: FrameKind, payload: Uint8Array): void {
    this.#handlers.get(kind)?.(channel, payload)
  }
}

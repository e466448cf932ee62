import type { NodeId, NodeIdentity } from './identity.ts'

/** Kinds of frames on a peer channel; one byte on the wire. */
export const FRAME_KINDS = { rpc: 1, gossip: 2, stream: 9 } as const
export type FrameKind = keyof typeof FRAME_KINDS

/** A node to dial. If `nodeId` is set, the peer's certificate must match it. Seed addresses are dialled without a `nodeId`. */
export interface PeerTarget {
  nodeId?: NodeId
  /** `host:port` or `[v6]:port`, in order of preference. Connection attempts overlap, and the first address to respond is used. */
  addresses: readonly string[]
}

/**
 * A framed, ordered, bidirectional stream to one verified peer over mutual TLS. Either side may have dialled. Small frames sent in the same
 * callback are coalesced into one write.
 */
export interface PeerChannel {
  readonly peer: NodeIdentity
  /** Serial of the peer's certificate, lower-case hex. */
  readonly peerSerial: string
  /** `host:port` of the other end of the socket. For a relayed channel, this is the relay. */
  readonly remoteAddress: string
  /** The node that forwards this channel's encrypted bytes. Undefined for a direct channel. */
  readonly relay?: NodeId | undefined
  /** True on the side that opened the channel. */
  readonly dialled: boolean
  /** Aborted, with a TransportError as reason, when the channel is closed by either side. */
  readonly closed: AbortSignal
  /** Time since any byte arrived from the peer, less the time that this link may need for retransmissions. Never negative. */
  readonly silentMs?: number
  /** Absent if the channel sends all frames in order, ignoring their lanes. */
  readonly lanes?: Lanes | undefined
  /**
   * Queues a clone of one frame.
   * @param rest second part of the payload
   * @param lane marks the frame as bulk data, which is paced by the link's rate. Frames of one kind and lane stay in order, lanes take turns,
   *   and frames without a lane overtake them all. Any integer is a lane.
   * @throws {TransportError} P2P_TRANSPORT_CHANNEL_CLOSED; P2P_TRANSPORT_OVERLOADED when the peer reads
   *   too slowly and the send queue is full; P2P_TRANSPORT_TOO_LARGE beyond the frame limit
   */
  send(kind: FrameKind, payload: Uint8Array, rest?: Uint8Array, lane?: number): void
  /** @param options.keepsStreams whether the connection remains for its open streams, in case the peer is only silent for a while */
  close(reason?: string, options?: { keepsStreams: boolean }): void
}

/** The state of a channel's bulk data. See {@link PeerChannel.send}. */
export interface Lanes {
  /** Whether no lane has a frame waiting to be sent. */
  isEmpty(): boolean
  /** Whether the lane has a frame waiting to be sent. */
  isSending(kind: FrameKind, lane: number): boolean
  /** Whether a frame of the peer's lane has partly arrived. */
  isReceiving(kind: FrameKind, lane: number): boolean
  /** Whether the lane's producer should pause until `whenDrained` calls back. */
  isFull(kind: FrameKind, lane: number): boolean
  /** Calls back once, as soon as the lane is not full. Never calls back if the channel closes first. */
  whenDrained(kind: FrameKind, lane: number, callback: () => void): void
}

/**
 * Called for each frame. The payload may be a view of a much larger buffer, which is never modified. If you keep only a small part of that
 * buffer, copy the part so that the buffer can be freed.
 */
export type FrameHandler = (channel: PeerChannel, payload: Uint8Array) => void

/** This node's channels. At most one channel per peer is in use, and either side may have dialled it. */
export interface Peers {
  /** The open channel to this node, if there is one. Never dials. */
  get(nodeId: NodeId): PeerChannel | undefined
  /** All open channels. */
  list(): PeerChannel[]
  /**
   * The open channel to the target, or a new one. Concurrent calls for one target share one dial.
   * @throws {TransportError} P2P_TRANSPORT_UNREACHABLE, P2P_TRANSPORT_IDENTITY_MISMATCH, P2P_TRANSPORT_REFUSED
   */
  open(target: PeerTarget, signal?: AbortSignal): Promise<PeerChannel>
  /** Registers the single handler for a frame kind. The handler also receives up to a few MiB of frames that arrived before it was registered. */
  handle(kind: FrameKind, handler: FrameHandler): void
  onOpen(listener: (channel: PeerChannel) => void): () => void
  onClose(listener: (channel: PeerChannel) => void): () => void
}

/** Peers that can close idle channels. */
export interface ReleasablePeers extends Peers {
  /**
   * Retires a channel at both ends: `get` no longer returns it and `onClose` is called. The channel is closed (and `closed` aborted) a little
   * later, so that in-flight frames are not lost.
   * @returns false, without touching the channel, if it has carried anything other than gossip
   */
  release(channel: PeerChannel): boolean
}

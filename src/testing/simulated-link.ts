import type { NodeId, NodeIdentity } from '../base/cluster/identity.ts'
import type { FrameKind, PeerChannel, ReleasablePeers } from '../base/cluster/peer.ts'
import type { Clock } from '../base/time.ts'
import type { SimulatedHost } from './simulated-host.ts'

/** Delay of the first retransmission of a segment (Linux: TCP_RTO_MIN). */
export const RETRANSMIT_MS = 200
/** Maximum time that the transport waits for any data after sending a call, before it closes the channel. */
export const UNANSWERED_MS_MAX = 3_000
/** Minimum and maximum time until the transport closes an idle channel that does not even answer a PING. */
export const SILENCE_MS_MIN = 30_000
export const SILENCE_MS_MAX = 33_000
/** How long a retired channel stays open for messages in flight. */
export const RELEASED_OPEN_MS = 60_000

/** The type of a message on a connection. `release` means that the sender has retired the channel. */
export type SegmentKind = FrameKind | 'release'

/** Returns the ID of a machine's current process, as used in a channel request. */
export function runOf({ name, host }: NetworkNode): { instance: string } {
  return { instance: `${name}/${host.life}` }
}

/** The part of the simulated network that a connection needs. */
export interface SimulatedLink {
  readonly clock: Clock
  /** Whether a packet sent now can reach the other machine, ignoring random loss. */
  carries(from: string, to: string): boolean
  /** Randomly determines whether a packet is lost. */
  isLost(): boolean
  delayMs(): number
  /** Occupies the link with this many bytes. @returns the time until they have been sent, which is 0 on an unlimited link */
  reserveMs(from: string, to: string, bytes: number): number
  /** The machine that forwards the traffic, if the link is not direct. */
  readonly relay?: NetworkNode
}

/** Returns the path through a relay, which takes two hops and works only while the relay's process runs. */
export function relayedLink(direct: SimulatedLink, relay: NetworkNode): SimulatedLink {
  const { name } = relay
  return {
    clock: direct.clock,
    relay,
    carries: (from, to) => relay.host.state === 'running' && direct.carries(from, name) && direct.carries(name, to),
    isLost: () => direct.isLost() || direct.isLost(),
    delayMs: () => direct.delayMs() + direct.delayMs(),
    reserveMs: (from, to, bytes) => Math.max(direct.reserveMs(from, name, bytes), direct.reserveMs(name, to, bytes)),
  }
}

/** A channel that can be retired. */
export interface ReleasableChannel extends PeerChannel {
  /** Whether the channel has carried anything other than gossip, in either direction. */
  readonly hasCarriedCalls: boolean
  readonly isOutOfUse: boolean
  /** The remote machine, and the process on it that opened or accepted the channel. */
  readonly peerNode: NetworkNode
  readonly peerDial: { instance: string }
  /** Marks the channel as the carrier of a relayed channel, so that it is not retired. */
  carry(): void
  /** Whether the peer's process still responds on this channel. */
  answers(): boolean
  /** Notifies the peer that this side has retired the channel. */
  announceReleased(): void
  /** Stops new traffic and closes the channel once messages in flight have arrived. */
  retire(): void
}

/** The channels of a process, with callbacks for its connections. */
export interface ChannelOwner extends ReleasablePeers {
  get(nodeId: NodeId): ReleasableChannel | undefined
  register(channel: ReleasableChannel): void
  onClosed(channel: ReleasableChannel): void
  /** Called when the peer has retired the channel. */
  onReleased(channel: ReleasableChannel): void
  onFrame(channel: PeerChannel, kind: FrameKind, payload: Uint8Array): void
}

/** A machine in the network and the process on it. */
export interface NetworkNode {
  /** The machine's name. This is the node ID, unless the machine is a clone that shares its node ID with another machine. */
  readonly name: string
  readonly identity: NodeIdentity
  addresses: readonly string[]
  readonly host: SimulatedHost
  peers: ChannelOwner
}

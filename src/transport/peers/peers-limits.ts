import { DEFAULT_STREAM_LIMITS, type StreamLimits } from '../streams/stream-limits.ts'
import type { ChannelLimits } from './channel.ts'

/**
 * Maximum number of bytes read from one peer per event loop turn. The rest waits for the next turn, and flow control applies backpressure to
 * the peer. This is about 1,900 minimal calls of 35 bytes, or 300 typical calls.
 */
export const TURN_BYTES = 64 * 1024

export interface PeersLimits extends ChannelLimits, StreamLimits {
  /** Timeout for connecting and completing the handshake, per address. Applies again while waiting for the peer to accept the channel. */
  dialTimeoutMs: number
  /** Head start of one address over the next (RFC 8305 section 5). */
  dialHeadStartMs: number
  /** Head start of a node's addresses over the first relay, and of one relay over the next. */
  relayDelayMs: number
  /** Head start of a node's addresses if they failed the last time. It applies only to channels. */
  relayAgainDelayMs: number
  /**
   * When a second process requests a channel under a connected peer's identity, the existing channel is probed. This is how long to wait for
   * the probe's response.
   */
  cloneProbeMs: number
  /** How long a moved or released channel stays open for outstanding responses. */
  moveGraceMs: number
  /** Maximum number of open channels per peer, counting both the active channel and retired ones. */
  channelsPerPeerMax: number
}

export const DEFAULT_PEERS_LIMITS: PeersLimits = {
  ...DEFAULT_STREAM_LIMITS,
  // Large enough to hold a full gossip state exchange (TRUST.md: 8 MiB) in one frame.
  frameBytesMax: 8 * 1024 * 1024,
  // Room for two maximum-size frames.
  sendQueueBytesMax: 16 * 1024 * 1024,
  dialTimeoutMs: 5_000,
  dialHeadStartMs: 250,
  relayDelayMs: 1_000,
  relayAgainDelayMs: 50,
  // A process that stalls for less than this time is not displaced by another process with the same identity.
  cloneProbeMs: 2_500,
  checkMs: 1_000,
  // If sent data gets no reply, a PING is sent within 1 s, and the channel is closed 2 s later if it stays silent. By then TCP has
  // retransmitted three times. An idle channel is pinged often enough to keep firewall and NAT entries alive (they last 60 s or more). On idle
  // channels, detecting dead peers is left to gossip.
  probeThresholds: { idleChecks: 30, responseChecks: 2 },
  // Longer than the default call timeout (`read_timeout`, 45 s).
  moveGraceMs: 60_000,
  // A channel is replaced when a certificate is renewed or the network path changes. Paths rarely change, and even a one-minute certificate is
  // renewed at most three times a minute.
  channelsPerPeerMax: 8,
  closeGraceMs: 1_000,
}

import type { ChannelLimits } from './channel.ts'

/**
 * Maximum number of bytes read from one peer in a turn of the event loop. The rest waits for the next turn; beyond the window of the
 * connection it waits at the peer. The shortest call has 35 bytes: 1,900 calls, or some 300 of the usual ones.
 */
export const TURN_BYTES = 64 * 1024

export interface PeersLimits extends ChannelLimits {
  /** From the first packet to the end of the handshake, for each address; then once more for the peer's consent. */
  dialTimeoutMs: number
  /** Head start of one address over the next (RFC 8305 section 5). */
  dialHeadStartMs: number
  /** How long the old channel of a peer is given to answer when another process with the same identity asks for one. */
  copyProbeMs: number
  /** How often channels are looked at; `patience` counts in this. */
  checkMs: number
  /** How long a channel that was moved to another path, or released, stays for the answers of what was asked on it. */
  moveGraceMs: number
  /** Channels of one peer that are not closed yet: the one in use and those that were moved. */
  channelsPerPeerMax: number
}

export const DEFAULT_PEERS_LIMITS: PeersLimits = {
  // A full state exchange of the gossip (TRUST.md: 8 MiB) in one frame.
  frameBytesMax: 8 * 1024 * 1024,
  // Two of the largest frames.
  sendQueueBytesMax: 16 * 1024 * 1024,
  dialTimeoutMs: 5_000,
  dialHeadStartMs: 250,
  // A process that hangs for less stays the one that was there first.
  copyProbeMs: 2_500,
  checkMs: 1_000,
  // Something was sent and nothing came back: PING within 1 s, cut 2 s later. TCP has sent what was lost three times more by then.
  // Idle: a PING often enough for the tables of firewalls and NAT (60 s and more). Dead peers are the membership's to find.
  patience: { idleChecks: 30, answerChecks: 2 },
  // Longer than calls wait for their answers unless they say so (the key read_timeout: 45 s).
  moveGraceMs: 60_000,
  // A certificate of a minute is renewed, and its channel moved, three times a minute at most; paths change seldom.
  channelsPerPeerMax: 8,
  closeGraceMs: 1_000,
}

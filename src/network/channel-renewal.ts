import { messageOf } from '../base/errors.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import type { PeerChannel } from '../base/cluster/peer.ts'
import { type Clock, delay } from '../base/time.ts'
import type { ChannelRegistry } from '../transport/index.ts'

export interface ChannelRenewalNeeds {
  peers: Pick<ChannelRegistry, 'untrusted' | 'move'>
  clock: Clock
  log: Logger
  /** Returns a member's `host:port` addresses, best first. */
  addressesOf: (nodeId: NodeId) => readonly string[]
}

/**
 * Maximum number of attempts. Both ends renew a channel at about the same time, so the new channel may still use the old certificate of
 * whichever end is slower. Another attempt is then needed.
 */
const ROUNDS_MAX = 5
const ROUND_DELAY_MS = 200

/**
 * Replaces every channel whose peer certificate is no longer valid, either because the certificate expired or because the trusted roots
 * changed. If the peer has a new certificate, it presents that certificate on the new channel, while in-flight calls complete on the old
 * channel. A peer without a valid certificate is disconnected.
 * @returns a promise that resolves once no such channel remains; never rejects
 */
export async function renewUntrustedChannels(needs: ChannelRenewalNeeds, signal: AbortSignal): Promise<void> {
  const { peers, clock, log } = needs
  for (let round = 1; round <= ROUNDS_MAX; round++) {
    const channels = peers.untrusted()
    if (channels.length === 0) return
    if (round > 1) await delay(clock, ROUND_DELAY_MS, signal).catch(() => {})
    await Promise.all(channels.map((channel) => renew(needs, channel, signal)))
    if (signal.aborted) return
  }
  for (const channel of peers.untrusted()) {
    log.warning('Peer disconnected: certificate has expired or its CA is no longer trusted', {
      peer: channel.peer.nodeId,
      serial: channel.peerSerial,
    })
    channel.close('its certificate has expired or its CA is no longer trusted')
  }
}

async function renew(needs: ChannelRenewalNeeds, channel: PeerChannel, signal: AbortSignal): Promise<void> {
  const { nodeId } = channel.peer
  try {
    await needs.peers.move(channel, needs.addressesOf(nodeId), signal)
  } catch (error) {
    needs.log.debug('Failed to open a replacement channel to the peer', { peer: nodeId, why: messageOf(error) })
  }
}

import type { PeerChannel, ReleasablePeers } from '../base/cluster/peer.ts'
import { type Random, shuffle } from '../base/random.ts'

/**
 * Number of open channels that membership needs. With this many random neighbours, a rumour reaches thousands of nodes in a few hops. Each
 * channel costs about 50 kB at each end, plus a PING every 30 s.
 */
export const CHANNELS_RETAINED = 32

/**
 * Closes surplus channels, so that a node in a large cluster does not end up connected to every other node. Channels to coordinators are kept,
 * as are channels that have carried calls. A channel that the peer opened is kept too, because that peer may be unable to accept connections.
 * A node with no direct inbound channels may be unable to accept connections itself, so it keeps all of its direct channels.
 * @param opened the newest channel, which is kept because it is about to be used
 */
export function releaseSpareChannels(
  peers: Pick<ReleasablePeers, 'list' | 'release'>,
  random: Random,
  opened: PeerChannel,
): void {
  const channels = peers.list()
  let surplus = channels.length - CHANNELS_RETAINED
  if (surplus <= 0) return
  const isDialable = channels.some(({ dialled, relay }) => !dialled && relay === undefined)
  const spare = channels.filter(
    ({ dialled, relay, peer }) => dialled && peer.role !== 'coordinator' && (isDialable || relay !== undefined),
  )
  for (const channel of shuffle(random, spare)) {
    if (surplus <= 0) return
    if (channel !== opened && peers.release(channel)) surplus--
  }
}

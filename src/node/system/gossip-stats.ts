import { z } from 'zod'
import type { Membership } from '../../base/cluster/member.ts'
import type { Peers } from '../../base/cluster/peer.ts'
import type { Clock } from '../../base/time.ts'
import { method } from '../../service/index.ts'
import type { GossipStats } from '../../network/index.ts'

export interface GossipStatsNeeds {
  clock: Clock
  gossip: Pick<Membership, 'self' | 'members'> & { stats(): GossipStats }
  peers: Pick<Peers, 'list'>
}

const TRAFFIC = z.object({
  frames: z.number(),
  bytes: z.number().describe('Bytes on the wire, after compression'),
  bytes_per_second: z.number().describe('Average since the node started'),
})

const GOSSIP_STATS = z.object({
  node_id: z.string(),
  uptime_seconds: z.number(),
  health_score: z.number().describe('From 0 (healthy) to 7; each point makes this node slower to suspect others'),
  rumours: z.object({ queued: z.number().describe('Rumours currently waiting to be forwarded'), dropped: z.number() }),
  suspects: z.array(z.object({ node_id: z.string(), since: z.string().describe('ISO 8601, UTC') })),
  probes_failed: z.number(),
  refutations: z.number().describe('Number of times that this node refuted a rumour about itself'),
  interval_seconds: z.number().describe('Current interval between state exchanges'),
  interval_reason: z.string(),
  state_exchanges: z.number(),
  sent: TRAFFIC,
  received: TRAFFIC,
  bytes_saved: z.number().describe('Bytes saved by compression'),
  unsent: z.number().describe('Frames not sent because the peer was unreachable or not reading'),
  dropped: z.record(z.string(), z.number()).describe('Messages received and dropped, by reason'),
  sessions: z
    .array(
      z.object({ node_id: z.string(), address: z.string(), opened_here: z.boolean(), relay: z.string().optional() }),
    )
    .describe('Open channels to other nodes'),
})

/** Result of `system/get_gossip_stats`. */
export type GossipStatsResult = z.infer<typeof GOSSIP_STATS>

/** Defines the `get_gossip_stats` method. */
export function gossipStatsMethod({ clock, gossip, peers }: GossipStatsNeeds) {
  return method({
    description: 'Returns gossip statistics for this node: rumours, suspects, traffic and sessions',
    public: true,
    requiredRole: 'viewer',
    params: z.strictObject({}),
    result: GOSSIP_STATS,
    handler() {
      const stats = gossip.stats()
      const { nodeId, startedAtMs } = gossip.self().record
      const uptimeSeconds = Math.max(1, Math.round((clock.wallMs() - startedAtMs) / 1_000))
      const traffic = (frames: number, bytes: number): z.infer<typeof TRAFFIC> => ({
        frames,
        bytes,
        bytes_per_second: Math.round(bytes / uptimeSeconds),
      })
      return {
        node_id: nodeId,
        uptime_seconds: uptimeSeconds,
        health_score: stats.healthScore,
        rumours: { queued: stats.rumoursQueued, dropped: stats.rumoursDropped },
        suspects: gossip
          .members()
          .filter(({ status }) => status === 'suspect')
          .map(({ record, sinceMs }) => ({ node_id: record.nodeId, since: new Date(sinceMs).toISOString() })),
        probes_failed: stats.probesFailed,
        refutations: stats.refutations,
        interval_seconds: stats.intervalMs / 1_000,
        interval_reason: stats.intervalReason,
        state_exchanges: stats.stateExchanges,
        sent: traffic(stats.framesSent, stats.bytesSent),
        received: traffic(stats.framesReceived, stats.bytesReceived),
        bytes_saved: stats.bytesSaved,
        unsent: stats.unsent,
        dropped: { ...stats.dropped },
        sessions: peers.list().map(({ peer, remoteAddress, dialled, relay }) => ({
          node_id: peer.nodeId,
          address: remoteAddress,
          opened_here: dialled,
          ...(relay !== undefined && { relay }),
        })),
      }
    },
  })
}

import { z } from 'zod'
import { PATH_STATES } from '../../base/cluster/peer-paths.ts'

/** Maximum number of pings in one call of `system/ping_node`. */
export const PING_COUNT_MAX = 20

export const PING_RESULT = z.object({
  from: z.string(),
  node_id: z.string(),
  path: z.enum(['direct', ...PATH_STATES]).describe('`inbound` is a direct connection that only the target can open'),
  relay: z.string().optional(),
  address: z
    .string()
    .optional()
    .describe(
      "The node's address on a direct connection. It has no port if the node connected from an address that it does not advertise",
    ),
  error: z.string().optional().describe('Why the node is unreachable'),
  round_trips_ms: z.array(z.number().nullable()).describe('Null for a ping without a reply'),
  addresses: z
    .array(
      z.object({
        address: z.string(),
        error: z.string().optional(),
        loses_large_packets: z.literal(true).optional().describe('Suggests an MTU problem'),
      }),
    )
    .describe('The result of dialling each address of the node'),
})

/** Result of `system/ping_node`. */
export type PingResult = z.infer<typeof PING_RESULT>

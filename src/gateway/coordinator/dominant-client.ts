import { z } from 'zod'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isAddressRange } from '../address-ranges.ts'
import {
  BUSIEST_CLIENTS_MAX,
  CLIENTS_SPAN_MS,
  type DominantClient,
  sumClients,
  USER_AGENT_CHARACTERS_MAX,
} from '../contract/client-traffic.ts'

/** Fewer requests than this may be one visit of a page. */
const REQUESTS_MIN = 30

const COUNT = z.number().min(0)
const CLIENT = z.object({
  client: z.string().max(64),
  requests: COUNT,
  durationMsTotal: COUNT,
  userAgent: z.string().max(USER_AGENT_CHARACTERS_MAX).optional(),
  mayBeProxy: z.boolean().optional(),
})
const RESPONSE = z.object({ requests: COUNT, busiest: z.array(CLIENT).max(BUSIEST_CLIENTS_MAX) })

/** Finds a client with over half of a host's recent requests. A gateway that is silent or older than 3.19 is skipped. */
export async function findDominantClient(
  gateways: readonly NodeId[],
  ask: (nodeId: NodeId) => Promise<unknown>,
): Promise<DominantClient | undefined> {
  const results = await Promise.allSettled(gateways.map(async (nodeId) => RESPONSE.parse(await ask(nodeId))))
  const sum = sumClients(results.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])))

  const [first] = sum.busiest
  if (!first || first.requests < REQUESTS_MIN || first.requests <= sum.requests / 2) return undefined
  // A trusted proxy can report any text as the address, which must not end up in a suggested command.
  if (!isAddressRange(first.client)) return undefined

  const { durationMsTotal, ...traffic } = first
  return {
    ...traffic,
    allRequests: sum.requests,
    spanMs: CLIENTS_SPAN_MS,
    concurrency: durationMsTotal / CLIENTS_SPAN_MS,
  }
}

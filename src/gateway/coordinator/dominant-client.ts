import { z } from 'zod'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isPrivateAddress } from '../../base/net/private-address.ts'
import { AddressRanges, canonicalRange, isAddressRange } from '../address-ranges.ts'
import {
  BUSIEST_CLIENTS_MAX,
  CLIENTS_SPAN_MS,
  type DominantClient,
  type SharedAddress,
  sumClients,
  USER_AGENT_CHARACTERS_MAX,
} from '../contract/client-traffic.ts'

/** Fewer requests than this may be one visit of a page. */
const REQUESTS_MIN = 30

const GLOBAL_IPV6 = new AddressRanges(['2000::/3'])

const COUNT = z.number().min(0)
const CLIENT = z.object({
  client: z.string().max(64),
  requests: COUNT,
  durationMsTotal: COUNT,
  userAgent: z.string().max(USER_AGENT_CHARACTERS_MAX).optional(),
  mayBeProxy: z.boolean().optional(),
})
const RESPONSE = z.object({ requests: COUNT, busiest: z.array(CLIENT).max(BUSIEST_CLIENTS_MAX) })

/** The addresses and ranges that the cluster knows. */
export interface KnownAddresses {
  nodes: readonly string[]
  proxies: readonly string[]
}

/** Finds a client with over half of a host's recent requests. A gateway that does not respond is skipped. */
export async function findDominantClient(
  gateways: readonly NodeId[],
  ask: (nodeId: NodeId) => Promise<unknown>,
  known: KnownAddresses,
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
    shared: sharedAddress(first.client, known),
    allRequests: sum.requests,
    spanMs: CLIENTS_SPAN_MS,
    concurrency: durationMsTotal / CLIENTS_SPAN_MS,
  }
}

/** A TCP load balancer adds no header, so only its address gives it away. @param client an IPv4 address or an IPv6 /64 */
function sharedAddress(client: string, { nodes, proxies }: KnownAddresses): SharedAddress | undefined {
  // A range of all addresses says nothing about this one.
  const listed = proxies.filter((range) => !range.endsWith('/0'))
  if (overlaps(client, listed)) return 'listed'
  if (overlaps(client, nodes)) return 'node'

  const start = startOf(client)
  const isPublic = client.includes(':') ? GLOBAL_IPV6.check(start) : !isPrivateAddress(start)
  return isPublic ? undefined : 'private'
}

/** @param others hostnames among them are skipped */
function overlaps(range: string, others: readonly string[]): boolean {
  const ranges = others.filter(isAddressRange).map(canonicalRange)
  const own = new AddressRanges([range])
  return new AddressRanges(ranges).check(startOf(range)) || ranges.some((other) => own.check(startOf(other)))
}

function startOf(range: string): string {
  return range.replace(/\/.*/, '')
}

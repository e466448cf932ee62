/** How far back the busiest clients are known. */
export const CLIENTS_SPAN_MS = 30_000
export const BUSIEST_CLIENTS_MAX = 3
export const USER_AGENT_CHARACTERS_MAX = 200

/** One client's requests to a host. The counts may be too low, but never too high. */
export interface ClientTraffic {
  /** An IPv4 address or an IPv6 /64, as `--deny` accepts it. */
  client: string
  requests: number
  /** The sum of the times to the first byte. */
  durationMsTotal: number
  /** Printable ASCII that the client has chosen. */
  userAgent?: string | undefined
  /** Set if it claims to forward requests but is not a trusted proxy. Denying it might then deny every visitor. */
  mayBeProxy?: boolean | undefined
}

export interface HostClients {
  /** The requests of all clients that were forwarded to an instance. */
  requests: number
  busiest: ClientTraffic[]
}

/** What an address is, if many visitors may share it: a proxy in a gateway's settings, a node's own, or not a public one. */
export type SharedAddress = 'listed' | 'node' | 'private'

/** A client that has sent most of a host's recent requests. */
export interface DominantClient extends Omit<ClientTraffic, 'durationMsTotal'> {
  shared?: SharedAddress | undefined
  allRequests: number
  spanMs: number
  /** The mean number of its requests that were waiting for a response. */
  concurrency: number
}

export function busiestClients(clients: Iterable<ClientTraffic>): ClientTraffic[] {
  return [...clients].sort((a, b) => b.requests - a.requests).slice(0, BUSIEST_CLIENTS_MAX)
}

/** Adds up the counts of several periods or gateways. */
export function sumClients(parts: readonly HostClients[]): HostClients {
  const sums = new Map<string, ClientTraffic>()
  for (const traffic of parts.flatMap(({ busiest }) => busiest)) {
    const sum = sums.get(traffic.client) ?? { ...traffic, requests: 0, durationMsTotal: 0 }
    sum.requests += traffic.requests
    sum.durationMsTotal += traffic.durationMsTotal
    sum.mayBeProxy ||= traffic.mayBeProxy
    sums.set(traffic.client, sum)
  }

  const requests = parts.reduce((total, part) => total + part.requests, 0)
  return { requests, busiest: busiestClients(sums.values()) }
}

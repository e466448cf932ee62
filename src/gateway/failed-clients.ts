import { isIPv4, isIPv6 } from 'node:net'
import { ipv6Groups } from '../base/net/ipv6-groups.ts'
import { FAILED_CLIENTS_MAX, type RouteTraffic } from './contract/route-traffic.ts'

/** A subscriber may be assigned a whole /48 (RFC 6177), so a longer prefix would let one client pass for many. */
const CLIENT_GROUPS = 3

/** Returns the IPv4 address or the IPv6 prefix that identifies a client, or undefined if this is not an address. */
export function clientNetwork(address: string): string | undefined {
  const unmapped = address.replace(/^::ffff:/i, '')
  if (isIPv4(unmapped)) return unmapped
  return isIPv6(address) ? ipv6Prefix(address, CLIENT_GROUPS) : undefined
}

/** Returns the first groups of a valid IPv6 address, however it is spelled. */
export function ipv6Prefix(address: string, groups: number): string {
  return ipv6Groups(address).slice(0, groups).join(':')
}

/** Attributes some of a route's failures to a client, unless the route has reached its limit of clients. */
export function addFailedClient(traffic: Pick<RouteTraffic, 'failedClients'>, client: string, failures: number): void {
  const clients = (traffic.failedClients ??= [])
  const known = clients.find(([each]) => each === client)
  if (known) known[1] += failures
  else if (clients.length < FAILED_CLIENTS_MAX) clients.push([client, failures])
}

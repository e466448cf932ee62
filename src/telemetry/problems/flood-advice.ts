/* What to do about a client that floods a host. Behind a proxy, all visitors look like one client, and denying it would deny them all. */
import type { DominantClient, SharedAddress } from '../../gateway/contract/client-traffic.ts'

const ADDRESS_EVIDENCE: Readonly<Record<SharedAddress, string>> = {
  listed: 'is listed as one',
  node: 'has the address of a node',
  private: 'has a private address',
}

/** @returns undefined if nothing suggests that the client is a proxy */
export function proxyEvidence({ shared, mayBeProxy }: DominantClient): string | undefined {
  const signs = [shared && ADDRESS_EVIDENCE[shared], mayBeProxy && 'sends X-Forwarded-For'].filter(Boolean)
  if (signs.length === 0) return undefined

  return `It may be a load balancer or proxy with many visitors behind it, because it ${signs.join(' and ')}`
}

export function floodRemedy(host: string, dominant: DominantClient): string {
  const { client, shared, mayBeProxy, requests, allRequests } = dominant
  // An IPv6 client is a whole network, which must not be trusted.
  const address = client.includes('/') ? 'ADDRESS' : client
  const ofProxy = `run for each gateway: p2p gateways add NODE --trust-proxy ${address}`
  const ofBalancer = `enable the PROXY protocol on it, and run for each gateway: p2p gateways add NODE --proxy-protocol ${address}`
  const otherwise = 'Otherwise, have its operator stop the requests'

  if (shared === 'listed')
    return "Check that it passes on each visitor's address, and that p2p gateways lists it for every gateway: with --trust-proxy if it sets X-Forwarded-For, and with --proxy-protocol if it is a TCP load balancer"
  // A TCP load balancer passes on the header of a CDN or a visitor.
  if (mayBeProxy)
    return `If it is your HTTP proxy or CDN, ${ofProxy}. If it is a TCP load balancer, use --proxy-protocol instead. ${otherwise}`
  if (shared)
    return `If it is a TCP load balancer, ${ofBalancer}. If it is an HTTP proxy, make it set X-Forwarded-For, and use --trust-proxy instead. ${otherwise}`

  const deny = `p2p hosts set ${host} --deny ${client}`
  if (requests < allRequests) return `Deny it: ${deny}`
  return `No other address has sent a request. If it is your TCP load balancer, ${ofBalancer}. If you have none, deny it: ${deny}`
}

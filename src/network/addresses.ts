import { BlockList, isIP, isIPv4 } from 'node:net'
import type { InterfaceFact, InterfaceKind } from '../base/net/interface-fact.ts'
import { ADDRESSES_MAX } from '../base/cluster/member.ts'
import { formatHostPort, parseHostPort } from '../transport/index.ts'

export interface LocalAddressOptions {
  /** Address that the server is bound to: an IP address, `0.0.0.0`, `::`, or a hostname. */
  bindAddress: string
  port: number
  /** Explicit `host`, `host:port` or `[v6]:port` values, advertised first and in this order. */
  advertiseAddresses?: readonly string[]
}

const LINK_LOCAL = new BlockList()
LINK_LOCAL.addSubnet('169.254.0.0', 16, 'ipv4')
LINK_LOCAL.addSubnet('fe80::', 10, 'ipv6')

/** Ranges that only VPNs hand out: RFC 6598 shared space as Tailscale uses it, and Tailscale's IPv6 range. */
const VPN_RANGES = new BlockList()
VPN_RANGES.addSubnet('100.64.0.0', 10, 'ipv4')
VPN_RANGES.addSubnet('fd7a:115c:a1e0::', 48, 'ipv6')

const VPN_NAME = /^(?:utun|tun|tap|wg|tailscale|zt|ppp|ipsec)\d*|wireguard|tailscale|openvpn|zerotier|\bvpn\b/i
/** Bridge interfaces of container and VM managers. They have the same addresses on every machine. */
const VIRTUAL_NAME =
  /^(?:docker\d|br-[0-9a-f]{12}$|br-p2p|veth|virbr|cni\d|flannel|cali|podman\d|lxcbr|lxdbr|vEthernet)/

/** Classifies an interface as a physical network, a VPN, or unusable by other machines. */
export function interfaceKind(fact: InterfaceFact): InterfaceKind {
  if (fact.kind) return fact.kind
  if (VIRTUAL_NAME.test(fact.name)) return 'ignored'
  return fact.isTunnel || VPN_NAME.test(fact.name) || contains(VPN_RANGES, fact.address) ? 'vpn' : 'lan'
}

/**
 * Returns every `host:port` at which other machines may reach this node, best first: configured addresses, then physical networks, then VPNs,
 * with IPv4 before IPv6 in each group. Link-local addresses are excluded because they need a zone. Loopback is advertised only if the node is
 * bound to it. If there are more than {@link ADDRESSES_MAX} addresses, they are ordered so that a truncated list still covers as many networks
 * as possible.
 */
export function localAddresses(facts: readonly InterfaceFact[], options: LocalAddressOptions): string[] {
  const explicit = (options.advertiseAddresses ?? []).map((text) => withPort(text, options.port))
  const usable = facts.filter(
    (fact) => !fact.internal && !contains(LINK_LOCAL, fact.address) && interfaceKind(fact) !== 'ignored',
  )
  const rank = (fact: InterfaceFact): number =>
    (interfaceKind(fact) === 'vpn' ? 2 : 0) + (fact.family === 'IPv6' ? 1 : 0)
  const ranked = boundTo(options.bindAddress, usable).toSorted((a, b) => rank(a) - rank(b))
  const found = diverseFirst(ranked, rank, ADDRESSES_MAX - explicit.length).map((fact) =>
    formatHostPort(fact.address, options.port),
  )
  const isWildcard = isWildcardAddress(options.bindAddress)
  const bound = isWildcard ? found : [formatHostPort(options.bindAddress, options.port)]
  return [...new Set([...explicit, ...bound])]
}

/**
 * Reorders the list so that its first `count` addresses cover as many networks as possible. Those addresses are picked by taking one from each
 * rank in turn and, within a rank, one from each interface in turn.
 */
function diverseFirst(facts: InterfaceFact[], rank: (fact: InterfaceFact) => number, count: number): InterfaceFact[] {
  if (facts.length <= count) return facts
  const ofRanks = [...Map.groupBy(facts, rank).values()].map((ofRank) =>
    interleave([...Map.groupBy(ofRank, (fact) => fact.name).values()]),
  )
  const chosen = new Set(interleave(ofRanks).slice(0, count))
  return [...facts.filter((fact) => chosen.has(fact)), ...facts.filter((fact) => !chosen.has(fact))]
}

/** Interleaves lists: the first item of each, then the second of each, and so on. */
function interleave<T>(lists: readonly (readonly T[])[]): T[] {
  const turns: T[][] = []
  for (const list of lists) for (const [turn, item] of list.entries()) (turns[turn] ??= []).push(item)
  return turns.flat()
}

/**
 * Sorts a peer's addresses into the order in which they are dialled. Addresses on a subnet shared with this machine come first, and physical
 * networks come before VPNs. Otherwise the peer's own order is kept. No address is dropped, since only dialling shows which addresses work.
 */
export function orderForPeer(own: readonly InterfaceFact[], theirs: readonly string[]): string[] {
  const rank = pathRank(own)
  return theirs.toSorted((a, b) => rank(a) - rank(b))
}

/** Returns the peer's addresses that offer a better path than `current`, best first. */
export function betterAddresses(own: readonly InterfaceFact[], theirs: readonly string[], current: string): string[] {
  const rank = pathRank(own)
  const currentRank = rank(current)
  return theirs.filter((address) => rank(address) < currentRank).sort((a, b) => rank(a) - rank(b))
}

/**
 * Ranks a peer's `host:port` by the network used to reach it. Lower is better: a shared LAN ranks 0, followed by unknown networks, VPNs and
 * ignored interfaces.
 */
type PathRank = (address: string) => number

/** Rankings are cached per interface list, because a scan of all channels passes the same list each time and many peers share addresses. */
const pathRanks = new WeakMap<readonly InterfaceFact[], PathRank>()

function pathRank(own: readonly InterfaceFact[]): PathRank {
  const known = pathRanks.get(own)
  if (known) return known
  const subnets: Record<InterfaceKind, BlockList> = {
    lan: new BlockList(),
    vpn: new BlockList(),
    ignored: new BlockList(),
  }
  for (const fact of own) {
    if (fact.internal || contains(LINK_LOCAL, fact.address)) continue
    subnets[interfaceKind(fact)].addSubnet(fact.address, fact.prefixLength, fact.family === 'IPv4' ? 'ipv4' : 'ipv6')
  }
  const rankOf = (host: string): number => {
    if (contains(subnets.lan, host)) return 0
    if (contains(subnets.vpn, host) || contains(VPN_RANGES, host)) return 2
    return contains(subnets.ignored, host) ? 3 : 1
  }
  const ranks = new Map<string, number>()
  const rank: PathRank = (address) => {
    let found = ranks.get(address)
    if (found === undefined) ranks.set(address, (found = rankOf(parseHostPort(address)?.host ?? '')))
    return found
  }
  pathRanks.set(own, rank)
  return rank
}

function boundTo(bindAddress: string, facts: readonly InterfaceFact[]): InterfaceFact[] {
  if (bindAddress === '0.0.0.0') return facts.filter((fact) => fact.family === 'IPv4')
  return [...facts]
}

function isWildcardAddress(address: string): boolean {
  return address === '0.0.0.0' || address === '::' || address === ''
}

function contains(list: BlockList, address: string): boolean {
  if (isIP(address) === 0) return false
  return list.check(address, isIPv4(address) ? 'ipv4' : 'ipv6')
}

function withPort(text: string, port: number): string {
  return parseHostPort(text) ? text : formatHostPort(text, port)
}

import { leaderOf, leadershipOf } from '../../base/cluster/leader.ts'
import type { Membership } from '../../base/cluster/member.ts'
import { coordinatorAddresses, isPublicHost, otherLeaderAddress } from '../../base/cluster/coordinator-addresses.ts'

type Headers = Readonly<Record<string, string>>

/** Cached until the membership changes, because every RPC response asks for these headers. */
const cache = new WeakMap<Membership, CacheEntry>()

interface CacheEntry {
  headers?: Headers
  isReplicated?: boolean
  unsubscribe: () => void
}

/** Drops the cached headers and their membership listener. Call this when the API stops. */
export function forgetCoordinatorHeaders(membership: Membership): void {
  cache.get(membership)?.unsubscribe()
  cache.delete(membership)
}

/**
 * Returns the headers that let a signed-in client find the leader later. `p2p-coordinators` lists the coordinators' addresses, the leader's
 * first. `p2p-leader` is the leader's address, and is sent only by other nodes of a cluster that elects its leader. If they know
 * no leader, they send `p2p-no-leader` instead. `p2p-revocations` tells the client when to download the revocation lists again.
 * @param host the `HOST:PORT` at which the client reached this node
 */
export function coordinatorHeaders(membership: Membership, host?: string): Headers {
  const entry = entryOf(membership)
  entry.headers ??= headersOf(membership)
  const isOutside = 'p2p-leader' in entry.headers && isPublicHost(membership, host)
  return isOutside ? headersOf(membership, host) : entry.headers
}

/** Whether the cluster elects its leader among several coordinators. */
export function hasElections(membership: Membership): boolean {
  const entry = entryOf(membership)
  entry.isReplicated ??= membership.members().some(({ record }) => record.term !== undefined)
  return entry.isReplicated
}

function headersOf(membership: Membership, host?: string): Headers {
  // A header cannot hold other characters, and the addresses come from other nodes.
  const isPlain = (address: string): boolean => /^[\w.:[\]%-]+$/.test(address)
  const addresses = coordinatorAddresses(membership).filter(isPlain)
  const leader = otherLeaderAddress(membership, host)
  return {
    ...(addresses.length > 0 && { 'p2p-coordinators': addresses.join(', ') }),
    ...(leader !== undefined && isPlain(leader) && { 'p2p-leader': leader }),
    ...(hasElections(membership) && !leaderOf(membership) && { 'p2p-no-leader': 'true' }),
    ...revocationsHeader(membership, addresses[0]),
  }
}

/** The header holds a version that changes with every revocation. Nodes other than the leader add its address, because it serves the lists. */
function revocationsHeader(membership: Membership, leaderAddress: string | undefined): Headers {
  const record = leaderOf(membership)?.record
  if (!record?.revokedCount) return {}
  const version = `${encodeURIComponent(leadershipOf(record))}.${record.revokedCount}`
  const isOther = record.nodeId !== membership.self().record.nodeId && leaderAddress !== undefined
  return { 'p2p-revocations': isOther ? `${version} ${leaderAddress}` : version }
}

function entryOf(membership: Membership): CacheEntry {
  const known = cache.get(membership)
  if (known) return known
  const unsubscribe = membership.onChange(() => cache.set(membership, { unsubscribe }))
  cache.set(membership, { unsubscribe })
  return entryOf(membership)
}

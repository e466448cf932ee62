import { leaderOf, livingCoordinators } from '../../base/leader.ts'
import type { Membership } from '../../base/member.ts'

type Headers = Readonly<Record<string, string>>

/** Cached until the membership changes, because every RPC response asks for these headers. */
const cache = new WeakMap<Membership, CacheEntry>()

interface CacheEntry {
  headers?: Headers
  isReplicated?: boolean
  unlisten: () => void
}

/** Drops the cached headers and their membership listener. Call this when the API stops. */
export function forgetCoordinatorHeaders(membership: Membership): void {
  cache.get(membership)?.unlisten()
  cache.delete(membership)
}

/**
 * Returns the headers that let a signed-in client find the leader later. `p2p-coordinators` lists every coordinator's address, the leader's
 * first. `p2p-leader` is the leader's address, and is sent only by other nodes of a cluster that elects its leader.
 */
export function coordinatorHeaders(membership: Membership): Headers {
  const entry = entryOf(membership)
  entry.headers ??= headersOf(membership)
  return entry.headers
}

/** Whether the cluster elects its leader among several coordinators. */
export function hasElections(membership: Membership): boolean {
  const entry = entryOf(membership)
  entry.isReplicated ??= membership.members().some(({ record }) => record.term !== undefined)
  return entry.isReplicated
}

/** Returns one `HOST:PORT` per coordinator, the leader's first. One of several coordinators is listed even while it is down. */
export function coordinatorAddresses(membership: Membership): string[] {
  const leader = leaderOf(membership)
  const elected = membership.members().filter(({ record }) => record.term !== undefined)
  const isSingle = leader !== undefined && leader.record.term === undefined
  const members = isSingle ? [leader] : [...(leader ? [leader] : []), ...livingCoordinators(membership), ...elected]
  return [...new Set(members.flatMap(({ record }) => record.addresses.slice(0, 1)))]
}

/** Returns the elected leader's `HOST:PORT`, unless this node is the leader. */
export function otherLeaderAddress(membership: Membership): string | undefined {
  const record = leaderOf(membership)?.record
  const isOther = record?.term !== undefined && record.nodeId !== membership.self().record.nodeId
  return isOther ? record.addresses[0] : undefined
}

function headersOf(membership: Membership): Headers {
  // A header cannot hold other characters, and the addresses come from other nodes.
  const isPlain = (address: string): boolean => /^[\w.:[\]%-]+$/.test(address)
  const addresses = coordinatorAddresses(membership).filter(isPlain)
  const leader = otherLeaderAddress(membership)
  return {
    ...(addresses.length > 0 && { 'p2p-coordinators': addresses.join(', ') }),
    ...(leader !== undefined && isPlain(leader) && { 'p2p-leader': leader }),
  }
}

function entryOf(membership: Membership): CacheEntry {
  const known = cache.get(membership)
  if (known) return known
  const unlisten = membership.onChange(() => cache.set(membership, { unlisten }))
  cache.set(membership, { unlisten })
  return entryOf(membership)
}

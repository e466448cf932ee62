import { leaderOf, liveCoordinators } from './leader.ts'
import type { Membership, NodeRecord } from './member.ts'

/**
 * Returns the first `HOST:PORT` of each coordinator, starting with the leader. If there are several, their public addresses follow, and a
 * coordinator is listed even while it is down.
 * @param isComplete whether to append the addresses of their other interfaces
 */
export function coordinatorAddresses(membership: Membership, isComplete = true): string[] {
  const leader = leaderOf(membership)
  const elected = membership.members().filter(({ record }) => record.term !== undefined)
  if (leader && leader.record.term === undefined) return leader.record.addresses.slice(0, 1)
  const members = [...(leader ? [leader] : []), ...liveCoordinators(membership), ...elected]
  const each = (pick: (record: NodeRecord) => readonly string[]) => members.flatMap(({ record }) => pick(record))
  const first = each(({ addresses }) => addresses.slice(0, 1))
  const outside = each(({ publicAddresses = [] }) => publicAddresses)
  return [...new Set([...first, ...outside, ...(isComplete ? each(({ addresses }) => addresses) : [])])]
}

/**
 * Returns the elected leader's `HOST:PORT`, unless this node is the leader.
 * @param host the `HOST:PORT` at which the client reached this node. If that is a public address, so is the result, where possible.
 */
export function otherLeaderAddress(membership: Membership, host?: string): string | undefined {
  const record = leaderOf(membership)?.record
  const isOther = record?.term !== undefined && record.nodeId !== membership.self().record.nodeId
  if (!isOther) return undefined
  return (isPublicHost(membership, host) ? record.publicAddresses?.[0] : undefined) ?? record.addresses[0]
}

/** A hostname that this node does not announce is taken for a name of its public address. */
export function isPublicHost(membership: Membership, host: string | undefined): boolean {
  const { addresses, publicAddresses } = membership.self().record
  if (host === undefined || publicAddresses === undefined) return false
  return publicAddresses.includes(host) || (/\.[a-z][\w-]*:\d+$/i.test(host) && !addresses.includes(host))
}

import { RpcError } from '../errors.ts'
import { leaderOf } from './leader.ts'
import type { Membership } from './member.ts'
import { coordinatorAddresses, otherLeaderAddress } from './coordinator-addresses.ts'

/**
 * Returns the error for a request that only the leader can handle but that was sent to a worker or a standby. The error names the address to
 * use instead. It is P2P_CLUSTER_NO_LEADER while several coordinators have no leader.
 */
export function coordinatorOnly(membership: Membership, what: string): RpcError {
  const { record } = membership.self()
  const leader = otherLeaderAddress(membership)
  if (leader !== undefined) {
    const role = record.role === 'coordinator' ? 'standby' : record.role
    const message = `${record.nodeId} is a ${role} and does not ${what}. Send the request to the leader, ${leaderOf(membership)?.record.nodeId}, at ${leader}`
    return new RpcError('P2P_HTTP_COORDINATOR_ONLY', message, {
      leader,
      coordinators: coordinatorAddresses(membership),
    })
  }
  const alive = leaderOf(membership)?.record
  const hasSingle = alive !== undefined && alive.term === undefined
  if (!hasSingle && membership.members().some((member) => member.record.term !== undefined)) return noLeader()
  const coordinators = membership
    .members()
    .filter((member) => member.record.role === 'coordinator' && member.status === 'alive')
    .flatMap((member) => member.record.addresses.slice(0, 1))
  const where =
    coordinators.length > 0
      ? `Send the request to ${coordinators.join(' or ')}`
      : 'No coordinator is currently reachable'
  return new RpcError(
    'P2P_HTTP_COORDINATOR_ONLY',
    `${record.nodeId} is a ${record.role} and does not ${what}. ${where}`,
    {
      coordinators,
    },
  )
}

/**
 * Returns an accessor for a component that only coordinators have. On other nodes the accessor throws P2P_HTTP_COORDINATOR_ONLY.
 * @param what a verb phrase for the error message, such as "store secrets"
 */
export function coordinatorPart<Part>(part: Part | undefined, membership: Membership, what: string): () => Part {
  return () => {
    if (part !== undefined) return part
    throw coordinatorOnly(membership, what)
  }
}

/** Anyone may see this error, so it names no node. See `addLeaderlessDetails`. */
function noLeader(): RpcError {
  return new RpcError(
    'P2P_CLUSTER_NO_LEADER',
    'This node knows no leader, so nothing was done. An election takes up to 10 s. If this persists, check that etcd and the other coordinators are running. If a majority is lost for good, see: p2p coordinators recover --help',
  )
}

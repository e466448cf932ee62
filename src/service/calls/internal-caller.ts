import { RpcError } from '../../base/errors.ts'
import { type NodeId, type Principal, principalLabel } from '../../base/cluster/identity.ts'
import { leaderOf, mayLead } from '../../base/cluster/leader.ts'
import type { Membership } from '../../base/cluster/member.ts'

/**
 * Rejects every caller except the given built-in service of a node. The calling node supplies the service name, and a deployed service cannot
 * use a built-in name.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireService(
  caller: Principal,
  method: string,
  service: string,
  role?: 'coordinator',
): asserts caller is Extract<Principal, { kind: 'node' }> {
  const isService = caller.kind === 'node' && caller.service === service
  if (isService && (role === undefined || caller.role === role)) return
  throw deniedError(
    caller,
    method,
    `it is reserved for the ${service} service of ${role === undefined ? 'a node' : `a ${role}`}`,
  )
}

/**
 * Rejects every caller except the given built-in service of the leader. The error is retryable, because a new leader's call may arrive before
 * its gossip record does.
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED, P2P_CLUSTER_NO_LEADER
 */
export function requireLeader(caller: Principal, method: string, service: string, membership: Membership): void {
  requireService(caller, method, service, 'coordinator')
  if (mayLead(membership, caller.nodeId)) return
  const leader = leaderOf(membership)?.record.nodeId ?? 'not known yet'
  const message = `Node ${membership.self().record.nodeId} refused ${method} from ${caller.nodeId}: the leader is ${leader}`
  throw new RpcError('P2P_CLUSTER_NO_LEADER', message, { method })
}

/**
 * Rejects every caller that is not a user. A call relayed on a user's behalf is accepted only from a trusted node; otherwise a worker could
 * escalate its privileges by impersonating a user.
 * @param mayRelay whether the relaying node is trusted
 * @returns the user, for the log and the history
 * @throws {RpcError} P2P_RPC_ACCESS_DENIED
 */
export function requireUser(
  { caller, relayedBy }: { readonly caller: Principal; readonly relayedBy?: NodeId },
  method: string,
  mayRelay: (nodeId: NodeId) => boolean,
): string {
  if (caller.kind !== 'person') throw deniedError(caller, method, 'only users may call it')
  if (relayedBy === undefined || mayRelay(relayedBy)) return principalLabel(caller)
  throw deniedError(
    caller,
    method,
    `node ${relayedBy} is not trusted to relay user calls. Call a coordinator, or the target node directly`,
  )
}

function deniedError(caller: Principal, method: string, reason: string): RpcError {
  return new RpcError('P2P_RPC_ACCESS_DENIED', `${principalLabel(caller)} may not call ${method}: ${reason}`, {
    method,
  })
}

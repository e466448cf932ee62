import { coordinatorOnly } from '../../base/cluster/coordinator-only.ts'
import { StorageError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { delay } from '../../base/time.ts'
import type { NodeConfig } from '../../config/index.ts'
import type { EtcdNeeds } from '../../storage/etcd/index.ts'
import type { LeaderAlert } from '../../telemetry/coordinator/index.ts'
import type { BuiltNode } from '../build-services.ts'
import type { ControlPlane } from '../control/control-plane.ts'
import type { Authority } from '../trust/authority.ts'
import type { SendAction } from './actions.ts'
import type { DiskCheck } from './disk-check.ts'
import type { Leadership } from './leadership.ts'
import type { EtcdParticipant } from './etcd-participant.ts'

const POLL_MS = 100

/** This node's view of the group of coordinators, and its means of reaching the others. */
export interface Group extends EtcdNeeds {
  config: NodeConfig
  node: BuiltNode
  participant: EtcdParticipant
  disk: DiskCheck
  leaderAlert: LeaderAlert
  ask: SendAction
  /** Set while this node is the elected leader. */
  readonly leadership: Leadership | undefined
  /** Aborted when the node stops. */
  signal: AbortSignal
}

/** @throws {P2PError} P2P_HTTP_COORDINATOR_ONLY or P2P_CLUSTER_NO_LEADER unless this node runs the control plane */
export function requireControl({ node }: Group): { plane: ControlPlane; authority: Authority } {
  const { serving: plane, authority } = node.control
  if (plane && authority) return { plane, authority }
  throw coordinatorOnly(node.gossip, 'change the coordinators')
}

/** @throws {P2PError} as {@link requireControl} */
export function requireLeadership(group: Group): Leadership {
  if (group.leadership?.term.isCurrent() && group.node.control.serving) return group.leadership
  throw coordinatorOnly(group.node.gossip, 'change the coordinators')
}

/** Whether gossip lists the node as alive or suspect. */
export function isPresent({ node }: Group, nodeId: NodeId): boolean {
  return isOnline(node.gossip.get(nodeId))
}

/** Gossip stops dialling its seeds once it knows one coordinator, so it would miss another that has recovered the cluster alone. */
export function dialUnknownMembers({ node, participant, signal }: Group): void {
  for (const { nodeId, address } of participant.stored?.roster ?? []) {
    // The survey reports a member that stays unreachable.
    if (!node.gossip.get(nodeId)) node.peers.open({ addresses: [address] }, signal).catch(() => {})
  }
}

/** @returns false if the condition was not met in time */
export async function waitUntil(
  { clock, signal }: Group,
  limitMs: number,
  isMet: () => boolean | Promise<boolean>,
): Promise<boolean> {
  const deadlineMs = clock.nowMs() + limitMs
  while (!(await isMet())) {
    if (clock.nowMs() >= deadlineMs) return false
    await delay(clock, POLL_MS, signal)
  }
  return true
}

/** Returns one error for everything that prevents a change. */
export function refusal(what: string, problems: readonly string[]): StorageError {
  const list = problems.length === 1 ? `: ${problems[0]}` : `:\n${problems.map((one) => `- ${one}`).join('\n')}`
  return new StorageError('P2P_CLUSTER_REFUSED', `Cannot ${what}${list}`, { problems })
}

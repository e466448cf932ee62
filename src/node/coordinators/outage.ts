import type { NodeId } from '../../base/cluster/identity.ts'
import type { LeaderOutage } from '../../telemetry/coordinator/index.ts'
import type { CoordinatorSelfReport } from './actions.ts'
import { canLead, quorumOf, type RosterEntry, type SharedStoreKind } from './roster.ts'

/** A member of the roster. `status` is undefined if the member does not respond. */
export interface OutageWitness extends RosterEntry {
  status: Partial<Pick<CoordinatorSelfReport, 'leaderAlert' | 'problems'>> | undefined
}

/**
 * Chooses the survivor that reports a missing leader, so that the targets get one alert: the one that has already sent it, or else the first
 * coordinator that has targets. A voter cannot query the others, so it reports only if no coordinator is left.
 */
export function reporterAmong(members: readonly OutageWitness[]): NodeId | undefined {
  const able = members.filter(({ status }) => status?.leaderAlert !== undefined)
  const hasCoordinator = members.some((member) => member.status && canLead(member))
  const firing = able.find(({ status }) => status?.leaderAlert === 'firing')
  return (firing ?? (hasCoordinator ? able.find(canLead) : able[0]))?.nodeId
}

/** Describes a cluster without a leader, as seen from the node `self`. */
export function describeOutage(members: readonly OutageWitness[], self: NodeId, store: SharedStoreKind): LeaderOutage {
  const active = members.filter(({ state }) => state === 'active')
  const missing = active.filter(({ status }) => !status).map(({ nodeId }) => nodeId)
  const isQuorumLost = store === 'etcd' && active.length - missing.length < quorumOf(active.length)
  const causes = [
    ...(missing.length > 0 ? [`${self} cannot reach ${missing.join(', ')}`] : []),
    ...members.flatMap(({ nodeId, status }) => status?.problems?.map(({ text }) => `${nodeId}: ${text}`) ?? []),
  ]
  return {
    title: isQuorumLost ? 'The coordinators have lost their quorum' : 'The cluster has no leader',
    detail: `${[`${self} knows no leader`, ...causes].join('. ')}. Services and gateways keep running, but nothing can be changed and no other alert is sent.`,
    remedy: remedyFor(active, isQuorumLost),
  }
}

function remedyFor(active: readonly OutageWitness[], isQuorumLost: boolean): string {
  const survivor = active.find((member) => member.status && canLead(member))
  if (!survivor) {
    return 'Start a coordinator. If a majority is lost for good, run "p2p coordinators recover" on a coordinator that still has its disk, or restore a backup: p2p storage restore'
  }
  if (!isQuorumLost) return 'Check etcd, and see the state of every coordinator: p2p coordinators'
  return `Start the missing nodes, or repair the network. If they are lost for good, stop ${survivor.nodeId} and run there: p2p coordinators recover --config FILE`
}

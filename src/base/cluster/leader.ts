import type { NodeId } from './identity.ts'
import { isOnline, type Member, type Membership, type NodeRecord } from './member.ts'

type MemberList = Pick<Membership, 'members'>

/**
 * Rank of a coordinator that publishes no term, because it is the only one. It outranks standbys (0) but no elected
 * leader (1 and up).
 */
const UNELECTED_RANK = 0.5

/** Returns the living coordinator with the highest term, which may be this node. Undefined if only standbys are alive. */
export function leaderOf(membership: MemberList): Member | undefined {
  return liveCoordinators(membership)
    .filter(({ record }) => rankOf(record) > 0)
    .sort(byPrecedence)[0]
}

/** Whether more than one living coordinator claims to lead. After a restore, that lasts until the lost leader is declared dead. */
export function isLeadershipDisputed(membership: MemberList): boolean {
  return liveCoordinators(membership).filter(({ record }) => rankOf(record) > 0).length > 1
}

/** Returns the leader and the standbys that are alive or suspect, including this node. */
export function liveCoordinators(membership: MemberList): Member[] {
  return membership.members().filter((member) => member.record.role === 'coordinator' && isOnline(member))
}

/**
 * Whether this node accepts a calling coordinator as the leader: it is not a standby, and no living coordinator has a higher term. The call
 * shows that the caller is alive, so its gossip status is ignored.
 */
export function mayLead(membership: Pick<Membership, 'members' | 'get'>, nodeId: NodeId): boolean {
  const rank = rankOf(membership.get(nodeId)?.record ?? {})
  const leader = leaderOf(membership)
  return rank > 0 && (!leader || rank >= rankOf(leader.record))
}

/** Identifies one period of leadership. It changes when another node takes over, the term rises or the leader restarts. */
export function leadershipOf({ nodeId, startedAtMs, term }: NodeRecord): string {
  return `${nodeId}@${startedAtMs}#${term ?? ''}`
}

/**
 * Returns a function that returns the record whose token keys and service accounts are valid: the leader's or, without a leader, the last
 * leader's. Records are never merged, or a removed account would keep its access for as long as a former leader is listed. It listens for the
 * lifetime of `membership`.
 */
export function trackLeaderRecord(membership: Membership): () => NodeRecord | undefined {
  let last: NodeRecord | undefined
  /** For each node, the last leadership that a higher term replaced. A frozen leader still claims it for a moment after it resumes. */
  const deposed = new Map<NodeId, string>()

  function update(): void {
    const record = leaderOf(membership)?.record
    if (record?.tokenKeys === undefined || deposed.get(record.nodeId) === leadershipOf(record)) return
    // A leadership without a term can resume: the cluster may go back to one coordinator, or the higher term may be that of a lost leader.
    if (last?.term !== undefined && rankOf(record) > rankOf(last)) deposed.set(last.nodeId, leadershipOf(last))
    last = record
  }

  /** For a node that has seen no leader since it started. */
  function bestFormer(): NodeRecord | undefined {
    return membership
      .members()
      .filter(({ record }) => record.role === 'coordinator' && record.tokenKeys !== undefined)
      .sort((a, b) => rankOf(b.record) - rankOf(a.record) || b.sinceMs - a.sinceMs)[0]?.record
  }

  membership.onChange(({ member, isRemoved }) => {
    if (isRemoved && member.record.nodeId === last?.nodeId) last = undefined
    if (member.record.role === 'coordinator') update()
  })
  update()
  return () => {
    // This node's own record changes before the change is announced.
    update()
    return last ?? bestFormer()
  }
}

function rankOf({ term }: Pick<NodeRecord, 'term'>): number {
  return term ?? UNELECTED_RANK
}

/** Two coordinators without a term are listed together for a moment when one replaces the other. The newer process then leads. */
function byPrecedence(a: Member, b: Member): number {
  return (
    rankOf(b.record) - rankOf(a.record) ||
    Number(b.status === 'alive') - Number(a.status === 'alive') ||
    b.record.startedAtMs - a.record.startedAtMs
  )
}

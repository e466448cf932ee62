import type { NodeId } from '../../base/cluster/identity.ts'
import type { ReplicaReport, Replication, Standby } from '../contract/replication.ts'

/** What the leader knows about the copies of one database. Any of it may be out of date, which can delay a decision but not make it unsafe. */
export interface CopyFacts {
  wallMs: number
  /** The generation that a new standby gets. */
  generation: number
  /** How long the present revision has lasted. */
  revisionMs: number
  /** Returns the latest report of an online node. */
  report(nodeId: NodeId): ReplicaReport | undefined
  /** Whether the node is known to have stopped, other than for a restart of its process. */
  isLost(nodeId: NodeId): boolean
  /** Returns how long the copy's server has not been known to respond. */
  downForMs(nodeId: NodeId): number
  /** Whether the copy should not be the primary, as on a drained node. */
  shouldYield(nodeId: NodeId): boolean
  /** Whether the copy should move to another node. */
  shouldLeave(nodeId: NodeId): boolean
  /** Counts from 0 among the databases whose primary is on the same node. */
  positionOnNode(): number
  /** Returns the best node for another copy. */
  spareNode(): NodeId | undefined
  /** Returns the latest time that a usable backup can restore. */
  backedUpMs(): number | undefined
}

export type Reports = Pick<CopyFacts, 'report'>

export function nextRevision({ revision }: Pick<Replication, 'revision'>, wallMs: number): number {
  return Math.max(revision + 1, Math.floor(wallMs))
}

/** Returns a node's report only if it answers the present revision. */
export function currentReport({ revision }: Replication, facts: Reports, nodeId: NodeId): ReplicaReport | undefined {
  const report = facts.report(nodeId)
  return report?.revision === revision ? report : undefined
}

export function followers({ standbys }: Replication): Standby[] {
  return standbys.filter(({ state }) => state === 'following')
}

export function isRunningStandby(report: ReplicaReport | undefined): boolean {
  return report?.state === 'streaming' || report?.state === 'waiting'
}

/** Returns the standby's lag, if both ends report that it is streaming. */
export function lagOf(
  { primary, epoch }: Replication,
  facts: Reports,
  nodeId: NodeId,
): NonNullable<ReplicaReport['standbys']>[number] | undefined {
  const report = facts.report(primary.nodeId)
  if (!report || report.revision < epoch || facts.report(nodeId)?.state !== 'streaming') return undefined
  return report.standbys?.find((standby) => standby.nodeId === nodeId)
}

export function streamingStandbys(replication: Replication, facts: Reports): Standby[] {
  return followers(replication).filter(({ nodeId }) => lagOf(replication, facts, nodeId))
}

export function newStandby({ nodeId, generation }: Pick<Standby, 'nodeId' | 'generation'>, revision: number): Standby {
  return { nodeId, generation, state: 'cloning', dataId: revision, ticket: revision }
}

/* Decides whether a database's writes would go on without a machine. The status, the node check, drains and reboots all ask here. */
import type { NodeId } from '../../base/cluster/identity.ts'
import type { ReplicaReport } from '../contract/replication.ts'
import { followers, isRunningStandby, lagOf, type Reports } from './copy-facts.ts'
import type { LagTimer, ServicePlan } from '../../deploy/plan/service-plan.ts'

const MIB = 2 ** 20
/** PostgreSQL writes its log in files of 16 MiB, and stops if it cannot create the next. */
const FULL_DISK_BYTES = 32 * MIB
/** A standby falls behind at any of these. Many bytes alone mean little, because a bulk load sends them within a second. */
const BEHIND = [
  { bytes: 0, ms: 15_000 },
  { bytes: 16 * MIB, ms: 5_000 },
  { bytes: 1_024 * MIB, ms: 0 },
]
/**
 * It has caught up when its lag is small, or has been recent for a while. One recent measurement proves nothing, because the primary measures
 * the age of a backlog from the time that the standby connected.
 */
const CAUGHT_UP = { smallBytes: 4 * MIB, recentMs: 3_000, forMs: 15_000 }

type Plan = Pick<ServicePlan, 'replication' | 'replicationTimers'>
type Lag = Pick<NonNullable<ReplicaReport['standbys']>[number], 'lagBytes' | 'lagMs'>

/** `wait`: commits would wait until a standby has caught up. `stop`: they would until a machine returns or a user acts. */
export type WriteOutlook = 'continue' | 'wait' | 'stop'

/**
 * Predicts what writes would do if only some nodes were left, and on which nodes the primary could then be.
 * @param reports without them, every copy on those nodes is assumed to be well
 */
export function predictWrites(
  plan: Plan,
  reports: Reports | undefined,
  isLeft: (nodeId: NodeId) => boolean,
): { writes: WriteOutlook; on: NodeId[] } {
  if (!plan.replication) return { writes: 'stop', on: [] }
  const { primary, isSynchronous, isProtected } = plan.replication
  const all = followers(plan.replication).map(({ nodeId }) => nodeId)
  const running = all.filter((nodeId) => isLeft(nodeId) && (!reports || isRunningStandby(reports.report(nodeId))))
  const usable = running.filter((nodeId) => !isDiskFull(reports?.report(nodeId)))
  const ready = usable.filter((nodeId) => !reports || keepsUp(plan, reports, nodeId))
  const needing = (count: number): WriteOutlook =>
    ready.length >= count ? 'continue' : usable.length >= count ? 'wait' : 'stop'
  if (isLeft(primary.nodeId)) {
    const writes = isDiskFull(reports?.report(primary.nodeId)) ? 'stop' : needing(isSynchronous ? 1 : 0)
    return { writes, on: [primary.nodeId] }
  }
  // An election needs every follower. Then one is the primary, and another confirms its commits.
  return { writes: isProtected && running.length === all.length ? needing(2) : 'stop', on: usable }
}

export function isDiskFull(report: ReplicaReport | undefined): boolean {
  return report?.disk !== undefined && report.disk.freeBytes < FULL_DISK_BYTES
}

/** Returns how long a streaming standby has been behind, or undefined if it keeps up or is not streaming. */
export function behindForMs(
  { replication, replicationTimers }: Plan,
  reports: Reports,
  nodeId: NodeId,
): number | undefined {
  const lag = replication && lagOf(replication, reports, nodeId)
  return lag && advance(replicationTimers?.lag?.[nodeId], lag, 0).behindMs
}

/** Carries the standbys' lag timers over one pass of the planner. */
export function withLagTimers(plan: ServicePlan, before: Plan, reports: Reports, elapsedMs: number): ServicePlan {
  const { replication, replicationTimers: timers } = plan
  if (!replication || !timers) return plan
  const entries = replication.standbys.flatMap(({ nodeId }) => {
    const lag = lagOf(replication, reports, nodeId)
    return lag ? [[nodeId, advance(before.replicationTimers?.lag?.[nodeId], lag, elapsedMs)] as const] : []
  })
  return { ...plan, replicationTimers: { ...timers, lag: Object.fromEntries(entries) } }
}

function keepsUp(plan: Plan, reports: Reports, nodeId: NodeId): boolean {
  const isStreaming = plan.replication && lagOf(plan.replication, reports, nodeId)
  return isStreaming !== undefined && behindForMs(plan, reports, nodeId) === undefined
}

/** @param timer undefined for a standby that has just connected */
function advance(timer: LagTimer | undefined, { lagBytes, lagMs }: Lag, elapsedMs: number): LagTimer {
  const isFar = BEHIND.some(({ bytes, ms }) => lagBytes > bytes && lagMs >= ms)
  const isRecent = !isFar && lagMs <= CAUGHT_UP.recentMs
  if (isRecent && lagBytes <= CAUGHT_UP.smallBytes) return {}
  if (timer?.behindMs === undefined) return timer && !isFar ? {} : { behindMs: 0, recentMs: 0 }
  const recentMs = isRecent ? (timer.recentMs ?? 0) + elapsedMs : 0
  return recentMs >= CAUGHT_UP.forMs ? {} : { behindMs: timer.behindMs + elapsedMs, recentMs }
}

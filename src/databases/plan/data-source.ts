/* The one answer to "where does lost data come back from". Replacements, recoveries, restores and the status all ask here. */
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Replication, Standby } from '../contract/replication.ts'
import type { PlanReport } from '../../deploy/model.ts'
import type { Reports } from './copy-facts.ts'
import { areStandbysStarting, failoverObstacle, PHASE_MS_MAX } from './step-replication.ts'
import type { ServicePlan } from '../../deploy/plan/service-plan.ts'

/** A revision runs ahead of the time only by the number of changes within one millisecond. */
const REVISION_LEAD_MS_MAX = 1_000

export interface SourceFacts {
  /** The reports of the online nodes. */
  reports: ReadonlyMap<NodeId, Pick<PlanReport, 'assignments' | 'unusedData'>>
  /** Whether a node without a report is known to be lost. Any other may return with its data. */
  isGivenUp: (nodeId: NodeId) => boolean
  /** The most recent state that a usable backup can restore. */
  backupMs: number | undefined
}

export type DataSource =
  /** The planner promotes a standby automatically. */
  | { kind: 'failover' }
  /** The best of these standbys may lack the last commits. With `detachedMs`, all of them lack everything after that time. */
  | { kind: 'standby'; online: NodeId[]; detachedMs?: number }
  /** The user has to choose, because an offline standby may be the best, or else because the age of the online ones is unknown. */
  | { kind: 'undecided'; online: NodeId[]; offline: NodeId[] }
  | { kind: 'backup' | 'none' }

/** Chooses the best data that is left if the node in a service's `data` has lost its own. */
export function dataSource(
  { service, replication, replicationTimers }: Pick<ServicePlan, 'service' | 'replication' | 'replicationTimers'>,
  { reports, isGivenUp, backupMs }: SourceFacts,
): DataSource {
  const otherwise = { kind: backupMs === undefined ? 'none' : 'backup' } as const
  if (!replication) return otherwise
  const assignmentOn = (nodeId: NodeId) => reports.get(nodeId)?.assignments.find((each) => each.service === service)
  const report = (nodeId: NodeId) => assignmentOn(nodeId)?.replica
  const mayHaveData = ({ nodeId, state }: Standby): boolean => {
    if (state === 'cloning') return false
    if (!reports.has(nodeId)) return !isGivenUp(nodeId)
    const replica = report(nodeId)
    if (replica) return replica.state !== 'missing'
    // It is still stopping.
    if (assignmentOn(nodeId)?.hasData) return true
    // The standbys of a stopped database are in no node's plan.
    return reports.get(nodeId)?.unusedData?.some((each) => each.service === service) === true
  }
  // A standby gets a new ticket when it is detached, and receives nothing afterwards.
  const isOutdated = ({ state, ticket }: Standby): boolean => state === 'detached' && ticket < (backupMs ?? 0)
  const useful = replication.standbys.filter((standby) => mayHaveData(standby) && !isOutdated(standby))
  if (useful.length === 0) return otherwise

  const present = useful.filter(({ nodeId }) => reports.has(nodeId))
  const hasFollower = present.some(({ state }) => state === 'following')
  const online = present.map(({ nodeId }) => nodeId)
  const offline = useful
    .filter(({ nodeId, state }) => !reports.has(nodeId) && (state === 'following' || !hasFollower))
    .map(({ nodeId }) => nodeId)
  // While the primary adopts other data, the standbys have what a restore or an import has replaced.
  if (offline.length > 0 || replication.phase === 'adopting') return { kind: 'undecided', online, offline }
  if (hasFollower) {
    const isAutomatic = failsOver(
      replication,
      { report, isOnline: (nodeId) => online.includes(nodeId) },
      replicationTimers,
    )
    return isAutomatic ? { kind: 'failover' } : { kind: 'standby', online }
  }

  const detachedMs = Math.max(...present.map(({ ticket }) => ticket))
  return backupMs !== undefined && isFromPromotion(replication, detachedMs)
    ? { kind: 'undecided', online, offline }
    : { kind: 'standby', online, detachedMs }
}

/** Whether the planner promotes a standby without a user. */
function failsOver(
  replication: Replication,
  facts: Reports & { isOnline(nodeId: NodeId): boolean },
  timers: ServicePlan['replicationTimers'],
): boolean {
  // The timers follow a new revision one pass later.
  const revisionMs = timers && (timers.revision === replication.revision ? timers.revisionMs : 0)
  if (areStandbysStarting(replication, { ...facts, revisionMs })) return true

  const isStalled = replication.phase === 'electing' && (revisionMs ?? 0) > PHASE_MS_MAX
  return !isStalled && failoverObstacle(replication, facts) === undefined
}

/** A promotion renews the tickets of detached standbys too, which hides how long they have been detached. */
function isFromPromotion({ lastChange }: Replication, ticket: number): boolean {
  return lastChange !== undefined && ticket <= lastChange.atMs + REVISION_LEAD_MS_MAX
}

/** Says which standby is better than a backup or an empty start, and how to use it. @returns undefined if none is */
export function standbyAdvice(service: string, source: DataSource): string | undefined {
  const failover = `p2p db failover ${service} --accept-loss`
  if (source.kind === 'failover') return `A standby of ${service} has its latest data, and takes over automatically`
  if (source.kind === 'standby')
    return `${service} has a standby on ${source.online.join(' and ')} with newer data than any backup. To continue with it, although it may lack confirmed commits: ${failover}`
  if (source.kind !== 'undecided') return undefined
  const online = source.online.join(' and ')
  const offline = source.offline.join(' and ')
  if (offline === '')
    return `${service} has a standby on ${online}, but the age of its data is unknown. To continue with it: ${failover}`
  const instead = online === '' ? '' : `. To continue with the standby on ${online} instead: ${failover}`
  return `${service} has an offline standby on ${offline}, which may have its latest data. Start ${offline} if you can${instead}`
}

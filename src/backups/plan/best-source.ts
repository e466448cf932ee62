/* Where lost data comes back from: a copy of a bucket, a standby of a database, or else a backup. */
import type { NodeId } from '../../base/cluster/identity.ts'
import { nodeList } from '../../base/cluster/peer-paths.ts'
import { type BucketCopy, completeNodes } from '../../buckets/contract/layout.ts'
import { BUCKET_QUORUM, hasLostData, reportsOn } from '../../buckets/plan/bucket-copies.ts'
import { type DataSource, dataSource, type SourceFacts, standbyAdvice } from '../../databases/plan/data-source.ts'
import type { PlanReport } from '../../deploy/model.ts'
import type { ServicePlan } from '../../deploy/plan/service-plan.ts'

/** The reports of the online nodes. */
type Reports = ReadonlyMap<NodeId, PlanReport>

/** Chooses the best data that is left. For a bucket, `failover` means that enough copies are left to continue. */
export function bestSource(plan: ServicePlan, facts: SourceFacts & { reports: Reports }): DataSource {
  const { reports, isGivenUp } = facts
  if (!plan.bucketLayout) return dataSource(plan, facts)
  if (hasEnoughCopies(plan, reports)) return { kind: 'failover' }

  const online = survivingCopies(plan, reports)
  const offline = completeNodes(plan.bucketLayout).filter((nodeId) => !reports.has(nodeId) && !isGivenUp(nodeId))
  return online.length + offline.length > 0 ? { kind: 'undecided', online, offline } : dataSource(plan, facts)
}

/** Says which copy is better than a backup or an empty start, and how to use it. @returns undefined if none is */
export function copyAdvice({ service, bucketLayout }: ServicePlan, source: DataSource): string | undefined {
  if (!bucketLayout) return standbyAdvice(service, source)
  if (source.kind === 'failover') return `${service} continues with its other copies, which have every object`
  if (source.kind !== 'undecided') return undefined

  const { online, offline } = source
  if (online.length === 0) return `${service} has newer objects than any backup on ${nodeList(offline)}`
  return `${service} has a copy on ${nodeList(online)} with newer objects than any backup. To continue with it, although it may lack the latest uploads: p2p bucket recover ${service} --accept-loss`
}

/** Whether the online copies of a bucket with a layout have every confirmed object between them. */
export function hasEnoughCopies(plan: ServicePlan, reports: Reports): boolean {
  const complete = plan.bucketLayout ? completeNodes(plan.bucketLayout) : []
  return survivingCopies(plan, reports).length >= Math.min(BUCKET_QUORUM, complete.length)
}

/** Lists the online nodes that still have a complete copy of a bucket, even if its servers are stopped. */
export function survivingCopies(plan: ServicePlan, reports: Reports): NodeId[] {
  const reportOf = reportsOn(plan.service, reports)
  const hasSurvived = (copy: BucketCopy): boolean => {
    const report = reports.get(copy.nodeId)
    if (!report || !copy.isComplete || hasLostData(plan, copy, reportOf)) return false
    if (copy.serverId !== undefined && reportOf(copy.nodeId)?.bucket?.serverId === copy.serverId) return true

    const { installation = report.installation } = plan.data?.find(({ nodeId }) => nodeId === copy.nodeId) ?? {}
    return installation === report.installation
  }
  return plan.bucketLayout?.copies.filter(hasSurvived).map(({ nodeId }) => nodeId) ?? []
}

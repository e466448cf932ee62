/* Reads and edits the copies in a bucket's plan. */
import type { NodeId } from '../../base/cluster/identity.ts'
import { standbyNodes } from '../../databases/plan/standby-nodes.ts'
import type { AssignmentReport, PlanReport } from '../../deploy/model.ts'
import type { PlanNode } from '../../deploy/plan/plan-node.ts'
import { deploymentOf, type ServicePlan } from '../../deploy/plan/service-plan.ts'
import { type BucketCopy, type BucketLayout, type BucketReport, copyOn, dutyOf } from '../contract/layout.ts'

/** How many of three copies a request needs. */
export const BUCKET_QUORUM = 2

/** Returns a node's report on the bucket's service, if the node is online. */
export type ReportSource = (nodeId: NodeId) => AssignmentReport | undefined

export function reportsOn(service: string, reports: ReadonlyMap<NodeId, PlanReport>): ReportSource {
  return (nodeId) => reports.get(nodeId)?.assignments.find((each) => each.service === service)
}

/** Returns the report of a node's server, unless that server has yet to restart for the present layout. */
export function serverReport(plan: ServicePlan, nodeId: NodeId, reportOf: ReportSource): BucketReport | undefined {
  const report = reportOf(nodeId)?.bucket
  return report?.duty === dutyOf(plan.bucketLayout, nodeId) ? report : undefined
}

/** Lists the nodes that answer requests for the bucket now. */
export function servingNodes(plan: ServicePlan, reportOf: ReportSource): NodeId[] {
  return plan.nodes.flatMap(({ nodeId }) => (serverReport(plan, nodeId, reportOf)?.isServing ? nodeId : []))
}

/** Whether this copy has received what it missed while it was away. Each confirmed object is on two copies, so one sender is enough. */
export function isUpToDate(plan: ServicePlan, nodeId: NodeId, reportOf: ReportSource): boolean {
  const { serverId = '' } = serverReport(plan, nodeId, reportOf) ?? {}
  const others = servingNodes(plan, reportOf).filter((other) => other !== nodeId)
  return others.length === 0 || others.some((other) => reportOf(other)?.bucket?.sentTo.includes(serverId))
}

/** Whether a copy's server has started without its data, and has therefore generated another ID. */
export function hasLostData(plan: ServicePlan, { nodeId, serverId }: BucketCopy, reportOf: ReportSource): boolean {
  const reported = serverReport(plan, nodeId, reportOf)?.serverId
  return serverId !== undefined && reported !== undefined && reported !== serverId
}

/** Lists the complete copies whose servers run with their data. */
export function intactCopies(plan: ServicePlan, reportOf: ReportSource): BucketCopy[] {
  const complete = plan.bucketLayout?.copies.filter(({ isComplete }) => isComplete) ?? []
  return complete.filter(({ nodeId, serverId }) => serverReport(plan, nodeId, reportOf)?.serverId === serverId)
}

/** Whether the other copies have every confirmed object, and can pass it on. */
export function isReplaceable(plan: ServicePlan, copy: BucketCopy, reportOf: ReportSource): boolean {
  if (plan.bucketLayout?.phase !== 'joined') return false
  const others = servingNodes(plan, reportOf).filter((nodeId) => nodeId !== copy.nodeId)
  return others.length >= (copy.isComplete ? BUCKET_QUORUM : 1)
}

/** Returns the best node for another copy. @param taken the nodes that have one */
export function nodeForCopy(
  plan: ServicePlan,
  taken: readonly NodeId[],
  cluster: { nodes: readonly PlanNode[]; plans: readonly ServicePlan[] },
): NodeId | undefined {
  // The first node decides the architecture, which is unknown for one that this leader has never seen.
  const isKnown = (nodeId: NodeId): boolean => cluster.nodes.some((node) => node.nodeId === nodeId && node.platform)
  const ordered = taken.toSorted((a, b) => Number(isKnown(b)) - Number(isKnown(a)))
  return standbyNodes(deploymentOf(plan), ordered, cluster)[0]
}

export function emptyCopy(nodeId: NodeId, dataId: number): BucketCopy {
  return { nodeId, dataId, isComplete: false, receives: 'index' }
}

/** Stores the next revision of a layout. Nodes that it no longer names keep their files as unused data. */
export function withLayout(plan: ServicePlan, layout: BucketLayout): ServicePlan {
  const bucketLayout = { ...layout, revision: layout.revision + 1 }
  return { ...onlyOn(plan, (nodeId) => copyOn(layout, nodeId) !== undefined), bucketLayout }
}

/** Gives up a copy, and begins a new one, which may be on the same node. */
export function withReplacement(plan: ServicePlan, layout: BucketLayout, old: BucketCopy, to: NodeId): ServicePlan {
  const copies = layout.copies.map((copy) => (copy === old ? emptyCopy(to, layout.revision + 1) : copy))
  return withLayout(plan, { ...layout, copies })
}

/** Gives up every copy except that on one node. If the bucket should have three, the planner then adds new ones. */
export function withSingleCopy(plan: ServicePlan, nodeId: NodeId): ServicePlan {
  const single = onlyOn(plan, (each) => each === nodeId)
  return { ...single, data: single.data?.length ? single.data : [{ nodeId, instances: 1 }], bucketLayout: undefined }
}

function onlyOn(plan: ServicePlan, isKept: (nodeId: NodeId) => boolean): ServicePlan {
  const copies = plan.bucketLayout?.copies.map(({ nodeId }) => nodeId) ?? []
  const former = [...new Set([...(plan.formerCopies ?? []), ...copies])].filter((nodeId) => !isKept(nodeId))
  return {
    ...plan,
    nodes: plan.nodes.filter(({ nodeId }) => isKept(nodeId)),
    data: (plan.data ?? []).filter(({ nodeId }) => isKept(nodeId)),
    formerCopies: former,
  }
}

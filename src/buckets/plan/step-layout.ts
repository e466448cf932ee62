/* Decides which nodes hold a bucket. Every bucket begins with one copy, from which the others are filled. See ADR 80. */
import { isOnline } from '../../base/cluster/member.ts'
import { BUCKET_COPIES } from '../../base/services/buckets.ts'
import { REPLACE_STANDBY_AFTER_MS } from '../../databases/plan/step-standbys.ts'
import { isEligible } from '../../deploy/plan/plan-node.ts'
import type { PassFacts, ReplicationPlanner } from '../../deploy/plan/replication-planner.ts'
import { deploymentOf, placeableDeployment, type ServicePlan } from '../../deploy/plan/service-plan.ts'
import { type BucketCopy, type BucketLayout, copyOn } from '../contract/layout.ts'
import {
  BUCKET_QUORUM,
  emptyCopy,
  hasLostData,
  isReplaceable,
  nodeForCopy,
  type ReportSource,
  serverReport,
  servingNodes,
  withLayout,
  withReplacement,
  withSingleCopy,
} from './bucket-copies.ts'

/** No report says that a node has been offline for long enough to be replaced. */
const RECHECK_MS = 60_000

interface LayoutFacts extends Pick<PassFacts, 'input' | 'node'> {
  reportOf: ReportSource
}

/** Adds the decisions about buckets to those about databases. */
export function withBuckets(planner: ReplicationPlanner): ReplicationPlanner {
  return {
    ...planner,
    withSingleCopy,
    beforePlacement: (plan, facts) =>
      hasCopies(plan) ? stepLayout(plan, facts) : planner.beforePlacement(plan, facts),
    dueMs: (plan) => (hasCopies(plan) ? RECHECK_MS : planner.dueMs(plan)),
  }
}

function hasCopies(plan: ServicePlan): boolean {
  return plan.bucketLayout !== undefined || wantsCopies(plan)
}

function wantsCopies(plan: ServicePlan): boolean {
  return deploymentOf(plan).bucket?.copies !== undefined
}

function stepLayout(plan: ServicePlan, pass: PassFacts): ServicePlan {
  if (plan.nodes.length === 0 || placeableDeployment(plan).isStopped) return plan
  const facts: LayoutFacts = {
    input: pass.input,
    node: (nodeId) => pass.node(nodeId),
    reportOf: (nodeId) => pass.report(nodeId, plan.service),
  }

  const { bucketLayout: before } = plan
  if (!before) return addCopies(plan, facts)

  const copies = before.copies.map((copy) => withProgress(plan, before, copy, facts))
  const serving = servingNodes(plan, facts.reportOf)
  const kept = serving.includes(before.kept) ? before.kept : (serving[0] ?? before.kept)
  const isSame = kept === before.kept && copies.every((copy, i) => copy === before.copies[i])
  const next = isSame ? plan : withLayout(plan, { ...before, copies, kept })

  const layout = next.bucketLayout ?? before
  switch (layout.phase) {
    case 'starting':
      return joinCopies(next, layout, facts)
    case 'joined':
      return wantsCopies(plan) ? replaceCopy(next, layout, facts) : beginMerge(next, layout, facts)
    case 'merging':
      return endMerge(next, layout, facts)
  }
}

function addCopies(plan: ServicePlan, { input, reportOf }: LayoutFacts): ServicePlan {
  const [nodeId] = servingNodes(plan, reportOf)
  if (nodeId === undefined || plan.rollout.state === 'running' || plan.move) return plan

  const { serverId } = serverReport(plan, nodeId, reportOf) ?? {}
  const copies: BucketCopy[] = [{ nodeId, dataId: 0, serverId, isComplete: true }]
  while (copies.length < BUCKET_COPIES) {
    const other = nodeForCopy(plan, nodeIdsOf(copies), input)
    if (other === undefined) return plan
    copies.push(emptyCopy(other, 0))
  }
  return withLayout(plan, { epoch: input.wallMs, revision: 0, phase: 'starting', copies, kept: nodeId })
}

/** The first copy restarts only once the other servers run, so that the bucket pauses for just that restart. */
function joinCopies(plan: ServicePlan, layout: BucketLayout, facts: LayoutFacts): ServicePlan {
  const isAnyOffline = layout.copies.some(({ nodeId }) => !isOnline(facts.node(nodeId)))
  if (isAnyOffline || !wantsCopies(plan)) return withSingleCopy(plan, layout.kept)

  const isRunning = ({ nodeId, serverId }: BucketCopy): boolean =>
    serverId !== undefined && serverReport(plan, nodeId, facts.reportOf)?.serverId === serverId
  return layout.copies.every(isRunning) ? withLayout(plan, { ...layout, phase: 'joined' }) : plan
}

/** Records a new server's ID, and what it has received. */
function withProgress(plan: ServicePlan, layout: BucketLayout, copy: BucketCopy, facts: LayoutFacts): BucketCopy {
  const { serverId, hasBlocks } = serverReport(plan, copy.nodeId, facts.reportOf) ?? {}
  if (serverId === undefined) return copy

  const isNew = copy.serverId === undefined || (layout.phase === 'starting' && !copy.isComplete)
  if (serverId !== copy.serverId) return isNew ? { ...copy, serverId } : copy
  if (copy.receives === 'blocks' && hasBlocks) return { ...copy, isComplete: true, receives: undefined }
  if (copy.receives !== 'index') return copy

  // Each confirmed object is on two copies, so any two complete ones have all of them.
  const complete = layout.copies.filter(({ isComplete }) => isComplete)
  const received = complete.filter(
    (other) => other === copy || serverReport(plan, other.nodeId, facts.reportOf)?.sentTo.includes(serverId),
  )
  return received.length >= Math.min(BUCKET_QUORUM, complete.length) ? { ...copy, receives: 'blocks' } : copy
}

function replaceCopy(plan: ServicePlan, layout: BucketLayout, facts: LayoutFacts): ServicePlan {
  for (const copy of layout.copies) {
    if (!isReplaceable(plan, copy, facts.reportOf)) continue
    if (hasLostData(plan, copy, facts.reportOf)) return withReplacement(plan, layout, copy, copy.nodeId)

    const to = shouldLeave(plan, copy, facts) ? nodeForCopy(plan, nodeIdsOf(layout.copies), facts.input) : undefined
    if (to !== undefined) return withReplacement(plan, layout, copy, to)
  }
  return plan
}

/** A drain decides for itself, because that of a reboot leaves the data in place. */
function shouldLeave(plan: ServicePlan, { nodeId }: BucketCopy, facts: LayoutFacts): boolean {
  const node = facts.node(nodeId)
  if (!node) return true
  if (!isOnline(node)) return node.awayForMs >= REPLACE_STANDBY_AFTER_MS
  return plan.rollout.state !== 'running' && !isEligible({ ...node, isDraining: false }, deploymentOf(plan))
}

/** Any one copy may lack the latest objects, so writes stop until the one that remains has received them. */
function beginMerge(plan: ServicePlan, layout: BucketLayout, facts: LayoutFacts): ServicePlan {
  const serving = servingNodes(plan, facts.reportOf)
  if (plan.rollout.state === 'running' || serving.length < BUCKET_QUORUM) return plan

  const eligible = facts.input.nodes.find(
    (node) => serving.includes(node.nodeId) && isEligible(node, deploymentOf(plan)),
  )
  const kept = eligible?.nodeId ?? layout.kept
  const copies = layout.copies.map((copy): BucketCopy => (copy.nodeId === kept ? { ...copy, receives: 'index' } : copy))
  return withLayout(plan, { ...layout, phase: 'merging', copies, kept })
}

function endMerge(plan: ServicePlan, layout: BucketLayout, facts: LayoutFacts): ServicePlan {
  const own = copyOn(layout, layout.kept)
  if (own && own.receives === undefined) return withSingleCopy(plan, own.nodeId)

  const canFinish = own && isOnline(facts.node(own.nodeId)) && !hasLostData(plan, own, facts.reportOf)
  if (canFinish && !wantsCopies(plan)) return plan

  const copies = layout.copies.map((copy) => (copy === own ? { ...copy, receives: undefined } : copy))
  return withLayout(plan, { ...layout, phase: 'joined', copies })
}

function nodeIdsOf(copies: readonly BucketCopy[]): string[] {
  return copies.map(({ nodeId }) => nodeId)
}

import type { NodeId } from '../../base/cluster/identity.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { Assignment } from '../model.ts'
import { resumeJob } from './job.ts'
import type { ReplicationPlanner } from './replication-planner.ts'
import { beginRollout, immediateRollout } from './rollout.ts'
import { changeTo, deploymentOf, type PlannedNode, type ServicePlan } from './service-plan.ts'
import { standbyOn } from '../../databases/contract/replication.ts'

/** A node's current plan, as signed by the coordinator. */
export interface KnownPlan {
  nodeId: NodeId
  /** Whether the plan was signed after the backup was taken. */
  isNewer: boolean
  assignments: readonly Assignment[]
}

/**
 * Updates a service's plan, which was restored from a backup, so that it matches the nodes' plans. The next pass then changes nothing on the
 * nodes.
 * @param plan undefined if the service is not in the backup
 * @returns the same plan if the nodes have nothing newer
 */
export function recoveredPlan(
  service: string,
  plan: ServicePlan | undefined,
  known: readonly KnownPlan[],
  wallMs: number,
  planner: ReplicationPlanner,
): ServicePlan | undefined {
  const held = known.flatMap(({ assignments }) => assignments.filter((each) => each.service === service))
  if (held.some(({ deployment }) => deployment.bucket)) return recoveredBucket(service, plan, known, wallMs)
  const newest = [...held, plan].flatMap((each) => each?.replication ?? []).sort((a, b) => b.revision - a.revision)[0]
  if (!newest) return withKnownNodes(service, plan, known, wallMs)
  const { nodeId } = newest.primary
  const withoutStandbys = known.map((node) => ({
    ...node,
    assignments: node.assignments.filter((each) => !standbyOn(each.replication, node.nodeId)),
  }))
  const latest = held.filter((each) => each.instances > 0).sort((a, b) => b.generation - a.generation)[0]
  const hasCopies = !latest || latest.replication !== undefined
  // The primary may be offline, or may not have heard of its promotion.
  const asPrimary = latest && hasCopies ? [{ nodeId, isNewer: true, assignments: [latest] }] : withoutStandbys
  const found = withKnownNodes(service, plan && latest ? { ...plan, nodes: [] } : plan, asPrimary, wallMs)
  if (!found) return undefined
  const writer = found.nodes[0]?.nodeId ?? nodeId
  const data = found.data?.[0]?.nodeId === writer ? found.data : [{ nodeId: writer, instances: 1 }]
  const standbys = newest.standbys.map((standby) => ({ ...standby, generation: found.generation }))
  return { ...found, data, replication: hasCopies ? planner.afterRecovery({ ...newest, standbys }, wallMs) : undefined }
}

/** Without its latest layout, each copy of a bucket would continue as a bucket of its own. */
function recoveredBucket(
  service: string,
  plan: ServicePlan | undefined,
  known: readonly KnownPlan[],
  wallMs: number,
): ServicePlan | undefined {
  const found = withKnownNodes(service, plan, known, wallMs)
  const newer = known
    .flatMap(({ nodeId, isNewer, assignments }) => (isNewer ? assignments.map((each) => ({ nodeId, ...each })) : []))
    .filter((each) => each.service === service && each.instances > 0)
  if (!found || newer.length === 0) return found

  const layouts = newer.flatMap(({ bucketLayout }) => bucketLayout ?? [])
  const [bucketLayout] = layouts.sort((a, b) => b.epoch - a.epoch || b.revision - a.revision)
  if (!bucketLayout && !plan?.bucketLayout) return found

  const data = (bucketLayout?.copies ?? newer).map(({ nodeId }) => ({ nodeId, instances: 1 }))
  const nodes = found.nodes.filter((node) => data.some(({ nodeId }) => nodeId === node.nodeId))
  return { ...found, bucketLayout, nodes, data }
}

function withKnownNodes(
  service: string,
  plan: ServicePlan | undefined,
  known: readonly KnownPlan[],
  wallMs: number,
): ServicePlan | undefined {
  const assigned = known.flatMap(({ nodeId, isNewer, assignments }) => {
    const assignment = assignments.find((one) => one.service === service)
    return assignment ? [{ nodeId, isNewer, ...assignment }] : []
  })
  // The source or target node of a move may have no instances.
  const local = assigned.filter(({ instances }) => instances > 0)
  const move = assigned.find((assignment) => assignment.move)?.move
  const isSame = known.every(({ nodeId, isNewer }) => {
    const before = plan?.nodes.find((node) => node.nodeId === nodeId)
    const now = local.find((node) => node.nodeId === nodeId)
    return !isNewer || isSameNode(before, now && plannedNode(now))
  })
  // A node with a newer plan has already executed the runs that were due since the backup.
  const hasRun = (plan?.job?.nextRunMs ?? wallMs) < wallMs && local.some(({ isNewer }) => isNewer)
  if (isSame && !hasRun) return plan
  const newer = local.filter(({ isNewer }) => isNewer).map(({ deployment }) => deployment)
  const desired = newer.sort(byGeneration).at(-1) ?? (plan && deploymentOf(plan))
  if (!desired) return undefined
  const reportedNodes = new Set(known.map(({ nodeId }) => nodeId))
  const absent = (plan?.nodes ?? []).filter(({ nodeId }) => !reportedNodes.has(nodeId))
  // An offline node is assumed to run the same generation as the online nodes.
  const nodes = [...local.map(plannedNode), ...absent.map((node) => ({ ...node, generation: desired.generation }))]
  if (plan && nodes.length === 0) return stopped(plan, wallMs)
  const after = planFor(desired, { plan, nodes, deployments: local.map(({ deployment }) => deployment), wallMs })
  return move ? { ...after, move } : after
}

/** Marks a service as stopped because no node runs it: it was stopped or removed after the backup. */
function stopped(plan: ServicePlan, wallMs: number): ServicePlan {
  const current = deploymentOf(plan)
  if (current.isStopped) return plan
  const generation = Math.max(plan.rollout.to, ...plan.deployments.map((deployment) => deployment.generation)) + 1
  const reason = 'not running on any node when the backup was restored'
  const { move: _over, ...rest } = plan
  return changeTo({ ...rest, nodes: [] }, { ...current, generation, isStopped: true, atMs: wallMs, reason }, wallMs)
}

function planFor(
  desired: Deployment,
  {
    plan,
    nodes,
    deployments: found,
    wallMs,
  }: { plan: ServicePlan | undefined; nodes: PlannedNode[]; deployments: Deployment[]; wallMs: number },
): ServicePlan {
  const { service, generation, job } = desired
  const used = new Set([generation, ...nodes.map((node) => node.generation)])
  const all = new Map([...(plan?.deployments ?? []), ...found, desired].map((each) => [each.generation, each]))
  const deployments = [...all.values()].filter((each) => used.has(each.generation)).sort(byGeneration)
  const from = deployments.findLast((each) => each.generation !== generation)
  const beginning = { to: desired, from, nodes, wallMs }
  return {
    service,
    generation,
    deployments,
    // If nodes have different generations, a rollout was in progress, so resume it.
    rollout: from && !job ? beginRollout(beginning) : immediateRollout(beginning),
    nodes: nodes.sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1)),
    ...(plan?.data && { data: plan.data }),
    ...(plan?.bucketLayout && { bucketLayout: plan.bucketLayout }),
    ...(job && { job: resumeJob(desired, nodes, wallMs, plan?.job) }),
  }
}

function plannedNode({ nodeId, generation, instances, run }: Assignment & { nodeId: NodeId }): PlannedNode {
  return { nodeId, generation, instances, ...(run && { runId: run.id }) }
}

function isSameNode(a: PlannedNode | undefined, b: PlannedNode | undefined): boolean {
  return a?.generation === b?.generation && a?.instances === b?.instances && a?.runId === b?.runId
}

function byGeneration(a: Deployment, b: Deployment): number {
  return a.generation - b.generation
}

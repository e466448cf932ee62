/*
 * Connects replication to the planner. A plan's `nodes` and `data` name only the primary, so backups, commands, restores and `uses` treat the
 * database like one with a single copy.
 */
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline } from '../../base/cluster/member.ts'
import { type ReplicaReport, type Replication, type Standby, standbyOn } from '../contract/replication.ts'
import type { AssignmentReport } from '../../deploy/model.ts'
import { withLagTimers } from './copies-verdict.ts'
import { restartCount } from '../../deploy/plan/instance-health.ts'
import { isEligible, isGone, isLost } from '../../deploy/plan/plan-node.ts'
import type { PassFacts, ReplicationPlanner } from '../../deploy/plan/replication-planner.ts'
import { waitingNode } from '../../deploy/plan/rollout.ts'
import { deploymentOf, placeableDeployment, type ServicePlan } from '../../deploy/plan/service-plan.ts'
import { type CopyFacts, currentReport } from './copy-facts.ts'
import { primaryObstacle, standbyNodes } from './standby-nodes.ts'
import { isPrimaryDue, rolloutHold, updateStandbys } from './standby-updates.ts'
import {
  afterRecovery,
  beforeSwap,
  beginReplication,
  stepReplication,
  suspend,
  withoutWaiting,
} from './step-replication.ts'
import { REPLACE_STANDBY_AFTER_MS } from './step-standbys.ts'

const TICK_MS = 1_000
const BACKUP_CHECK_MS = 15_000

export const REPLICATION_PLANNER: ReplicationPlanner = {
  beforePlacement: stepReplicatedPlan,
  afterPlacement: withReplication,
  rolloutHold,
  dueMs: replicationDueMs,
  afterRecovery,
  beforeSwap,
}

function withReplication(plan: ServicePlan, wallMs: number): ServicePlan {
  const {
    nodes: [node],
    replication,
    rollout,
  } = plan
  if (!node || replication?.primary.nodeId === node.nodeId) return plan
  if (!deploymentOf(plan).database?.copies || !deploymentOf(plan, node.generation).database?.copies) return plan
  // The apps of a running database must not wait for its first clone.
  const isInUse = rollout.state === 'running' && rollout.from !== undefined
  return { ...plan, replication: beginReplication(node.nodeId, !isInUse, wallMs) }
}

function stepReplicatedPlan(before: ServicePlan, cluster: PassFacts): ServicePlan {
  if (!before.replication && !before.formerStandbys) return before
  const report = (nodeId: NodeId): ReplicaReport | undefined => cluster.report(nodeId, before.service)?.replica
  const plan = withLagTimers(stepRoles(before, cluster), before, { report }, cluster.input.elapsedMs)
  // A node that is still cloning may have a former primary's data.
  const complete = before.replication?.standbys.flatMap(({ nodeId, state }) => (state === 'cloning' ? [] : nodeId))
  const former = [...(before.formerStandbys ?? []), ...(complete ?? [])].filter(
    (nodeId) => !standbyOn(plan.replication, nodeId) && !plan.data?.some((place) => place.nodeId === nodeId),
  )
  if (former.join() === (before.formerStandbys ?? []).join()) return plan
  return { ...plan, formerStandbys: former.length > 0 ? former : undefined }
}

function stepRoles(before: ServicePlan, cluster: PassFacts): ServicePlan {
  if (!before.replication) return before
  const { wallMs } = cluster.input
  const reportOf = (nodeId: NodeId): AssignmentReport | undefined => cluster.report(nodeId, before.service)
  const plan = updateStandbys(before, before.replication, reportOf, wallMs)
  const replication = plan.replication as Replication
  const { nodeId } = replication.primary
  if (placeableDeployment(plan).isStopped || deploymentOf(plan).count === 0)
    return {
      ...plan,
      replicationTimers: undefined,
      replication: plan.hold ? suspend(replication, wallMs) : replication,
    }

  const timers = advanceTimers(plan, replication, cluster)
  const facts = copyFacts(plan, replication, timers, cluster)
  // Until a primary works, the standbys may still be needed.
  const isWorking = !replication.change && currentReport(replication, facts, nodeId)?.state === 'primary'
  if (!deploymentOf(plan).database?.copies && (isWorking || replication.phase === 'adopting')) {
    if (!replication.isSynchronous) return { ...plan, replication: undefined, replicationTimers: undefined }
    const alone = withoutWaiting(replication, wallMs)
    return { ...plan, replication: alone, replicationTimers: { ...timers, revision: alone.revision, revisionMs: 0 } }
  }

  const next = stepReplication(replication, facts)
  const leaving = next.leaving?.filter((each) => cluster.node(each)?.isDraining)
  const stepped = {
    ...plan,
    replication: { ...next, leaving },
    replicationTimers: { ...timers, isIdle: isWorking && next === replication },
  }
  const promoted = standbyOn(replication, next.primary.nodeId)
  if (promoted) return withPrimary(stepped, promoted, cluster)
  // A primary whose directory was emptied must not become free to start elsewhere.
  return plan.data || next.phase === 'adopting' ? stepped : { ...stepped, data: [{ nodeId, instances: 1 }] }
}

function replicationDueMs({ replication, replicationTimers: timers }: ServicePlan): number | undefined {
  if (!replication || !timers) return undefined
  if (replication.change || Object.values(timers.downMs).some((ms) => ms < REPLACE_STANDBY_AFTER_MS)) return TICK_MS
  return replication.losslessPeriod?.awaitsBackupOfMs === undefined ? undefined : BACKUP_CHECK_MS
}

export function copyNodes({ primary, standbys }: Replication): NodeId[] {
  return [primary, ...standbys].map(({ nodeId }) => nodeId)
}

type Timers = NonNullable<ServicePlan['replicationTimers']>

function advanceTimers(
  { service, replicationTimers: before }: ServicePlan,
  replication: Replication,
  cluster: PassFacts,
): Timers {
  const { revision } = replication
  const elapsedMs = cluster.input.elapsedMs / (cluster.input.slowdown ?? 1)
  const isDown = (nodeId: NodeId): boolean => {
    const node = cluster.node(nodeId)
    if (node?.isRestarting && !isOnline(node)) return isGone(node)
    const { replica, failure } = cluster.report(nodeId, service) ?? {}
    return !replica || replica.state === 'down' || (replica.state === 'cloning' && failure !== undefined)
  }
  const earlier = new Map(Object.entries(before?.downMs ?? {}))
  const down = copyNodes(replication).filter(isDown)
  return {
    revision,
    revisionMs: before?.revision === revision ? before.revisionMs + elapsedMs : 0,
    downMs: Object.fromEntries(down.map((nodeId) => [nodeId, (earlier.get(nodeId) ?? -elapsedMs) + elapsedMs])),
  }
}

function copyFacts(plan: ServicePlan, replication: Replication, timers: Timers, cluster: PassFacts): CopyFacts {
  const deployment = deploymentOf(plan)
  const reportOf = (nodeId: NodeId): AssignmentReport | undefined => cluster.report(nodeId, plan.service)
  const isUnsuitable = (nodeId: NodeId): boolean => {
    const node = cluster.node(nodeId)
    // A node that has been removed is no longer seen.
    if (!node || node.isUnseen) return !node || node.awayForMs >= REPLACE_STANDBY_AFTER_MS
    return !isEligible({ ...node, isDraining: false }, deployment)
  }
  return {
    wallMs: cluster.input.wallMs,
    generation: plan.generation,
    revisionMs: timers.revisionMs,
    report: (nodeId) => reportOf(nodeId)?.replica,
    downForMs: (nodeId) => timers.downMs[nodeId] ?? 0,
    isLost: (nodeId) => isLost(cluster.node(nodeId)),
    shouldYield: (nodeId) =>
      primaryObstacle(nodeId, deployment, cluster.input.nodes) !== undefined ||
      (nodeId === replication.primary.nodeId && isPrimaryDue(plan, replication, reportOf)),
    shouldLeave: (nodeId) => isUnsuitable(nodeId) || replication.leaving?.includes(nodeId) === true,
    positionOnNode: () =>
      cluster.input.plans
        .filter((each) => each.replication?.primary.nodeId === replication.primary.nodeId)
        .findIndex(({ service }) => service === plan.service),
    spareNode: () => standbyNodes(deployment, copyNodes(replication), cluster.input)[0],
    backedUpMs: () => cluster.input.backedUpMs?.(plan.service),
  }
}

function withPrimary(plan: ServicePlan, { nodeId, generation }: Standby, cluster: PassFacts): ServicePlan {
  const { rollout, service } = plan
  const installation = cluster.installation(nodeId)
  const restartsBefore = restartCount(cluster.report(nodeId, service), rollout.toProcess)
  const watched = { ...waitingNode(nodeId, generation), isTouched: generation === rollout.to, restartsBefore }
  return {
    ...plan,
    nodes: [{ nodeId, generation, instances: 1 }],
    data: [{ nodeId, instances: 1, ...(installation !== undefined && { installation }) }],
    ...(rollout.state === 'running' && { rollout: { ...rollout, nodes: [watched] } }),
  }
}

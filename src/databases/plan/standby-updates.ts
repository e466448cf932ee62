/* A change that restarts a database reaches one standby at a time. The rollout waits for that, and for a switchover to an updated standby. */
import { DATABASE_SECRETS } from '../../base/services/databases.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import type { Replication, Standby } from '../contract/replication.ts'
import type { AssignmentReport } from '../../deploy/model.ts'
import { type InstanceHealth, healthOf } from '../../deploy/plan/instance-health.ts'
import type { PlanNode } from '../../deploy/plan/plan-node.ts'
import { cancelChange, deploymentOf, type ServicePlan } from '../../deploy/plan/service-plan.ts'
import { followers, isRunningStandby } from './copy-facts.ts'
import { primaryObstacle } from './standby-nodes.ts'
import { PHASE_MS_MAX } from './step-replication.ts'

type ReportOf = (nodeId: NodeId) => AssignmentReport | undefined

/** Gives the desired generation to the standbys whose turn it is, and rolls back if one fails with it. */
export function updateStandbys(
  plan: ServicePlan,
  replication: Replication,
  reportOf: ReportOf,
  wallMs: number,
): ServicePlan {
  if (!deploymentOf(plan).database?.copies) return plan
  const { generation } = plan
  const present = followers(replication).filter(({ nodeId }) => reportOf(nodeId))
  for (const standby of isPrimaryOutdated(plan) ? present : []) {
    const health = healthOfStandby(plan, standby, reportOf, 0)
    if (standby.generation === generation && health.kind === 'bad' && health.isFinal)
      return cancelChange(plan, `the standby on ${standby.nodeId}: ${health.reason}`, wallMs)
  }
  const outdated = replication.standbys.filter((standby) => standby.generation !== generation)
  const isCalm = !replication.change && present.every((standby) => isSteady(plan, standby, reportOf))
  const due = outdated.filter(
    (standby, index) =>
      (isCalm && index === 0) ||
      !takesTurns(plan, standby.generation) ||
      !isRunningStandby(reportOf(standby.nodeId)?.replica),
  )
  if (due.length === 0) return plan
  const standbys = replication.standbys.map((standby) => (due.includes(standby) ? { ...standby, generation } : standby))
  return { ...plan, replication: { ...replication, standbys } }
}

/** Whether only the primary is left to update. */
export function isPrimaryDue(plan: ServicePlan, replication: Replication, reportOf: ReportOf): boolean {
  const isUpdated = (standby: Standby): boolean =>
    standby.generation === plan.generation && isSteady(plan, standby, reportOf)
  return isPrimaryOutdated(plan) && followers(replication).every(isUpdated)
}

/** Says why a rollout must not restart the primary. Without a standby that could take over, it may. */
export function rolloutHold(plan: ServicePlan, nodes: readonly PlanNode[]): string | undefined {
  const { replication, replicationTimers: timers } = plan
  const isEnding = replication?.isSynchronous === false && !deploymentOf(plan).database?.copies
  if (isEnding && timers && timers.revisionMs < PHASE_MS_MAX) return 'ending the replication'
  if (!replication || !isPrimaryOutdated(plan)) return undefined
  if (replication.change) return 'switching to another primary'
  const hasSuccessor =
    replication.phase === 'serving' &&
    followers(replication).some(({ nodeId }) => !primaryObstacle(nodeId, deploymentOf(plan), nodes))
  return hasSuccessor ? 'updating the standbys first' : undefined
}

function isPrimaryOutdated(plan: ServicePlan): boolean {
  const { rollout, nodes } = plan
  return rollout.state === 'running' && !rollout.isReturning && nodes.some((node) => takesTurns(plan, node.generation))
}

/** A new password for the apps needs no restart. One for the admin has to reach all copies at once, because they sign in to each other. */
function takesTurns(plan: ServicePlan, generation: number): boolean {
  const from = deploymentOf(plan, generation)
  const to = deploymentOf(plan)
  const differs = (part: (deployment: Deployment) => unknown): boolean =>
    JSON.stringify(part(from)) !== JSON.stringify(part(to))
  if (from.processGeneration === to.processGeneration || !to.database?.copies) return false
  if (differs(({ secrets, secretVersions }) => secretVersions?.[secrets[DATABASE_SECRETS.admin] ?? ''])) return false
  return differs(({ artifact, env }) => [artifact, env]) || !differs(({ secretVersions }) => secretVersions)
}

function isSteady(plan: ServicePlan, standby: Standby, reportOf: ReportOf): boolean {
  return (
    healthOfStandby(plan, standby, reportOf).kind === 'good' && reportOf(standby.nodeId)?.replica?.state === 'streaming'
  )
}

function healthOfStandby(
  plan: ServicePlan,
  { nodeId, generation }: Standby,
  reportOf: ReportOf,
  restartsMax?: number,
): InstanceHealth {
  const { processGeneration } = deploymentOf(plan, generation)
  return healthOf(reportOf(nodeId), { generation, processGeneration, instances: 1 }, undefined, restartsMax)
}

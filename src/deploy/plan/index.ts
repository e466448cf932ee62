export { usedServices, usePermits } from './uses.ts'
export { AWAY_GRACE_MS, outdatedRemedy, outdatedText, type PlanNode, isContainer, isEligible } from './plan-node.ts'
export { place, type Placement } from './place.ts'
export { indexPlans, type PlanIndex } from './plan-index.ts'
export { PlacementCache } from './placement-cache.ts'
export { reconcile } from './reconcile.ts'
export type { ReplicationPlanner } from './replication-planner.ts'
export {
  cancelChange,
  changeTo,
  deploymentOf,
  idleAssignment,
  lastGood,
  needsReleaseCommand,
  placedInstances,
  type ServicePlan,
} from './service-plan.ts'
export { cancelMove } from './move.ts'
export { type LeaseTable, leasesOf, NO_LEASES, leaseBlocker, needsWitnesses, stepLeases, withoutNode } from './lease.ts'
export { movePhase } from './step-move.ts'
export { commandNode } from './command-node.ts'
export { isKeptStopped } from './rollout.ts'
export { type KnownPlan, recoveredPlan } from './recovered-plan.ts'
export { dueNow, isJobRunning, jobProgress } from './job.ts'
export { nextRunMs, scheduleProblem } from '../../base/text/cron.ts'
export { neededBy, type Presence, startOrder, stopOrderOf, unmetDependency } from './dependencies.ts'
export { incompatibilities } from './compatibility/incompatibilities.ts'
export { diffDeployments } from './diff-deployments.ts'
export { planDeployment, type PlanDeploymentInput } from './plan-deployment.ts'
export { versionGoesBackwards } from './version.ts'
export { healthyCount } from './instance-health.ts'
export { placesOf, writerOf } from './writer.ts'

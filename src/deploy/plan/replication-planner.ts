import type { NodeId } from '../../base/cluster/identity.ts'
import type { Replication } from '../../databases/contract/replication.ts'
import type { AssignmentReport } from '../model.ts'
import type { PlanNode } from './plan-node.ts'
import type { ServicePlan } from './service-plan.ts'

/** The planner's decisions about databases with copies. `src/databases/plan/` implements them as pure functions, which get every plan. */
export interface ReplicationPlanner {
  /** Advances the roles, which decide where the primary is placed. */
  beforePlacement(plan: ServicePlan, facts: PassFacts): ServicePlan
  /** Begins a replication, so that a node learns of its role together with the generation that has copies. */
  afterPlacement(plan: ServicePlan, wallMs: number): ServicePlan
  /** Says why a rollout must not restart the primary yet. */
  rolloutHold(plan: ServicePlan, nodes: readonly PlanNode[]): string | undefined
  /** Returns the time until a limit may be reached without a new report. */
  dueMs(plan: ServicePlan): number | undefined
  /** Returns the roles with which a coordinator continues after it was restored from a backup. */
  afterRecovery(replication: Replication, wallMs: number): Replication
  /** Returns the roles that must be stored before a node replaces the data of a held database. */
  beforeSwap(replication: Replication, wallMs: number): Replication
  /** Gives up all copies of a bucket except one, before that gets other data. */
  withSingleCopy?(plan: ServicePlan, nodeId: NodeId): ServicePlan
}

export interface PassFacts {
  input: {
    elapsedMs: number
    wallMs: number
    slowdown?: number | undefined
    nodes: readonly PlanNode[]
    plans: readonly ServicePlan[]
    backedUpMs?: ((service: string) => number | undefined) | undefined
  }
  node(nodeId: NodeId): PlanNode | undefined
  report(nodeId: NodeId, service: string): AssignmentReport | undefined
  installation(nodeId: NodeId): string | undefined
}

import type { NodeId } from '../../base/cluster/identity.ts'
import type { Deployment } from '../contract/deployment.ts'
import type { Assignment } from '../model.ts'
import { isAwaited } from './free-connections.ts'
import { type Groups, groupsOf } from './groups.ts'
import { isReleaseCommandActive } from './release-command-run.ts'
import { assignmentOf, deploymentOf, type PlannedNode, runningStandbys, type ServicePlan } from './service-plan.ts'

/** What a reconciliation pass needs to know about all plans together. It depends only on their stored fields, not on measured durations. */
export interface PlanIndex {
  /** Each node's assignments, in the order of the plans. Nodes with nothing to do are omitted. */
  readonly assignments: ReadonlyMap<NodeId, readonly Assignment[]>
  /** Nodes that have instances or data. */
  readonly holders: ReadonlySet<NodeId>
  /** The held services that will run again, by the nodes that have their data, and those that a rollout has stopped first. */
  readonly held: ReadonlyMap<NodeId, readonly string[]>
  /** Those of the held services that a rollout keeps stopped. */
  readonly updating: ReadonlySet<string>
  /** Services of which any generation in use is a singleton. */
  readonly singletons: readonly string[]
  /** Deployments in use that connect to other services. */
  readonly withUses: readonly Deployment[]
  /** The desired deployments that have the key `database`. */
  readonly databases: readonly Deployment[]
  readonly groups: Groups
}

/** Builds the index in time proportional to the number of assignments, however many nodes there are. */
export function indexPlans(plans: readonly ServicePlan[]): PlanIndex {
  const desired = plans.map((plan) => deploymentOf(plan))
  const jobs = new Set(desired.filter(({ job }) => job).map(({ service }) => service))
  const assignments = new Map<NodeId, Assignment[]>()
  const holders = new Set<NodeId>()
  const held = new Map<NodeId, string[]>()
  const updating = new Set<string>()
  const singletons: string[] = []
  const withUses: Deployment[] = []
  for (const plan of plans) {
    const assign = (nodeId: NodeId, planned?: PlannedNode): void => {
      const own = assignments.get(nodeId) ?? []
      if (own.length === 0) assignments.set(nodeId, own)
      if (own.at(-1)?.service !== plan.service) own.push(assignmentOf(plan, nodeId, planned, jobs))
    }
    for (const planned of [...plan.nodes, ...runningStandbys(plan)]) {
      assign(planned.nodeId, planned)
      holders.add(planned.nodeId)
    }
    const { move, rollout, data = [], deployments } = plan
    if (move) for (const nodeId of [move.from, move.to]) assign(nodeId)
    if (isReleaseCommandActive(rollout.release) && rollout.release.nodeId !== undefined) assign(rollout.release.nodeId)
    for (const { nodeId } of data) holders.add(nodeId)
    const isHeld = plan.hold && !jobs.has(plan.service) && !deploymentOf(plan).isStopped
    const paused = isHeld ? data : plan.nodes.filter(({ generation }) => isAwaited(rollout, generation))
    if (!isHeld && paused.length > 0) updating.add(plan.service)
    for (const { nodeId } of paused) held.set(nodeId, [...(held.get(nodeId) ?? []), plan.service])
    if (deployments.some(({ isSingleton }) => isSingleton)) singletons.push(plan.service)
    for (const deployment of deployments) if (deployment.uses) withUses.push(deployment)
  }
  return {
    assignments,
    holders,
    held,
    updating,
    singletons,
    withUses,
    databases: desired.filter(({ database }) => database),
    groups: groupsOf(plans.flatMap(({ deployments }) => deployments)),
  }
}

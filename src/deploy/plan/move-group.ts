import type { NodeId } from '../../base/cluster/identity.ts'
import type { DataMove } from '../contract/deployment.ts'
import { directoriesOf } from '../contract/volumes.ts'
import { groupsOf } from './groups.ts'
import { beginMove, moveRefusal, usesDataOn } from './move.ts'
import type { PlanNode } from './plan-node.ts'
import type { ServicePlan } from './service-plan.ts'

export interface GroupMove {
  service: string
  from: NodeId
  to: NodeId
  plans: readonly ServicePlan[]
  nodes: readonly PlanNode[]
  /** The move's ID and the size of each data directory. If absent, the services start without their data. */
  data?: { id: string; sizeOf: (directory: string) => number } | undefined
}

/** Returns the plans of a service's group, or undefined if it has none. */
export function groupPlans(service: string, plans: readonly ServicePlan[]): ServicePlan[] | undefined {
  const members = groupsOf(plans.flatMap(({ deployments }) => deployments)).get(service)
  return members && plans.filter((plan) => members.includes(plan.service))
}

/** Lists the data directories that a service uses in any generation that may still run. */
export function directoriesIn({ deployments }: ServicePlan): string[] {
  return [...new Set(deployments.flatMap(directoriesOf))]
}

/** Starts moving a service together with its group. @returns the changed plans, or why one of the services cannot move */
export function beginGroupMove({
  service,
  from,
  to,
  plans,
  nodes,
  data,
}: GroupMove): ServicePlan[] | { refusal: string } {
  const group = groupPlans(service, plans)
  // A member whose data is already on the target stays there.
  const isElsewhere = (plan: ServicePlan): boolean => usesDataOn(plan, to) && !usesDataOn(plan, from)
  const members = (group ?? plans).filter((plan) => plan.service === service || (group && !isElsewhere(plan)))
  const names = members.map((plan) => plan.service)
  const assigned = new Set(plans.map((plan) => plan.service))
  const moved: ServicePlan[] = []
  for (const plan of members) {
    const current = plans.map((other) => moved.find((each) => each.service === other.service) ?? other)
    const refusal = moveRefusal({ plan, from, to, plans: current, nodes, withoutData: !data, isInGroup: !!group })
    if (refusal !== undefined)
      return { refusal: plan.service === service ? refusal : `${plan.service} has to move with it, but ${refusal}` }
    const carries = directoriesIn(plan)
      .filter((directory) => !assigned.has(directory))
      .map((directory) => ({ directory, sizeBytes: data?.sizeOf(directory) ?? 0 }))
    for (const { directory } of carries) assigned.add(directory)
    const move: DataMove | undefined = data && {
      id: data.id,
      from,
      to,
      state: 'copying',
      sizeBytes: carries.reduce((sum, { sizeBytes }) => sum + sizeBytes, data.sizeOf(plan.service)),
      ...(names.length > 1 && { group: names }),
      ...(carries.length > 0 && { carries }),
    }
    moved.push(beginMove(plan, { from, to }, move))
  }
  return moved
}

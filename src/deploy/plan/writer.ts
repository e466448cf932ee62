import type { NodeId } from '../../base/cluster/identity.ts'
import type { ServicePlan } from './service-plan.ts'

/** Returns the nodes that have a data directory, or else those that run its services. @param users the services that use it */
export function placesOf(users: readonly ServicePlan[]): NodeId[] {
  const data = users.flatMap((user) => user.data ?? [])
  return [...new Set((data.length > 0 ? data : users.flatMap((user) => user.nodes)).map(({ nodeId }) => nodeId))]
}

/** Returns the node whose instance writes a data directory, or undefined if no node has it, or several have separate data. */
export function writerOf(users: readonly ServicePlan[]): NodeId | undefined {
  const [nodeId, other] = placesOf(users)
  return other === undefined ? nodeId : undefined
}

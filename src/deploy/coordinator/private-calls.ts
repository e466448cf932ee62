import type { Member } from '../../base/cluster/member.ts'
import type { DeployPlan } from '../contract/deployment.ts'

/** A recent call that one service made to a method of another service. */
export interface RecordedCall {
  caller: string
  service: string
  method: string
}

/**
 * Warns if a service would run on a different node from a service whose non-public method it calls. Outside projects, those can only be called
 * within a node.
 */
export function lostPrivateCalls(
  { service, nodes }: Pick<DeployPlan, 'service' | 'nodes'>,
  calls: readonly RecordedCall[],
  members: readonly Member[],
): string[] {
  const own = calls.filter((call) => (call.caller === service) !== (call.service === service))
  if (own.length === 0) return []

  const records = members.flatMap(({ record }) => record.services.map((known) => ({ ...known, nodeId: record.nodeId })))
  const placesOf = (name: string): string[] =>
    name === service
      ? nodes.filter(({ to }) => to > 0).map(({ nodeId }) => nodeId)
      : records.filter((known) => known.name === name).map(({ nodeId }) => nodeId)
  /** Nodes advertise only their public methods. */
  const isPrivate = (call: RecordedCall): boolean => {
    const known = records.filter(({ name }) => name === call.service)
    return known.length > 0 && !known.some((one) => one.hasMoreMethods || one.methods.includes(call.method))
  }
  return own.filter(isPrivate).flatMap(({ caller, service: callee, method }) => {
    const places = placesOf(callee)
    const without = places.length === 0 ? [] : placesOf(caller).filter((nodeId) => !places.includes(nodeId))
    if (without.length === 0) return []
    return [
      `${caller} calls ${callee}/${method}, but would run on ${without.join(', ')} without ${callee}. The method is not public, so it can be called only from the same node. Set "public: true" on the method and deploy ${callee} first`,
    ]
  })
}

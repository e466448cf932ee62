import type { Member, ServiceRecord } from '../../../base/cluster/member.ts'

/** Whether an instance in this state accepts calls. Starting and draining instances do not. */
export function acceptsCalls(health: ServiceRecord['health']): boolean {
  return health === 'healthy' || health === 'failing'
}

/** Whether a call sent to this service now will get a response, possibly after waiting for a new instance. */
export function isCallable({ health, isAwaited }: ServiceRecord): boolean {
  return isAwaited === true || acceptsCalls(health)
}

/**
 * Ranks an instance for routing; 0 is best. An instance that fails its health check is preferred to an instance on a suspect node, because a
 * suspect node is probably down.
 */
export function instanceRank(member: Member, service: string): number {
  const isHealthy = member.record.services.some(({ name, health }) => name === service && health === 'healthy')
  return (member.status === 'alive' ? 0 : 2) + (isHealthy ? 0 : 1)
}

import type { NodeId } from '../../base/cluster/identity.ts'
import { parseUse, type UsePermit } from '../../base/services/uses.ts'
import type { Deployment } from '../contract/deployment.ts'

/** Returns the names of the services that a deployment uses. */
export function usedServices({ uses = {} }: Pick<Deployment, 'uses'>): string[] {
  return Object.values(uses).map((target) => parseUse(target).service)
}

/**
 * Returns a permit for every target that some deployment uses. The result is sorted, so that an unchanged permit does not change a plan.
 * @param deployments every generation that may be running
 * @param nodesOf returns the nodes on which a service may be running
 */
export function usePermits(
  deployments: readonly Deployment[],
  nodesOf: (service: string) => readonly NodeId[],
): UsePermit[] {
  const users = new Map<string, Set<NodeId>>()
  for (const { service, uses = {} } of deployments) {
    for (const target of Object.values(uses))
      users.set(target, new Set([...(users.get(target) ?? []), ...nodesOf(service)]))
  }
  return [...users.keys()].sort().map((target) => ({
    target,
    from: [...(users.get(target) ?? [])].sort(),
    to: [...new Set(nodesOf(parseUse(target).service))].sort(),
  }))
}

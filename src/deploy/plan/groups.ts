import { isOnline } from '../../base/cluster/member.ts'
import type { Deployment } from '../contract/deployment.ts'
import { directoriesOf } from '../contract/volumes.ts'
import type { DataRank } from './data-affinity.ts'
import type { NodeCapacity } from './node-capacity.ts'
import { hasLostEngine, isContainer, isEligible, isGone, lacksEngine } from './plan-node.ts'

/** The sorted members of each service's group. Services that belong to no group are omitted. */
export type Groups = ReadonlyMap<string, readonly string[]>

/**
 * Finds the services that must run on one node, because they share a data directory or a container network. A service with a volume of its own
 * is a group too, because all of its instances need that volume.
 * @param deployments may include several generations of a service
 */
export function groupsOf(deployments: readonly Deployment[]): Groups {
  const tied = new Map<string, Set<string>>()
  for (const deployment of deployments) {
    const { volumes, network } = deployment
    if (!volumes && network === undefined) continue
    // A data directory has the name of its service, if that service still exists. No such name contains a slash.
    const names = [...directoriesOf(deployment), ...(network === undefined ? [] : [`network/${network}`])]
    const all = new Set(names.flatMap((name) => [...(tied.get(name) ?? [name])]))
    for (const name of all) tied.set(name, all)
  }
  const groups = new Map<string, readonly string[]>()
  if (tied.size === 0) return groups
  const services = new Set(deployments.map(({ service }) => service))
  for (const names of new Set(tied.values())) {
    const members = [...names].filter((name) => services.has(name)).sort()
    for (const service of members) groups.set(service, members)
  }
  return groups
}

/** Where a group runs. */
export interface GroupHome {
  members: readonly Deployment[]
  /** Undefined if no node can run the group. */
  capacity: NodeCapacity | undefined
  /** Whether the group has data there, and therefore stays until it is moved. */
  hasData: boolean
}

/** Returns the node of a group that has data, or that can stay where it is. @param placed the entries of the group's members */
export function currentHome(
  members: readonly Deployment[],
  placed: readonly { nodeId: string; data?: string }[],
  capacities: ReadonlyMap<string, NodeCapacity>,
): GroupHome | undefined {
  const withData = placed.find(({ data }) => data)
  if (withData) return { members, capacity: capacities.get(withData.nodeId), hasData: true }
  const capacity = placed
    .flatMap(({ nodeId }) => capacities.get(nodeId) ?? [])
    .filter(({ node }) => (isOnline(node) ? members.every((member) => isEligible(node, member)) : !isGone(node)))
    .find((each) => !leavesEngine(members, each, capacities))
  return capacity && { members, capacity, hasData: false }
}

/** Whether a group without data leaves a node whose engine stays down. All members must be free to go, and have somewhere to go. */
function leavesEngine(
  members: readonly Deployment[],
  { node }: NodeCapacity,
  capacities: ReadonlyMap<string, NodeCapacity>,
): boolean {
  const containers = members.filter(isContainer)
  if (containers.length === 0 || !containers.every((member) => hasLostEngine(node, member))) return false
  const best = bestHome(members, capacities.values())
  return best !== undefined && !best.node.engineOutage && hasRoom(members, best)
}

/** Chooses the best node that is eligible for all members of a group, preferring one with room for all of them. */
export function bestHome(
  members: readonly Deployment[],
  capacities: Iterable<NodeCapacity>,
  rank?: DataRank,
): NodeCapacity | undefined {
  const ranked = [...capacities]
    .filter(({ node }) => node.status === 'alive' && members.every((member) => isEligible(node, member)))
    .map((capacity) => {
      const isEngineDown = members.some((member) => lacksEngine(capacity.node, member))
      const drawbacks = [isEngineDown, !hasRoom(members, capacity), capacity.node.planFailure !== undefined]
      return {
        capacity,
        data: rank?.(capacity.node) ?? 0,
        penalty: drawbacks.reduce((sum, isTrue) => 2 * sum + Number(isTrue), 0),
      }
    })
  ranked.sort(
    (a, b) =>
      a.penalty - b.penalty ||
      a.data - b.data ||
      a.capacity.load - b.capacity.load ||
      (a.capacity.node.nodeId < b.capacity.node.nodeId ? -1 : 1),
  )
  return ranked[0]?.capacity
}

export function hasRoom(members: readonly Deployment[], capacity: NodeCapacity): boolean {
  const running = members.filter(({ isStopped }) => !isStopped)
  if (capacity.plan.exceededBy(running)) return false

  const total = (amount: (member: Deployment) => number): number =>
    running.reduce((sum, member) => sum + amount(member) * (member.count === 'every' ? 1 : member.count), 0)
  return capacity.fits({
    service: '',
    reserve: { cpus: total(({ reserve }) => reserve.cpus), memoryMb: total(({ reserve }) => reserve.memoryMb) },
    ports: running.flatMap(({ ports = [] }) => ports),
  })
}

import type { NodeId } from '../../base/cluster/identity.ts'

export interface HandOverInput {
  /** Number of instances that each node should have. */
  target: ReadonlyMap<NodeId, number>
  /** Total number of desired instances, whether placed or not. */
  wanted: number
  /** Instances planned on nodes that are no longer eligible for the service. */
  leaving: ReadonlyMap<NodeId, number>
  /** Temporary instances, which are in addition to the target. */
  temporary: ReadonlyMap<NodeId, number>
  /** Healthy instances on each node now. */
  healthy: ReadonlyMap<NodeId, number>
  /** Nodes that keep their instances if no other node has capacity. */
  keepsUntilPlaced: ReadonlySet<NodeId>
}

/**
 * Decides which instances stay on a node that they should leave, such as a drained node. They stay until enough replacements are healthy. This
 * avoids downtime, because the new instance is serving before the old instance stops.
 * @returns the number of additional instances on each node
 */
export function handOver({
  target,
  wanted,
  leaving,
  temporary,
  healthy,
  keepsUntilPlaced,
}: HandOverInput): Map<NodeId, number> {
  let placed = 0
  let good = 0
  for (const [nodeId, instances] of target) {
    placed += instances
    good += Math.min(instances, healthy.get(nodeId) ?? 0)
  }
  // Otherwise both a temporary and a leaving instance would count as the replacement of the same unhealthy instance.
  for (const [nodeId, instances] of temporary)
    good += Math.min(instances, Math.max(0, (healthy.get(nodeId) ?? 0) - (target.get(nodeId) ?? 0)))
  const retained = new Map<NodeId, number>()
  for (const [nodeId, instances] of leaving) {
    const due = keepsUntilPlaced.has(nodeId) ? Math.max(wanted, placed) : placed
    const extra = Math.min(instances - (target.get(nodeId) ?? 0), due - good)
    if (extra <= 0) continue
    retained.set(nodeId, extra)
    good += extra
  }
  return retained
}

/**
 * Decides which temporary instances run: no more than there are regular instances that are not healthy. When a failed node returns, they
 * therefore stay until its own instances serve again.
 */
export function neededTemporary(
  placed: ReadonlyMap<NodeId, number>,
  { target, healthy }: Pick<HandOverInput, 'target' | 'healthy'>,
): Map<NodeId, number> {
  let missing = 0
  for (const [nodeId, instances] of target) missing += Math.max(0, instances - (healthy.get(nodeId) ?? 0))
  const needed = new Map<NodeId, number>()
  for (const [nodeId, instances] of placed) {
    if (missing > 0) needed.set(nodeId, Math.min(instances, missing))
    missing -= instances
  }
  return needed
}

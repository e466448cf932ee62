import type { NodeId } from '../../base/cluster/identity.ts'
import type { RolloutNodeState } from '../../deploy/contract/deployment.ts'
import type { ReleaseReport, Upgrade } from '../contract/upgrade.ts'

export interface UpgradeStep {
  upgrade: Upgrade
  /** Nodes that should be sent the upgrade request now. */
  ask: NodeId[]
}

export const isBad = (state: RolloutNodeState): boolean => state === 'failed' || state === 'returned'
export const isOpen = (state: RolloutNodeState): boolean => state !== 'waiting' && state !== 'done' && !isBad(state)

/** Applies a node's report to the upgrade. If the report is about a different upgrade, the node has lost track of the current upgrade. */
export function withReport(upgrade: Upgrade, { nodeId, upgrade: report }: ReleaseReport): Upgrade {
  if (report?.key === upgrade.key) return withState(upgrade, nodeId, report.state, report.reason)
  const current = upgrade.nodes.find((node) => node.nodeId === nodeId)
  return current && isOpen(current.state) ? withState(upgrade, nodeId, 'waiting') : upgrade
}

/** Sets the state of one node, if it is part of the upgrade and has not finished. */
export function withState(upgrade: Upgrade, nodeId: NodeId, state: RolloutNodeState, reason?: string): Upgrade {
  const nodes = upgrade.nodes.map((node) => {
    const isChanged = node.nodeId === nodeId && !isBad(node.state) && node.state !== 'done'
    return isChanged ? { nodeId, state, ...(reason !== undefined && { reason }) } : node
  })
  return { ...upgrade, nodes }
}

/**
 * Decides the next step, which is to start the first unfinished wave (group of nodes). After a failure, no more nodes begin upgrading, and the
 * upgrade fails once the nodes in progress have finished.
 */
export function stepUpgrade(upgrade: Upgrade, wallMs: number): UpgradeStep {
  if (upgrade.state !== 'running') return { upgrade, ask: [] }
  const stateOf = new Map(upgrade.nodes.map(({ nodeId, state }) => [nodeId, state]))
  const bad = upgrade.nodes.find(({ state }) => isBad(state))
  if (bad) {
    if (upgrade.nodes.some(({ state }) => isOpen(state))) return { upgrade, ask: [] }
    const reason = `${bad.nodeId}: ${bad.reason ?? bad.state}`
    return { upgrade: { ...upgrade, state: 'failed', reason, endedAtMs: wallMs }, ask: [] }
  }
  const wave = upgrade.waves.find((ids) => ids.some((id) => stateOf.get(id) !== 'done'))
  if (!wave) return { upgrade: { ...upgrade, state: 'succeeded', endedAtMs: wallMs }, ask: [] }
  return { upgrade, ask: wave.filter((id) => stateOf.get(id) === 'waiting') }
}

/**
 * Groups nodes into waves that are upgraded in turn. A single worker goes first, then the other workers in batches. The coordinators follow
 * one at a time, with the leader last.
 */
export function upgradeWaves(
  nodes: readonly { nodeId: NodeId; role: 'coordinator' | 'worker' }[],
  { batch, leader }: { batch: number; leader: NodeId },
): NodeId[][] {
  const idsOf = (role: string): NodeId[] =>
    nodes
      .filter((node) => node.role === role)
      .map(({ nodeId }) => nodeId)
      .sort()
  const [first, ...workers] = idsOf('worker')
  const batches = Array.from({ length: Math.ceil(workers.length / batch) }, (_, index) =>
    workers.slice(index * batch, (index + 1) * batch),
  )
  const coordinators = idsOf('coordinator')
  const ordered = [...coordinators.filter((id) => id !== leader), ...coordinators.filter((id) => id === leader)]
  return [...(first === undefined ? [] : [[first]]), ...batches, ...ordered.map((id) => [id])]
}

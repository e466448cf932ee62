import type { NodeId } from '../../base/cluster/identity.ts'
import type { Member } from '../../base/cluster/member.ts'
import type { Finding } from '../contract/problem.ts'

/** How long a node may be absent before an alert is raised. This is longer than a reboot takes, even with a disk check. */
const AWAY_MS = 30 * 60_000

/** Detects nodes that shut down cleanly and did not come back. Drained and revoked nodes are ignored because their absence is intended. */
export class AbsentNodes {
  /** For each node that has been seen alive, holds the time (Unix milliseconds) at which the node left, or 0 if it is still present. */
  readonly #leftMs: Map<NodeId, number>

  /**
   * @param stored the value that `toStore` returned before the coordinator restarted. Without this value, a node that left long ago would
   * appear to have just left.
   */
  constructor(stored: Readonly<Record<NodeId, number>>) {
    this.#leftMs = new Map(Object.entries(stored))
  }

  toStore(): Record<NodeId, number> {
    return Object.fromEntries(this.#leftMs)
  }

  /** @returns whether the state changed and must be stored */
  update(
    members: readonly Member[],
    { drained, isRevoked }: { drained: ReadonlySet<NodeId>; isRevoked: (nodeId: NodeId) => boolean },
    nowMs: number,
  ): boolean {
    let isChanged = false
    for (const [nodeId, leftMs] of this.#leftMs) {
      if (leftMs > 0 && isRevoked(nodeId)) isChanged = this.#leftMs.delete(nodeId)
    }
    for (const { record, status } of members) {
      const { nodeId } = record
      const before = this.#leftMs.get(nodeId)
      const after = status !== 'left' ? 0 : before === undefined || drained.has(nodeId) ? undefined : before || nowMs
      if (after === before) continue
      if (after === undefined) this.#leftMs.delete(nodeId)
      else this.#leftMs.set(nodeId, after)
      isChanged = true
    }
    return isChanged
  }

  findings(nowMs: number): Finding[] {
    return [...this.#leftMs]
      .filter(([, leftMs]) => leftMs > 0 && nowMs - leftMs >= AWAY_MS)
      .map(([nodeId, leftMs]) => ({
        id: `node/${nodeId}`,
        cause: 'node-left',
        severity: 'error',
        title: `Node ${nodeId} was shut down and has not come back`,
        brief: 'was shut down and has not come back',
        detail: 'It left the cluster cleanly, as it would before a reboot.',
        node_id: nodeId,
        sinceMs: leftMs,
      }))
  }
}

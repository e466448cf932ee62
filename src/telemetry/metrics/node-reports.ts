import type { NodeId } from '../../base/cluster/identity.ts'
import type { Membership } from '../../base/cluster/member.ts'
import type { Clock } from '../../base/time.ts'
import type { MetricsReport } from '../contract/dashboard-schemas.ts'
import { type CompactService, compactService } from './call-stats.ts'

/** Maximum number of nodes, which is the same as the membership limit. */
export const NODES_MAX = 4_096
/** A node counts as disconnected if it sends no report for this long. By then it has missed three reports. */
export const FRESH_MS = 15_000

/** A node's latest report. */
export interface KnownNode {
  nodeId: NodeId
  report: Omit<MetricsReport, 'services' | 'gateway'> & { services: Readonly<Record<string, CompactService>> }
  receivedMs: number
  /** When the report was received, in Unix milliseconds. */
  receivedWallMs: number
}

/** Holds the latest report of each node. Queries exclude nodes that are no longer members. */
export class NodeReports {
  readonly #clock: Clock
  readonly #membership: Pick<Membership, 'get'>
  readonly #nodes = new Map<NodeId, KnownNode>()

  constructor({ clock, membership }: { clock: Clock; membership: Pick<Membership, 'get'> }) {
    this.#clock = clock
    this.#membership = membership
  }

  get size(): number {
    return this.#nodes.size
  }

  has(nodeId: NodeId): boolean {
    return this.#nodes.has(nodeId)
  }

  hasCapacityFor(nodeId: NodeId): boolean {
    return this.#nodes.has(nodeId) || this.#nodes.size < NODES_MAX
  }

  set(nodeId: NodeId, { gateway: _gateway, ...report }: MetricsReport): void {
    const services = Object.entries(report.services).map(([name, service]) => [name, compactService(service)] as const)
    this.#nodes.set(nodeId, {
      nodeId,
      report: { ...report, services: Object.fromEntries(services) },
      receivedMs: this.#clock.nowMs(),
      receivedWallMs: this.#clock.wallMs(),
    })
  }

  get(nodeId: NodeId): KnownNode | undefined {
    return this.isMember(nodeId) ? this.#nodes.get(nodeId) : undefined
  }

  /** Returns the reports sorted by node ID. Dead nodes are included, because their last data helps with diagnosis. */
  present(): KnownNode[] {
    return [...this.#nodes.values()]
      .filter(({ nodeId }) => this.isMember(nodeId))
      .sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1))
  }

  alive(): KnownNode[] {
    return this.present().filter(({ nodeId }) => this.#membership.get(nodeId)?.status !== 'dead')
  }

  isMember(nodeId: NodeId): boolean {
    const status = this.#membership.get(nodeId)?.status
    return status !== undefined && status !== 'left'
  }

  isFresh({ receivedMs }: KnownNode): boolean {
    return this.#clock.nowMs() - receivedMs < FRESH_MS
  }

  /**
   * Evicts nodes that have left the cluster. A node that reported recently is kept, because it may only be restarting. @returns the IDs of the
   * evicted nodes
   */
  sweep(): NodeId[] {
    const gone = [...this.#nodes.values()].filter((known) => !this.isMember(known.nodeId) && !this.isFresh(known))
    for (const { nodeId } of gone) this.#nodes.delete(nodeId)
    return gone.map(({ nodeId }) => nodeId)
  }
}

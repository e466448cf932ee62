import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import { serverLabels } from '../../base/services/databases.ts'
import type { Clock } from '../../base/time.ts'
import type { PlanReport } from '../model.ts'
import { healthyCount, type PlanNode, type Presence } from '../plan/index.ts'
import type { DesiredState } from './desired-state.ts'

export interface ClusterViewNeeds {
  clock: Clock
  membership: Membership
  state: DesiredState
  /** See `PlanNode.backupsOf`. */
  backupNodes(): ReadonlyMap<NodeId, readonly string[]>
  freeDiskOf?: ((nodeId: NodeId) => number | undefined) | undefined
}

/** Describes the members and their services for the planner. */
export class ClusterView {
  readonly #needs: ClusterViewNeeds
  readonly #reportOf: (nodeId: NodeId) => PlanReport | undefined
  readonly #planFailureOf: (nodeId: NodeId) => string | undefined
  readonly #awaySinceMs = new Map<NodeId, number>()
  readonly #engineDownSinceMs = new Map<NodeId, number>()

  constructor(
    needs: ClusterViewNeeds,
    reportOf: (nodeId: NodeId) => PlanReport | undefined,
    planFailureOf: (nodeId: NodeId) => string | undefined,
  ) {
    this.#needs = needs
    this.#reportOf = reportOf
    this.#planFailureOf = planFailureOf
  }

  /**
   * Returns the planner's view of the nodes. If a node has instances or data but has not been seen since this coordinator started, it is
   * treated as dead since startup.
   */
  planNodes(startedMs: number): PlanNode[] {
    const { clock, membership, state } = this.#needs
    const drained = state.drained()
    const backups = this.#needs.backupNodes()
    const nodes = membership.members().map(({ record, status }): PlanNode => {
      const { nodeId, role, capacity, features, addresses, paths, platform, runtimes } = record
      const labels = record.servers?.length ? { ...record.labels, ...serverLabels(record.servers) } : record.labels
      const awayForMs = this.#lastedMs(this.#awaySinceMs, nodeId, !isOnline({ status }))
      const backupsOf = backups.get(nodeId)
      const freeDiskBytes = this.#needs.freeDiskOf?.(nodeId)
      const planFailure = this.#planFailureOf(nodeId)
      const outage = isOnline({ status }) ? record.engineOutage : undefined
      const forMs = this.#lastedMs(this.#engineDownSinceMs, nodeId, outage !== undefined)
      const node = { nodeId, role, labels, capacity, features, status, awayForMs, isDraining: drained.has(nodeId) }
      return {
        ...node,
        ...listeningAt(addresses),
        ...(backupsOf && { backupsOf }),
        ...(freeDiskBytes !== undefined && { freeDiskBytes }),
        ...(paths && { paths }),
        ...(platform !== undefined && { platform }),
        ...(runtimes && { runtimes }),
        ...(record.lacksPip && { lacksPip: true }),
        ...(record.lacksSandbox && { lacksSandbox: true }),
        ...(record.isRestarting && { isRestarting: true }),
        ...(planFailure !== undefined && { planFailure }),
        ...(outage && { engineOutage: { forMs, haveContainersExited: outage.haveContainersExited === true } }),
      }
    })
    const known = new Set(nodes.map(({ nodeId }) => nodeId))
    const missing = [...state.index().holders].filter((nodeId) => !known.has(nodeId))
    const awayForMs = clock.nowMs() - startedMs
    return [
      ...nodes,
      ...missing.map((nodeId): PlanNode => {
        const isDraining = drained.has(nodeId)
        const capacity = { cpus: 0, memoryBytes: 0 }
        return { nodeId, role: 'worker', labels: {}, capacity, status: 'dead', awayForMs, isUnseen: true, isDraining }
      }),
    ]
  }

  /** Returns how long an outage has lasted. Uses the monotonic clock, so that coordinator downtime and wall clock changes do not count. */
  #lastedMs(starts: Map<NodeId, number>, nodeId: NodeId, isOngoing: boolean): number {
    const nowMs = this.#needs.clock.nowMs()
    if (!isOngoing) starts.delete(nodeId)
    else if (!starts.has(nodeId)) starts.set(nodeId, nowMs)
    return nowMs - (starts.get(nodeId) ?? nowMs)
  }

  /**
   * Returns, for each service, the number of nodes on which it is running and the number on which it is healthy. Includes services that were
   * not installed with `p2p deploy`.
   */
  servicesUp(): ReadonlyMap<string, Presence> {
    const up = new Map<string, Presence>()
    for (const { record } of this.#needs.membership.members().filter(isOnline)) {
      const healths = new Map(record.services.map(({ name, health }) => [name, health]))
      // A report arrives before the gossip record that says the same.
      for (const assignment of this.#reportOf(record.nodeId)?.assignments ?? []) {
        const health = healths.get(assignment.service)
        const isChanging = health === 'starting' || health === 'stopping'
        if (isChanging && healthyCount(assignment, undefined) > 0) healths.set(assignment.service, 'healthy')
      }
      for (const [name, health] of healths) {
        if (health !== 'healthy' && health !== 'failing') continue
        const { running, healthy } = up.get(name) ?? { running: 0, healthy: 0 }
        up.set(name, { running: running + 1, healthy: healthy + (health === 'healthy' ? 1 : 0) })
      }
    }
    return up
  }
}

/** Returns a node's port and whether the node is reachable only from its own machine. */
function listeningAt(addresses: readonly string[]): Pick<PlanNode, 'port' | 'isLocal'> {
  const urls = addresses.map((address) => URL.parse(`https://${address}`)).filter((url) => url !== null)
  const [first] = urls
  if (!first) return {}
  return { port: Number(first.port), isLocal: urls.every(({ hostname }) => /^(127\.|\[::1\]$)/.test(hostname)) }
}

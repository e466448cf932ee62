import type { ApiClusterFacts } from '../types.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Member, Membership } from '../../base/cluster/member.ts'
import type { Orchestrator } from '../../deploy/contract/orchestrator.ts'
import type { Clock } from '../../base/time.ts'
import type { ClusterFigures } from '../../telemetry/contract/dashboard-source.ts'
import type { ProblemSource } from '../../telemetry/contract/problem.ts'
import type { HistoryPoint } from '../../telemetry/contract/machine-metrics.ts'
import { clusterNode, nodeRemarks } from '../cluster/node-view.ts'
import { pointsPerNode } from './dashboard-routes.ts'

export interface DashboardStateNeeds {
  clock: Clock
  membership: Membership
  dashboard: ClusterFigures
  problems?: ProblemSource
  deployments?: Pick<Orchestrator, 'drains'>
}

/** Small parts that are sent in full whenever they change. */
const WHOLE_PARTS = ['cluster', 'calls', 'attention', 'problems'] as const
type WholePart = (typeof WHOLE_PARTS)[number]

/** A snapshot of the dashboard, as JSON strings that are cheap to compare and concatenate. */
interface SerializedState {
  timestamp: string
  whole: Record<WholePart, string>
  coordinator: string
  stats: string
  /** By node ID. */
  members: Map<NodeId, string>
  workers: Map<NodeId, string>
  /** By service name. */
  services: Map<string, string>
  /** `history` holds all points, for use in an `initial` message. `newPoints` holds only the points added since the previous snapshot. */
  history: Map<NodeId, HistoryPoint[]>
  newPoints: Map<NodeId, HistoryPoint[]>
}

/** Differences from the previous snapshot. */
interface Changes {
  whole: WholePart[]
  isCoordinatorNew: boolean
  members: Set<NodeId>
  workers: Set<NodeId>
  services: Set<string>
  removed: { nodes: NodeId[]; services: string[] }
}

/**
 * Dashboard state that is computed once and shared by all clients. `initial` returns the state as of the last call to `refresh`, and `update`
 * returns the changes that this call found. A client that connects between two refreshes therefore misses nothing and receives nothing twice.
 */
export class DashboardState {
  readonly #needs: DashboardStateNeeds
  #now: SerializedState | undefined
  #changes: Changes | undefined

  constructor(needs: DashboardStateNeeds) {
    this.#needs = needs
  }

  /** Reads the current state. */
  refresh(): void {
    const before = this.#now
    this.#now = this.#read(before)
    this.#changes = before && changesBetween(before, this.#now)
  }

  /** Returns the full `metrics` and `history` fields for all nodes. Call `refresh` first. */
  snapshot(): string {
    return this.#metricsFields(() => true).join()
  }

  #metricsFields(isShown: (nodeId: NodeId) => boolean): string[] {
    const now = this.#now as SerializedState
    const workers = [...now.workers].filter(([id]) => isShown(id)).map(([id, text]) => jsonField(id, text))
    const history = [...now.history]
      .filter(([id]) => isShown(id))
      .map(([id, points]) => jsonField(id, JSON.stringify(points)))
    return [
      jsonField('metrics', metricsText(now, { coordinator: now.coordinator, workers })),
      jsonField('history', `{${history.join()}}`),
    ]
  }

  /** Returns the `data` object of an `initial` message, without its braces. Call `refresh` first. */
  initial(nodes: readonly string[]): string {
    const now = this.#now as SerializedState
    const isShown = nodeFilter(nodes)
    const members = [...now.members].filter(([id]) => isShown(id)).map(([, text]) => text)
    return [
      ...WHOLE_PARTS.map((part) => jsonField(part, now.whole[part])),
      jsonField('nodes', `[${members.join()}]`),
      jsonField('services', `[${[...now.services.values()].join()}]`),
      ...this.#metricsFields(isShown),
    ].join()
  }

  /** Returns the `data` object of an `update` message, without its braces. */
  update(nodes: readonly string[]): string {
    const now = this.#now as SerializedState
    const changes = this.#changes
    if (!changes) return ''
    const isShown = nodeFilter(nodes)
    const workers = [...changes.workers]
      .filter(isShown)
      .map((nodeId) => jsonField(nodeId, now.workers.get(nodeId) as string))
    const members = [...changes.members].filter(isShown).map((nodeId) => now.members.get(nodeId) as string)
    const services = [...changes.services].map((name) => now.services.get(name) as string)
    const history = [...now.newPoints].filter(([nodeId, points]) => points.length > 0 && isShown(nodeId))
    const parts = changes.whole.map((part) => jsonField(part, now.whole[part]))
    const coordinator = changes.isCoordinatorNew ? now.coordinator : undefined
    parts.push(jsonField('metrics', metricsText(now, { coordinator, workers })))
    if (members.length > 0) parts.push(jsonField('nodes', `[${members.join()}]`))
    if (services.length > 0) parts.push(jsonField('services', `[${services.join()}]`))
    if (history.length > 0) {
      const points = history.map(([nodeId, added]) => jsonField(nodeId, JSON.stringify(added)))
      parts.push(jsonField('history', `{${points.join()}}`))
    }
    const removed = { nodes: changes.removed.nodes.filter(isShown), services: changes.removed.services }
    if (removed.nodes.length + removed.services.length > 0) parts.push(jsonField('removed', JSON.stringify(removed)))
    return parts.join()
  }

  #read(before: SerializedState | undefined): SerializedState {
    const { clock, membership, dashboard, deployments } = this.#needs
    const { record } = membership.self()
    const { timestamp, coordinator, workers, stats } = dashboard.metrics()
    const members = membership.members()
    // Problems are sent separately, so keep only those that determine a node's drain state.
    const { all = [], groups = [] } = this.#needs.problems?.list() ?? {}
    const held = all.filter(({ cause }) => cause === 'tasks-on-drained-node')
    const remarks = nodeRemarks({ ...(deployments && { deployments }), dashboard: { findings: () => held } })
    const nodeText = (known: Member): string =>
      memberText(clusterNode(known, clock.wallMs(), remarks.get(known.record.nodeId)))
    const coordinators = members.filter((known) => known.record.role === 'coordinator')
    const nodeIds = dashboard.machines().map(({ nodeId }) => nodeId)
    const points = pointsPerNode(nodeIds.length)
    const history = new Map(nodeIds.map((nodeId) => [nodeId, dashboard.recent(nodeId, 0, points)]))
    const cluster: ApiClusterFacts = {
      name: record.cluster,
      node_id: record.nodeId,
      version: record.softwareVersion,
      coordinators: coordinators.map((known) => known.record.nodeId),
    }
    return {
      timestamp,
      whole: {
        cluster: JSON.stringify(cluster),
        calls: JSON.stringify(dashboard.calls()),
        attention: JSON.stringify(all),
        problems: JSON.stringify(groups),
      },
      coordinator: JSON.stringify(coordinator),
      stats: JSON.stringify(stats),
      members: new Map(members.map((known) => [known.record.nodeId, nodeText(known)])),
      workers: new Map(Object.entries(workers).map(([nodeId, worker]) => [nodeId, JSON.stringify(worker)])),
      services: new Map(
        dashboard.services({ problems: groups }).map((service) => [service.name, JSON.stringify(service)]),
      ),
      history,
      newPoints: new Map(
        [...history].map(([nodeId, found]) => [nodeId, laterThan(found, before?.history.get(nodeId)?.at(-1))]),
      ),
    }
  }
}

/** Serialises a member. For a live node, `last_seen` is omitted because its value would change with every update. */
function memberText(node: ReturnType<typeof clusterNode>): string {
  return JSON.stringify(node.status === 'alive' ? { ...node, last_seen: undefined } : node)
}

function laterThan(points: HistoryPoint[], last: HistoryPoint | undefined): HistoryPoint[] {
  return last ? points.filter(({ timestamp }) => timestamp > last.timestamp) : points
}

function changesBetween(before: SerializedState, now: SerializedState): Changes {
  const changed = <K>(old: ReadonlyMap<K, string>, current: ReadonlyMap<K, string>): Set<K> =>
    new Set([...current].filter(([key, text]) => old.get(key) !== text).map(([key]) => key))
  const gone = <K>(old: ReadonlyMap<K, string>, current: ReadonlyMap<K, string>): K[] =>
    [...old.keys()].filter((key) => !current.has(key))
  return {
    whole: WHOLE_PARTS.filter((part) => before.whole[part] !== now.whole[part]),
    isCoordinatorNew: before.coordinator !== now.coordinator,
    members: changed(before.members, now.members),
    workers: changed(before.workers, now.workers),
    services: changed(before.services, now.services),
    removed: { nodes: gone(before.members, now.members), services: gone(before.services, now.services) },
  }
}

function metricsText(
  { timestamp, stats }: SerializedState,
  { coordinator, workers }: { coordinator: string | undefined; workers: readonly string[] },
): string {
  const parts = [
    jsonField('timestamp', JSON.stringify(timestamp)),
    ...(coordinator === undefined ? [] : [jsonField('coordinator', coordinator)]),
    jsonField('workers', `{${workers.join()}}`),
    jsonField('stats', stats),
  ]
  return `{${parts.join()}}`
}

function jsonField(name: string, text: string): string {
  return `${JSON.stringify(name)}:${text}`
}

function nodeFilter(nodes: readonly string[]): (nodeId: NodeId) => boolean {
  if (nodes.includes('*')) return () => true
  const chosen = new Set(nodes)
  return (nodeId) => chosen.has(nodeId)
}

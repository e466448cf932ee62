import type {
  ApiAccount,
  ApiAlerts,
  CallEdge,
  ApiClusterFacts,
  DashboardMetrics,
  HistoryPoint,
  ApiLiveNode,
  MachineMetrics,
  NodeService,
  ClusterService,
  ClusterServiceState,
  ApiTimelineEvent,
} from '../../../src/api/types.ts'
import type { ProblemGroup } from './problems.ts'

/** Maximum number of history points kept per node for the small graphs. Longer ranges are fetched on demand. */
const HISTORY_POINTS_MAX = 300
/** Maximum number of points in a service's sparkline, which covers four minutes. */
const CALL_POINTS_MAX = 60
/** Maximum number of pushed events to keep. */
const EVENTS_MAX = 1_000

type ShownCluster = Pick<ApiClusterFacts, 'name' | 'node_id' | 'version'>

/** Summary of a service across all nodes. Call stats are absent when metrics are unavailable. */
export type ServiceSummary = ClusterServiceState & Partial<ClusterService>

/** How the page receives updates: pushed, polled or not at all. */
export type Connection = 'connecting' | 'live' | 'polling' | 'offline'

/** Immutable snapshot of the cluster state that the page shows. */
export interface ClusterView {
  connection: Connection
  /** Whether the first data has arrived. */
  isLoaded: boolean
  cluster: ShownCluster | undefined
  nodes: ApiLiveNode[]
  metrics: Record<string, MachineMetrics>
  /** Latest service stats, by node and then by service name. Empty when metrics are unavailable. */
  nodeServices: Record<string, Record<string, NodeService>>
  /** When the connected node started monitoring the cluster, if it reports that. */
  watchedSince: string | undefined
  /** The disk that is forecast to fill up first. Set only if a disk is expected to fill up within the next few months. */
  nextFullDisk: DashboardMetrics['stats']['next_full_disk']
  history: Record<string, HistoryPoint[]>
  services: ServiceSummary[]
  /** Calls per second for each service since the page was opened, oldest first. */
  callRates: Record<string, number[]>
  /** Call rates between nodes, busiest first. */
  calls: CallEdge[]
  /** Undefined if the connected node does not know the cluster's state, because it is not the leader. */
  problems: ProblemGroup[] | undefined
  loggers: string[]
  /** Pushed alerts, or undefined if the node does not push them. */
  alerts: ApiAlerts | undefined
  /** Events pushed since the page was opened, newest first, or undefined if the node does not push them. */
  events: ApiTimelineEvent[] | undefined
  /** Number of log lines that the node dropped from the current subscription, because the lines were too old or the page could not keep up. */
  droppedLines: number
  /** When the last message from the node arrived, in Unix milliseconds. The value is 0 until the first message arrives. */
  heardAt: number
}

export const EMPTY_VIEW: ClusterView = {
  connection: 'connecting',
  isLoaded: false,
  cluster: undefined,
  nodes: [],
  metrics: {},
  nodeServices: {},
  watchedSince: undefined,
  nextFullDisk: undefined,
  history: {},
  services: [],
  callRates: {},
  calls: [],
  problems: undefined,
  loggers: [],
  alerts: undefined,
  events: undefined,
  droppedLines: 0,
  heardAt: 0,
}

interface NodeMetrics {
  metrics?: MachineMetrics | null
  services?: Record<string, NodeService>
}

/** The `data` of the `initial` and `update` messages. An update contains only the changes. */
export interface ClusterData {
  me?: Pick<ApiAccount, 'name' | 'role'>
  cluster?: ShownCluster
  metrics?: {
    coordinator?: NodeMetrics & { node_id: string }
    workers?: Record<string, NodeMetrics>
    stats?: Pick<DashboardMetrics['stats'], 'uptime_start' | 'next_full_disk'>
  }
  nodes?: ApiLiveNode[]
  history?: Record<string, HistoryPoint[]>
  services?: ServiceSummary[]
  calls?: CallEdge[]
  problems?: ProblemGroup[] | undefined
  log_sources?: { loggers?: string[] }
  removed?: { nodes?: string[]; services?: string[] }
}

/** Builds a view from a full snapshot, keeping the call rates, alerts, events and dropped line count of the previous view. */
export function viewOf(data: ClusterData, before: ClusterView, connection: Connection): ClusterView {
  const { callRates, alerts, events, droppedLines } = before
  return { ...merged({ ...EMPTY_VIEW, callRates, alerts, events, droppedLines }, data), connection, isLoaded: true }
}

/** Adds pushed events, which arrive oldest first, to the view. */
export function withEvents(view: ClusterView, pushed: readonly ApiTimelineEvent[]): ClusterView {
  const newest = [...pushed].reverse()
  const ids = new Set(newest.map(({ id }) => id))
  const known = (view.events ?? []).filter(({ id }) => !ids.has(id))
  return { ...view, events: [...newest, ...known].slice(0, EVENTS_MAX) }
}

/** Applies an update to the view. Lists are merged by name, history is appended, and everything else is replaced. */
export function merged(view: ClusterView, data: ClusterData): ClusterView {
  const goneNodes = new Set(data.removed?.nodes)
  const goneServices = new Set(data.removed?.services)
  const services = mergeByName(view.services, data.services, goneServices, (service) => service.name)
  return {
    ...view,
    heardAt: Date.now(),
    cluster: data.cluster ?? view.cluster,
    nodes: mergeByName(view.nodes, data.nodes, goneNodes, (node) => node.node_id),
    services,
    callRates: ratesWith(view.callRates, services),
    calls: data.calls ? [...data.calls].sort((a, b) => b.calls_per_s - a.calls_per_s) : view.calls,
    metrics: { ...view.metrics, ...pickByNode(data, ({ metrics }) => metrics) },
    nodeServices: { ...view.nodeServices, ...pickByNode(data, (reported) => reported.services) },
    watchedSince: data.metrics?.stats?.uptime_start ?? view.watchedSince,
    nextFullDisk: data.metrics?.stats ? data.metrics.stats.next_full_disk : view.nextFullDisk,
    history: data.history ? appendHistory(view.history, data.history, goneNodes) : view.history,
    problems: data.problems ?? view.problems,
    loggers: data.log_sources?.loggers ?? view.loggers,
  }
}

function ratesWith(known: ClusterView['callRates'], services: ServiceSummary[]): ClusterView['callRates'] {
  return Object.fromEntries(
    services.map(({ name, calls_per_s: rate }) => [name, [...(known[name] ?? []), rate ?? 0].slice(-CALL_POINTS_MAX)]),
  )
}

function mergeByName<T>(known: T[], changed: T[] | undefined, gone: Set<string>, nameOf: (item: T) => string): T[] {
  if (!changed && gone.size === 0) return known
  const byName = new Map(known.map((item) => [nameOf(item), item]))
  for (const item of changed ?? []) byName.set(nameOf(item), item)
  for (const name of gone) byName.delete(name)
  return [...byName.values()].sort((a, b) => nameOf(a).localeCompare(nameOf(b), 'en', { numeric: true }))
}

/** Extracts one part of each node's metrics, keyed by node ID. */
function pickByNode<T>(
  { metrics }: ClusterData,
  partOf: (reported: NodeMetrics) => T | null | undefined,
): Record<string, T> {
  const { coordinator, workers = {} } = metrics ?? {}
  const reported = Object.entries(coordinator ? { ...workers, [coordinator.node_id]: coordinator } : workers)
  return Object.fromEntries(
    reported.flatMap(([nodeId, node]) => {
      const part = partOf(node)
      return part ? [[nodeId, part]] : []
    }),
  )
}

function appendHistory(
  known: ClusterView['history'],
  added: ClusterView['history'],
  gone: Set<string>,
): ClusterView['history'] {
  const all = { ...known }
  for (const [nodeId, points] of Object.entries(added)) {
    all[nodeId] = [...(all[nodeId] ?? []), ...points].slice(-HISTORY_POINTS_MAX)
  }
  for (const nodeId of gone) delete all[nodeId]
  return all
}

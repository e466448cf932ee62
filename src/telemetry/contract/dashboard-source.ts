import type { NodeId } from '../../base/cluster/identity.ts'
import type {
  CallEdge,
  DashboardMetrics,
  DashboardStats,
  HostStats,
  ServicePoint,
  ServiceUsagePoint,
} from './dashboard-schemas.ts'
import type { ClusterService } from './cluster-service.ts'
import type { Finding, ProblemGroup } from './problem.ts'
import type { HistoryPoint, HistoryRange, MachineMetrics } from './machine-metrics.ts'

/** Latest report of one machine. */
export interface MachineReading {
  nodeId: NodeId
  metrics: MachineMetrics
}

export interface ServicesQuery {
  /** Limits the result to these services. */
  names?: readonly string[] | undefined
  /** The problems that the caller may see. Without them, the summaries describe only the instances. */
  problems?: readonly ProblemGroup[] | undefined
}

/** In-memory view of the reports from the cluster's machines and services. */
export interface DashboardSource {
  metrics(): DashboardMetrics
  stats(): DashboardStats
  /** Readings of all members that have reported. */
  machines(): MachineReading[]
  /** Returns at most `points` points, oldest first, or undefined if the node never reported or has left. The first call reads from disk. */
  history(nodeId: NodeId, range: HistoryRange, points: number): Promise<HistoryPoint[] | undefined>
  /** Returns at most `points` of the newest points after `afterMs` (Unix time), oldest first. */
  recent(nodeId: NodeId, afterMs: number, points: number): HistoryPoint[]
  /** Returns the state of each service, sorted by name. */
  services(query?: ServicesQuery): ClusterService[]
  /** Works like {@link history}, but returns a service's calls across all nodes. Returns undefined if no node has reported the service. */
  serviceHistory(service: string, range: HistoryRange, points: number): Promise<ServicePoint[] | undefined>
  /** Returns a service's resource usage across all nodes; empty if the service has no processes. */
  serviceUsage(service: string, range: HistoryRange, points: number): Promise<ServiceUsagePoint[]>
  /** Returns statistics for each host. The statistics become available once a gateway has sent its first report. */
  hosts(): HostStats[]
  /** Returns a host's request history across all gateways; empty if it has had no requests. */
  hostHistory(host: string, range: HistoryRange, points: number): Promise<ServicePoint[]>
  /** Returns why the node's gateway is not accepting requests; undefined if it is working or has not reported. */
  gatewayProblem(nodeId: NodeId): string | undefined
  calls(): CallEdge[]
  /** Returns the problems that the reports show. The cluster's complete list is `ProblemSource`. */
  findings(): Finding[]
}

/** The current figures of the whole cluster, as opposed to the details of one service or host. */
export type ClusterFigures = Pick<
  DashboardSource,
  'metrics' | 'stats' | 'machines' | 'recent' | 'services' | 'hosts' | 'calls' | 'findings'
>

import { Registry } from 'prom-client'
import { EVENT_SEVERITIES } from '../../telemetry/contract/timeline.ts'
import type { MethodMetrics } from '../../service/index.ts'
import type { DashboardSource } from '../../telemetry/contract/dashboard-source.ts'
import type { ClusterService } from '../../telemetry/contract/cluster-service.ts'
import type { MachineMetrics } from '../../telemetry/contract/machine-metrics.ts'
import { healthOf } from '../cluster/health.ts'
import type { RouteNeeds } from '../http-needs.ts'
import type { DashboardCounts, LogStats } from '../../telemetry/contract/telemetry-stats.ts'
import { memberCounts } from '../cluster/node-view.ts'
import { addClusterHosts, addHostMetrics } from './host-metrics.ts'
import { counter, gauge, histogram, type Labels, type Sample } from './sampled-metrics.ts'
import { MEASURED_SERVICES_MAX } from '../../base/cluster/limits.ts'

/**
 * Creates the node's Prometheus registry. On each scrape, the registry reads counters that the node's components already maintain without the
 * Prometheus library. The library is therefore loaded only on nodes that are actually scraped.
 */
export function createMetricsRegistry(needs: RouteNeeds): Registry {
  const registry = new Registry()
  addNodeMetrics(registry, needs)
  addServiceMetrics(registry, needs)
  addMethodMetrics(registry, needs)
  if (needs.machines) addMachineMetrics(registry, needs.machines)
  if (needs.dashboard) addClusterServices(registry, needs.dashboard)
  if (needs.traffic) addHostMetrics(registry, needs.traffic)
  if (needs.dashboard) addClusterHosts(registry, needs.dashboard)
  if (needs.logStats) addLogMetrics(registry, needs.logStats)
  if (needs.alerts) addAlertMetrics(registry, needs.alerts)
  if (needs.dashboard) addDashboardMetrics(registry, needs.dashboards)
  if (needs.gossipStats) addGossipMetrics(registry, needs.gossipStats)
  if (needs.dnsStats) addDnsMetrics(registry, needs.dnsStats)
  for (const collect of needs.collectors ?? []) collect(registry)
  return registry
}

function addNodeMetrics(registry: Registry, needs: RouteNeeds): void {
  const { membership, counts, clock, services } = needs
  gauge(registry, 'p2p_node_info', 'Node information; always 1', ['node_id', 'role', 'cluster', 'version'], () => {
    const { nodeId, role, cluster, softwareVersion } = membership.self().record
    return [[{ node_id: nodeId, role, cluster, version: softwareVersion }, 1]]
  })
  gauge(registry, 'p2p_node_start_time_seconds', 'Node start time in Unix seconds', [], () => [
    [{}, membership.self().record.startedAtMs / 1000],
  ])
  gauge(registry, 'p2p_node_healthy', '1 if no service on the node has failed', [], () => [
    [{}, healthOf({ clock, services, nodeId: () => '' }).status === 'healthy' ? 1 : 0],
  ])
  gauge(registry, 'p2p_cluster_members', 'Cluster members by status, as seen by this node', ['status'], () =>
    Object.entries(memberCounts(membership)).map(([status, count]): Sample => [{ status }, count]),
  )
  counter(registry, 'p2p_http_requests_total', 'HTTP requests handled', ['route', 'status'], () =>
    counts.list().map(({ route, status, count }): Sample => [{ route, status }, count]),
  )
}

/**
 * Adds metrics for this machine. A coordinator also adds metrics for every machine that reports to it, so that one scrape covers the whole
 * cluster.
 */
function addMachineMetrics(registry: Registry, machines: NonNullable<RouteNeeds['machines']>): void {
  const add = (name: string, help: string, read: (metrics: MachineMetrics) => number | undefined): void =>
    gauge(registry, name, help, ['node_id'], () =>
      machines().flatMap(({ nodeId, metrics }): Sample[] => {
        const value = read(metrics)
        return value === undefined ? [] : [[{ node_id: nodeId }, value]]
      }),
    )
  add('p2p_machine_cpu_ratio', 'Fraction of total CPU in use', (metrics) => metrics.cpu_percent / 100)
  add('p2p_machine_memory_used_bytes', 'Memory in use', ({ memory }) => memory.used)
  add('p2p_machine_memory_bytes', 'Total memory', ({ memory }) => memory.total)
  add(
    'p2p_machine_disk_used_bytes',
    "Space used on the file system that holds the node's state",
    ({ disk }) => disk.used,
  )
  add('p2p_machine_disk_bytes', "Size of the file system that holds the node's state", ({ disk }) => disk.total)
  add('p2p_machine_load1', 'One-minute load average', (metrics) => metrics.load_average[0])
  add('p2p_machine_received_bytes_per_second', 'Inbound network traffic', ({ network_io: io }) => io?.rx_bytes_s)
  add('p2p_machine_sent_bytes_per_second', 'Outbound network traffic', ({ network_io: io }) => io?.tx_bytes_s)
  add(
    'p2p_machine_process_memory_bytes',
    'Memory used by the node process',
    (metrics) => metrics.memory_usage_mb * 1_048_576,
  )
  add('p2p_machine_loop_lag_seconds', 'Maximum event loop delay', (metrics) => metrics.loop_lag_ms / 1000)
  add('p2p_machine_metrics_time_seconds', "Time of the last sample in Unix seconds, by the node's clock", (metrics) => {
    return Date.parse(metrics.timestamp) / 1000
  })
}

/**
 * Maximum number of series per metric. Users choose the service names, and a script that generates many names must not overwhelm the
 * Prometheus server.
 */
const CLUSTER_SERVICES_MAX = MEASURED_SERVICES_MAX

/**
 * Adds per-service metrics that are aggregated across all nodes. Only a coordinator exports these totals, although every node exports the
 * metrics of its own services.
 */
function addClusterServices(registry: Registry, dashboard: DashboardSource): void {
  // The gauges of one scrape share the list, which is costly in a large cluster.
  let listed: ClusterService[] | undefined
  const all = (): ClusterService[] => {
    if (!listed) queueMicrotask(() => (listed = undefined))
    return (listed ??= dashboard.services())
  }
  const shown = (): ClusterService[] => all().slice(0, CLUSTER_SERVICES_MAX)
  const add = (name: string, help: string, read: (service: ClusterService) => number | null): void =>
    gauge(registry, name, help, ['service'], () =>
      shown().flatMap((service): Sample[] => {
        const value = read(service)
        return value === null ? [] : [[{ service: service.name }, value]]
      }),
    )
  gauge(registry, 'p2p_cluster_service_instances', 'Instances across all nodes', ['service', 'state'], () =>
    shown().flatMap(({ name, wanted, running, healthy }): Sample[] => [
      [{ service: name, state: 'wanted' }, wanted],
      [{ service: name, state: 'running' }, running],
      [{ service: name, state: 'healthy' }, healthy],
    ]),
  )
  add(
    'p2p_cluster_service_calls_per_second',
    'Completed calls per second across all nodes',
    (service) => service.calls_per_s,
  )
  add('p2p_cluster_service_error_ratio', 'Fraction of calls that failed', (service) => service.error_ratio)
  const seconds = (ms: number | null): number | null => (ms === null ? null : ms / 1000)
  add('p2p_cluster_service_p50_seconds', 'p50 call duration', (service) => seconds(service.p50_ms))
  add('p2p_cluster_service_p99_seconds', 'p99 call duration', (service) => seconds(service.p99_ms))
  gauge(registry, 'p2p_cluster_services_left_out', 'Services omitted because the series limit was reached', [], () => [
    [{}, Math.max(0, all().length - CLUSTER_SERVICES_MAX)],
  ])
}

/** Adds log metrics: pending, stored and lost lines. */
function addLogMetrics(registry: Registry, stats: () => LogStats): void {
  const spool = () => stats().spool
  gauge(registry, 'p2p_log_spool_lines', 'Log lines on this node that have not reached a coordinator yet', [], () => [
    [{}, spool().waiting],
  ])
  gauge(registry, 'p2p_log_spool_bytes', 'Disk space used by the log spool', [], () => [[{}, spool().bytesOnDisk]])
  counter(registry, 'p2p_log_spool_lost_total', 'Log lines dropped on this node for lack of space', [], () => [
    [{}, spool().lost],
  ])
  if (!stats().store) return
  type Store = NonNullable<LogStats['store']>
  const ofStore = (add: typeof gauge, name: string, help: string, read: (store: Store) => number): void =>
    add(registry, `p2p_log_store_${name}`, help, [], () => {
      const { store } = stats()
      return store ? [[{}, read(store)]] : []
    })
  ofStore(gauge, 'lines', 'Log lines currently stored for all nodes', ({ total }) => total)
  ofStore(gauge, 'failing', '1 while log lines cannot be stored', ({ isFailing }) => Number(isFailing))
  ofStore(counter, 'added_total', 'Log lines stored', ({ added }) => added)
  ofStore(counter, 'duplicates_total', 'Duplicate log lines received and ignored', ({ duplicates }) => duplicates)
  ofStore(counter, 'lost_total', 'Log lines that nodes reported as lost', ({ lost }) => lost)
  ofStore(
    counter,
    'removed_total',
    'Log lines deleted because of their age or for lack of space',
    ({ removed }) => removed,
  )
}

function addAlertMetrics(registry: Registry, alerts: NonNullable<RouteNeeds['alerts']>): void {
  gauge(registry, 'p2p_alerts_firing', 'Firing alerts', ['severity'], () => {
    const firing = alerts.list().alerts.filter(({ state }) => state === 'firing')
    return EVENT_SEVERITIES.map(
      (severity): Sample => [{ severity }, firing.filter((alert) => alert.severity === severity).length],
    )
  })
  gauge(registry, 'p2p_alert_messages_waiting', 'Notifications waiting to be delivered', ['target'], () =>
    alerts.list().targets.map(({ name, waiting }): Sample => [{ target: name }, waiting]),
  )
  counter(registry, 'p2p_alert_messages_lost_total', 'Notifications dropped without being delivered', ['target'], () =>
    alerts.list().targets.map(({ name, lost }): Sample => [{ target: name }, lost]),
  )
}

function addDashboardMetrics(registry: Registry, dashboards: DashboardCounts): void {
  gauge(registry, 'p2p_dashboards_open', 'Open dashboard WebSockets', [], () => [[{}, dashboards.open]])
  counter(
    registry,
    'p2p_dashboards_cut_total',
    'Dashboard WebSockets closed because the client was too slow',
    [],
    () => [[{}, dashboards.cut]],
  )
}

function addGossipMetrics(registry: Registry, stats: NonNullable<RouteNeeds['gossipStats']>): void {
  const bothDirections =
    (sent: 'framesSent' | 'bytesSent', received: 'framesReceived' | 'bytesReceived') => (): Sample[] => {
      const { [sent]: out, [received]: into } = stats()
      return [
        [{ direction: 'sent' }, out],
        [{ direction: 'received' }, into],
      ]
    }
  counter(
    registry,
    'p2p_gossip_bytes_total',
    'Gossip bytes on the wire',
    ['direction'],
    bothDirections('bytesSent', 'bytesReceived'),
  )
  counter(
    registry,
    'p2p_gossip_frames_total',
    'Gossip frames',
    ['direction'],
    bothDirections('framesSent', 'framesReceived'),
  )
  counter(registry, 'p2p_gossip_dropped_total', 'Gossip messages received and discarded', ['reason'], () =>
    Object.entries(stats().dropped).map(([reason, count]): Sample => [{ reason }, count]),
  )
  counter(registry, 'p2p_gossip_probes_failed_total', 'Probes that got no response', [], () => [
    [{}, stats().probesFailed],
  ])
  gauge(registry, 'p2p_gossip_rumours_queued', 'Rumours waiting to be forwarded', [], () => [
    [{}, stats().rumoursQueued],
  ])
  gauge(registry, 'p2p_gossip_health_score', 'Local health score, from 0 (healthy) to 7', [], () => [
    [{}, stats().healthScore],
  ])
  gauge(registry, 'p2p_gossip_interval_seconds', 'Interval between state exchanges', [], () => [
    [{}, stats().intervalMs / 1000],
  ])
}

function addDnsMetrics(registry: Registry, stats: NonNullable<RouteNeeds['dnsStats']>): void {
  counter(registry, 'p2p_dns_queries_total', 'DNS messages received', ['transport'], () => [
    [{ transport: 'udp' }, stats().udpQueries],
    [{ transport: 'tcp' }, stats().tcpQueries],
  ])
  counter(registry, 'p2p_dns_answers_total', 'DNS responses by response code', ['rcode'], () =>
    Object.entries(stats().answers).map(([rcode, count]): Sample => [{ rcode }, count]),
  )
  counter(
    registry,
    'p2p_dns_sent_to_tcp_total',
    'DNS responses truncated to make the client retry over TCP',
    ['reason'],
    () => [
      [{ reason: 'length' }, stats().truncated],
      [{ reason: 'rate' }, stats().limited],
    ],
  )
  counter(registry, 'p2p_dns_dropped_total', 'DNS messages dropped because they were not queries', [], () => [
    [{}, stats().dropped],
  ])
}

function addServiceMetrics(registry: Registry, { services }: RouteNeeds): void {
  gauge(
    registry,
    'p2p_service_up',
    '1 while the service is running and reports that it is healthy',
    ['service', 'version'],
    () =>
      services.list().map(({ name, version, status, health }): Sample => {
        return [{ service: name, version }, status === 'running' && health !== 'failing' ? 1 : 0]
      }),
  )
  const own = (pick: 'counters' | 'gauges'): Sample[] =>
    [...services.serviceMetrics()].flatMap(([service, snapshot]) =>
      Object.entries(snapshot[pick]).map(([name, value]): Sample => [{ service, name }, value]),
    )
  counter(registry, 'p2p_service_count_total', 'Custom counters reported by services', ['service', 'name'], () =>
    own('counters'),
  )
  gauge(registry, 'p2p_service_value', 'Custom gauges reported by services', ['service', 'name'], () => own('gauges'))
}

function addMethodMetrics(registry: Registry, { services }: RouteNeeds): void {
  const labels = ['service', 'method']
  const each = (pick: 'errors' | 'inFlight'): Sample[] =>
    services.methodMetrics().map((method): Sample => [labelsOf(method), method[pick]])
  counter(registry, 'p2p_rpc_errors_total', 'Method calls on this node that failed or were rejected', labels, () =>
    each('errors'),
  )
  gauge(registry, 'p2p_rpc_in_flight', 'In-flight method calls on this node', labels, () => each('inFlight'))
  histogram(registry, 'p2p_rpc_duration_seconds', 'Duration of completed method calls on this node', () =>
    services.methodMetrics().map((method) => ({
      labels: labelsOf(method),
      durations: method.durations,
      durationMsTotal: method.durationMsTotal,
    })),
  )
}

function labelsOf({ service, method }: MethodMetrics): Labels {
  return { service, method }
}

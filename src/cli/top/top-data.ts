import { roundTo } from '../../base/text/rounded.ts'
import type { DashboardMetrics, MachineMetrics, NodeService } from '../../api/types.ts'
import type { SortKey } from './sort-keys.ts'

/** A node's row. Metrics are null if the node is not reporting. */
export interface NodeRow {
  node_id: string
  cpu_percent: number | null
  memory_percent: number | null
  disk_percent: number | null
  load_1: number | null
  network_rx_bytes_s: number | null
  network_tx_bytes_s: number | null
  loop_lag_ms: number | null
  calls_per_s: number
  errors_per_s: number
  services: number
  /** Seconds since the node's last report, or null if it has never reported. */
  age_s: number | null
}

/** A service's row, aggregated across nodes. Latencies are the highest of any node. */
export interface ServiceRow {
  name: string
  nodes: number
  wanted: number
  running: number
  healthy: number
  restarts: number
  calls_per_s: number
  errors_per_s: number
  p50_ms: number | null
  p99_ms: number | null
  /** Usage of the service's own processes. Null if it runs inside the node process. */
  cpu_percent: number | null
  memory_bytes: number | null
}

export interface TopData {
  timestamp: string
  nodes: NodeRow[]
  services: ServiceRow[]
}

/** Builds the sorted rows of `p2p top`. Rows without a value sort last, and ties are broken by name. */
export function topData({ timestamp, coordinator, workers }: DashboardMetrics, sort: SortKey): TopData {
  const nowMs = Date.parse(timestamp)
  const { node_id: own, cluster_state: cluster } = coordinator
  const reported = new Map<
    string,
    { metrics: MachineMetrics | null; services: Record<string, NodeService>; timestamp: string }
  >(Object.entries(workers))
  reported.set(own, coordinator)
  const nodes = [...new Set([...cluster.nodes, ...reported.keys()])].map((nodeId) =>
    nodeRow(nodeId, reported.get(nodeId), nowMs),
  )
  const byName = new Map<string, NodeService[]>()
  for (const { services } of reported.values()) {
    for (const [name, service] of Object.entries(services)) byName.set(name, [...(byName.get(name) ?? []), service])
  }
  return {
    timestamp,
    nodes: sorted(nodes, NODE_VALUES[sort], ({ node_id: nodeId }) => nodeId),
    services: sorted(
      [...byName].map(([name, parts]) => serviceRow(name, parts)),
      SERVICE_VALUES[sort],
      ({ name }) => name,
    ),
  }
}

type Value<Row> = ((row: Row) => number | null) | undefined

const NODE_VALUES: Record<SortKey, Value<NodeRow>> = {
  cpu: (row) => row.cpu_percent,
  memory: (row) => row.memory_percent,
  disk: (row) => row.disk_percent,
  load: (row) => row.load_1,
  network: (row) => (row.network_rx_bytes_s ?? -1) + (row.network_tx_bytes_s ?? 0),
  calls: (row) => row.calls_per_s,
  errors: (row) => row.errors_per_s,
  name: undefined,
}

/** For each sort key, the value used to sort services. If a key applies only to nodes, services are sorted by call rate. */
const SERVICE_VALUES: Record<SortKey, Value<ServiceRow>> = {
  cpu: (row) => row.cpu_percent,
  memory: (row) => row.memory_bytes,
  disk: (row) => row.calls_per_s,
  load: (row) => row.calls_per_s,
  network: (row) => row.calls_per_s,
  calls: (row) => row.calls_per_s,
  errors: (row) => row.errors_per_s,
  name: undefined,
}

function sorted<Row>(rows: readonly Row[], value: Value<Row>, nameOf: (row: Row) => string): Row[] {
  const byName = (a: Row, b: Row): number => (nameOf(a) < nameOf(b) ? -1 : 1)
  if (!value) return rows.toSorted(byName)
  return rows.toSorted((a, b) => (value(b) ?? -1) - (value(a) ?? -1) || byName(a, b))
}

const FRESH_MS = 120_000

function nodeRow(
  nodeId: string,
  reported: { metrics: MachineMetrics | null; services: Record<string, NodeService>; timestamp: string } | undefined,
  nowMs: number,
): NodeRow {
  const ageMs = reported ? Math.max(0, nowMs - Date.parse(reported.timestamp)) : Infinity
  // If a node has stopped reporting, do not show its last metrics as if they were current.
  const { metrics = null, services = {} } = ageMs < FRESH_MS ? (reported ?? {}) : {}
  const parts = Object.values(services)
  return {
    node_id: nodeId,
    cpu_percent: metrics?.cpu_percent ?? null,
    memory_percent: metrics?.memory.percent ?? null,
    disk_percent: metrics?.disk.percent ?? null,
    load_1: metrics?.load_average[0] ?? null,
    network_rx_bytes_s: metrics?.network_io?.rx_bytes_s ?? null,
    network_tx_bytes_s: metrics?.network_io?.tx_bytes_s ?? null,
    loop_lag_ms: metrics?.loop_lag_ms ?? null,
    calls_per_s: sum(parts, callsOf),
    errors_per_s: sum(parts, errorsOf),
    services: parts.length,
    age_s: reported?.metrics ? Math.round(ageMs / 1_000) : null,
  }
}

function serviceRow(name: string, parts: readonly NodeService[]): ServiceRow {
  return {
    name,
    nodes: parts.length,
    wanted: sum(parts, ({ wanted }) => wanted),
    running: sum(parts, ({ running }) => running),
    healthy: sum(parts, ({ healthy }) => healthy),
    restarts: sum(parts, ({ restarts }) => restarts),
    calls_per_s: sum(parts, callsOf),
    errors_per_s: sum(parts, errorsOf),
    p50_ms: maxValue(parts.map((part) => part.p50_ms)),
    p99_ms: maxValue(parts.map((part) => part.p99_ms)),
    cpu_percent: sumKnown(parts.map((part) => part.cpu_percent)),
    memory_bytes: sumKnown(parts.map((part) => part.memory_bytes)),
  }
}

const callsOf = (service: NodeService): number => service.calls_per_s
const errorsOf = (service: NodeService): number => service.calls_per_s * service.error_ratio

function sum(parts: readonly NodeService[], value: (part: NodeService) => number): number {
  return roundTo(parts.reduce((total, part) => total + value(part), 0))
}

function sumKnown(values: readonly (number | undefined)[]): number | null {
  const known = values.filter((value) => value !== undefined)
  return known.length === 0 ? null : roundTo(known.reduce((total, value) => total + value, 0))
}

function maxValue(values: readonly (number | null)[]): number | null {
  const known = values.filter((value) => value !== null)
  return known.length === 0 ? null : Math.max(...known)
}

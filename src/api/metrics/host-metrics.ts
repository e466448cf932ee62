import type { Registry } from 'prom-client'
import {
  RESPONSE_BOUNDS_MS,
  type GatewayTraffic,
  type CurrentTraffic,
  STATUS_CLASSES,
} from '../../gateway/contract/host-traffic.ts'
import type { DashboardSource } from '../../telemetry/contract/dashboard-source.ts'
import { counter, gauge, histogram, type Sample } from './sampled-metrics.ts'

/** Adds metrics for the external requests that this node handled. Labels use the configured hosts, not the names that clients send. */
export function addHostMetrics(registry: Registry, traffic: () => GatewayTraffic | undefined): void {
  const hosts = () => [...(traffic()?.hosts ?? [])]
  const each = (read: (counted: CurrentTraffic) => number) => (): Sample[] =>
    hosts().map(([host, counted]) => [{ host }, read(counted)])
  const total = (name: string, help: string, read: (counted: CurrentTraffic) => number): void =>
    counter(registry, `p2p_host_${name}_total`, help, ['host'], each(read))
  gauge(registry, 'p2p_gateway_connections', 'Open external connections', [], () => {
    const { connections } = traffic() ?? {}
    return connections === undefined ? [] : [[{}, connections]]
  })
  counter(registry, 'p2p_host_requests_total', 'Requests by host and status class', ['host', 'status'], () =>
    hosts().flatMap(([host, { requests }]) =>
      STATUS_CLASSES.map((status, at): Sample => [{ host, status }, requests[at] as number]),
    ),
  )
  total(
    'failures',
    'Failed requests: no instance available, an invalid response, or status 500 or above',
    (of) => of.failures,
  )
  total('received_bytes', 'Bytes received in requests and WebSockets', (of) => of.receivedBytes)
  total('sent_bytes', 'Bytes sent in responses and WebSockets', (of) => of.sentBytes)
  total('waits', 'Requests that had to wait for an instance', (of) => of.waits)
  total('unlogged', 'Requests that were not logged', (of) => of.unlogged)
  gauge(
    registry,
    'p2p_host_open',
    'In-flight requests and open WebSockets',
    ['host'],
    each((of) => of.open),
  )
  histogram(registry, 'p2p_host_duration_seconds', 'Time to first byte', () =>
    hosts().map(([host, { durations, durationMsTotal }]) => ({
      labels: { host },
      durations: RESPONSE_BOUNDS_MS.map((upToMs, at) => ({ upToMs, count: durations[at] as number })),
      durationMsTotal,
    })),
  )
}

/** Adds per-host metrics aggregated across all gateways. Coordinator only. */
export function addClusterHosts(registry: Registry, dashboard: DashboardSource): void {
  const add = (
    name: string,
    help: string,
    read: (host: ReturnType<DashboardSource['hosts']>[number]) => number | null,
  ): void =>
    gauge(registry, `p2p_cluster_host_${name}`, help, ['host'], () =>
      dashboard.hosts().flatMap((stats): Sample[] => {
        const value = read(stats)
        return value === null ? [] : [[{ host: stats.host }, value]]
      }),
    )
  const seconds = (ms: number | null): number | null => (ms === null ? null : ms / 1000)
  add('requests_per_second', 'Completed requests per second across all gateways', (host) => host.requests_per_s)
  add('error_ratio', 'Fraction of requests that failed', (host) => host.error_ratio)
  add('p50_seconds', 'p50 time to first byte', (host) => seconds(host.p50_ms))
  add('p99_seconds', 'p99 time to first byte', (host) => seconds(host.p99_ms))
}

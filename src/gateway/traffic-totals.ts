import { addHistogram } from '../base/duration-histogram.ts'
import type { GatewayProcessMessage } from './contract/gateway-settings.ts'
import { type GatewayTraffic, type HostTraffic, type CurrentTraffic, noTraffic } from './contract/host-traffic.ts'

type TrafficReport = Extract<GatewayProcessMessage, { type: 'traffic' }>

/** Accumulates the gateway process's traffic reports since the node started. Only current hosts are retained. */
export class TrafficTotals implements GatewayTraffic {
  readonly hosts = new Map<string, CurrentTraffic>()
  connections = 0
  problem: string | undefined
  crashes: string | undefined
  readonly slowRoutes: GatewayTraffic['slowRoutes']

  constructor(slowRoutes?: GatewayTraffic['slowRoutes']) {
    this.slowRoutes = slowRoutes
  }

  /** @param isCurrent whether the report is from the current process; gauges from a process that is shutting down are ignored */
  add({ connections, hosts }: Pick<TrafficReport, 'connections' | 'hosts'>, isCurrent: boolean): void {
    if (isCurrent) this.connections = connections
    for (const [host, counted] of hosts) {
      const total = this.hosts.get(host) ?? { ...noTraffic(), open: 0 }
      this.hosts.set(host, { ...sumOf(total, counted), open: isCurrent ? counted.open : total.open })
    }
  }

  /** Evicts all hosts except these. */
  retainOnly(hosts: ReadonlySet<string>): void {
    for (const host of this.hosts.keys()) if (!hosts.has(host)) this.hosts.delete(host)
  }

  /** Resets the gauges after the process has exited. */
  onExit(): void {
    this.connections = 0
    for (const traffic of this.hosts.values()) traffic.open = 0
  }
}

function sumOf(a: HostTraffic, b: HostTraffic): HostTraffic {
  const both = (x: readonly number[], y: readonly number[]): number[] => x.map((count, at) => count + (y[at] ?? 0))
  return {
    requests: both(a.requests, b.requests),
    failures: a.failures + b.failures,
    durations: both(a.durations, b.durations),
    fineDurations: addHistogram([...a.fineDurations], b.fineDurations),
    durationMsTotal: a.durationMsTotal + b.durationMsTotal,
    receivedBytes: a.receivedBytes + b.receivedBytes,
    sentBytes: a.sentBytes + b.sentBytes,
    waits: a.waits + b.waits,
    unlogged: a.unlogged + b.unlogged,
  }
}

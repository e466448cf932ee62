import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import type { Clock } from '../../base/time.ts'
import { HOSTS_MAX } from '../../gateway/contract/gateway-admin.ts'
import type { SlowRoute } from '../../gateway/contract/slow-routes.ts'
import type { GatewayReport, HostStats, ServicePoint } from '../contract/dashboard-schemas.ts'
import type { HistoryRange } from '../contract/machine-metrics.ts'
import type { Finding } from '../contract/problem.ts'
import { addCalls, callStats, type CallSums, emptySums, type CompactCalls, compactCalls } from './call-stats.ts'
import { CALLS, callValuesOf } from './call-values.ts'
import {
  type GatewayProblemFacts,
  type HostFacts,
  hostState,
  type RoutingFacts,
  routingProblems,
} from '../problems/host-problems.ts'
import { HistoryTable } from './history-table.ts'
import { FRESH_MS } from './node-reports.ts'
import { RecentRequests } from './recent-requests.ts'

/** The configured gateways and hosts. Reports about any other gateway or host are ignored. */
export interface RoutingView {
  gateways(): readonly Pick<GatewayProblemFacts, 'nodeId' | 'isDrained' | 'plan'>[]
  hosts(): readonly Omit<HostFacts, 'recent' | 'instances'>[]
  /** Lists the failing pages and routes. */
  siteProblems?(): readonly Finding[]
}

/** The number of running instances of each reported service. */
type Running = ReadonlyMap<string, { running: number }>
/** Returns the desired instance count of each deployed service. */
type Wanted = () => ReadonlyMap<string, number>

/** Maximum number of host histories. Each uses up to 48 kB. */
const HISTORIES_MAX = HOSTS_MAX

interface KnownGateway {
  problem: string | undefined
  crashes: string | undefined
  hosts: ReadonlyMap<string, CompactCalls>
  slowRoutes: [host: string, routes: SlowRoute[]][]
  seconds: number
  receivedMs: number
}

/** Aggregates the statistics for external requests across all gateways. Runs on a coordinator. */
export class ClusterHosts {
  /** Histories of external requests, by host. */
  readonly histories: HistoryTable<ServicePoint>
  readonly #clock: Clock
  readonly #membership: Membership
  readonly #routing: RoutingView
  readonly #required: Wanted | undefined
  readonly #gateways = new Map<NodeId, KnownGateway>()
  readonly #recent = new RecentRequests(HOSTS_MAX)

  constructor(needs: {
    clock: Clock
    membership: Membership
    gatewayAdmin: RoutingView
    wanted?: Wanted
    projectOf: (service: string) => string
  }) {
    this.histories = new HistoryTable(CALLS, HISTORIES_MAX, () => {
      // Redirects and removed hosts count as one project.
      const services = new Map(needs.gatewayAdmin.hosts().map(({ host, service }) => [host, service]))
      return (host) => needs.projectOf(services.get(host) ?? '')
    })
    this.#required = needs.wanted
    this.#clock = needs.clock
    this.#membership = needs.membership
    this.#routing = needs.gatewayAdmin
  }

  /** Records a gateway's report for an interval of `seconds`. */
  report(nodeId: NodeId, report: GatewayReport | undefined, seconds: number): void {
    if (!report || !this.#routing.gateways().some((gateway) => gateway.nodeId === nodeId)) {
      this.#gateways.delete(nodeId)
      return
    }
    const known = new Set(this.#routing.hosts().map(({ host }) => host))
    const reported = Object.entries(report.hosts).filter(([host]) => known.has(host))
    for (const [host, calls] of reported) this.#recent.add(host, this.#clock.wallMs(), calls)
    this.#gateways.set(nodeId, {
      problem: report.problem,
      crashes: report.crashes,
      hosts: new Map(reported.map(([host, calls]) => [host, compactCalls(calls)])),
      slowRoutes: Object.entries(report.slow_routes ?? {}),
      seconds,
      receivedMs: this.#clock.nowMs(),
    })
  }

  /** Adds each host's current requests to the calls of the service that it routes to. */
  addRequests(services: ReadonlyMap<string, { calls: CallSums }>): void {
    const callsOf = new Map(this.#routing.hosts().map(({ host, service = '' }) => [host, services.get(service)?.calls]))
    this.#addReports(callsOf)
  }

  /** Adds a point to the history of each host. */
  sample(): void {
    const nowMs = this.#clock.wallMs()
    for (const [host, sums] of this.#sums()) this.histories.add(host, nowMs, callValuesOf(sums))
  }

  stats(running: Running): HostStats[] {
    const sums = this.#sums()
    const routing = this.#facts(running)
    return routing.hosts.map((facts) => {
      const { host, service } = facts
      const { calls_per_s, ...stats } = callStats(sums.get(host) ?? emptySums())
      const state = hostState(facts, routing)
      return { host, ...(service !== undefined && { service }), ...state, requests_per_s: calls_per_s, ...stats }
    })
  }

  async history(host: string, range: HistoryRange, points: number): Promise<ServicePoint[]> {
    await this.histories.restored()
    return this.histories.get(host)?.points(range, this.#clock.wallMs(), points) ?? []
  }

  /** Returns why the gateway is not accepting requests. */
  problemOf(nodeId: NodeId): string | undefined {
    if (!isOnline(this.#membership.get(nodeId))) return 'Its node is offline'
    return this.#gateways.get(nodeId)?.problem
  }

  /** For each service that has a host, whether it has had requests in the last few minutes. */
  visits(): Map<string, boolean> {
    const nowMs = this.#clock.wallMs()
    const visits = new Map<string, boolean>()
    for (const { host, service = '' } of this.#routing.hosts())
      if (!visits.get(service)) visits.set(service, this.#recent.of(host, nowMs).requests > 0)
    return visits
  }

  /** Whether any request to the host has failed in the last few minutes. */
  hasFailures(host: string): boolean {
    return this.#recent.of(host, this.#clock.wallMs()).failures > 0
  }

  /** Returns the slow routes of each host. A route appears once for each gateway that finds it slow. */
  slowRoutes(): Map<string, SlowRoute[]> {
    const all = new Map<string, SlowRoute[]>()
    for (const { slowRoutes, receivedMs } of this.#gateways.values()) {
      if (this.#clock.nowMs() - receivedMs >= FRESH_MS) continue
      for (const [host, routes] of slowRoutes) all.set(host, [...(all.get(host) ?? []), ...routes])
    }
    return all
  }

  findings(running: Running): Finding[] {
    return routingProblems(this.#facts(running))
  }

  #facts(running: Running): RoutingFacts {
    const nowMs = this.#clock.wallMs()
    const gateways = this.#routing.gateways().map((gateway): GatewayProblemFacts => {
      const { nodeId } = gateway
      const crashes = this.#gateways.get(nodeId)?.crashes
      return { ...gateway, crashes, status: this.#membership.get(nodeId)?.status, problem: this.problemOf(nodeId) }
    })
    const configured = this.#routing.hosts()
    if (configured.length === 0) return { nowMs, gateways, hosts: [] }
    const desired = this.#required?.()
    // Gossip shows a new instance within a second, whereas the reports arrive only every few seconds.
    const healthy = new Set(
      this.#membership
        .members()
        .filter(isOnline)
        .flatMap(({ record }) => record.services.flatMap(({ name, health }) => (health === 'healthy' ? [name] : []))),
    )
    const instancesOf = (service: string): HostFacts['instances'] => {
      if (healthy.has(service) || running.get(service)?.running) return 'running'
      if (desired?.get(service) === 0) return 'none-wanted'
      return running.has(service) || desired?.has(service) ? 'none-running' : 'unknown-service'
    }
    const hosts = configured.map((host) => ({
      ...host,
      instances: host.service === undefined ? undefined : instancesOf(host.service),
      recent: this.#recent.of(host.host, nowMs),
    }))
    const sites = Map.groupBy(this.#routing.siteProblems?.() ?? [], ({ host }) => host)
    return { nowMs, gateways, hosts, sites }
  }

  #sums(): Map<string, CallSums> {
    const sums = new Map(this.#routing.hosts().map(({ host }) => [host, emptySums()]))
    this.#addReports(sums)
    return sums
  }

  /** @param sums where to add each host's requests */
  #addReports(sums: ReadonlyMap<string, CallSums | undefined>): void {
    for (const { hosts, seconds, receivedMs } of this.#gateways.values()) {
      if (this.#clock.nowMs() - receivedMs >= FRESH_MS) continue
      for (const [host, calls] of hosts) {
        const sum = sums.get(host)
        if (sum) addCalls(sum, calls, seconds)
      }
    }
  }
}

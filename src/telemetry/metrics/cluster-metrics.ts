import type { NodeId } from '../../base/cluster/identity.ts'
import type { Member, Membership } from '../../base/cluster/member.ts'
import { isoTime } from '../../base/time.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import type { CpuUse } from '../problems/slow-causes.ts'
import { ownValue } from '../../base/json/own-value.ts'
import type { DeploymentStatus } from '../../deploy/contract/deployment.ts'
import type { ClusterService } from '../contract/cluster-service.ts'
import type { DashboardSource, MachineReading, ServicesQuery } from '../contract/dashboard-source.ts'
import type { ServiceOnNode } from '../contract/service-instances.ts'
import { serviceStates } from '../contract/service-states.ts'
import type {
  CallEdge,
  DashboardMetrics,
  DashboardStats,
  HostStats,
  MetricsReport,
  NodeService,
  ServicePoint,
  ServiceUsagePoint,
} from '../contract/dashboard-schemas.ts'
import type { HistoryPoint, HistoryRange } from '../contract/machine-metrics.ts'
import type { Finding } from '../contract/problem.ts'
import { ReportedProblems, type ReportedProblemsNeeds } from '../problems/reported-problems.ts'
import { type KnownNode, NODES_MAX, NodeReports } from './node-reports.ts'
import { type ServiceSums, sumServices } from './service-sums.ts'
import { SlotHistory } from './slot-history.ts'
import { nextFullDisk } from './disk-forecast.ts'
import { addCalls, callStats, emptySums } from './call-stats.ts'
import { CALLS, callValuesOf } from './call-values.ts'
import { ClusterHosts, type RoutingView } from './cluster-hosts.ts'
import { HistoryTable } from './history-table.ts'
import { MACHINE, valuesOf } from './machine-values.ts'
import { hasProcess, USAGE, usageValuesOf } from './usage-values.ts'
import { type KnownProjects, ProjectIndex } from '../../base/services/project-index.ts'
import { MEASURED_SERVICES_MAX } from '../../base/cluster/limits.ts'

export interface ClusterMetricsNeeds extends ReportedProblemsNeeds {
  membership: Membership
  /** The configured gateways and hosts. */
  gatewayAdmin?: RoutingView | undefined
  projects?: KnownProjects
  /** Returns the status of every deployed service, or of those that are named. */
  deployed?: (names?: readonly string[]) => readonly DeploymentStatus[]
}

/** Each time this many reports have arrived, the nodes that are no longer members are evicted. */
const SWEEP_EVERY_REPORTS = 64
/** After the coordinator restarts, a node has this long to reappear as a member. Otherwise its saved history is deleted. */
const RESTORED_MS = 3_600_000
/** Maximum number of service histories. Each uses up to 48 kB. */
const SERVICE_HISTORIES_MAX = MEASURED_SERVICES_MAX
/** How often the disk forecast is recomputed. It is based on two weeks of data, so it changes slowly. */
const FORECAST_EVERY_MS = 600_000

/**
 * Reports and histories of the cluster's machines and services, on a coordinator. It serves all queries from memory. For each node, it holds
 * the latest report and a history of up to 77 kB.
 */
export class ClusterMetrics implements DashboardSource {
  /** Histories of machines, by node id. */
  readonly nodeHistories = new HistoryTable(MACHINE, NODES_MAX)
  /** Call histories, by service. A value is added each time this coordinator records its own report. */
  readonly serviceHistories = new HistoryTable(CALLS, SERVICE_HISTORIES_MAX, () => this.#projectOf)
  /** Resource usage histories of services that have their own processes. */
  readonly usageHistories = new HistoryTable(USAGE, SERVICE_HISTORIES_MAX, () => this.#projectOf)
  readonly traffic: ClusterHosts
  readonly #needs: ClusterMetricsNeeds
  readonly #projectOf = (service: string): string => (this.#needs.projects?.() ?? ProjectIndex.EMPTY).of(service)
  readonly #methods = new SlotHistory()
  readonly #nodes: NodeReports
  readonly #problems: ReportedProblems
  readonly #startedWallMs: number
  readonly #startedMs: number
  #reports = 0
  #lastCleanupMs: number | undefined
  #forecast: { computedMs: number; next: DashboardStats['next_full_disk'] } | undefined

  constructor(needs: ClusterMetricsNeeds) {
    this.#needs = needs
    const { gatewayAdmin = { gateways: () => [], hosts: () => [] } } = needs
    this.#nodes = new NodeReports(needs)
    this.#problems = new ReportedProblems(needs, this.nodeHistories)
    this.traffic = new ClusterHosts({ ...needs, gatewayAdmin, projectOf: this.#projectOf })
    this.#startedWallMs = needs.clock.wallMs()
    this.#startedMs = needs.clock.nowMs()
  }

  /** Returns the tasks in a node's last report. */
  taskHoldingsOf(nodeId: NodeId): MetricsReport['task_holdings'] {
    return this.#nodes.get(nodeId)?.report.task_holdings
  }

  /** Returns the free disk space in a node's last report, in bytes. */
  freeDiskOf(nodeId: NodeId): number | undefined {
    const disk = this.#nodes.get(nodeId)?.report.metrics.disk
    // A node that cannot measure its disk reports zeros.
    return disk?.total ? disk.free : undefined
  }

  /** Records a node's report. @returns false if the report was discarded because the maximum number of nodes has been reached */
  report(nodeId: NodeId, report: MetricsReport): boolean {
    if (!this.#nodes.hasCapacityFor(nodeId)) this.#sweep()
    if (!this.#nodes.hasCapacityFor(nodeId)) return false
    const nowMs = this.#needs.clock.wallMs()
    this.nodeHistories.add(nodeId, nowMs, valuesOf(report.metrics))
    this.#nodes.set(nodeId, report)
    this.traffic.report(nodeId, report.gateway, report.seconds)
    this.#problems.countCalls(report.services)
    for (const [service, { methods = [] }] of Object.entries(report.services))
      for (const { name, calls, errors } of methods)
        this.#methods.add(service, name, nowMs, { requests: calls, failures: Math.min(calls, errors) })
    if (++this.#reports % SWEEP_EVERY_REPORTS === 0) this.#sweep()
    if (nodeId === this.#self) {
      this.traffic.sample()
      const services = this.#serviceSums()
      for (const [name, { calls, usage }] of services) {
        this.serviceHistories.add(name, nowMs, callValuesOf(calls))
        if (hasProcess(usage)) this.usageHistories.add(name, nowMs, usageValuesOf(usage))
      }
    }
    return true
  }

  /** Deletes the history of one node, or of all nodes and services, including persisted history. @returns the number of nodes cleared */
  async clear(nodeId?: NodeId): Promise<number> {
    const cleared = nodeId === undefined ? this.#nodes.size : this.#nodes.has(nodeId) ? 1 : 0
    await this.nodeHistories.clear(nodeId)
    if (nodeId === undefined) {
      await Promise.all(
        [this.serviceHistories, this.usageHistories, this.traffic.histories].map((retained) => retained.clear()),
      )
    }
    return cleared
  }

  metrics(): DashboardMetrics {
    const self = this.#self
    const own = this.#nodes.get(self)
    const members = this.#needs.membership.members()
    const workers = members.filter(({ record }) => record.role === 'worker')
    const others = this.#nodes.present().filter(({ nodeId }) => nodeId !== self)
    return {
      timestamp: this.#now(),
      coordinator: {
        node_id: self,
        timestamp: isoTime(own?.receivedWallMs ?? this.#needs.clock.wallMs()),
        metrics: own?.report.metrics ?? null,
        services: own ? this.#servicesOf(own) : {},
        cluster_state: {
          total_workers: workers.length,
          connected_workers: workers.filter(({ status }) => status === 'alive').length,
          total_nodes: members.length,
          nodes: members.map(({ record }) => record.nodeId),
        },
      },
      workers: Object.fromEntries(
        others.map((known) => [
          known.nodeId,
          {
            metrics: known.report.metrics,
            services: this.#servicesOf(known),
            timestamp: isoTime(known.receivedWallMs),
          },
        ]),
      ),
      stats: this.stats(),
    }
  }

  stats(): DashboardStats {
    const { clock, membership } = this.#needs
    const services = [...this.#serviceSums().values()]
    const active = this.#nodes
      .present()
      .filter((known) => membership.get(known.nodeId)?.record.role === 'worker' && this.#nodes.isFresh(known))
    const nextFullDisk = this.#nextFullDisk()
    return {
      uptime_seconds: Math.round((clock.nowMs() - this.#startedMs) / 1_000),
      uptime_start: isoTime(this.#startedWallMs),
      active_workers: active.length,
      total_updates: this.#reports,
      total_services: services.length,
      active_services: services.filter(({ running }) => running > 0).length,
      last_cleanup: this.#lastCleanupMs === undefined ? null : isoTime(this.#lastCleanupMs),
      ...(nextFullDisk && { next_full_disk: nextFullDisk }),
    }
  }

  #nextFullDisk(): DashboardStats['next_full_disk'] {
    const { clock } = this.#needs
    if (!this.#forecast || clock.nowMs() - this.#forecast.computedMs >= FORECAST_EVERY_MS) {
      const histories = this.#nodes.present().flatMap(({ nodeId }) => {
        const history = this.nodeHistories.get(nodeId)
        return history ? [[nodeId, history] as const] : []
      })
      const found = nextFullDisk(histories, clock.wallMs())
      const next = found && { node_id: found.nodeId, full_at: isoTime(found.fullAtMs) }
      this.#forecast = { computedMs: clock.nowMs(), next }
    }
    return this.#forecast.next
  }

  machines(): MachineReading[] {
    // Omit nodes that have stopped reporting. A gap in the graph is accurate, whereas repeating their last values would mislead.
    const fresh = this.#nodes.present().filter((known) => this.#nodes.isFresh(known))
    return fresh.map(({ nodeId, report }) => ({ nodeId, metrics: report.metrics }))
  }

  async history(nodeId: NodeId, range: HistoryRange, points: number): Promise<HistoryPoint[] | undefined> {
    await this.nodeHistories.restored()
    const history = this.#nodes.isMember(nodeId) ? this.nodeHistories.get(nodeId) : undefined
    if (history) return history.points(range, this.#needs.clock.wallMs(), points)
    return this.#nodes.get(nodeId) && []
  }

  recent(nodeId: NodeId, afterMs: number, points: number): HistoryPoint[] {
    return this.#nodes.isMember(nodeId) ? (this.nodeHistories.get(nodeId)?.recent(afterMs, points) ?? []) : []
  }

  async serviceHistory(service: string, range: HistoryRange, points: number): Promise<ServicePoint[] | undefined> {
    await this.serviceHistories.restored()
    const history = this.serviceHistories.get(service)
    if (history) return history.points(range, this.#needs.clock.wallMs(), points)
    return this.#serviceSums().has(service) ? [] : undefined
  }

  async serviceUsage(service: string, range: HistoryRange, points: number): Promise<ServiceUsagePoint[]> {
    await this.usageHistories.restored()
    return this.usageHistories.get(service)?.points(range, this.#needs.clock.wallMs(), points) ?? []
  }

  services({ names, problems }: ServicesQuery = {}): ClusterService[] {
    const only = names && new Set(names)
    const places = this.#needs.membership.members().flatMap((member) => this.#placesOn(member, only))
    const deployments = this.#needs.deployed?.(names) ?? []

    const sums = this.#serviceSums()
    return serviceStates({ places, deployments, problems }).map((state) => ({
      ...state,
      ...callStats(sums.get(state.name)?.calls ?? emptySums()),
    }))
  }

  #placesOn({ record: { nodeId, services }, status }: Member, only: ReadonlySet<string> | undefined): ServiceOnNode[] {
    const known = this.#nodes.get(nodeId)
    const records = only ? services.filter(({ name }) => only.has(name)) : services
    return records.map((record) => {
      const reported = known && ownValue(known.report.services, record.name)
      const report = known && reported && { ...reported, ...nextStartOf(known, reported.next_start_in_ms) }
      return { nodeId, nodeStatus: status, record, report }
    })
  }

  hosts(): HostStats[] {
    return this.traffic.stats(this.#serviceSums())
  }

  hostHistory(host: string, range: HistoryRange, points: number): Promise<ServicePoint[]> {
    return this.traffic.history(host, range, points)
  }

  /** Returns the pending update of Docker in a node's last report. */
  dockerUpdateOf(nodeId: NodeId): MetricsReport['docker_update'] {
    return this.#nodes.get(nodeId)?.report.docker_update
  }

  gatewayProblem(nodeId: NodeId): string | undefined {
    return this.traffic.problemOf(nodeId)
  }

  /** Returns the calls and failures of each of a service's methods over the last hour. Tasks count as calls. */
  methodCalls(service: string): ReadonlyMap<string, readonly RouteSlot[]> {
    return this.#methods.of(service)
  }

  /** Returns a service's latest CPU use on each node that has measured it. */
  cpuUse(service: string): CpuUse[] {
    return this.#nodes.alive().flatMap((known): CpuUse[] => {
      const { nodeId, report } = known
      const { running = 0, cpu_percent: percent, cpu_limit_percent: limitPercent } = report.services[service] ?? {}
      if (running === 0 || percent === undefined || !this.#nodes.isFresh(known)) return []

      return [{ service, nodeId, percent: percent / running, limitPercent, machine: report.metrics }]
    })
  }

  calls(): CallEdge[] {
    const fresh = this.#nodes.alive().filter((known) => this.#nodes.isFresh(known))
    return fresh.flatMap(({ nodeId: to, report }) =>
      Object.entries(report.called_by)
        // A report may list calls from nodes that are not members of the cluster, so skip those nodes.
        .filter(([from]) => this.#nodes.isMember(from))
        .map(([from, calls]) => ({ from, to, calls_per_s: Math.round((calls / report.seconds) * 100) / 100 })),
    )
  }

  findings(): Finding[] {
    const services = this.#serviceSums()
    return [...this.#problems.find(services, this.#nodes.present()), ...this.traffic.findings(services)]
  }

  #serviceSums(): Map<string, ServiceSums> {
    const services = sumServices(this.#nodes.alive(), (known) => this.#nodes.isFresh(known))
    this.traffic.addRequests(services)
    return services
  }

  #servicesOf(known: KnownNode): Record<string, NodeService> {
    const { nodeId, report } = known
    const isFresh = this.#nodes.isFresh(known)
    const records = this.#needs.membership.get(nodeId)?.record.services ?? []
    const descriptions = new Map(records.map(({ name, description }) => [name, description]))
    const reported = Object.entries(report.services).map(([name, service]): [string, NodeService] => {
      const {
        calls: _calls,
        errors: _errors,
        fine_durations: _fine,
        cpu_limit_percent: _limit,
        next_start_in_ms: waitMs,
        ...facts
      } = service
      const sums = emptySums()
      if (isFresh) addCalls(sums, service, report.seconds)
      const common = { installed: true, description: descriptions.get(name) ?? '' }
      return [name, { ...facts, ...common, ...nextStartOf(known, waitMs), ...callStats(sums) }]
    })
    return Object.fromEntries(reported)
  }

  #sweep(): void {
    const { clock } = this.#needs
    for (const nodeId of this.#nodes.sweep()) {
      this.nodeHistories.delete(nodeId)
      this.#lastCleanupMs = clock.wallMs()
    }
    if (clock.nowMs() - this.#startedMs <= RESTORED_MS) return
    for (const [nodeId] of this.nodeHistories.all()) {
      if (!this.#nodes.isMember(nodeId) && !this.#nodes.has(nodeId)) this.nodeHistories.delete(nodeId)
    }
  }

  get #self(): NodeId {
    return this.#needs.membership.self().record.nodeId
  }

  #now(): string {
    return isoTime(this.#needs.clock.wallMs())
  }
}

function nextStartOf({ receivedWallMs }: KnownNode, waitMs: number | undefined): Pick<NodeService, 'next_start'> {
  return waitMs === undefined ? {} : { next_start: isoTime(receivedWallMs + waitMs) }
}

import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Member, type Membership } from '../../base/cluster/member.ts'
import { isBuiltInService } from '../../base/services/service-name.ts'
import type { Clock } from '../../base/time.ts'
import type { PendingNode } from '../../pki/contract/enrolment.ts'
import type { HistoryPoint } from '../contract/machine-metrics.ts'
import type { Finding } from '../contract/problem.ts'
import { diskPercentPerHour } from '../metrics/disk-forecast.ts'
import type { HistoryTable } from '../metrics/history-table.ts'
import type { KnownNode } from '../metrics/node-reports.ts'
import { RecentRequests } from '../metrics/recent-requests.ts'
import type { ServiceSums } from '../metrics/service-sums.ts'
import { hasProcess } from '../metrics/usage-values.ts'
import {
  duplicateProblems,
  type MachineProblemFacts,
  machineProblems,
  memberProblems,
  type ServerCertificate,
  serverProblems,
  silentNodeProblem,
} from './node-problems.ts'
import { nodejsAdvisories } from './nodejs-advisories.ts'
import { pathProblems } from './path-problems.ts'
import { type ServiceFacts, serviceProblems } from './service-problems.ts'
import { TaskProblems } from './task-problems.ts'
import { lowMemoryProblems } from './memory-shortages.ts'

export interface ReportedProblemsNeeds {
  clock: Clock
  membership: Pick<Membership, 'members' | 'get'>
  /**
   * Returns the desired instance count of each service that was installed with `p2p deploy`. For any other service, the count that its nodes
   * report is used.
   */
  wanted?: () => ReadonlyMap<string, number>
  /** Returns the memory that each instance of a service has reserved. */
  reservedMbOf?: (service: string) => number | undefined
  /** The latest certificate of each ACME client that is not a node. */
  serverCertificates?: () => readonly ServerCertificate[]
  /** Nodes that are drained or being drained. */
  drained?: (() => ReadonlySet<NodeId>) | undefined
  /** Machines awaiting approval. */
  waiting?: () => readonly PendingNode[]
}

/** Computing disk growth reads hundreds of rows per node, so the result is cached for this long. */
const GROWTH_EVERY_MS = 60_000
/** A live node has this long to send its first or next report. */
const REPORT_MS_MAX = 30_000
/** Maximum number of services whose recent calls are counted. */
const CALLED_MAX = 2_048

/** Finds the problems that gossip and the nodes' reports show. */
export class ReportedProblems {
  readonly #needs: ReportedProblemsNeeds
  readonly #histories: Pick<HistoryTable<HistoryPoint>, 'get'>
  readonly #tasks = new TaskProblems()
  readonly #calls = new RecentRequests(CALLED_MAX)
  readonly #startedMs: number
  #diskGrowth = new Map<NodeId, number>()
  #diskGrowthMs = Number.NEGATIVE_INFINITY

  /** @param histories the machines' metric histories */
  constructor(needs: ReportedProblemsNeeds, histories: Pick<HistoryTable<HistoryPoint>, 'get'>) {
    this.#needs = needs
    this.#startedMs = needs.clock.nowMs()
    this.#histories = histories
  }

  /** Counts the RPC calls in one node's report. */
  countCalls(services: Readonly<Record<string, { calls: number; errors: number }>>): void {
    for (const [name, counts] of Object.entries(services)) {
      if (counts.calls > 0) this.#calls.add(name, this.#needs.clock.wallMs(), counts)
    }
  }

  /** The list of nodes includes dead nodes, because the disk, clock and certificate problems that they last reported still apply. */
  find(services: ReadonlyMap<string, ServiceSums>, nodes: readonly KnownNode[]): Finding[] {
    const { clock, membership, serverCertificates, waiting, drained } = this.#needs
    const nowMs = clock.wallMs()
    if (clock.nowMs() - this.#diskGrowthMs >= GROWTH_EVERY_MS) this.#computeDiskGrowth(nodes, nowMs)
    const members = membership.members()
    const reportedMs = new Map(nodes.map(({ nodeId, receivedMs }) => [nodeId, receivedMs]))
    const silent = members.filter(
      ({ record, status, sinceMs }) =>
        status === 'alive' &&
        Math.min(nowMs - sinceMs, clock.nowMs() - (reportedMs.get(record.nodeId) ?? this.#startedMs)) > REPORT_MS_MAX,
    )
    return [
      ...members.flatMap(memberProblems),
      ...silent.map(({ record }) => silentNodeProblem(record.nodeId)),
      ...(waiting?.() ?? []).flatMap((machine) => duplicateProblems(machine, membership.get(machine.node_id))),
      ...this.#serviceFacts(services, nodes).flatMap(serviceProblems),
      ...nodes.flatMap((known) => machineProblems(this.#machineFacts(known), nowMs)),
      ...nodes.flatMap((node) => this.#memoryProblems(node)),
      ...serverProblems(serverCertificates?.() ?? [], nowMs),
      ...pathProblems(members),
      ...nodejsAdvisories(members),
      ...this.#tasks.find(
        new Map(nodes.map(({ nodeId, report }) => [nodeId, report.tasks])),
        drained?.() ?? new Set(),
        (nodeId) => isOnline(membership.get(nodeId)),
      ),
    ]
  }

  /** Returns the services that nodes have reported, plus any service that should be running but that no node reports. */
  #serviceFacts(reported: ReadonlyMap<string, ServiceSums>, nodes: readonly KnownNode[]): ServiceFacts[] {
    const { clock, membership } = this.#needs
    const wanted = this.#needs.wanted?.() ?? new Map<string, number>()
    const heard = new Set(nodes.map(({ nodeId }) => nodeId))
    const isComplete =
      clock.nowMs() - this.#startedMs >= REPORT_MS_MAX ||
      membership.members().every(({ record, status }) => status !== 'alive' || heard.has(record.nodeId))
    const expected = new Map([...lostFolderServices(membership.members()), ...wanted])
    const absent = isComplete ? [...expected].filter(([name]) => !reported.has(name)) : []
    return [
      ...[...reported].map(([name, sums]) => ({
        name,
        ...sums,
        wanted: wanted.get(name) ?? sums.wanted,
        // Built-in services are excluded, because nodes routinely ask them for things that may not exist.
        ...((wanted.has(name) || hasProcess(sums.usage)) && { recent: this.#calls.of(name, clock.wallMs()) }),
      })),
      ...absent.map(([name, count]) => ({ name, wanted: count, running: 0, healthy: 0, starting: 0, failing: [] })),
    ]
  }

  #memoryProblems({ nodeId, report, receivedMs }: KnownNode): Finding[] {
    const { clock, reservedMbOf } = this.#needs
    if (clock.nowMs() - receivedMs > REPORT_MS_MAX) return []
    return lowMemoryProblems({ nodeId, memory: report.metrics.memory, services: report.services }, reservedMbOf)
  }

  #computeDiskGrowth(nodes: readonly KnownNode[], nowMs: number): void {
    this.#diskGrowthMs = this.#needs.clock.nowMs()
    this.#diskGrowth = new Map(
      nodes.map(({ nodeId }) => {
        const history = this.#histories.get(nodeId)
        return [nodeId, history ? diskPercentPerHour(history, nowMs) : 0]
      }),
    )
  }

  #machineFacts({ nodeId, report, receivedWallMs }: KnownNode): MachineProblemFacts {
    const { metrics, certificate, sent_at: sentAtMs } = report
    return {
      nodeId,
      disk: metrics.disk,
      diskPercentPerHour: this.#diskGrowth.get(nodeId) ?? 0,
      // Network latency is negligible compared with the clock skew threshold.
      clockBehindMs: receivedWallMs - sentAtMs,
      certificate: certificate && { notBeforeMs: certificate.not_before, notAfterMs: certificate.not_after },
      noSandbox: report.no_sandbox,
      staleParts: report.stale_parts,
      openPorts: report.open_ports,
      needsReboot: report.needs_reboot,
      dockerUpdate: report.docker_update,
    }
  }
}

/** Counts the instances that the services directories of dead nodes were running, by service. */
function lostFolderServices(members: readonly Member[]): [name: string, count: number][] {
  const lost = members
    .flatMap(({ status, record }) => (status === 'dead' ? record.services : []))
    .filter(({ name, isDeployed, isStopped }) => !isDeployed && !isStopped && !isBuiltInService(name))
  return [...Map.groupBy(lost, ({ name }) => name)].map(([name, { length }]) => [name, length])
}

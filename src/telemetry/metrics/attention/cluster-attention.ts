import type { NodeId } from '../../../base/identity.ts'
import type { Membership } from '../../../base/member.ts'
import type { Clock } from '../../../base/time.ts'
import type { PendingNode } from '../../../pki/contract/enrolment.ts'
import type { AttentionItem } from '../../contract/dashboard-schemas.ts'
import type { HistoryPoint } from '../../contract/machine-metrics.ts'
import {
  type Attention,
  attentionOf,
  type Claimant,
  type MachineFacts,
  type ServerCertificate,
  type ServiceFacts,
} from './attention.ts'
import { AttentionLog } from './attention-log.ts'
import { diskPercentPerHour } from './disk-forecast.ts'
import { pathAttention } from './path-attention.ts'
import { TaskAttention } from './task-attention.ts'
import type { HistoryTable } from '../history-table.ts'
import type { KnownNode } from '../node-reports.ts'
import { RecentRequests } from '../recent-requests.ts'
import type { ServiceSums } from '../service-sums.ts'
import { hasProcess } from '../usage-values.ts'

export interface ClusterAttentionNeeds {
  clock: Clock
  membership: Pick<Membership, 'members' | 'get'>
  /**
   * Returns the desired instance count of each service that was installed with `p2p deploy`. For any other service, the count that its nodes
   * report is used.
   */
  wanted?: () => ReadonlyMap<string, number>
  /** The latest certificate of each ACME client that is not a node. */
  serverCertificates?: () => readonly ServerCertificate[]
  /** Nodes that are drained or being drained. */
  drained?: (() => ReadonlySet<NodeId>) | undefined
  /** Machines awaiting approval. */
  waiting?: () => readonly PendingNode[]
}

/** Computing disk growth reads hundreds of rows per node, so the result is cached for this long. */
const GROWTH_EVERY_MS = 60_000
/** After this coordinator starts, nodes have this long to report their services. */
const FIRST_REPORTS_MS = 30_000
/** Maximum number of services whose recent calls are counted. */
const CALLED_MAX = 2_048

/** Gathers the problems that need attention from all of the coordinator's data. */
export class ClusterAttention {
  readonly #needs: ClusterAttentionNeeds
  readonly #histories: Pick<HistoryTable<HistoryPoint>, 'get'>
  readonly #log = new AttentionLog()
  readonly #tasks = new TaskAttention()
  readonly #calls = new RecentRequests(CALLED_MAX)
  readonly #startedMs: number
  #diskGrowth = new Map<NodeId, number>()
  #diskGrowthMs = Number.NEGATIVE_INFINITY

  /** @param histories the machines' metric histories */
  constructor(needs: ClusterAttentionNeeds, histories: Pick<HistoryTable<HistoryPoint>, 'get'>) {
    this.#needs = needs
    this.#startedMs = needs.clock.nowMs()
    this.#histories = histories
  }

  get items(): AttentionItem[] {
    return this.#log.items
  }

  /** Counts the RPC calls in one node's report. */
  countCalls(services: Readonly<Record<string, { calls: number; errors: number }>>): void {
    for (const [name, counts] of Object.entries(services)) {
      if (counts.calls > 0) this.#calls.add(name, this.#needs.clock.wallMs(), counts)
    }
  }

  /** The list of nodes includes dead nodes, because the disk, clock and certificate problems that they last reported still apply. */
  update(told: {
    services: ReadonlyMap<string, ServiceSums>
    nodes: readonly KnownNode[]
    gatewayAdmin: readonly Attention[]
  }): void {
    const { clock, membership, serverCertificates } = this.#needs
    const nowMs = clock.wallMs()
    if (clock.nowMs() - this.#diskGrowthMs >= GROWTH_EVERY_MS) this.#computeDiskGrowth(told.nodes, nowMs)
    const found = attentionOf({
      nowMs,
      members: membership.members().map(({ record, status, sinceMs }) => ({ nodeId: record.nodeId, status, sinceMs })),
      services: this.#serviceFacts(told.services, told.nodes),
      claimants: this.#claimants(),
      machines: told.nodes.map((known) => this.#machineFacts(known)),
      servers: serverCertificates?.() ?? [],
      gatewayAdmin: told.gatewayAdmin,
      paths: pathAttention(membership.members()),
      tasks: this.#tasks.find(
        new Map(told.nodes.map(({ nodeId, report }) => [nodeId, report.tasks])),
        this.#needs.drained?.() ?? new Set(),
      ),
    })
    this.#log.update(found, nowMs)
  }

  /** Returns the services that nodes have reported, plus any service that should be running but that no node reports. */
  #serviceFacts(reported: ReadonlyMap<string, ServiceSums>, nodes: readonly KnownNode[]): ServiceFacts[] {
    const { clock, membership } = this.#needs
    const wanted = this.#needs.wanted?.() ?? new Map<string, number>()
    const heard = new Set(nodes.map(({ nodeId }) => nodeId))
    const isComplete =
      clock.nowMs() - this.#startedMs >= FIRST_REPORTS_MS ||
      membership.members().every(({ record, status }) => status !== 'alive' || heard.has(record.nodeId))
    const absent = isComplete ? [...wanted].filter(([name]) => !reported.has(name)) : []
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

  #claimants(): Claimant[] {
    const { membership, waiting = () => [] } = this.#needs
    return waiting().flatMap(({ node_id: nodeId, remote_address: claimantAddress, requested_at_ms: sinceMs }) => {
      const holder = membership.get(nodeId)
      const address = holder?.record.addresses[0] ?? ''
      return holder?.status === 'alive' ? [{ nodeId, address, claimantAddress, sinceMs }] : []
    })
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

  #machineFacts({ nodeId, report, receivedWallMs }: KnownNode): MachineFacts {
    const { metrics, certificate, sent_at: sentAtMs } = report
    return {
      nodeId,
      disk: metrics.disk,
      diskPercentPerHour: this.#diskGrowth.get(nodeId) ?? 0,
      // Network latency is negligible compared with the clock skew threshold.
      clockBehindMs: receivedWallMs - sentAtMs,
      certificate: certificate && { notBeforeMs: certificate.not_before, notAfterMs: certificate.not_after },
    }
  }
}

import { z } from 'zod'
import { toHex } from '../../../base/binary/bytes.ts'
import type { Component } from '../../../base/component.ts'
import { messageOf } from '../../../base/errors.ts'
import type { NodeId, NodeRole } from '../../../base/cluster/identity.ts'
import type { Logger } from '../../../base/logging/log.ts'
import { isOnline, type Membership } from '../../../base/cluster/member.ts'
import type { Random } from '../../../base/random.ts'
import type { Clock, Timer } from '../../../base/time.ts'
import { OPEN_PORTS_MAX, type OpenPort } from '../../../base/services/open-ports.ts'
import type { StalePart } from '../../../base/system/stale-part.ts'
import type { GatewayTraffic } from '../../../gateway/contract/host-traffic.ts'
import type { SandboxFailure } from '../../../runtime/index.ts'
import { type Caller, defineService, method, type ServiceDefinition } from '../../../service/index.ts'
import type { TaskReport } from '../../../tasks/index.ts'
import type { MetricsReport } from '../../contract/dashboard-schemas.ts'
import { HISTORY_POINT, HISTORY_POINTS_MAX, HISTORY_RANGES, MACHINE_METRICS } from '../../contract/machine-metrics.ts'
import { DISK_USE } from '../../contract/disk-use.ts'
import { DiskMeter, type DiskMeterNeeds } from './disk-use.ts'
import { HostMeter } from './host-meter.ts'
import type { MachineSampler } from './machine-sampler.ts'
import { ServiceMeter, type ServiceMeterNeeds } from './service-meter.ts'

export interface MetricsReporterNeeds extends ServiceMeterNeeds, DiskMeterNeeds {
  clock: Clock
  random: Random
  log: Logger
  membership: Membership
  calls: Caller
  sampler: MachineSampler
  /** Cumulative number of calls to this node's services, by calling node. */
  callsByNode: () => ReadonlyMap<NodeId, number>
  /** Returns statistics about external requests, or undefined while the node is not a gateway. */
  traffic?: () => GatewayTraffic | undefined
  /** Returns the node's task queues, or undefined until the node has counted its tasks. */
  tasks?: (() => TaskReport | undefined) | undefined
  /** Returns why the node has no sandbox, once that is known. */
  sandboxFailure?: () => SandboxFailure | undefined
  /** Returns the parts of the node's installation that do not match the others. */
  staleParts?: () => StalePart[]
  /** Returns the ports at which other machines reach programs without passing the gateway. */
  openPorts?: () => OpenPort[]
  needsReboot?: () => boolean
  dockerUpdate?: () => MetricsReport['docker_update']
  /** Returns the validity period of the node's certificate, in Unix milliseconds. */
  certificate: () => { notBeforeMs: number; notAfterMs: number }
  /** On a coordinator, receives the coordinator's own reports. */
  own?: { report(nodeId: NodeId, report: MetricsReport): void } | undefined
}

export interface MetricsReporterOptions {
  nodeId: NodeId
  role: NodeRole
  softwareVersion: string
  stateDirectory: string
}

/** Interval between reports, in seconds. */
const INTERVAL_S_DEFAULT = 4
const INTERVAL_S_MAX = 300
const RESPONSE_MS_MAX = 10_000
/** Maximum number of coordinators to report to. No supported cluster has more. */
const COORDINATORS_MAX = 8
const TRACE_ID_BYTES = 16
const METHOD = 'metrics_dashboard/report_metrics'

/** Sends this node's metrics to every live coordinator. */
export class MetricsReporter implements Component {
  readonly name = 'metrics-reporter'
  /** The reporter's built-in service. It must be registered before the node starts its services. */
  readonly service: ServiceDefinition
  readonly #needs: MetricsReporterNeeds
  readonly #options: MetricsReporterOptions
  readonly #log: Logger
  readonly #meter: ServiceMeter
  readonly #hosts: HostMeter
  readonly #disk: DiskMeter
  readonly #stop = new AbortController()
  #timer: Timer | undefined
  #reporting: Promise<void> | undefined
  #intervalS = INTERVAL_S_DEFAULT
  #isRunning = false
  #takenMs: number | undefined
  #callsBefore: ReadonlyMap<NodeId, number> = new Map()
  #sent = 0
  #failed = 0
  #lastSentMs: number | undefined
  #failure: string | undefined

  constructor(needs: MetricsReporterNeeds, options: MetricsReporterOptions) {
    this.#needs = needs
    this.#options = options
    this.#log = needs.log.child('Metrics')
    this.#meter = new ServiceMeter(needs)
    this.#hosts = new HostMeter(needs.traffic ?? (() => undefined))
    this.#disk = new DiskMeter(needs, options.stateDirectory)
    this.service = this.#defineService()
  }

  async start(_signal: AbortSignal): Promise<void> {
    this.#isRunning = true
    // Add jitter, so that nodes started together do not all report at the same time.
    this.#arm(this.#intervalS * 1_000 * this.#needs.random.float())
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    this.#timer?.cancel()
    this.#stop.abort()
    await this.#reporting
  }

  /** Sends a report with the current state, unless reporting is stopped. Never rejects. */
  async reportNow(): Promise<void> {
    // A report that is under way has the earlier state.
    await this.#reporting
    if (this.#isRunning) await this.#report()
  }

  #arm(delayMs: number): void {
    this.#timer?.cancel()
    if (!this.#isRunning || this.#stop.signal.aborted) return
    this.#timer = this.#needs.clock.after(delayMs, () => {
      void this.#report()
      this.#arm(this.#intervalS * 1_000)
    })
  }

  /** Runs one report at a time. Never rejects. */
  #report(): Promise<void> {
    this.#reporting ??= this.#takeAndSend().finally(() => {
      this.#reporting = undefined
    })
    return this.#reporting
  }

  async #takeAndSend(): Promise<void> {
    const { own } = this.#needs
    const { nodeId } = this.#options
    const report = this.#take()
    if (!report) return
    own?.report(nodeId, report)
    await Promise.all(this.#coordinators().map((coordinator) => this.#send(report, coordinator)))
  }

  /** @returns undefined until the first machine sample is available */
  #take(): MetricsReport | undefined {
    const { clock, sampler, certificate, callsByNode } = this.#needs
    const metrics = sampler.latest()
    if (!metrics) return undefined
    const nowMs = clock.nowMs()
    const seconds = Math.max(0.001, (nowMs - (this.#takenMs ?? nowMs - this.#intervalS * 1_000)) / 1_000)
    this.#takenMs = nowMs
    const calls = new Map(callsByNode())
    const { notBeforeMs, notAfterMs } = certificate()
    const gateway = this.#hosts.take()
    const { queues, holdings } = this.#needs.tasks?.() ?? {}
    const tasks = queues?.map(({ deadLettered, overdueMs, ...counts }) => ({
      ...counts,
      dead_lettered: deadLettered,
      overdue_ms: overdueMs,
    }))
    const failure = this.#needs.sandboxFailure?.()
    const dockerUpdate = this.#needs.dockerUpdate?.()
    const stale = this.#needs.staleParts?.() ?? []
    const openPorts = reportedPorts(this.#needs.openPorts?.() ?? [])
    const report: MetricsReport = {
      worker_id: this.#options.nodeId,
      sent_at: clock.wallMs(),
      seconds,
      metrics,
      services: this.#meter.take(),
      called_by: increases(this.#callsBefore, calls),
      certificate: { not_before: notBeforeMs, not_after: notAfterMs },
      ...(gateway && { gateway }),
      ...(tasks && { tasks, task_holdings: holdings }),
      ...(failure && { no_sandbox: this.#withPrograms(failure) }),
      ...(stale.length > 0 && { stale_parts: stale }),
      ...(openPorts.length > 0 && { open_ports: openPorts }),
      ...(this.#needs.needsReboot?.() && { needs_reboot: true }),
      ...(dockerUpdate && { docker_update: dockerUpdate }),
    }
    this.#callsBefore = calls
    return report
  }

  #withPrograms({ isInstalled, reason, remedy }: SandboxFailure): NonNullable<MetricsReport['no_sandbox']> {
    const running = this.#needs.host
      .states()
      .filter(({ instances }) => instances.some(({ kind, pid }) => kind === 'exec' && pid !== undefined))
    return { is_installed: isInstalled, reason, remedy, programs: running.length }
  }

  #coordinators(): NodeId[] {
    return this.#needs.membership
      .members()
      .filter((member) => member.record.role === 'coordinator' && isOnline(member))
      .map(({ record }) => record.nodeId)
      .filter((nodeId) => nodeId !== this.#options.nodeId)
      .slice(0, COORDINATORS_MAX)
  }

  /** Sends a report once, without retrying, because a newer report will soon replace it. A failure is logged only once per outage. */
  async #send(report: MetricsReport, coordinator: NodeId): Promise<void> {
    const { clock, random, calls } = this.#needs
    const { nodeId, role } = this.#options
    const context = {
      caller: { kind: 'node', nodeId, role } as const,
      traceId: toHex(random.bytes(TRACE_ID_BYTES)),
      deadlineMs: clock.nowMs() + RESPONSE_MS_MAX,
      waitsForTransfer: true,
      signal: this.#stop.signal,
      retries: 0,
    }
    try {
      await calls.call(METHOD, report, context, coordinator)
      this.#sent++
      this.#lastSentMs = clock.wallMs()
      this.#failure = undefined
    } catch (error) {
      if (this.#stop.signal.aborted) return
      this.#failed++
      const reason = messageOf(error)
      if (this.#failure === undefined) this.#log.debug('Failed to send metrics to coordinator', { coordinator, reason })
      this.#failure = reason
    }
  }

  #state() {
    return {
      running: this.#isRunning,
      interval_seconds: this.#intervalS,
      reports_sent: this.#sent,
      reports_failed: this.#failed,
      ...(this.#lastSentMs !== undefined && { last_report: new Date(this.#lastSentMs).toISOString() }),
      ...(this.#failure !== undefined && { last_failure: this.#failure }),
      coordinators: this.#coordinators(),
    }
  }

  #defineService(): ServiceDefinition {
    const { sampler } = this.#needs
    return defineService({
      name: 'metrics_reporter',
      version: this.#options.softwareVersion,
      description: "Collects this machine's metrics and reports them to the coordinators",
      methods: {
        get_stats: method({
          description: 'Returns whether this node is reporting, and to which coordinators',
          public: true,
          requiredRole: 'viewer',
          params: z.strictObject({}),
          result: REPORTER_STATE,
          handler: () => this.#state(),
        }),
        control_reporter: method({
          description:
            'Starts or stops metrics reporting, or sends a report immediately. The setting lasts until the node restarts',
          public: true,
          requiredRole: 'operator',
          params: z.strictObject({ action: z.enum(['start', 'stop', 'status', 'report_now']) }),
          result: REPORTER_STATE,
          handler: async ({ action }) => {
            if (action === 'report_now') await this.#report()
            if (action === 'start' || action === 'stop') {
              this.#isRunning = action === 'start'
              this.#arm(0)
            }
            return this.#state()
          },
        }),
        set_interval: method({
          description: 'Sets the reporting interval. The setting lasts until the node restarts',
          public: true,
          requiredRole: 'operator',
          params: z.strictObject({ interval: z.int().min(1).max(INTERVAL_S_MAX).describe('Seconds') }),
          result: REPORTER_STATE,
          handler: ({ interval }) => {
            this.#intervalS = interval
            this.#arm(interval * 1_000)
            return this.#state()
          },
        }),
        get_disk_use: method({
          description:
            'Returns how much disk space this node and each of its services use in the state directory, largest first',
          public: true,
          requiredRole: 'viewer',
          params: z.strictObject({}),
          result: DISK_USE,
          handler: () => this.#disk.use(this.#stop.signal),
        }),
        get_samples: method({
          description: "Returns this machine's recent samples, or its history over a longer range",
          public: true,
          requiredRole: 'viewer',
          params: z.strictObject({
            range: z
              .enum(HISTORY_RANGES)
              .optional()
              .describe('Defaults to the last two minutes, with one point per second'),
            points: z.int().min(1).max(HISTORY_POINTS_MAX).default(120),
          }),
          result: z.object({ metrics: MACHINE_METRICS.nullable(), history: z.array(HISTORY_POINT), count: z.int() }),
          handler: ({ range, points }) => {
            const history = range === undefined ? sampler.samples(points) : sampler.history(range, points)
            return { metrics: sampler.latest() ?? null, history, count: history.length }
          },
        }),
      },
    })
  }
}

const REPORTER_STATE = z.object({
  running: z.boolean(),
  interval_seconds: z.number(),
  reports_sent: z.int().describe('Number of accepted reports, counted once per coordinator'),
  reports_failed: z.int(),
  last_report: z.string().optional().describe('ISO 8601, UTC'),
  last_failure: z.string().optional().describe('Why the last report failed. Absent if it succeeded'),
  coordinators: z.array(z.string()).describe('Coordinators that receive the reports'),
})

function increases(before: ReadonlyMap<NodeId, number>, now: ReadonlyMap<NodeId, number>): Record<NodeId, number> {
  const rises = [...now].map(([nodeId, calls]): [NodeId, number] => [nodeId, calls - (before.get(nodeId) ?? 0)])
  return Object.fromEntries(rises.filter(([, calls]) => calls > 0))
}

/** The ports that bypass access rules come first, so that the limit leaves out the others. */
function reportedPorts(ports: readonly OpenPort[]): NonNullable<MetricsReport['open_ports']> {
  return ports
    .toSorted((a, b) => Number(b.isGuarded) - Number(a.isGuarded))
    .slice(0, OPEN_PORTS_MAX)
    .map(({ service, port, isFixed, isGuarded }) => ({ service, port, is_fixed: isFixed, is_guarded: isGuarded }))
}

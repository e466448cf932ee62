import type { Component } from '../../base/component.ts'
import { type NodeId, type NodeRole, principalLabel } from '../../base/cluster/identity.ts'
import type { LogEntry, Logger } from '../../base/logging/log.ts'
import { isSampled } from '../../base/logging/traceparent.ts'
import type { Random } from '../../base/random.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { CallSpan, SpanListener } from '../../service/index.ts'
import { nodeMetrics, type NodeMetricsSource } from './node-metrics.ts'
import {
  type Attributes,
  logsRequest,
  metricsRequest,
  type OtlpLog,
  type OtlpMetric,
  type OtlpSpan,
  tracesRequest,
} from './otlp-json.ts'
import { OtlpSender, type Post } from './otlp-sender.ts'

export interface OtlpExporterNeeds {
  clock: Clock
  random: Random
  /** Returns the logger. This is a function because the logger writes to this exporter and is therefore created after it. */
  log: () => Logger
  /** Returns the trace ID of the current call. */
  traceId: () => string | undefined
  post: Post
}

export interface OtlpExporterOptions {
  nodeId: NodeId
  role: NodeRole
  softwareVersion: string
  hostname: string
  /** Interval between metric exports. */
  metricsEveryMs: number
  /** Fraction of traces to export, from 0 to 1. All nodes sample the same traces. */
  traceRatio: number
}

const LOGS = { path: '/v1/logs', what: 'log lines', batchMax: 512, waitingMax: 8_192, gatherMs: 1_000 } as const
const SPANS = { path: '/v1/traces', what: 'spans', batchMax: 512, waitingMax: 8_192, gatherMs: 2_000 } as const
/** Queue only a few readings, since a newer reading supersedes older ones. */
const METRICS = { path: '/v1/metrics', what: 'metrics', batchMax: 1, waitingMax: 4, gatherMs: 0 } as const
const LABEL_CHARACTERS_MAX = 256
/** All nodes share this service name and are distinguished by instance ID. */
const SERVICE_NAME = 'p2p-core'
/** Internal methods that nodes call constantly. They are not traced, because their spans would drown out the spans of users' calls. */
const HOUSEKEEPING: readonly string[] = ['log_collector/add_logs', 'metrics_dashboard/report_metrics']
const OTLP_KINDS: Record<CallSpan['kind'], OtlpSpan['kind']> = {
  call: 'server',
  sent: 'client',
  unrouted: 'client',
  event: 'consumer',
  task: 'consumer',
  'event-task': 'consumer',
}

interface Reading {
  metrics: OtlpMetric[]
  timeMs: number
}

/** Exports this node's logs, traces and metrics to an OpenTelemetry collector. */
export class OtlpExporter implements Component {
  readonly name = 'otlp'
  readonly spans: SpanListener
  readonly #needs: OtlpExporterNeeds
  readonly #options: OtlpExporterOptions
  readonly #startMs: number
  readonly #logs: OtlpSender<OtlpLog>
  readonly #calls: OtlpSender<OtlpSpan>
  readonly #metrics: OtlpSender<Reading>
  #timer: Timer | undefined
  #cluster: string | undefined

  constructor(needs: OtlpExporterNeeds, options: OtlpExporterOptions) {
    this.#needs = needs
    this.#options = options
    this.#startMs = needs.clock.wallMs()
    const { clock, random, post } = needs
    const sending = {
      clock,
      random,
      post,
      // This is a getter because the logger needs this exporter's sink and so does not exist yet.
      get log() {
        return needs.log().child('Otlp')
      },
    }
    this.#logs = new OtlpSender(sending, { ...LOGS, encode: (items) => logsRequest(this.#resource(), items) })
    this.#calls = new OtlpSender(sending, { ...SPANS, encode: (items) => tracesRequest(this.#resource(), items) })
    this.#metrics = new OtlpSender(sending, {
      ...METRICS,
      encode: ([reading]) => metricsRequest(this.#resource(), reading?.metrics ?? [], reading?.timeMs ?? 0),
    })
    const { traceRatio } = options
    this.spans = {
      // A partial trace is useless, so follow the sampling decision that was made where the trace started.
      wants: (traceId, isDecided) => isDecided ?? isSampled(traceId, traceRatio),
      ended: (span) => {
        if (!HOUSEKEEPING.includes(span.method)) this.#calls.add(spanOf(span, needs.clock.wallMs()))
      },
    }
  }

  /** Sink for `createLogger`. */
  readonly sink = (entry: LogEntry): void => {
    this.#logs.add({ entry, traceId: this.#needs.traceId() })
  }

  /** Starts exporting metrics. From then on, everything that is exported is labelled with the cluster name. */
  watch(source: NodeMetricsSource, cluster: string): void {
    const { clock } = this.#needs
    this.#cluster = cluster
    this.#timer?.cancel()
    this.#timer = clock.every(this.#options.metricsEveryMs, () => {
      const metrics = nodeMetrics(source, this.#startMs)
      if (metrics.length > 0) this.#metrics.add({ metrics, timeMs: clock.wallMs() })
    })
  }

  stats() {
    return { logs: this.#logs.stats(), spans: this.#calls.stats(), metrics: this.#metrics.stats() }
  }

  async start(_signal: AbortSignal): Promise<void> {}

  async stop(): Promise<void> {
    this.#timer?.cancel()
    await Promise.all([this.#logs.stop(), this.#calls.stop(), this.#metrics.stop()])
  }

  #resource(): Attributes {
    const { nodeId, role, softwareVersion, hostname } = this.#options
    return {
      'service.name': SERVICE_NAME,
      ...(this.#cluster !== undefined && { 'service.namespace': this.#cluster }),
      'service.instance.id': nodeId,
      'service.version': softwareVersion,
      'host.name': hostname,
      'p2p.role': role,
    }
  }
}

function spanOf(span: CallSpan, endMs: number): OtlpSpan {
  const { kind, service, traceId, spanId, parentSpanId, method, caller, calledNode, durationMs, error } = span
  const callerName = caller.kind === 'publisher' ? caller.service : principalLabel(caller)
  return {
    traceId,
    spanId,
    parentSpanId,
    kind: OTLP_KINDS[kind],
    name: method,
    startMs: endMs - durationMs,
    endMs,
    attributes: {
      ...(kind === 'event'
        ? { 'messaging.system': 'p2p', 'messaging.destination.name': method, 'messaging.consumer.group.name': service }
        : { 'rpc.system': 'p2p', 'rpc.service': service, 'rpc.method': method.slice(service.length + 1) }),
      'p2p.caller': callerName.slice(0, LABEL_CHARACTERS_MAX),
      ...(calledNode !== undefined && { 'peer.service': SERVICE_NAME, 'server.address': calledNode }),
      ...(error && { 'error.type': error.code }),
    },
    error,
  }
}

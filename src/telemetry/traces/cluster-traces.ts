import { addHistogram, percentileMs } from '../../base/duration-histogram.ts'
import { codeOf, RpcError } from '../../base/errors.ts'
import { recordOf, tryParseJson } from '../../base/json/parse-json.ts'
import { roundTo } from '../../base/text/rounded.ts'
import { delay, isoTime } from '../../base/time.ts'
import { isAppLine, type LogFilter, type LogLine, type LogReader, serviceOfLogger } from '../contract/log-line.ts'
import type { Flow, Flows, KeptTrace, KeptTraceList, Trace, TracesQuery } from '../contract/trace-schemas.ts'
import { TRACES_LISTED_MAX } from '../contract/trace-filters.ts'
import { askNodes, type AskNodesNeeds } from './ask-nodes.ts'
import type { NodeFlow } from './node-flows.ts'
import { requestOfLine, REQUESTS_LOGGER } from './request-line.ts'
import { MARK, type TraceMark, MARK_MESSAGE, ownerOf, SPAN } from './span.ts'
import { thrownErrorOf } from './step-errors.ts'
import type { PlacedRequest, PlacedSpan } from './step-tree.ts'
import { NODE_FLOWS, NODE_SPANS } from './trace-methods.ts'
import { LOG_DELAY_MS, waterfallOf } from './waterfall.ts'

export interface ClusterTracesNeeds extends AskNodesNeeds {
  /** Only the lines that the reader may see. */
  logs: Pick<LogReader, 'query'>
  /** The services that the reader may see. Undefined for all. */
  visible: readonly string[] | undefined
  /** Spans from before this time are those of a deleted service with the same name. */
  historyStartMs: (service: string) => number
}

type StoredMark = TraceMark & { line: LogLine }

const SPANS_MAX = 2_000
const REQUESTS_MAX = 100
const LINES_MAX = 500
/** Warnings and errors are read separately, so that other lines cannot displace them. */
const SERIOUS_LINES_MAX = 100
/** For this many failed requests, the errors that their program logged without a trace ID are looked up. */
const GUESSES_MAX = 3
const GUESSED_LINES_MAX = 10
/** The errors of a listed trace that are searched for the one that failed it. */
const LISTED_ERRORS_MAX = 5
/** A trace has a mark for each service in which it failed. */
const MARKS_PER_TRACE = 5
/** A log line usually reaches the store within this time. */
const SETTLE_MS = 600

/** Reads traces for one reader: the kept ones from the log store, and recent ones from the nodes' memory. */
export class ClusterTraces {
  readonly #needs: ClusterTracesNeeds

  constructor(needs: ClusterTracesNeeds) {
    this.#needs = needs
  }

  async list({ group, limit, ...filter }: TracesQuery): Promise<KeptTraceList> {
    const isGrouped = group === 'true'
    const newest = await this.#newest({ ...filter, limit: isGrouped ? TRACES_LISTED_MAX : limit })
    const traces = isGrouped ? grouped(newest.traces) : newest.traces
    return { traces: traces.slice(0, limit), has_more: newest.has_more || traces.length > limit }
  }

  async #newest({ service, reason, limit }: TracesQuery): Promise<KeptTraceList> {
    const search = [MARK_MESSAGE.replace(' ', '-'), reason && `reason-${reason}`].filter(Boolean).join(' ')
    const { lines, total } = await this.#needs.logs.query(
      { kind: 'trace', service, search },
      { limit: limit * MARKS_PER_TRACE },
    )

    const marks = lines.flatMap((line) => {
      const { data } = MARK.safeParse(tryParseJson(line.fieldsJson))
      return data && (reason === undefined || data.reason === reason) ? { ...data, line } : []
    })
    const traces = [...Map.groupBy(marks, ({ line }) => line.traceId).values()].map(keptTraceOf)
    const newest = traces.sort((a, b) => b.trace.timestamp.localeCompare(a.trace.timestamp)).slice(0, limit)

    const described = await Promise.all(
      newest.map(async ({ trace, failed }) => {
        const message = failed && (await this.#messageOf(failed))
        if (message === undefined) return trace

        // Several tasks may have failed in one trace, so the error of another method must not pass for that of the named one.
        const isOfOther = trace.host === undefined && failed?.name !== trace.name
        return { ...trace, message: isOfOther ? `${failed?.name}: ${message}` : message }
      }),
    )
    return { traces: described, has_more: traces.length > limit || total > lines.length }
  }

  /** Like {@link get}, but waits for the log lines of a request that may have only just ended. */
  async getSettled(traceId: string): Promise<Trace> {
    const { clock } = this.#needs
    try {
      const trace = await this.get(traceId)
      const ageMs = clock.wallMs() - Date.parse(trace.timestamp) - trace.duration_ms
      if (Math.abs(ageMs) >= SETTLE_MS) return trace
    } catch (error) {
      if (codeOf(error) !== 'P2P_SERVICE_TRACE_NOT_FOUND') throw error
    }

    await delay(clock, SETTLE_MS)
    return this.get(traceId)
  }

  /** @throws {RpcError} P2P_SERVICE_TRACE_NOT_FOUND, also if the reader may see none of it */
  async get(traceId: string): Promise<Trace> {
    const read = async (filter: LogFilter, limit: number) =>
      this.#needs.logs.query({ ...filter, traceId }, { limit, isOldestFirst: true })
    const [marks, stored, ofGateways, ordinary, serious, recent] = await Promise.all([
      read({ kind: 'trace' }, 1),
      read({ kind: 'span' }, SPANS_MAX),
      read({ logger: REQUESTS_LOGGER }, REQUESTS_MAX),
      read({}, LINES_MAX),
      read({ level: 'WARNING' }, SERIOUS_LINES_MAX),
      this.#recentSpans(traceId),
    ])

    const requests = ofGateways.lines.flatMap(placedRequestOf)
    const allSpans = distinctSpans([...stored.lines.flatMap(placedSpanOf), ...recent.spans])
    const spans = allSpans.slice(0, SPANS_MAX)
    const own = [...ordinary.lines, ...serious.lines].filter(({ logger }) => logger !== REQUESTS_LOGGER)
    if (requests.length + spans.length + own.length === 0) throw notFound(traceId, recent.notes)

    const lines = distinctLines([...own, ...(await this.#untracedErrors(requests))])
    const waterfall = waterfallOf({ requests, spans, lines })

    const notes = [...waterfall.notes, ...recent.notes]
    if (stored.total > SPANS_MAX || allSpans.length > SPANS_MAX || ofGateways.total > REQUESTS_MAX)
      notes.push('The trace is too large, so only its first steps are shown.')
    if (ordinary.total > ordinary.lines.length)
      notes.push(`Only the first log lines are shown. For the others, run: p2p logs --trace ${traceId}`)
    return { trace_id: traceId, is_kept: marks.total + stored.total > 0, ...waterfall, notes }
  }

  /** @param service names separated by commas. Selects the flows from or to them */
  async flows(service: string | undefined): Promise<Flows> {
    const { visible } = this.#needs
    const isVisible = (name: string | undefined): boolean => name === undefined || (visible?.includes(name) ?? true)
    const services = service?.split(',').filter(isVisible) ?? visible

    const question = { method: 'get_flows', params: { services }, answer: NODE_FLOWS }
    const { answers, notes } = await askNodes(this.#needs, question)

    const ofNodes = answers.flatMap(([, { flows }]) => flows).filter(({ from, to }) => isVisible(from) && isVisible(to))
    const edges = Map.groupBy(ofNodes, ({ from = '', to, kind }) => `${from} ${to} ${kind}`)
    const sorted = [...edges].sort(([a], [b]) => a.localeCompare(b))
    return { flows: sorted.map(([, flows]) => sumOfFlows(flows)), notes }
  }

  /** A mark has what the caller was told, which may be only that the method failed. What it threw is in its log. */
  async #messageOf({ name, service, host, error, line: { traceId } }: StoredMark): Promise<string | undefined> {
    if (host !== undefined) return error

    const page = { limit: LISTED_ERRORS_MAX, isOldestFirst: true }
    const { lines } = await this.#needs.logs.query({ traceId, service, level: 'ERROR' }, page)
    const logged = lines.find(({ fieldsJson }) => recordOf(tryParseJson(fieldsJson))['method'] === name)
    return (logged && thrownErrorOf(logged)?.message) ?? error
  }

  async #recentSpans(traceId: string): Promise<{ spans: PlacedSpan[]; notes: string[] }> {
    const { visible, historyStartMs } = this.#needs
    const params = { trace_id: traceId, services: visible }
    const { answers, notes } = await askNodes(this.#needs, { method: 'get_spans', params, answer: NODE_SPANS })

    const isVisible = (span: PlacedSpan): boolean => {
      const owner = ownerOf(span)
      return (visible?.includes(owner) ?? true) && span.start_ms >= historyStartMs(owner)
    }
    const spans = answers.flatMap(([nodeId, answer]) => answer.spans.map((span) => ({ ...span, nodeId })))
    return { spans: spans.filter(isVisible), notes }
  }

  /** Most programs print an exception without the trace ID. */
  async #untracedErrors(requests: readonly PlacedRequest[]): Promise<LogLine[]> {
    const failed = requests.filter(({ error, node }) => error !== undefined && node !== undefined)
    const pages = failed.slice(0, GUESSES_MAX).map(({ service, node, startMs, ms }) => {
      const range = { sinceMs: Math.floor(startMs), untilMs: Math.ceil(startMs + ms + LOG_DELAY_MS) }
      const page = { limit: GUESSED_LINES_MAX, isOldestFirst: true }
      return this.#needs.logs.query({ service, nodeId: node, level: 'WARNING', ...range }, page)
    })

    const lines = (await Promise.all(pages)).flatMap((page) => page.lines)
    return lines.filter((line) => line.traceId === '' && isAppLine(line))
  }
}

/** A request is the outermost step, and otherwise a caller takes longer than what it calls. */
function keptTraceOf(marks: readonly StoredMark[]): { trace: KeptTrace; failed: StoredMark | undefined } {
  const innermostFirst = marks.toSorted(
    (a, b) => Number(a.host !== undefined) - Number(b.host !== undefined) || a.duration_ms - b.duration_ms,
  )
  const { line, name, service, host, duration_ms: durationMs } = innermostFirst.at(-1) as StoredMark
  const failed = innermostFirst.find(({ reason }) => reason === 'failed')
  const trace: KeptTrace = {
    trace_id: line.traceId,
    timestamp: isoTime(line.timeMs),
    reason: failed ? 'failed' : 'slow',
    name,
    service,
    ...(host !== undefined && { host }),
    duration_ms: durationMs,
  }
  return { trace, failed }
}

/** Errors count as equal if they differ only in IDs and long numbers. Those of up to three digits may be a status. */
function grouped(traces: readonly KeptTrace[]): KeptTrace[] {
  const keyOf = ({ reason, name, service, host, message = '' }: KeptTrace): string =>
    JSON.stringify([reason, name, service, host, message.replaceAll(/\b(?!\d{3}\b)\w*\d\w*/g, '')])
  return [...Map.groupBy(traces, keyOf).values()].map((same) => ({ ...(same[0] as KeptTrace), count: same.length }))
}

function placedRequestOf({
  logger,
  level,
  message,
  fieldsJson,
  nodeId,
  timeMs,
  clockOffsetMs,
}: LogLine): PlacedRequest[] {
  const request = logger === REQUESTS_LOGGER ? requestOfLine(level, message, tryParseJson(fieldsJson)) : undefined
  if (!request) return []

  const startMs = request.start_ms === undefined ? timeMs - request.ms : request.start_ms + clockOffsetMs
  return [{ ...request, nodeId, startMs: Math.max(0, startMs) }]
}

function placedSpanOf({ logger, fieldsJson, nodeId, clockOffsetMs }: LogLine): PlacedSpan[] {
  const { data: span } = SPAN.safeParse(tryParseJson(fieldsJson))
  if (!span || ownerOf(span) !== serviceOfLogger(logger)) return []
  return [{ ...span, nodeId, start_ms: Math.max(0, span.start_ms + clockOffsetMs) }]
}

/** A span may be both in the store and in memory. The first counts. */
function distinctSpans(spans: readonly PlacedSpan[]): PlacedSpan[] {
  const duplicates = Map.groupBy(spans, ({ nodeId, span_id: spanId }) => `${nodeId} ${spanId}`)
  return [...duplicates.values()].map(([first]) => first as PlacedSpan)
}

function distinctLines(lines: readonly LogLine[]): LogLine[] {
  return [...new Map(lines.map((line) => [line.cursor, line])).values()].sort((a, b) => a.cursor - b.cursor)
}

function sumOfFlows(flows: readonly NodeFlow[]): Flow {
  const { from, to, kind } = flows[0] as NodeFlow
  const durations: number[] = []
  let perS = 0
  let errorsPerS = 0

  // Each node has counted for a different time.
  for (const { count, errors, seconds, durations: own } of flows) {
    perS += count / seconds
    errorsPerS += errors / seconds
    addHistogram(durations, own, 1 / seconds)
  }
  return {
    ...(from !== undefined && { from }),
    to,
    kind,
    per_s: roundTo(perS, 4),
    error_ratio: perS === 0 ? 0 : roundTo(errorsPerS / perS, 4),
    p50_ms: percentileMs(durations, 0.5) ?? 0,
    p99_ms: percentileMs(durations, 0.99) ?? 0,
  }
}

function notFound(traceId: string, notes: readonly string[]): RpcError {
  const cause = `No trace ${traceId} was found. Only failed and slow requests are kept; others last a few minutes.`
  return new RpcError(
    'P2P_SERVICE_TRACE_NOT_FOUND',
    [cause, ...notes, 'To list the kept ones, run: p2p trace'].join(' '),
  )
}

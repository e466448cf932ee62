import type { ErrorCode } from '../../base/errors.ts'
import type { LogEntry } from '../../base/logging/log.ts'
import { redactMessage } from '../../base/logging/log-redaction.ts'
import { SLOW_MS } from '../../base/logging/traceparent.ts'
import type { KnownProjects } from '../../base/services/project-index.ts'
import { isBuiltInService, isServiceName } from '../../base/services/service-name.ts'
import { roundTo } from '../../base/text/rounded.ts'
import { type Clock, MINUTE_MS, type Timer } from '../../base/time.ts'
import type { CallSpan, SpanListener } from '../../service/index.ts'
import { traceLogger, type TraceLineKind } from '../contract/log-line.ts'
import { traceOf } from '../logs/line-text.ts'
import { flowsOf, NODE_FLOWS_MAX, type NodeFlow } from './node-flows.ts'
import { requestOfLine, REQUESTS_LOGGER } from './request-line.ts'
import { type TraceMark, MARK_MESSAGE, ownerOf, safeErrorText, type Span } from './span.ts'
import type { SpanChunk } from './span-chunk.ts'
import { SpanMemory } from './span-memory.ts'
import { SpanQuota } from './span-quota.ts'
import { TraceBudget } from './trace-budget.ts'

export interface TraceRecorderNeeds {
  clock: Clock
  projects: KnownProjects
  /** Sends a line to the coordinators' log stores. */
  store: (entry: LogEntry) => void
}

/** For this long, the later spans of a kept trace are stored too, such as those of its tasks. */
const FOLLOW_MS = 2 * MINUTE_MS
const KEPT_MAX = 4_096
const NAME_CHARACTERS_MAX = 256
/** Spans are stored in batches, because finding them scans the memory. */
const STORE_AFTER_MS = 200
const SPANS_PER_TURN = 500
/** Each project's first spans in a kept trace need no further budget, so that large traces cannot starve small ones. */
const SPANS_INCLUDED = 50
/** Maximum number of spans in a response to a coordinator. */
export const SPANS_SENT_MAX = 2_000
/** The wall clock has whole milliseconds, so a smaller change of its offset is rounding. */
const OFFSET_JITTER_MS = 2

/** The caller was turned away. Such a span must cost the called service nothing. */
const REFUSALS: ReadonlySet<string> = new Set<ErrorCode>(['P2P_RPC_ACCESS_DENIED', 'P2P_RPC_AUTHENTICATION_REQUIRED'])
/** A caller can cause these at will, so they are no reason to keep a trace. */
const HARMLESS: ReadonlySet<string> = new Set<ErrorCode>(['P2P_RPC_CANCELLED', 'P2P_RPC_RATE_LIMITED'])

interface Kept {
  untilMs: number
  /** The projects in which the trace failed or was slow. The first also pays for the spans of all others. */
  payers: Set<string>
  /** The marks that this node has stored. */
  marks: Set<string>
  /** The services whose first error has been recorded. */
  explained: Set<string>
  quota: SpanQuota
}

/**
 * Remembers a node's latest spans, and stores those of the traces that turn out to have failed or been slow (tail sampling). The `sampled` flag of
 * a `traceparent` has no say. See docs/adr/0098-traces.md.
 */
export class TraceRecorder implements SpanListener {
  readonly #needs: TraceRecorderNeeds
  readonly #memory: SpanMemory
  readonly #budget: TraceBudget
  /** The one that expires next comes first. */
  readonly #kept = new Map<string, Kept>()
  #timer: Timer | undefined
  /** Whether the whole memory has been searched for all kept traces. */
  #isSearched = true
  #wallOffsetMs = 0

  constructor(needs: TraceRecorderNeeds) {
    this.#needs = needs
    this.#memory = new SpanMemory(needs.projects, needs.clock.nowMs())
    this.#budget = new TraceBudget(needs.clock)
  }

  wants(_traceId: string, _isSampled: boolean | undefined, service: string): boolean {
    return !isBuiltInService(service)
  }

  ended(span: CallSpan): void {
    const caller = 'service' in span.caller ? span.caller.service : undefined
    if (span.error !== undefined || span.durationMs >= SLOW_MS) return this.#endedBadly(span, caller)

    const { kind, service } = span
    const owner = kind === 'call' ? service : ownerOf({ kind, service, caller })
    this.#memory.chunkFor(owner, span.startedMs).add(span, kind, caller, undefined)
    if (this.#kept.size > 0) this.#storeSoon()
  }

  /** Sink for `createLogger`. A gateway's line is the span of its request. */
  readonly sink = (entry: LogEntry): void => {
    const { logger, level, message, fields } = entry
    if (logger !== REQUESTS_LOGGER || (level === 'INFO' && !(Number(fields['ms']) >= SLOW_MS))) return

    const traceId = traceOf(entry, undefined)
    const request = requestOfLine(level, message, fields)
    if (traceId === undefined || !request) return

    const { route, service, host, ms, error } = request
    const reason = error === undefined ? 'slow' : 'failed'
    this.#mark(traceId, service, { reason, name: route, service, host, duration_ms: ms, error })
  }

  /** Keeps this node's spans of a trace that has failed or been slow in a service, on any node. */
  keep(traceId: string, service: string): void {
    this.#follow(traceId, this.#needs.projects().of(service))
  }

  /** Returns the spans of a trace that are still in memory. @param owners only those of these services */
  spansOf(traceId: string, owners?: readonly string[]): Span[] {
    const projects = this.#needs.projects()
    const offsetMs = this.#offsetMs()
    const quota = new SpanQuota()
    const spans: Span[] = []

    this.#memory.visit(traceId, (chunk, at, _traceId, owner) => {
      if (spans.length >= SPANS_SENT_MAX || (owners && !owners.includes(owner))) return

      const left = takeFrom(quota, projects.of(owner), chunk, at)
      if (left > 0) spans.push({ ...chunk.spanAt(at, offsetMs), ...(left === 1 && { is_last: true }) })
    })
    return spans
  }

  /** Returns who has recently called whom on this node. @param services only the flows from or to these */
  flows(services?: readonly string[]): NodeFlow[] {
    const nowMs = this.#needs.clock.nowMs()
    const all = [...this.#memory.services()].flatMap((spans) => flowsOf(spans, nowMs))
    const selected = all.filter(({ from = '', to }) => !services || services.includes(from) || services.includes(to))
    return selected.slice(0, NODE_FLOWS_MAX)
  }

  /** Stores the spans that are waiting for the next batch. */
  stop(): void {
    this.#timer?.cancel()
    this.#storeSpans(Infinity)
  }

  #endedBadly(span: CallSpan, caller: string | undefined): void {
    const { traceId, service, method: name, durationMs, error } = span
    const isRefused = error !== undefined && REFUSALS.has(error.code)
    const kind = isRefused && span.kind === 'call' ? 'unrouted' : span.kind
    // Anybody can invent the name of a method, or fail to sign in.
    if (
      (isRefused || kind === 'unrouted') &&
      (caller === undefined || !isServiceName(service) || name.length > NAME_CHARACTERS_MAX)
    )
      return

    const owner = ownerOf({ kind, service, caller })
    const hasFailed = error !== undefined && !HARMLESS.has(error.code)
    const isSlow = durationMs >= SLOW_MS && (kind === 'call' || kind === 'sent')
    if (hasFailed || isSlow) {
      const reason = hasFailed ? 'failed' : 'slow'
      const mark = { reason, name, service: owner, duration_ms: roundTo(durationMs, 2), error: error?.message } as const
      this.#mark(traceId, caller ?? owner, mark)
    }

    this.#memory.chunkFor(owner, span.startedMs).add(span, kind, caller, this.#errorOf(span, owner))
    if (this.#kept.size > 0) this.#storeSoon()
  }

  /** A flood of failures would fill the memory with their texts, so beyond a limit only the code remains. */
  #errorOf({ traceId, error, stack }: CallSpan, owner: string): Span['error'] {
    if (!error) return undefined

    const { code, message } = error
    const kept = this.#current(traceId)
    const isFirst = kept !== undefined && !kept.explained.has(owner)
    kept?.explained.add(owner)
    if (!isFirst && !this.#budget.takeErrorText(this.#needs.projects().of(owner))) return { code, message: '' }

    return { code, message: safeErrorText(message), ...(stack && { stack: stack.map(redactMessage) }) }
  }

  /**
   * Stores why a trace is kept, from which the leader learns to have the other nodes keep it too.
   * @param payer the service whose project's budget is used. It is the caller, so that nobody can use up the budget of another project
   */
  #mark(traceId: string, payer: string, mark: TraceMark): void {
    const project = this.#needs.projects().of(payer)
    const key = `${mark.service} ${mark.reason} ${mark.host === undefined}`
    const known = this.#current(traceId)
    if (known?.marks.has(key)) return

    const hasPaid = known !== undefined && known.payers.has(project)
    if (!hasPaid && !this.#budget.takeTrace(project, mark)) return

    this.#follow(traceId, project).marks.add(key)
    const error = mark.error === undefined ? undefined : safeErrorText(mark.error)
    this.#store(mark.service, 'trace', MARK_MESSAGE, { ...mark, error, trace_id: traceId })
  }

  #follow(traceId: string, project: string): Kept {
    let kept = this.#current(traceId)
    if (!kept) {
      const untilMs = this.#needs.clock.nowMs() + FOLLOW_MS
      kept = { untilMs, payers: new Set(), marks: new Set(), explained: new Set(), quota: new SpanQuota() }
      this.#isSearched = false
      this.#kept.delete(traceId)
      this.#kept.set(traceId, kept)
      if (this.#kept.size > KEPT_MAX) this.#kept.delete(this.#kept.keys().next().value as string)
    }

    kept.payers.add(project)
    this.#storeSoon()
    return kept
  }

  #current(traceId: string): Kept | undefined {
    const kept = this.#kept.get(traceId)
    return kept && kept.untilMs > this.#needs.clock.nowMs() ? kept : undefined
  }

  #storeSoon(delayMs = STORE_AFTER_MS): void {
    this.#timer ??= this.#needs.clock.after(delayMs, () => {
      this.#timer = undefined
      const isDone = this.#storeSpans(SPANS_PER_TURN)
      if (isDone) this.#forgetExpired()
      else this.#storeSoon(0)
    })
  }

  /** Stores the new spans of the kept traces. @returns whether none are left */
  #storeSpans(spansMax: number): boolean {
    const projects = this.#needs.projects()
    const offsetMs = this.#offsetMs()
    let stored = 0

    const storeSpan = (chunk: SpanChunk, at: number, traceId: string, owner: string): void => {
      if (stored >= spansMax || chunk.taken[at] === 1) return
      chunk.taken[at] = 1

      const { quota, payers, untilMs } = this.#kept.get(traceId) as Kept
      const project = projects.of(owner)
      const left = chunk.endMsAt(at) > untilMs ? 0 : takeFrom(quota, project, chunk, at)
      if (left === 0) return

      const [firstPayer = project] = payers
      const isExtra = quota.usedBy(project) > SPANS_INCLUDED
      const isPaid = !isExtra || this.#budget.takeExtraSpan(payers.has(project) ? project : firstPayer)
      if (!isPaid) quota.useUp(project)

      stored++
      const span = { ...chunk.spanAt(at, offsetMs), ...((left === 1 || !isPaid) && { is_last: true }) }
      this.#store(owner, 'span', 'Span', { ...span, trace_id: traceId })
    }
    this.#memory.visitKept(this.#kept.keys(), this.#isSearched, storeSpan)

    this.#isSearched = stored < spansMax
    return this.#isSearched
  }

  #forgetExpired(): void {
    const nowMs = this.#needs.clock.nowMs()
    for (const [traceId, { untilMs }] of this.#kept) {
      if (untilMs > nowMs) return
      this.#kept.delete(traceId)
    }
  }

  #store(service: string, kind: TraceLineKind, message: string, fields: Record<string, unknown>): void {
    const timeMs = Math.floor(this.#needs.clock.wallMs())
    this.#needs.store({ timeMs, level: 'DEBUG', logger: traceLogger(service, kind), message, fields })
  }

  /** Returns what turns monotonic time into Unix time. */
  #offsetMs(): number {
    const { clock } = this.#needs
    const offsetMs = clock.wallMs() - clock.nowMs()
    if (Math.abs(offsetMs - this.#wallOffsetMs) > OFFSET_JITTER_MS) this.#wallOffsetMs = offsetMs
    return this.#wallOffsetMs
  }
}

function takeFrom(quota: SpanQuota, project: string, chunk: SpanChunk, at: number): number {
  return quota.take(project, chunk.kindAt(at), chunk.nameAt(at), chunk.errors[at] !== undefined)
}

import { codeOf, messageOf } from '../../base/errors.ts'
import type { NodeId, Principal } from '../../base/cluster/identity.ts'
import type { SpanKind } from '../../base/logging/span-kind.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import { newSpanId } from '../../rpc/index.ts'

/**
 * A completed call, event or task, which is one hop of a trace (W3C Trace Context). A call between two nodes has two spans, and the caller's span is the
 * parent of the callee's.
 */
export interface CallSpan {
  kind: SpanKind
  /** The service that was called, or that handled the event. */
  service: string
  /** Node to which the call was sent; undefined if it ran locally. */
  calledNode?: NodeId | undefined
  /** 32 hex digits. */
  traceId: string
  /** ID of this span (16 hex digits). Calls made by this call use it as their parent ID. */
  spanId: string
  /** Span of the parent call; undefined at the root of a trace. */
  parentSpanId: string | undefined
  /** The sampling decision of the trace's originator, if known. */
  isSampled?: boolean | undefined
  /** Name of the called method, as `service/method`, or the topic of an event. */
  method: string
  /** For an event or a task, the service that published or queued it. */
  caller: Principal | { kind: 'publisher'; service: string }
  /** On the monotonic clock. */
  startedMs: number
  /** For a stream, this includes the time until its last item was sent. */
  durationMs: number
  error: { code: string; message: string } | undefined
  /** Where the method threw a `ServiceError`. The stack of any other error is in the log. */
  stack?: string[] | undefined
}

/** @param failure undefined if the call succeeded */
export function spanError(failure: unknown): CallSpan['error'] {
  return failure === undefined ? undefined : { code: codeOf(failure) ?? '', message: messageOf(failure) }
}

/** Receives a span for every call, event and task that completes on this node, and for every attempt to call another node. */
export interface SpanListener {
  /**
   * Whether to report this span. All nodes should reach the same decision.
   * @param isSampled the sampling decision of the trace's originator, if known
   */
  wants(traceId: string, isSampled: boolean | undefined, service: string): boolean
  ended(span: CallSpan): void
}

/** Returns a listener that gives each of two listeners the spans that it wants. */
export function bothListeners(first: SpanListener, second: SpanListener): SpanListener {
  return {
    wants: (...span) => first.wants(...span) || second.wants(...span),
    ended(span) {
      const { traceId, isSampled, service } = span
      if (first.wants(traceId, isSampled, service)) first.ended(span)
      if (second.wants(traceId, isSampled, service)) second.ended(span)
    },
  }
}

type OpenedSpan = Pick<CallSpan, 'kind' | 'service' | 'method' | 'caller' | 'traceId' | 'parentSpanId'>

export interface OpenSpan {
  spanId: string
  /** @param failure undefined after a success */
  end(failure?: unknown): void
}

/** Starts the span of an event or a task. @returns undefined if nobody wants it */
export function openSpan(
  { clock, random, spans }: { clock: Clock; random: Random; spans?: SpanListener | undefined },
  span: OpenedSpan,
): OpenSpan | undefined {
  if (!spans?.wants(span.traceId, undefined, span.service)) return undefined

  const spanId = newSpanId(random)
  const startedMs = clock.nowMs()
  const end = (failure: unknown): void =>
    spans.ended({ ...span, spanId, startedMs, durationMs: clock.nowMs() - startedMs, error: spanError(failure) })
  return { spanId, end }
}

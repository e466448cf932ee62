import { codeOf, messageOf } from '../../base/errors.ts'
import type { NodeId, Principal } from '../../base/cluster/identity.ts'

/**
 * A completed call, which is one hop of a trace (W3C Trace Context). A call between two nodes has two spans, and the caller's span is the
 * parent of the callee's.
 */
export interface CallSpan {
  /** Node to which the call was sent; undefined if it ran locally. */
  calledNode?: NodeId | undefined
  /** 32 hex digits. */
  traceId: string
  /** ID of this span (16 hex digits). Calls made by this call use it as their parent ID. */
  spanId: string
  /** Span of the parent call; undefined at the root of a trace. */
  parentSpanId: string | undefined
  /** Name of the called method, as `service/method`. */
  method: string
  caller: Principal
  /** For a stream, this includes the time until its last item was sent. */
  durationMs: number
  error: { code: string; message: string } | undefined
}

/** @param failure undefined if the call succeeded */
export function spanError(failure: unknown): CallSpan['error'] {
  return failure === undefined ? undefined : { code: codeOf(failure) ?? '', message: messageOf(failure) }
}

/** Receives a span for every call that completes on this node, and for every attempt to call another node. */
export interface SpanListener {
  /**
   * Whether this trace is sampled. All nodes should reach the same decision.
   * @param isSampled the sampling decision of the trace's originator, if known
   */
  wants(traceId: string, isSampled: boolean | undefined): boolean
  ended(span: CallSpan): void
}

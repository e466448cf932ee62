import type { IncomingHttpHeaders } from 'node:http'
import type { Random } from '../../base/random.ts'
import { parseTraceparent } from '../../base/logging/traceparent.ts'
import { newTraceId } from '../../rpc/index.ts'

/** Returns the trace ID (32 hex digits) from the caller's `traceparent` header, or a new trace ID if there is none. */
export function traceIdOf(headers: IncomingHttpHeaders, random: Random): string {
  return parseTraceparent(headers.traceparent)?.traceId ?? newTraceId(random)
}

/** Returns the span ID from the caller's `traceparent`: 16 hex digits. */
export function parentSpanIdOf(headers: IncomingHttpHeaders): string | undefined {
  return parseTraceparent(headers.traceparent)?.spanId
}

/** Whether the caller's trace is sampled. Returns undefined if the caller sent no `traceparent` header. */
export function isSampledBy(headers: IncomingHttpHeaders): boolean | undefined {
  return parseTraceparent(headers.traceparent)?.isSampled
}

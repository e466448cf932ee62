/** Version, trace ID, parent ID and flags. Anything after them is reserved for later versions (W3C Trace Context section 3.2). */
const TRACEPARENT = /^([\da-f]{2})-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(-.*)?$/
const NOTHING = /^0+$/
const SAMPLED = 1

/** A request or a call that takes this long is slow, and its trace is kept. */
export const SLOW_MS = 1_000

export interface TraceParent {
  traceId: string
  /** Span of the caller: 16 hex digits. */
  spanId: string
  /** Whether the caller records its trace. */
  isSampled: boolean
}

/** Parses a `traceparent` header. @returns undefined if any part of it is invalid */
export function parseTraceparent(header: unknown): TraceParent | undefined {
  const match = typeof header === 'string' ? TRACEPARENT.exec(header) : null
  if (!match) return undefined
  const [, version, traceId = '', spanId = '', flags = '', more] = match
  const isValid = version !== 'ff' && (version !== '00' || more === undefined)
  if (!isValid || NOTHING.test(traceId) || NOTHING.test(spanId)) return undefined
  return { traceId, spanId, isSampled: (Number.parseInt(flags, 16) & SAMPLED) !== 0 }
}

/** Formats a version 00 `traceparent` header. */
export function traceparent(traceId: string, spanId: string, isRecorded = true): string {
  return `00-${traceId}-${spanId}-0${isRecorded ? SAMPLED : 0}`
}

/**
 * Whether a trace is sampled. The decision depends only on the last 56 bits of the trace ID, so every node makes the same decision. W3C Trace
 * Context level 2 specifies that these bits are random.
 */
export function isSampled(traceId: string, ratio: number): boolean {
  return ratio >= 1 || Number.parseInt(traceId.slice(-14), 16) < ratio * 2 ** 56
}

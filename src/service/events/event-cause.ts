import type { Random } from '../../base/random.ts'
import { type Call, newTraceId } from '../../rpc/index.ts'
import { callContext, type CallCause, currentCause } from '../calls/call-context.ts'

/** What an event inherits from the call or event that caused it. */
export interface InheritedCause extends Pick<Call, 'traceId' | 'subject'> {
  /** Number of calls and events in the chain that led to this event. */
  hops: number
  /** The publisher's span or, once the event is delivered, that of its handler. */
  spanId?: string | undefined
}

/** Returns the cause for a new event: the current call or event, or else a new trace. */
export function causeOf(random: Random): InheritedCause {
  const cause = currentCause()
  if (!cause) return { traceId: newTraceId(random), hops: 0 }
  return { traceId: cause.traceId, spanId: cause.spanId, subject: cause.subject, hops: cause.hops + 1 }
}

/**
 * Runs an event handler. Background work that outlives the handler no longer acts on behalf of the event's subject (end user). Such work does
 * keep the hop count, so that event cycles still terminate.
 */
export function handleFor(
  { traceId, spanId, subject, hops }: InheritedCause,
  handle: () => Promise<void>,
): Promise<void> {
  const cause: CallCause = {
    traceId,
    subject,
    hops,
    deadlineMs: Infinity,
    spanId,
    cancellation: undefined,
    hasEnded: false,
  }
  const end = (): void => {
    cause.subject = undefined
  }
  const handled = callContext.run(cause, handle)
  handled.then(end, end)
  return handled
}

import { AsyncLocalStorage } from 'node:async_hooks'
import type { Call, Cancellation } from '../../rpc/index.ts'

/** The call or event that the current code is handling. Nested calls and events inherit its trace, subject, deadline and cancellation. */
export interface CallCause extends Pick<Call, 'traceId' | 'isSampled' | 'deadlineMs' | 'subject'> {
  /** Number of calls and events in the chain that led to this call or event. */
  readonly hops: number
  readonly spanId: string | undefined
  readonly cancellation: Cancellation | undefined
  readonly hasEnded: boolean
}

export const callContext = new AsyncLocalStorage<CallCause | undefined>()

/** Returns the current call or event. Returns undefined in background work that outlives its call. */
export function currentCause(): CallCause | undefined {
  const cause = callContext.getStore()
  return cause?.hasEnded === false ? cause : undefined
}

export function currentTraceId(): string | undefined {
  return currentCause()?.traceId
}

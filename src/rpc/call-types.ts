import type { Logger } from '../base/logging/log.ts'
import type { Clock } from '../base/time.ts'
import type { OutgoingHeader, ReceivedHeader } from './call-header.ts'
import type { CallRequest } from './call.ts'
import type { RawJson } from './raw-json.ts'
import type { RpcChannel } from './rpc-channel.ts'

export interface RpcConnectionNeeds {
  clock: Clock
  log: Logger
  channel: RpcChannel
  /** Starts an incoming call. May reply synchronously. @throws {RpcError} if the call cannot be started */
  serve(method: string, params: RawJson | undefined, context: ReceivedHeader, reply: Reply): ServedCall
}

/**
 * Receives the outcome of a call. Either `resolve` or `reject` is called, exactly once. A promise's resolvers can serve as a `Reply`, but
 * forwarding code implements it directly to avoid allocating a promise.
 */
export interface Reply {
  /** @param value any JSON value, a {@link RawJson}, or an AsyncIterable whose items are sent as the other end requests them */
  resolve(value: unknown): void
  reject(error: unknown): void
}

/** An incoming call in progress. */
export interface ServedCall {
  /** Called when the caller stops waiting. */
  cancel(reason: Error): void
}

/** A request to the other end of a connection. */
export interface OutgoingRequest
  extends Pick<CallRequest, 'deadlineMs' | 'signal' | 'cancellation' | 'waitsForTransfer'> {
  method: string
  /** Any JSON value, or a {@link RawJson}, which is forwarded without parsing. */
  params: unknown
  context: OutgoingHeader
  /** Requests with this flag arrive in the order in which they were sent. Otherwise a small request may overtake a large one. */
  isOrdered?: boolean
}

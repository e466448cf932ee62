import type { NodeId, NodeRole, Principal, Subject } from '../base/cluster/identity.ts'
import type { Cancellation } from './cancellation.ts'

/** A method call's caller, deadline and trace context. */
export interface Call {
  caller: Principal
  /** The authenticated node that forwarded a user's call. The user's identity is taken on trust from that node, and is not verified separately. */
  relayedBy?: NodeId | undefined
  /** The end user on whose behalf the call is made. If a user makes the call directly, the subject is that user. */
  subject?: Subject | undefined
  /** The deadline, on the monotonic clock. */
  deadlineMs: number
  /** 32 hex digits (W3C Trace Context trace-id), the same on every hop. */
  traceId: string
  /** 16 hex digits (W3C Trace Context parent-id): the span of the caller, if it has one. */
  parentSpanId?: string | undefined
  /**
   * Whether the external system that started the trace is recording it (W3C Trace Context `sampled` flag). If absent, the nodes make the
   * sampling decision.
   */
  isSampled?: boolean | undefined
  /** Number of calls in the chain that led to this call. Defaults to 0. */
  hops?: number | undefined
  /** Aborted when the caller stops waiting. */
  signal?: AbortSignal | undefined
}

/**
 * Where a call may run: a node ID, a role, `local` or `remote`. If undefined, the call runs locally if possible, and otherwise on the nearest
 * healthy instance.
 */
export type CallTarget = string | undefined

/** An outgoing call to a local or remote method. */
export interface CallRequest extends Call {
  /** Works like `signal`, but costs a tenth as much. Used by code that makes or forwards calls on behalf of another call. */
  cancellation?: Cancellation | undefined
  /** Maximum number of retries after a failure, even if the call may already have run. Defaults to the method's setting. */
  retries?: number | undefined
  /**
   * Extends the deadline while a large request or response is crossing a slow link, so that the call times out on silence rather than on size.
   * For the calls that a node makes on its own behalf. A user's deadline is never extended.
   */
  waitsForTransfer?: boolean | undefined
  /** Set if the caller belongs to the method's project, so that the call may go to another node although the method is not public. */
  isToSibling?: boolean | undefined
}

/** A call received over a connection, from another node or (in a service process) from the local node. */
export interface ReceivedCall extends Call {
  /** Role of the node that sent the call. */
  peerRole?: NodeRole | undefined
  /** Span ID of this call itself. Set in a service's process if its node has already chosen the ID. */
  ownSpanId?: string | undefined
}

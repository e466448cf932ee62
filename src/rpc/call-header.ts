import { isServiceName } from '../base/services/service-name.ts'
import {
  isNodeId,
  type NodeIdentity,
  USER_ROLES,
  type Principal,
  ROLES,
  type Subject,
  SUBJECT_FIELDS,
} from '../base/cluster/identity.ts'
import type { Call, CallRequest, CallTarget, ReceivedCall } from './call.ts'
import type { Cancellation } from './cancellation.ts'

/*
 * Converts calls to and from request headers (`context` in the JSON; see docs/internals/calls.md). Each of the three directions has
 * its own pair of functions: node to node, node to service process, and service process to node.
 */

type UserPrincipal = Extract<Principal, { kind: 'person' }>

/** The call metadata that is sent with the method and parameters. */
export interface CallHeader
  extends Pick<Call, 'traceId' | 'isSampled' | 'hops' | 'relayedBy' | 'subject'>,
    Partial<Pick<Call, 'caller'>>,
    Pick<CallRequest, 'retries'> {
  /** The caller's remaining timeout, at least 1. */
  timeoutMs: number
  /** Span ID (16 hex digits) of the caller, or of the call itself if `isOwnSpan` is set. */
  spanId?: string | undefined
  /** Set if the node has already chosen this call's span and reports the span itself. Sent only from a node to a service's process. */
  isOwnSpan?: true | undefined
  /** The service on the sending node that made the call. Sent only between nodes. */
  service?: string | undefined
  /** The user whose call is being forwarded. Sent only between nodes. */
  person?: Pick<UserPrincipal, 'name' | 'role'> | undefined
  /** Where the call should run. Sent only from a service's process to its node. */
  target?: CallTarget
}

/** A header before it is sent. The connection adds the remaining timeout. */
export type OutgoingHeader = Omit<CallHeader, 'timeoutMs'>

/** The header of an incoming request, with its deadline on the local monotonic clock. */
export interface ReceivedHeader extends CallHeader, Pick<Call, 'deadlineMs'> {}

/** @param ownSpanId span of the call as it leaves this node, if it is traced */
export function headerForPeer(
  { caller, subject, traceId, parentSpanId, isSampled, hops }: Call,
  ownSpanId: string | undefined,
): OutgoingHeader {
  return {
    traceId,
    spanId: ownSpanId ?? parentSpanId,
    isSampled,
    hops,
    subject,
    service: caller.kind === 'node' ? caller.service : undefined,
    person: caller.kind === 'person' ? { name: caller.name, role: caller.role } : undefined,
  }
}

/**
 * @param caller the identity that the channel authenticated; any caller named in the header is not trusted
 * @param peer the node at the other end
 */
export function callFromPeer(
  { person, subject, traceId, spanId, isSampled, hops, deadlineMs }: ReceivedHeader,
  caller: Principal,
  { nodeId, role }: NodeIdentity,
): ReceivedCall {
  const relayedBy = person ? nodeId : undefined
  return { caller, subject, relayedBy, peerRole: role, traceId, parentSpanId: spanId, isSampled, hops, deadlineMs }
}

/** @param ownSpanId span of this call, if it is traced */
export function headerForChild(
  { caller, subject, relayedBy, traceId, parentSpanId, isSampled, hops }: Call,
  ownSpanId: string | undefined,
): OutgoingHeader {
  return {
    traceId,
    spanId: ownSpanId ?? parentSpanId,
    isOwnSpan: ownSpanId === undefined ? undefined : true,
    isSampled,
    hops,
    subject,
    caller,
    relayedBy,
  }
}

/** Used in a service's process, where the node has already verified the caller. */
export function callFromParent({
  caller = { kind: 'anonymous' },
  subject,
  relayedBy,
  traceId,
  spanId,
  isOwnSpan,
  isSampled,
  hops,
  deadlineMs,
}: ReceivedHeader): ReceivedCall {
  const parentSpanId = isOwnSpan ? undefined : spanId
  const ownSpanId = isOwnSpan ? spanId : undefined
  return { caller, subject, relayedBy, traceId, parentSpanId, ownSpanId, isSampled, hops, deadlineMs }
}

/** Omits the caller, because the node has already identified the service that runs in the process. */
export function headerForParent(
  { subject, traceId, parentSpanId: spanId, isSampled, hops, retries }: CallRequest,
  target: CallTarget,
): OutgoingHeader {
  return { traceId, spanId, isSampled, hops, subject, retries, target }
}

/**
 * @param header a header whose subject has been validated
 * @param caller the service's identity according to its node; the header is not trusted
 */
export function callFromChild(
  { subject, traceId, spanId: parentSpanId, isSampled, hops, retries, deadlineMs }: ReceivedHeader,
  caller: Principal,
  cancellation: Cancellation,
): CallRequest {
  return { caller, subject, traceId, parentSpanId, isSampled, hops, retries, deadlineMs, cancellation }
}

/** Maximum call timeout (one day). Longer timeouts are clamped. */
export const TIMEOUT_MS_MAX = 24 * 60 * 60 * 1_000
const TRACE_ID = /^[0-9a-f]{32}$/
const SPAN_ID = /^[0-9a-f]{16}$/
const NAME_LENGTH_MAX = 256
const KNOWN_USER_ROLES: readonly unknown[] = USER_ROLES

/** Returns the `context` of a request or a heading, for JSON.stringify. */
export function callHeaderFields(header: CallHeader): object {
  const { timeoutMs, traceId, spanId, isOwnSpan, isSampled, hops, relayedBy } = header
  const { service, person, caller, subject, target, retries } = header
  const trace = { trace_id: traceId, span_id: spanId, own_span: isOwnSpan, sampled: isSampled, hops: hops || undefined }
  return { timeout_ms: timeoutMs, ...trace, service, person, caller, subject, relayed_by: relayedBy, target, retries }
}

/** @returns undefined when the value is not a valid header */
export function parseCallHeader(value: unknown): CallHeader | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  const fields = value as Record<string, unknown>
  const { timeout_ms: timeoutMs, trace_id: traceId, span_id: spanId, hops, service, person, caller, target } = fields
  const { relayed_by: relayedBy, retries, own_span: isOwnSpan, sampled: isSampled, subject } = fields
  if (typeof timeoutMs !== 'number' || !(timeoutMs > 0)) return undefined
  if (typeof traceId !== 'string' || !TRACE_ID.test(traceId)) return undefined
  const context: CallHeader = { timeoutMs: Math.min(timeoutMs, TIMEOUT_MS_MAX), traceId }
  if (spanId !== undefined) {
    if (typeof spanId !== 'string' || !SPAN_ID.test(spanId)) return undefined
    context.spanId = spanId
  }
  if (isOwnSpan === true) context.isOwnSpan = true
  if (typeof isSampled === 'boolean') context.isSampled = isSampled
  if (hops !== undefined) {
    if (!isCallId(hops)) return undefined
    context.hops = hops
  }
  if (service !== undefined) {
    if (typeof service !== 'string' || !isServiceName(service)) return undefined
    context.service = service
  }
  if (person !== undefined) {
    if (!isUser(person)) return undefined
    context.person = person
  }
  if (caller !== undefined) {
    if (!isPrincipal(caller)) return undefined
    context.caller = caller
  }
  if (subject !== undefined) {
    if (!isSubject(subject)) return undefined
    context.subject = subject
  }
  if (relayedBy !== undefined) {
    if (typeof relayedBy !== 'string' || !isNodeId(relayedBy)) return undefined
    context.relayedBy = relayedBy
  }
  if (retries !== undefined) {
    if (!isCallId(retries)) return undefined
    context.retries = retries
  }
  if (target !== undefined) {
    if (typeof target !== 'string' || target.length > NAME_LENGTH_MAX) return undefined
    context.target = target
  }
  return context
}

function isUser(value: unknown): value is NonNullable<CallHeader['person']> {
  if (typeof value !== 'object' || value === null) return false
  const { name, role } = value as Record<string, unknown>
  return typeof name === 'string' && name.length <= NAME_LENGTH_MAX && KNOWN_USER_ROLES.includes(role)
}

function isSubject(value: unknown): value is Subject {
  if (typeof value !== 'object' || value === null) return false
  return SUBJECT_FIELDS.every((field) => {
    const text = (value as Record<string, unknown>)[field]
    return text === undefined || (typeof text === 'string' && text.length <= NAME_LENGTH_MAX)
  })
}

function isPrincipal(value: unknown): value is Principal {
  if (typeof value !== 'object' || value === null) return false
  const { kind, nodeId, role, service } = value as Record<string, unknown>
  if (kind === 'anonymous') return true
  if (kind === 'person') return isUser(value)
  const isService = service === undefined || (typeof service === 'string' && isServiceName(service))
  const isNode = typeof nodeId === 'string' && isNodeId(nodeId) && (ROLES as readonly unknown[]).includes(role)
  return kind === 'node' && isNode && isService
}

/** Maximum call ID, which must fit in six bytes. */
const ID_MAX = 2 ** 48 - 1

export function isCallId(id: unknown): id is number {
  return typeof id === 'number' && Number.isInteger(id) && id >= 0 && id <= ID_MAX
}

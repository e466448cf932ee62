import { messageOf, RpcError, TransportError } from '../base/errors.ts'
import { CALLS_PER_CONNECTION_MAX, STREAMS_PER_CONNECTION_MAX } from './connection-limits.ts'

/* Errors for calls that received no response. */

/** @param label names the other end: `node worker-1` */
export function deadlineExceededError(method: string, label: string): RpcError {
  return new RpcError('P2P_RPC_DEADLINE_EXCEEDED', `${method} timed out waiting for a response from ${label}`, {
    method,
    at: label,
  })
}

export function cancelledError(method: string, label?: string): RpcError {
  const where = label === undefined ? '' : ` on ${label}`
  return new RpcError('P2P_RPC_CANCELLED', `The call to ${method}${where} was cancelled by its caller`, { method })
}

/** Creates the error for a stream that exceeded its idle timeout. */
export function idleTimeoutError(method: string, idleMs: number): RpcError {
  const message = `The stream of ${method} timed out after ${Math.round(idleMs)} ms without activity`
  return new RpcError('P2P_RPC_DEADLINE_EXCEEDED', message, { method, idleMs: Math.round(idleMs) })
}

export function overloadedError(method: string, where: string): RpcError {
  const message = `${method} was not called: ${CALLS_PER_CONNECTION_MAX} calls ${where} are already in flight. Try again later`
  return new RpcError('P2P_RPC_OVERLOADED', message, { method })
}

export function tooManyStreams(method: string, label: string): RpcError {
  const message = `${method} cannot stream: ${STREAMS_PER_CONNECTION_MAX} streams between this node and ${label} are already open. Try again later`
  return new RpcError('P2P_RPC_OVERLOADED', message, { method })
}

export function closedError(label: string, reason: unknown): TransportError {
  // Use only the reason from a channel error, because the message below already names the peer.
  const { details = {} } = reason instanceof TransportError ? reason : {}
  const why = typeof details['reason'] === 'string' ? details['reason'] : messageOf(reason)
  const message = `The connection to ${label} closed before the response arrived: ${why}`
  return new TransportError('P2P_TRANSPORT_CHANNEL_CLOSED', message, { at: label })
}

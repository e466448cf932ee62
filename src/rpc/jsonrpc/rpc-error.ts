import { cutText } from '../../base/cut-text.ts'
import { type ErrorCode, isErrorCode, type ErrorDetails, P2PError, RpcError } from '../../base/errors.ts'
import { toJsonValue } from './json-value.ts'

/** The error object of JSON-RPC 2.0 section 5.1. `data` is ours. */
export interface RpcErrorObject {
  code: number
  message: string
  data: {
    /** The code to test; stable, unlike the message. */
    code: ErrorCode
    retryable: boolean
    /** Finds the call in the logs of every node it went through. */
    trace_id?: string
    details?: Readonly<Record<string, unknown>>
  }
}

/** The messages of section 5.1; ours begin with them and go on with what was wrong. */
const SPECIFIED_MESSAGES: Readonly<Record<number, string>> = {
  [-32700]: 'Parse error',
  [-32600]: 'Invalid Request',
  [-32601]: 'Method not found',
  [-32602]: 'Invalid params',
  [-32603]: 'Internal error',
}

/** An answer fits a message between nodes (8 MiB), even where each character takes six bytes as JSON. */
const MESSAGE_CHARACTERS_MAX = 256 * 1024
const DETAILS_CHARACTERS_MAX = 1024 * 1024

/** Details of an error in a form that JSON can express: services may have put anything there. */
export function toldDetails({ details }: { readonly details: ErrorDetails }): ErrorDetails | undefined {
  const told = toJsonValue(details, DETAILS_CHARACTERS_MAX)
  const isSaid = typeof told === 'object' && told !== null && Object.keys(told).length > 0
  return isSaid ? (told as ErrorDetails) : undefined
}

/** Turns any thrown value into an error object for the caller: never with a stack, and without the message of an unknown error. */
export function rpcErrorObject(error: unknown, traceId?: string): RpcErrorObject {
  const known = error instanceof P2PError ? error : new RpcError('P2P_RPC_INTERNAL', 'see the log of the node')
  const { rpc, retryable } = known.facts
  const prefix = SPECIFIED_MESSAGES[rpc]
  const message = cutText(known.message, MESSAGE_CHARACTERS_MAX)
  const isPrefixed = prefix === undefined || message.startsWith(prefix)
  const details = toldDetails(known)
  return {
    code: rpc,
    message: isPrefixed ? message : `${prefix}: ${message}`,
    data: {
      code: known.code,
      retryable,
      ...(traceId !== undefined && { trace_id: traceId }),
      ...(details && { details }),
    },
  }
}

/**
 * The error that a peer's error object stands for.
 * @param from names the peer, for an object without usable content
 */
export function errorFromRpcObject(value: unknown, from: string): RpcError {
  const { message, data } = (typeof value === 'object' && value !== null ? value : {}) as Record<string, unknown>
  const { code, details } = (typeof data === 'object' && data !== null ? data : {}) as Record<string, unknown>
  const text = typeof message === 'string' ? message : `${from} answered with an error it did not describe`
  const isKnown = isErrorCode(code)
  const facts = typeof details === 'object' && details !== null ? (details as Record<string, unknown>) : {}
  return new RpcError(isKnown ? code : 'P2P_RPC_INTERNAL', text, facts)
}

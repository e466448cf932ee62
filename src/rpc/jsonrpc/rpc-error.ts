import { cutText } from '../../base/text/cut-text.ts'
import { type ErrorCode, isErrorCode, type ErrorDetails, P2PError, RpcError } from '../../base/errors.ts'
import { recordOf } from '../../base/json/parse-json.ts'
import { toJsonValue } from './json-value.ts'

/** The error object of JSON-RPC 2.0 section 5.1. The content of `data` is specific to P2P Core. */
export interface RpcErrorObject {
  code: number
  message: string
  data: {
    /** The machine-readable code. Unlike the message, it is stable. */
    code: ErrorCode
    retryable: boolean
    /** Identifies the call in the logs of every node that handled it. */
    trace_id?: string
    details?: Readonly<Record<string, unknown>>
  }
}

/** The standard messages from JSON-RPC 2.0 section 5.1. P2P Core's messages start with the standard text and then add details. */
const SPECIFIED_MESSAGES: Readonly<Record<number, string>> = {
  [-32700]: 'Parse error',
  [-32600]: 'Invalid Request',
  [-32601]: 'Method not found',
  [-32602]: 'Invalid params',
  [-32603]: 'Internal error',
}

/** Keeps a response within the 8 MiB limit between nodes, even if every character takes six bytes in JSON. */
const MESSAGE_CHARACTERS_MAX = 256 * 1024
const DETAILS_CHARACTERS_MAX = 1024 * 1024

/** Returns an error's details in a form that JSON can represent. The conversion is needed because a service may put any value in the details. */
export function jsonDetails({ details }: { readonly details: ErrorDetails }): ErrorDetails | undefined {
  const converted = toJsonValue(details, DETAILS_CHARACTERS_MAX)
  const hasDetails = typeof converted === 'object' && converted !== null && Object.keys(converted).length > 0
  return hasDetails ? (converted as ErrorDetails) : undefined
}

/** Converts any thrown value to an error object for the caller. Never includes a stack trace or the message of an unexpected error. */
export function rpcErrorObject(error: unknown, traceId?: string): RpcErrorObject {
  const known = error instanceof P2PError ? error : new RpcError('P2P_RPC_INTERNAL', "see the node's log")
  const { rpc, retryable } = known.facts
  const prefix = SPECIFIED_MESSAGES[rpc]
  const message = cutText(known.message, MESSAGE_CHARACTERS_MAX)
  const isPrefixed = prefix === undefined || message.startsWith(prefix)
  const details = jsonDetails(known)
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
 * Converts a peer's error object to an RpcError.
 * @param from the peer's name, used if the object has no message
 */
export function errorFromRpcObject(value: unknown, from: string): RpcError {
  const { message, data } = recordOf(value)
  const { code, details } = recordOf(data)
  const text = typeof message === 'string' ? message : `${from} returned an error without a message`
  const isKnown = isErrorCode(code)
  return new RpcError(isKnown ? code : 'P2P_RPC_INTERNAL', text, recordOf(details))
}

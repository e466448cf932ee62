import { messageOf, RpcError } from '../../base/errors.ts'
import type { RpcEnvelope, RpcId } from './rpc-body.ts'
import { rpcErrorObject } from './rpc-error.ts'

/**
 * Serialises a response object (JSON-RPC 2.0 section 5).
 * @param json the serialised result
 */
export function resultText(envelope: RpcEnvelope, id: RpcId, json: string): string {
  if (envelope === 'legacy') return `{"result":${json},"error":null,"id":${JSON.stringify(id)}}`
  return `{"jsonrpc":"2.0","result":${json},"id":${JSON.stringify(id)}}`
}

/** Serialises an error response. In the legacy format, the error is a string rather than a JSON-RPC 2.0 error object. */
export function errorText(envelope: RpcEnvelope, id: RpcId, error: unknown, traceId?: string): string {
  const object = rpcErrorObject(error, traceId)
  if (envelope === 'legacy') return JSON.stringify({ result: null, error: object.message, id })
  return JSON.stringify({ jsonrpc: '2.0', error: object, id })
}

/**
 * Serialises a result as JSON. `undefined` becomes null.
 * @param method named in the error
 * @throws {RpcError} P2P_RPC_INVALID_RESULT if it cannot be serialised (a cycle or a BigInt)
 */
export function jsonText(result: unknown, method: string): string {
  try {
    // Despite its declared type, JSON.stringify returns undefined for values such as functions.
    return (JSON.stringify(result) as string | undefined) ?? 'null'
  } catch (error) {
    const message = `${method} returned a value that cannot be serialised as JSON: ${messageOf(error)}`
    throw new RpcError('P2P_RPC_INVALID_RESULT', message, { method })
  }
}

import { messageOf, RpcError } from '../../base/errors.ts'
import { forbiddenKeyIn, isTooDeep, RawJson, RPC_LIMITS } from '../../rpc/index.ts'

const EVENT_BYTES_MAX = 1024 * 1024
/** Maximum nesting depth of an event's data. One less than the RPC limit, because the data is nested inside the parameters of a call. */
const DEPTH_MAX = RPC_LIMITS.depthMax - 1

/**
 * Serialises an event's data as JSON.
 * @throws {RpcError} P2P_RPC_INVALID_PARAMS if the data is not serialisable, is too large, or would be rejected by the receiving nodes
 */
export function eventText(topic: string, data: unknown): string {
  const text = data instanceof RawJson ? data.text : jsonOf(topic, data)
  if (Buffer.byteLength(text) > EVENT_BYTES_MAX) {
    throw publishError(
      topic,
      `the data exceeds ${EVENT_BYTES_MAX} bytes. Store the data elsewhere and publish a reference to it instead`,
    )
  }
  if (isTooDeep(text, DEPTH_MAX)) throw publishError(topic, `the data is nested more than ${DEPTH_MAX} levels deep`)
  const key = forbiddenKeyIn(text)
  if (key !== undefined) throw publishError(topic, `the key "${key}" is not allowed anywhere in the data`)
  return text
}

function jsonOf(topic: string, data: unknown): string {
  try {
    // Despite its declared type, `JSON.stringify` returns undefined for values such as functions.
    return (JSON.stringify(data) as string | undefined) ?? 'null'
  } catch (error) {
    throw publishError(topic, `the data cannot be serialised as JSON: ${messageOf(error)}`)
  }
}

function publishError(topic: string, reason: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_PARAMS', `Cannot publish ${topic}: ${reason}`, { topic })
}

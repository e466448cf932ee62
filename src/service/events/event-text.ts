import { RpcError } from '../../base/errors.ts'
import { DATA, RawJson, readResult, sendable } from '../../rpc/index.ts'

const EVENT_BYTES_MAX = 1024 * 1024

/**
 * Serialises an event's data as JSON.
 * @throws {RpcError} P2P_RPC_INVALID_PARAMS if the data is not serialisable, is too large, or would be rejected by the receiving nodes
 */
export function eventText(topic: string, data: unknown): string {
  const value = data instanceof RawJson ? readResult(topic, data) : data
  const text = JSON.stringify(sendable(value, DATA, (problem) => publishError(topic, problem)))
  if (Buffer.byteLength(text) > EVENT_BYTES_MAX) {
    throw publishError(
      topic,
      `the data exceeds ${EVENT_BYTES_MAX} bytes. Store the data elsewhere and publish a reference to it instead`,
    )
  }
  return text
}

function publishError(topic: string, reason: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_PARAMS', `Cannot publish ${topic}: ${reason}`, { topic })
}

export type { Call, CallRequest, CallTarget, ReceivedCall } from './call.ts'
export {
  callFromChild,
  callFromParent,
  type CallHeader,
  headerForChild,
  headerForParent,
  headerForPeer,
  type ReceivedHeader,
} from './call-header.ts'
export { Cancellation } from './cancellation.ts'
export { DeadlineTimer } from './deadline-timer.ts'
export { forbiddenKeyIn, isTooDeep } from './jsonrpc/json-guard.ts'
export { RPC_LIMITS } from './jsonrpc/limits.ts'
export { formatMethodName, isMethodName, parseMethodName } from './jsonrpc/method-name.ts'
export { errorText, resultText } from './jsonrpc/rpc-response.ts'
export { parseRpcBody, type RpcEntry, type RpcId } from './jsonrpc/rpc-body.ts'
export { jsonDetails } from './jsonrpc/rpc-error.ts'
export { toJsonValue } from './jsonrpc/json-value.ts'
export type { RpcChannel } from './rpc-channel.ts'
export { idleTimeoutError } from './connection-errors.ts'
export { PeerRpc } from './peer-rpc.ts'
export { RawItem } from './raw-item.ts'
export { isStream, lineOf, RawJson, readParams, textOf } from './raw-json.ts'
export { readResult } from './read-result.ts'
export { DATA, ITEM, PARAMS, RESULT, sendable, STORED, TASK_PARAMS, type ValueRules } from './sendable.ts'
export { createRpcConnection, type RpcConnection } from './rpc-connection.ts'
export type { OutgoingRequest, Reply, ServedCall } from './call-types.ts'
export { newSpanId, newTraceId } from './trace-id.ts'

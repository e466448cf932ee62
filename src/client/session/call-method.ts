import { CliError } from '../../base/errors.ts'
import { rpcError } from './api-client.ts'
import type { Session } from './connect.ts'

/** Maximum call timeout that a node accepts. */
export const TIMEOUT_MS_MAX = 600_000
/** Added to the client timeout so that the node times out first and can report what was slow. */
const TIMEOUT_MARGIN_MS = 5_000

export interface CallCommand {
  /** `service/method` */
  method: string
  params?: unknown
  /** Node ID, `coordinator`, `worker`, `local` or `remote`. Defaults to the nearest instance. */
  node: string | undefined
  timeoutMs?: number | undefined
  /** Stops waiting for the response. */
  signal?: AbortSignal | undefined
}

/**
 * Calls a service method (JSON-RPC 2.0).
 * @param onItem called with each item of a streaming method; the call then resolves to undefined
 * @throws {RpcError} from the node or the method; {CliError} P2P_CLI_UNREACHABLE if the stream is cut off
 */
export async function callMethod(
  session: Session,
  { method, params, node, timeoutMs, signal }: CallCommand,
  onItem?: (item: unknown) => void,
): Promise<unknown> {
  let end: RpcResponse | undefined
  const onLine = (line: string): void => {
    const response = JSON.parse(line) as RpcResponse & { item?: unknown }
    if (Object.hasOwn(response, 'item')) onItem?.(response.item)
    else end = response
  }
  const result = (await session.call('POST /rpc', {
    query: { node },
    body: { jsonrpc: '2.0', id: 1, method, ...(params !== undefined && { params }) },
    timeoutMs: (timeoutMs ?? TIMEOUT_MS_MAX) + TIMEOUT_MARGIN_MS,
    headers: {
      ...(timeoutMs !== undefined && { 'x-p2p-timeout-ms': String(timeoutMs) }),
      ...(onItem && { accept: 'application/x-ndjson, application/json, application/problem+json' }),
    },
    ...(onItem && { onLine }),
    ...(signal && { signal }),
  })) as RpcResponse | undefined
  if (result) return resultOf(result)
  if (!end) {
    throw new CliError('P2P_CLI_UNREACHABLE', `The response from ${method} was cut off, so the output is incomplete`)
  }
  resultOf(end)
  return undefined
}

interface RpcResponse {
  result?: unknown
  error?: unknown
}

function resultOf({ result, error }: RpcResponse): unknown {
  if (error === undefined || error === null) return result
  throw rpcError(error)
}

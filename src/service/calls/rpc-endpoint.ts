import { assert } from '../../base/assert.ts'
import { messageOf, RpcError } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { RpcResult, RpcRequest } from '../definition/descriptor.ts'
import {
  type CallRequest,
  type CallTarget,
  errorText,
  isStream,
  lineOf,
  parseRpcBody,
  RawItem,
  resultText,
  type RpcEntry,
  type RpcId,
  textOf,
} from '../../rpc/index.ts'

export interface RpcEndpointNeeds {
  caller: UnreadCaller
  log: Logger
}

/** Runs calls without parsing remote results. */
export interface UnreadCaller {
  /** Same as `Caller.call`, except that a result may be a `RawJson` and a stream item may be a `RawItem`. */
  callUnread(method: string, params: unknown, request: CallRequest, target?: CallTarget): Promise<unknown>
}

const OK = 200
const NO_CONTENT = 204

/** Maximum number of stream items collected into one response. Longer streams must be read item by item. */
const COLLECTED_ITEMS_MAX = 10_000
const COLLECTED_BYTES_MAX = 8 * 1024 * 1024

/**
 * Handles the body of one JSON-RPC request. A failed call still gets HTTP status 200, because JSON-RPC clients ignore the body of any other
 * response. An invalid body gets an error status, and a body with only notifications gets 204. The entries of a batch run concurrently, and
 * their responses are returned in request order.
 */
export async function handleRpcBody(
  needs: RpcEndpointNeeds,
  body: Uint8Array,
  request: RpcRequest,
): Promise<RpcResult> {
  const parsed = parseRpcBody(body)
  switch (parsed.kind) {
    case 'refused':
      return { status: parsed.error.facts.http, body: errorText('2.0', null, parsed.error, request.traceId) }
    case 'single': {
      const { entry } = parsed
      if (entry.kind === 'invalid') return { status: entry.error.facts.http, body: invalidText(entry, request) }
      const response = await handleCall(needs, entry, request, textOf)
      if (response === undefined) return { status: NO_CONTENT, body: undefined }
      return typeof response === 'string'
        ? { status: OK, body: response }
        : { status: OK, body: undefined, lines: response }
    }
    case 'batch': {
      const inBatch = { ...request, cancellation: request.cancellation, acceptsStream: false }
      const handleOne = async (entry: RpcEntry): Promise<string | undefined> => {
        if (entry.kind === 'invalid') return invalidText(entry, request)
        const response = await handleCall(needs, entry, inBatch, lineOf)
        assert(typeof response !== 'object', 'batch entries never stream')
        return response
      }
      const texts = await Promise.all(parsed.entries.map(handleOne))
      const answers = texts.filter((text) => text !== undefined)
      if (answers.length === 0) return { status: NO_CONTENT, body: undefined }
      return { status: OK, body: `[${answers.join(',')}]` }
    }
  }
}

type CallEntry = Extract<RpcEntry, { kind: 'call' }>

function invalidText({ id, error }: Exclude<RpcEntry, CallEntry>, { traceId }: RpcRequest): string {
  return errorText('2.0', id, error, traceId)
}

/**
 * @param write serialises the result as JSON; in a batch, the result must be parsed first
 * @returns the response, or the lines of a stream if the caller accepts streams; undefined for a notification, even a failed one (JSON-RPC 2.0
 * section 4.1)
 */
async function handleCall(
  needs: RpcEndpointNeeds,
  { envelope, id, method, params }: CallEntry,
  request: RpcRequest,
  write: (method: string, result: unknown) => string,
): Promise<string | AsyncIterable<string> | undefined> {
  const { traceId, target } = request
  try {
    const caller = request.callerOf?.(method, params)
    const call = caller ? { ...request, cancellation: request.cancellation, caller } : request
    const result = await needs.caller.callUnread(method, params, call, target)
    if (isStream(result)) {
      if (request.acceptsStream && id !== undefined) return linesOf(result, id, method, traceId)
      const text = await collectItems(result, method)
      return id === undefined ? undefined : resultText(envelope, id, text)
    }
    return id === undefined ? undefined : resultText(envelope, id, write(method, result))
  } catch (error) {
    if (id !== undefined) return errorText(envelope, id, error, traceId)
    needs.log.debug('JSON-RPC notification failed', { method, traceId, reason: messageOf(error) })
    return undefined
  }
}

/** Yields one line of JSON per item, followed by the result (null) or the error. */
async function* linesOf(
  items: AsyncIterable<unknown>,
  id: RpcId,
  method: string,
  traceId: string,
): AsyncGenerator<string> {
  const idText = JSON.stringify(id)
  try {
    for await (const item of items) yield `{"jsonrpc":"2.0","item":${itemText(item, method)},"id":${idText}}\n`
    yield `${resultText('2.0', id, 'null')}\n`
  } catch (error) {
    yield `${errorText('2.0', id, error, traceId)}\n`
  }
}

/** @throws {RpcError} P2P_RPC_TOO_MANY_ITEMS */
async function collectItems(items: AsyncIterable<unknown>, method: string): Promise<string> {
  const texts: string[] = []
  let length = 0
  for await (const item of items) {
    const text = itemText(item, method)
    length += text.length
    if (texts.length >= COLLECTED_ITEMS_MAX || length > COLLECTED_BYTES_MAX) throw tooMany(method)
    texts.push(text)
  }
  return `[${texts.join(',')}]`
}

/** Serialises a stream item. Binary items become base64 strings. */
export function itemText(provided: unknown, method: string): string {
  const item = provided instanceof RawItem ? provided.content : provided
  if (!(item instanceof Uint8Array)) return lineOf(method, item)
  return `"${Buffer.from(item.buffer, item.byteOffset, item.byteLength).toString('base64')}"`
}

function tooMany(method: string): RpcError {
  const message = `${method} streamed more than ${COLLECTED_ITEMS_MAX} items or ${COLLECTED_BYTES_MAX} bytes, which is too much for one response. Send "Accept: application/x-ndjson" to receive one item per line`
  return new RpcError('P2P_RPC_TOO_MANY_ITEMS', message, { method })
}

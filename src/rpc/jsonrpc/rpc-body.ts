import { messageOf, RpcError } from '../../base/errors.ts'
import { lostInteger } from '../../base/json/exact-number.ts'
import { forbiddenKeyIn, isTooDeep } from './json-guard.ts'
import { RPC_LIMITS } from './limits.ts'

/** JSON-RPC 2.0 section 4: a string, a number or null. */
export type RpcId = string | number | null

/** The request format: JSON-RPC `2.0`, or the `legacy` format of P2P Core version 2, which has no `jsonrpc` field. */
export type RpcEnvelope = '2.0' | 'legacy'

export type RpcEntry =
  /** A request. Without an ID it is a notification (section 4.1) and never gets a response. */
  | { kind: 'call'; envelope: RpcEnvelope; id: RpcId | undefined; method: string; params: object | undefined }
  /** An invalid request. The error response uses its ID, or null if the ID is unreadable (section 5). */
  | { kind: 'invalid'; id: RpcId; error: RpcError }

export type RpcBody =
  | { kind: 'single'; entry: RpcEntry }
  | { kind: 'batch'; entries: RpcEntry[] }
  /** The entire body was rejected. It gets one response with ID null. */
  | { kind: 'refused'; error: RpcError }

// Invalid UTF-8 is an error, because JSON must be UTF-8 (RFC 8259 section 8.1) and replacement characters would silently alter the data.
const decoder = new TextDecoder('utf-8', { fatal: true })

/** Parses a JSON-RPC body. Checks the size first, then the encoding, depth, syntax, keys and structure. */
export function parseRpcBody(bytes: Uint8Array): RpcBody {
  const { bodyBytesMax, depthMax, batchMax } = RPC_LIMITS
  if (bytes.length > bodyBytesMax)
    return refusalResponse(invalid(`the body has ${bytes.length} bytes, but the limit is ${bodyBytesMax}`))
  let text: string
  try {
    text = decoder.decode(bytes)
  } catch {
    return refusalResponse(new RpcError('P2P_RPC_PARSE_ERROR', 'Parse error: the body is not UTF-8'))
  }
  if (isTooDeep(text, depthMax)) return refusalResponse(invalid(`the body nests deeper than ${depthMax} levels`))
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch (error) {
    return refusalResponse(new RpcError('P2P_RPC_PARSE_ERROR', `Parse error: ${messageOf(error)}`))
  }
  const key = forbiddenKeyIn(text, value)
  if (key !== undefined) return refusalResponse(invalid(`the key "${key}" is not allowed anywhere in a body`))
  const lost = lostInteger(text)
  const checkEntry = (entry: RpcEntry): RpcEntry =>
    lost !== undefined && entry.kind === 'call'
      ? {
          kind: 'invalid',
          id: entry.id ?? null,
          error: new RpcError('P2P_RPC_INVALID_PARAMS', `Invalid params: ${lost}`),
        }
      : entry
  if (!Array.isArray(value)) return { kind: 'single', entry: checkEntry(entryOf(value)) }
  if (value.length === 0) return refusalResponse(invalid('the batch is empty'))
  if (value.length > batchMax)
    return refusalResponse(invalid(`the batch has ${value.length} entries, but the limit is ${batchMax}`))
  return { kind: 'batch', entries: value.map((item) => checkEntry(asVersion2(entryOf(item)))) }
}

function entryOf(value: unknown): RpcEntry {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) {
    return { kind: 'invalid', id: null, error: invalid('a request must be an object') }
  }
  const { jsonrpc, method, params, id } = value as Record<string, unknown>
  const hasId = 'id' in value
  const usableId = isRpcId(id) ? id : null
  const reject = (reason: string): RpcEntry => ({ kind: 'invalid', id: usableId, error: invalid(reason) })
  if (hasId && !isRpcId(id))
    return reject('"id" must be a string, null, or a number that a double can represent exactly')
  if (typeof method !== 'string') return reject('"method" must be a string')
  if (params !== undefined && (typeof params !== 'object' || params === null)) {
    return reject('"params" must be an object or an array')
  }
  if (jsonrpc === '2.0') return { kind: 'call', envelope: '2.0', id: hasId ? usableId : undefined, method, params }
  // A legacy request always has an ID. An object with neither `jsonrpc` nor an ID cannot be recognised as a request.
  if (jsonrpc === undefined && usableId !== null)
    return { kind: 'call', envelope: 'legacy', id: usableId, method, params }
  return reject('"jsonrpc" must be exactly "2.0"')
}

/** Rejects legacy entries, because the legacy envelope did not support batches. */
function asVersion2(entry: RpcEntry): RpcEntry {
  if (entry.kind === 'invalid' || entry.envelope === '2.0') return entry
  return { kind: 'invalid', id: entry.id ?? null, error: invalid('"jsonrpc" must be exactly "2.0"') }
}

/** Rejects a numeric ID that a double cannot represent exactly, because the response would then carry a different ID. */
function isRpcId(id: unknown): id is RpcId {
  if (typeof id === 'number') return Number.isFinite(id) && Math.abs(id) <= Number.MAX_SAFE_INTEGER
  return typeof id === 'string' || id === null
}

function invalid(reason: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_REQUEST', `Invalid Request: ${reason}`)
}

function refusalResponse(error: RpcError): RpcBody {
  return { kind: 'refused', error }
}

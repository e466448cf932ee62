import { tryParseJson } from '../base/json/parse-json.ts'
import { RawJson } from './raw-json.ts'
import { type HeaderEntry, HEADING, readRequest, readResult, REQUEST, RESULT } from './compact-message.ts'
import { readHeading } from './header-table.ts'
import {
  type CallHeader,
  callHeaderFields,
  isCallId,
  type OutgoingHeader,
  parseCallHeader,
  TIMEOUT_MS_MAX,
} from './call-header.ts'
import { BINARY_HEADER_BYTES, BYTES_ITEM, JSON_ITEM, RawItem } from './raw-item.ts'

/*
 * The messages of a connection (docs/internals/calls.md). A message that starts with `{` begins with a one-line JSON-RPC 2.0
 * object. A line feed and the parameters or result follow; that JSON is parsed only where it is needed. Stream items and flow control messages
 * are binary: one byte for the kind, six bytes for the call ID, then the item. Batches are also binary. Once the other end has sent a
 * greeting, requests and results are binary too (compact-message.ts).
 */

export type RpcMessage =
  | { kind: 'request'; id: number; method: string; params: RawJson | undefined; context: CallHeader }
  | { kind: 'result'; id: number; result: RawJson }
  | { kind: 'error'; id: number; error: unknown }
  | { kind: 'cancel'; id: number }
  /** The response is a stream: items follow, and then a result or an error. */
  | { kind: 'stream'; id: number }
  | { kind: 'item'; id: number; item: RawItem }
  /** Grants the sender this many more bytes of credit. */
  | { kind: 'credit'; id: number; bytes: number }
  /** Acknowledges received stream data. `bytes` is the total across all streams. */
  | { kind: 'confirm'; bytes: number }
  /** The other end supports compact messages and batches. */
  | { kind: 'greeting' }
  /** Defines the method and context for requests that refer to this number. */
  | { kind: 'heading'; number: number; heading: HeaderEntry }
  /** A sequence of length-prefixed messages, starting at `begin`. */
  | { kind: 'batch'; begin: number }
  | { kind: 'invalid'; reason: string }

/** Method names that begin with `$/` are reserved for the protocol, as in the Language Server Protocol. */
const CANCEL_METHOD = '$/cancel'
const STREAM_METHOD = '$/stream'

const BRACE_OPEN = 0x7b
const CREDIT = 3
const CONFIRM = 4
export const BATCH = 5
const GREETING = 9
/** Version of the binary messages. */
const COMPACT_VERSION = 1
/** A batch header is just the kind byte. Each message in the batch has a length prefix. */
export const BATCH_HEADER_BYTES = 1
export const LENGTH_BYTES = 4
const CONTROL_BYTES = BINARY_HEADER_BYTES + 4

/** @param paramsText the parameters as JSON, or undefined if the call has none */
export function requestMessage(
  id: number,
  method: string,
  paramsText: string | undefined,
  timeoutMs: number,
  context: OutgoingHeader,
): Buffer {
  const fields = callHeaderFields({ ...context, timeoutMs: wholeMs(timeoutMs) })
  const header = JSON.stringify({ jsonrpc: '2.0', id, method, context: fields })
  return Buffer.from(paramsText === undefined ? header : `${header}\n${paramsText}`)
}

/** Rounds and clamps a remaining timeout to the range that a header allows. */
export function wholeMs(timeoutMs: number): number {
  return Math.min(Math.max(1, Math.ceil(timeoutMs)), TIMEOUT_MS_MAX)
}

/** @param text JSON */
export function resultMessage(id: number, text: string): Buffer {
  return Buffer.from(`{"jsonrpc":"2.0","id":${id}}\n${text}`)
}

export function cancelMessage(id: number): Buffer {
  return Buffer.from(`{"jsonrpc":"2.0","method":"${CANCEL_METHOD}","params":{"id":${id}}}`)
}

export function streamMessage(id: number): Buffer {
  return Buffer.from(`{"jsonrpc":"2.0","method":"${STREAM_METHOD}","params":{"id":${id}}}`)
}

/** Returns the header for a binary item. The item itself is sent as the second part of the message. */
export function bytesItemHeader(id: number): Buffer {
  const header = Buffer.allocUnsafe(BINARY_HEADER_BYTES)
  header[0] = BYTES_ITEM
  header.writeUIntBE(id, 1, 6)
  return header
}

/** @param bytes length of the JSON text in UTF-8 */
export function jsonItemMessage(id: number, text: string, bytes: number): Buffer {
  const message = Buffer.allocUnsafe(BINARY_HEADER_BYTES + bytes)
  message[0] = JSON_ITEM
  message.writeUIntBE(id, 1, 6)
  message.write(text, BINARY_HEADER_BYTES)
  return message
}

export function creditMessage(id: number, bytes: number): Buffer {
  return controlMessage(CREDIT, id, bytes)
}

export function confirmMessage(bytes: number): Buffer {
  return controlMessage(CONFIRM, 0, bytes)
}

function controlMessage(kind: number, id: number, bytes: number): Buffer {
  const message = Buffer.allocUnsafe(CONTROL_BYTES)
  message[0] = kind
  message.writeUIntBE(id, 1, 6)
  message.writeUInt32BE(bytes, BINARY_HEADER_BYTES)
  return message
}

/** Returns the greeting that announces support for compact messages and batches. */
export function greetingMessage(): Buffer {
  return Buffer.from([GREETING, COMPACT_VERSION])
}

/**
 * Parses the message between `begin` and `end` of the payload. Never throws.
 * @param headings the headings received from the other end, by number
 */
export function parseRpcMessage(
  payload: Uint8Array,
  headings: readonly (HeaderEntry | undefined)[] = [],
  begin = 0,
  end = payload.length,
): RpcMessage {
  const bytes = Buffer.isBuffer(payload) ? payload : Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength)
  switch (begin < end ? bytes[begin] : undefined) {
    case REQUEST:
      return readRequest(bytes, begin, end, headings) ?? invalid('malformed request')
    case RESULT:
      return readResult(bytes, begin, end) ?? invalid('malformed result')
    case BRACE_OPEN:
      return parseText(bytes.toString('utf8', begin, end))
    case BATCH:
      return { kind: 'batch', begin: begin + BATCH_HEADER_BYTES }
    case HEADING:
      return readHeading(bytes, begin, end) ?? invalid('malformed heading')
    case GREETING:
      return end - begin === 2 ? { kind: 'greeting' } : invalid('malformed greeting')
    case undefined:
    default:
      return parseBinary(bytes.subarray(begin, end))
  }
}

function parseBinary(message: Buffer): RpcMessage {
  if (message.length < BINARY_HEADER_BYTES) return invalid('too short')
  const id = message.readUIntBE(1, 6)
  switch (message[0]) {
    case BYTES_ITEM:
    case JSON_ITEM:
      return { kind: 'item', id, item: new RawItem(message) }
    case CREDIT:
    case CONFIRM: {
      if (message.length !== CONTROL_BYTES) return invalid('control message has the wrong length')
      const bytes = message.readUInt32BE(BINARY_HEADER_BYTES)
      return message[0] === CREDIT ? { kind: 'credit', id, bytes } : { kind: 'confirm', bytes }
    }
    case undefined:
    default:
      return invalid('unknown message kind')
  }
}

function parseText(text: string): RpcMessage {
  const feed = text.indexOf('\n')
  const header = tryParseJson(feed === -1 ? text : text.slice(0, feed))
  if (header === undefined) return invalid('invalid JSON')
  return headerMessage(header as Record<string, unknown>, feed === -1 ? undefined : new RawJson(text.slice(feed + 1)))
}

function headerMessage(header: Record<string, unknown>, body: RawJson | undefined): RpcMessage {
  const { id, method } = header
  if (method === undefined) {
    if (!isCallId(id)) return invalid('response without an id')
    if (header.error !== undefined) return { kind: 'error', id, error: header.error }
    return { kind: 'result', id, result: body ?? raw(header.result) ?? new RawJson('null') }
  }
  if (method === CANCEL_METHOD || method === STREAM_METHOD) {
    const called = (header.params as { id?: unknown } | null | undefined)?.id
    if (!isCallId(called)) return invalid(`${method} without an id`)
    return { kind: method === CANCEL_METHOD ? 'cancel' : 'stream', id: called }
  }
  if (!isCallId(id)) return invalid('request without an id')
  if (typeof method !== 'string') return invalid('method is not a string')
  const context = parseCallHeader(header.context)
  if (!context) return invalid('request without a valid context')
  return { kind: 'request', id, method, params: body ?? raw(header.params), context }
}

/** Wraps the parameters or result of a plain JSON-RPC message. Such a message carries them inside its JSON object rather than after the object. */
function raw(value: unknown): RawJson | undefined {
  return value === undefined ? undefined : new RawJson(JSON.stringify(value))
}

function invalid(reason: string): RpcMessage {
  return { kind: 'invalid', reason }
}

import { messageOf, RpcError } from '../base/errors.ts'
import { jsonText } from './jsonrpc/index.ts'
import { PARAMS, sendable } from './sendable.ts'

/** For strings up to this length, the UTF-8 size is estimated at three bytes per character instead of being measured. */
const COUNTED_LENGTH = 4_096

/**
 * Unparsed JSON. When a node forwards parameters and results between other nodes and service processes, it does not parse them. Their nesting
 * depth and keys are checked by the code that eventually parses them.
 */
export class RawJson {
  #text: string | undefined
  readonly #bytes: Buffer | undefined
  readonly #begin: number
  readonly #end: number

  constructor(text: string | undefined, bytes?: Buffer, begin = 0, end = 0) {
    this.#text = text
    this.#bytes = bytes
    this.#begin = begin
    this.#end = end
  }

  /** Wraps part of a message. The message must not be modified afterwards, because the bytes are decoded to a string only when they are read. */
  static of(bytes: Buffer, begin: number, end: number): RawJson {
    return new RawJson(undefined, bytes, begin, end)
  }

  get text(): string {
    return (this.#text ??= (this.#bytes as Buffer).toString('utf8', this.#begin, this.#end))
  }

  /** Upper bound of the bytes that `writeTo` writes. */
  get bytesMax(): number {
    return this.#bytes ? this.#end - this.#begin : maxBytesOf(this.#text as string)
  }

  /** @returns the offset after the written bytes */
  writeTo(into: Buffer, at: number): number {
    const bytes = this.#bytes
    return at + (bytes ? bytes.copy(into, at, this.#begin, this.#end) : into.write(this.#text as string, at))
  }
}

/** Returns an upper bound on a string's size in UTF-8. */
function maxBytesOf(text: string): number {
  return text.length > COUNTED_LENGTH ? Buffer.byteLength(text) : text.length * 3
}

/**
 * Parses untrusted parameters. Values other than {@link RawJson} were already validated on arrival.
 * @throws {RpcError} P2P_RPC_PARSE_ERROR; P2P_RPC_INVALID_REQUEST if they are nested too deeply, have a forbidden key, or are not an object or
 * array
 */
export function readParams(method: string, params: unknown): unknown {
  if (!(params instanceof RawJson)) return params
  const value = parsed(method, params)
  if (typeof value !== 'object' || value === null) throw invalid(method, 'parameters must be an object or an array')
  return sendable(value, PARAMS, (problem) => invalid(method, problem))
}

/**
 * Serialises a value as JSON. A {@link RawJson} is returned without parsing.
 * @param method named in the error
 * @throws {RpcError} P2P_RPC_INVALID_RESULT if it cannot be serialised (a cycle or a BigInt)
 */
export function textOf(method: string, value: unknown): string {
  return value instanceof RawJson ? value.text : jsonText(value, method)
}

/**
 * Serialises a value as one line of JSON, for embedding in other JSON. A {@link RawJson} is parsed first, so that it cannot inject additional
 * values.
 * @throws {RpcError} P2P_RPC_PARSE_ERROR; P2P_RPC_INVALID_RESULT
 */
export function lineOf(method: string, value: unknown): string {
  if (!(value instanceof RawJson)) return jsonText(value, method)
  const read = parsed(method, value)
  return value.text.includes('\n') ? jsonText(read, method) : value.text
}

export function isStream(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value
}

/** @throws {RpcError} P2P_RPC_PARSE_ERROR */
export function parsed(method: string, { text }: RawJson): unknown {
  try {
    return JSON.parse(text)
  } catch (error) {
    throw new RpcError(
      'P2P_RPC_PARSE_ERROR',
      `Parse error: the payload of ${method} is not valid JSON: ${messageOf(error)}`,
      {
        method,
      },
    )
  }
}

function invalid(method: string, reason: string): RpcError {
  return new RpcError('P2P_RPC_INVALID_REQUEST', `Invalid Request: ${method}: ${reason}`, { method })
}

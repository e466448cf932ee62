import { Buffer } from 'node:buffer'
import { P2PError } from '../base/errors.ts'
import { flushSoon } from '../base/async/flush-queue.ts'
import type { RawJson } from './raw-json.ts'
import type { OutgoingHeader } from './call-header.ts'
import {
  HEADING_HEADER_BYTES,
  REQUEST_HEADER_BYTES_MAX,
  RESULT_HEADER_BYTES,
  writeHeading,
  writeRequestHeader,
  writeResultHeader,
} from './compact-message.ts'
import { headingText, HeaderTable } from './header-table.ts'
import type { RpcChannel } from './rpc-channel.ts'
import {
  BATCH,
  BATCH_HEADER_BYTES,
  greetingMessage,
  LENGTH_BYTES,
  requestMessage,
  resultMessage,
  wholeMs,
} from './rpc-message.ts'

/** Maximum size of a batched message. Larger messages are sent alone. */
const BATCHED_BYTES_MAX = 16 * 1024
/** An unbatched message above this size is bulk data. */
const BULK_BYTES_MIN = 4 * 1024
/** Size at which a batch is sent immediately, so that the other end can start processing it. */
const BATCH_BYTES = 8 * 1024
/**
 * Maximum combined length of the method and target. Both are sent in a heading (the data that many requests share), and a heading must fit
 * into a batch.
 */
const HEADING_CHARACTERS_MAX = 1_024

/** The lane of all ordered requests. Any other request uses its negated ID as its lane, and a response uses the ID itself. */
const ORDERED_LANE = 0

/** Memory for one batch. */
interface WriteBuffer {
  readonly bytes: Buffer
  /** Position of the next byte to write. */
  at: number
}

/** Large enough for a full batch, which holds less than 8 KiB plus one 16 KiB message. */
const BUFFER_BYTES = 32 * 1024

const SPARE_MAX = 4

/** Shared by all connections, so that idle connections hold no buffer. */
const spare: WriteBuffer[] = []

/** Returns the lane in which a request waits if it is large. */
export function requestLane(id: number, isOrdered: boolean | undefined): number {
  return isOrdered ? ORDERED_LANE : -id
}

export interface RequestMessage {
  id: number
  method: string
  params: RawJson | undefined
  timeoutMs: number
  context: OutgoingHeader
  isOrdered?: boolean | undefined
}

export interface MessageWriterNeeds {
  channel: RpcChannel
  /** Called when a batch could not be sent. `firstRequest` is the ID of its first call, if any. */
  unsent: (error: P2PError, batch: { firstRequest: number | undefined; hasResults: boolean }) => void
}

/**
 * Writes the messages for one end of a connection. Messages are JSON until the other end's greeting has arrived. After that, all requests and
 * results written in the same tick are sent as one batch.
 */
export class MessageWriter {
  readonly #channel: RpcChannel
  readonly #unsent: MessageWriterNeeds['unsent']
  #headings = new HeaderTable()
  /** Why the last batch could not be sent. Any headings in that batch were lost with it. */
  #failure: P2PError | undefined
  #hasGreeted = false
  #isCompact = false
  /** Holds the batch that is being written. */
  #buffer: WriteBuffer | undefined
  #firstRequest: number | undefined
  #hasResults = false
  #willFlush = false

  constructor({ channel, unsent }: MessageWriterNeeds) {
    this.#channel = channel
    this.#unsent = unsent
  }

  /** Called when the other end has announced support for compact messages. */
  greeted(): void {
    this.#isCompact = true
    this.#greet()
  }

  /** @throws the same errors as {@link RpcChannel.send}; failures of batched messages are reported through `unsent` */
  request({ id, method, params, timeoutMs, context, isOrdered }: RequestMessage): void {
    const lane = requestLane(id, isOrdered)
    const headings = this.#headings
    const mustQueue = isOrdered && this.#channel.lanes?.isSending('rpc', lane)
    const heading = mustQueue ? undefined : this.#headingOf(method, context)
    if (heading === undefined) {
      this.sendInOrder(lane, requestMessage(id, method, params?.text, timeoutMs, context))
      return
    }
    const bytesMax = REQUEST_HEADER_BYTES_MAX + (params?.bytesMax ?? 0)
    const header = { id, timeoutMs: wholeMs(timeoutMs), heading, hasParams: params !== undefined }
    if (bytesMax > BATCHED_BYTES_MAX) {
      const message = Buffer.allocUnsafe(bytesMax)
      const at = writeRequestHeader(message, 0, header, context)
      this.flush()
      this.#assertHeadingSent(headings)
      this.sendInOrder(lane, message.subarray(0, params?.writeTo(message, at) ?? at))
      return
    }
    const { bytes, at } = this.#reserve(bytesMax)
    this.#assertHeadingSent(headings)
    const bodyAt = writeRequestHeader(bytes, at, header, context)
    this.#written(at, params ? params.writeTo(bytes, bodyAt) : bodyAt)
    this.#firstRequest ??= id
  }

  /** @throws the same errors as {@link RpcChannel.send}; failures of batched messages are reported through `unsent` */
  result(id: number, result: RawJson): void {
    if (!this.#isCompact || this.#channel.lanes?.isSending('rpc', id)) {
      this.sendInOrder(id, resultMessage(id, result.text))
      return
    }
    const bytesMax = RESULT_HEADER_BYTES + result.bytesMax
    if (bytesMax > BATCHED_BYTES_MAX) {
      const message = Buffer.allocUnsafe(bytesMax)
      this.sendInOrder(id, message.subarray(0, result.writeTo(message, writeResultHeader(message, 0, id))))
      return
    }
    const { bytes, at } = this.#reserve(bytesMax)
    this.#written(at, result.writeTo(bytes, writeResultHeader(bytes, at, id)))
    this.#hasResults = true
  }

  /**
   * Sends a message other than a request or result, after the current batch.
   * @throws the same errors as {@link RpcChannel.send}
   */
  send(message: Uint8Array, rest?: Uint8Array, lane?: number): void {
    this.#greet()
    this.flush()
    this.#channel.send(message, rest, lane)
  }

  /**
   * Sends a message after the earlier messages of its lane. A small message bypasses an empty lane.
   * @throws the same errors as {@link RpcChannel.send}
   */
  sendInOrder(lane: number, message: Uint8Array): void {
    const isBulk = message.length > BULK_BYTES_MIN || this.#channel.lanes?.isSending('rpc', lane)
    this.send(message, undefined, isBulk ? lane : undefined)
  }

  /** Sends the batch. Never throws. */
  readonly flush = (): void => {
    this.#willFlush = false
    const buffer = this.#buffer
    if (!buffer) return
    const batch = { firstRequest: this.#firstRequest, hasResults: this.#hasResults }
    const payload = buffer.bytes.subarray(0, buffer.at)
    this.#buffer = undefined
    this.#firstRequest = undefined
    this.#hasResults = false
    try {
      if (!this.#channel.closed.aborted) this.#channel.send(payload)
    } catch (error) {
      if (!(error instanceof P2PError)) throw error
      // The lost batch may have contained headings.
      this.#headings = new HeaderTable()
      this.#failure = error
      this.#unsent(error, batch)
    }
    releaseBuffer(buffer)
  }

  #greet(): void {
    if (this.#hasGreeted) return
    this.#channel.send(greetingMessage())
    this.#hasGreeted = true
  }

  /** Throws if a request's heading was lost, because the heading's number may since have been reused. */
  #assertHeadingSent(headings: HeaderTable): void {
    if (this.#headings !== headings) throw this.#failure
  }

  /** Returns the number of the request's heading, and sends the heading if it is new. Undefined if the request must be sent as JSON. */
  #headingOf(method: string, context: OutgoingHeader): number | undefined {
    if (!this.#isCompact || method.length + (context.target?.length ?? 0) > HEADING_CHARACTERS_MAX) return undefined
    const known = this.#headings.numberOf(method, context)
    // A new heading could take over the number that a request waiting in a lane refers to, and would arrive first.
    if (known !== undefined || this.#channel.lanes?.isEmpty() === false) return known
    return this.#sendHeading(method, context)
  }

  #sendHeading(method: string, context: OutgoingHeader): number {
    const text = headingText(method, context)
    const number = this.#headings.add(method, context)
    const { bytes, at } = this.#reserve(HEADING_HEADER_BYTES + text.length * 3)
    this.#written(at, writeHeading(bytes, at, number, text))
    return number
  }

  /** @returns the position at which to write a message of up to `bytesMax` bytes, after space for its length prefix */
  #reserve(bytesMax: number): { bytes: Buffer; at: number } {
    if (this.#buffer && this.#buffer.at + LENGTH_BYTES + bytesMax > this.#buffer.bytes.length) this.flush()
    let buffer = this.#buffer
    if (!buffer) {
      buffer = this.#buffer = acquireBuffer(BATCH_HEADER_BYTES + LENGTH_BYTES + bytesMax)
      buffer.bytes[buffer.at] = BATCH
      buffer.at += BATCH_HEADER_BYTES
      if (!this.#willFlush) flushSoon(this.flush)
      this.#willFlush = true
    }
    return { bytes: buffer.bytes, at: buffer.at + LENGTH_BYTES }
  }

  /** Adds the message between `begin` and `end` to the batch. */
  #written(begin: number, end: number): void {
    const buffer = this.#buffer as WriteBuffer
    buffer.bytes.writeUInt32BE(end - begin, begin - LENGTH_BYTES)
    buffer.at = end
    if (end >= BATCH_BYTES) this.flush()
  }
}

/** @returns an empty buffer that belongs to the caller until {@link releaseBuffer} */
function acquireBuffer(bytes: number): WriteBuffer {
  const buffer = bytes <= BUFFER_BYTES ? spare.pop() : undefined
  return buffer ?? { bytes: Buffer.allocUnsafeSlow(Math.max(BUFFER_BYTES, bytes)), at: 0 }
}

function releaseBuffer(buffer: WriteBuffer): void {
  buffer.at = 0
  if (buffer.bytes.length === BUFFER_BYTES && spare.length < SPARE_MAX) spare.push(buffer)
}

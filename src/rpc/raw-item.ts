import { Buffer } from 'node:buffer'
import { ITEM_COST_BYTES } from './connection-limits.ts'
import { RawJson } from './raw-json.ts'

/** Kinds of the messages that carry an item. */
export const BYTES_ITEM = 1
export const JSON_ITEM = 2
/** Kind and number of the call. */
export const BINARY_HEADER_BYTES = 7

/** An item of a stream in the message with which it came. A node sends that very message on. */
export class RawItem {
  readonly #message: Buffer

  /** @param message nobody else uses its memory */
  constructor(message: Buffer) {
    this.#message = message
  }

  /** Bytes of the item alone. */
  get length(): number {
    return this.#message.length - BINARY_HEADER_BYTES
  }

  /** Bytes that it uses of the credit. */
  get cost(): number {
    return this.length + ITEM_COST_BYTES
  }

  /** Bytes are a view of the message. */
  get content(): Uint8Array | RawJson {
    const message = this.#message
    if (message[0] === BYTES_ITEM) return message.subarray(BINARY_HEADER_BYTES)
    return RawJson.of(message, BINARY_HEADER_BYTES, message.length)
  }

  /** The message for another connection, on which the call has this number. An item is sent on once: its memory is used again. */
  messageFor(id: number): Buffer {
    this.#message.writeUIntBE(id, 1, 6)
    return this.#message
  }

  /** Copies an item that is a small part of its buffer, or it would keep the whole buffer alive while it waits. */
  kept(): RawItem {
    const message = this.#message
    return message.length * 4 >= message.buffer.byteLength ? this : new RawItem(Buffer.copyBytesFrom(message))
  }
}

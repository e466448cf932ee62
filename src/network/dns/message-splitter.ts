import { QUERY_BYTES_MAX } from './message.ts'

const LENGTH_BYTES = 2

/** Splits a TCP stream into messages, each with a two-byte length prefix (RFC 1035 section 4.2.2). Buffers at most one message. */
export class MessageSplitter {
  #held: Buffer = Buffer.alloc(0)

  /** @returns the complete messages, or undefined after an invalid length, which makes the rest of the stream unreadable */
  push(chunk: Buffer): Buffer[] | undefined {
    let rest = Buffer.concat([this.#held, chunk])
    const messages: Buffer[] = []
    while (rest.length >= LENGTH_BYTES) {
      const length = rest.readUInt16BE(0)
      if (length === 0 || length > QUERY_BYTES_MAX) return undefined
      if (rest.length < LENGTH_BYTES + length) break
      messages.push(rest.subarray(LENGTH_BYTES, LENGTH_BYTES + length))
      rest = rest.subarray(LENGTH_BYTES + length)
    }
    this.#held = rest
    return messages
  }
}

/** Adds the length prefix to a message. */
export function frameMessage(message: Buffer): Buffer {
  const length = Buffer.alloc(LENGTH_BYTES)
  length.writeUInt16BE(message.length)
  return Buffer.concat([length, message])
}

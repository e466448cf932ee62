/* The two wire types of Protocol Buffers that BuildKit's messages use: https://protobuf.dev/programming-guides/encoding/ */

const VARINT = 0
const BYTES = 2

/** @param fields values by field number */
export function encodeMessage(fields: Readonly<Record<number, number | bigint | string | Uint8Array>>): Buffer {
  return Buffer.concat(
    Object.entries(fields).flatMap(([field, value]) => {
      if (typeof value === 'number' || typeof value === 'bigint')
        return [varint(Number(field) * 8 + VARINT), varint(value)]
      const bytes = typeof value === 'string' ? Buffer.from(value) : value
      return [varint(Number(field) * 8 + BYTES), varint(bytes.length), bytes]
    }),
  )
}

function varint(value: number | bigint): Uint8Array {
  const bytes: number[] = []
  let rest = BigInt(value)
  for (; rest > 127n; rest >>= 7n) bytes.push(Number(rest & 127n) + 128)
  return Uint8Array.of(...bytes, Number(rest))
}

export class DecodedMessage {
  readonly #numbers = new Map<number, number>()
  readonly #bytes: [field: number, value: Buffer][] = []

  /** @throws {Error} if the message is malformed */
  constructor(message: Buffer) {
    let at = 0
    const next = (): number => {
      for (let value = 0, factor = 1; ; factor *= 128) {
        const byte = message.readUInt8(at++)
        value += (byte % 128) * factor
        if (byte < 128) return value
      }
    }
    while (at < message.length) {
      const key = next()
      const value = next()
      if (key % 8 === VARINT) this.#numbers.set(key >> 3, value)
      else if (key % 8 === BYTES) this.#bytes.push([key >> 3, message.subarray(at, (at += value))])
      else throw new Error(`BuildKit sent a field of the unknown type ${key % 8}`)
    }
  }

  number(field: number): number {
    return this.#numbers.get(field) ?? 0
  }

  text(field: number): string {
    return this.all(field).join('')
  }

  all(field: number): Buffer[] {
    return this.#bytes.filter(([each]) => each === field).map(([, value]) => value)
  }
}

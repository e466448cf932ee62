import { Buffer } from 'node:buffer'

/** Tags of the DER types used here (X.690 section 8). */
export const DER = {
  boolean: 0x01,
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  oid: 0x06,
  enumerated: 0x0a,
  utf8String: 0x0c,
  utcTime: 0x17,
  generalizedTime: 0x18,
  sequence: 0x30,
  set: 0x31,
  context0: 0xa0,
  context3: 0xa3,
} as const

/** Encodes one DER element: tag, definite length, contents (X.690 section 10.1). */
export function der(tag: number, ...contents: Uint8Array[]): Uint8Array {
  const body = Buffer.concat(contents)
  return Buffer.concat([Buffer.from([tag]), derLength(body.length), body])
}

/** Encodes a non-negative INTEGER of at most 53 bits. */
export function derInteger(value: number): Uint8Array {
  const hex = value.toString(16)
  const bytes = Buffer.from(hex.length % 2 === 0 ? hex : `0${hex}`, 'hex')
  const isNegative = ((bytes[0] as number) & 0x80) !== 0
  return der(DER.integer, isNegative ? Buffer.concat([Buffer.of(0), bytes]) : bytes)
}

function derLength(length: number): Uint8Array {
  if (length < 0x80) return Buffer.of(length)
  const hex = length.toString(16)
  const bytes = Buffer.from(hex.length % 2 === 0 ? hex : `0${hex}`, 'hex')
  return Buffer.concat([Buffer.of(0x80 | bytes.length), bytes])
}

/** A DER element that was read. */
export interface DerElement {
  tag: number
  contents: Uint8Array
  /** The whole element, with tag and length. */
  encoded: Uint8Array
}

/**
 * Splits bytes into their DER elements without validating the contents.
 * @param lengthBytesMax the default allows elements of up to 64 KiB
 * @throws {RangeError} if the input is truncated, too long, or uses a tag or length that DER does not allow (X.690 section 10.1)
 */
export function readDer(bytes: Uint8Array, lengthBytesMax = 2): DerElement[] {
  const elements: DerElement[] = []
  for (let at = 0; at < bytes.length; ) {
    const element = readElement(bytes, at, lengthBytesMax)
    elements.push(element)
    at += element.encoded.length
  }
  return elements
}

function readElement(bytes: Uint8Array, start: number, lengthBytesMax: number): DerElement {
  const tag = bytes[start]
  const first = bytes[start + 1]
  if (tag === undefined || first === undefined || (tag & 0x1f) === 0x1f) throw new RangeError('it is not valid DER')
  const lengthBytes = first < 0x80 ? 0 : first & 0x7f
  if (first === 0x80 || lengthBytes > lengthBytesMax)
    throw new RangeError('it contains an invalid or oversized DER length')
  let length = lengthBytes === 0 ? first : 0
  for (let i = 0; i < lengthBytes; i++) length = length * 256 + (bytes[start + 2 + i] ?? 0)
  if (lengthBytes > 0 && length < (lengthBytes === 1 ? 0x80 : 256 ** (lengthBytes - 1)))
    throw new RangeError('it contains an invalid DER length')
  const contentsAt = start + 2 + lengthBytes
  const end = contentsAt + length
  if (end > bytes.length) throw new RangeError('it is truncated')
  return { tag, contents: bytes.subarray(contentsAt, end), encoded: bytes.subarray(start, end) }
}

/* The DNS wire format (RFC 1035 section 4). dns-packet has neither the class NONE and the empty data of updates, nor the offsets that TSIG needs. */
import { ipv6Digits } from '../../../base/net/ipv6-groups.ts'
import { type DnsRecord, normalised, TARGET_TYPES } from './provider.ts'

export const TYPE = {
  A: 1,
  NS: 2,
  CNAME: 5,
  SOA: 6,
  MX: 15,
  TXT: 16,
  AAAA: 28,
  SRV: 33,
  DNAME: 39,
  RRSIG: 46,
  NSEC: 47,
  NSEC3: 50,
  SVCB: 64,
  HTTPS: 65,
  TSIG: 250,
  AXFR: 252,
  CAA: 257,
} as const
const TYPE_NAMES = new Map<number, string>(Object.entries(TYPE).map(([name, code]) => [code, name]))
/** The bytes that precede the target in a record's data. */
const TARGET_OFFSETS: Record<string, number> = { MX: 2, SRV: 6, SVCB: 2, HTTPS: 2 }
export const CLASS = { IN: 1, NONE: 254, ANY: 255 } as const
const HEADER_BYTES = 12
const POINTER = 0xc0
/** Ends a loop of compression pointers. */
const NAME_STEPS_MAX = 256

export interface WireRecord {
  name: string
  type: number
  ttl: number
  data: Buffer
  /** Offsets of the record and of its data in the message. */
  at: number
  dataAt: number
}

export function uint(value: number, bytes = 2): Buffer {
  const buffer = Buffer.alloc(bytes)
  buffer.writeUIntBE(value, 0, bytes)
  return buffer
}

export function withLength(data: Buffer, bytes = 2): Buffer {
  return Buffer.concat([uint(data.length, bytes), data])
}

export function encodeName(name: string): Buffer {
  return Buffer.concat([...name.split('.'), ''].map((label) => withLength(Buffer.from(label), 1)))
}

export function encodeRecord(name: string, head: { type: number; class: number; ttl?: number }, data: Buffer): Buffer {
  return Buffer.concat([encodeName(name), uint(head.type), uint(head.class), uint(head.ttl ?? 0, 4), withLength(data)])
}

export function encodeValue({ type, value }: DnsRecord): Buffer {
  if (type === 'A') return Buffer.from(value.split('.').map(Number))
  if (type === 'TXT') return withLength(Buffer.from(value), 1)
  return type === 'AAAA' ? Buffer.from(ipv6Digits(value), 'hex') : encodeName(value)
}

/** Returns the records of all sections. @throws {RangeError} if the message is malformed */
export function decodeRecords(message: Buffer): WireRecord[] {
  let at = HEADER_BYTES
  for (let left = message.readUInt16BE(4); left > 0; left--) at = decodeName(message, at).end + 4
  const records: WireRecord[] = []
  for (let left = message.readUInt16BE(6) + message.readUInt16BE(8) + message.readUInt16BE(10); left > 0; left--) {
    const { name, end } = decodeName(message, at)
    const dataAt = end + 10
    const data = message.subarray(dataAt, dataAt + message.readUInt16BE(end + 8))
    records.push({ name, type: message.readUInt16BE(end), ttl: message.readUInt32BE(end + 4), data, at, dataAt })
    at = dataAt + data.length
  }
  return records
}

export function decodeName(message: Buffer, start: number): { name: string; end: number } {
  const labels: string[] = []
  let end: number | undefined
  for (let at = start, steps = 0; steps < NAME_STEPS_MAX; steps++) {
    const length = message.readUInt8(at)
    if (length === 0) return { name: labels.join('.'), end: end ?? at + 1 }
    if (length >= POINTER) {
      end ??= at + 2
      at = message.readUInt16BE(at) - (POINTER << 8)
    } else labels.push(message.toString('latin1', at + 1, (at += length + 1)))
  }
  throw new RangeError('a name in the response does not end')
}

/** Returns none for a type that does not matter. Of a TXT record, it reads only the first string, because the cluster writes no more. */
export function toDnsRecord(message: Buffer, { name, type: code, ttl, data, dataAt }: WireRecord): DnsRecord[] {
  const type = TYPE_NAMES.get(code) ?? `TYPE${code}`
  const valueOf = (): string => {
    if (type === 'A') return data.join('.')
    if (type === 'AAAA') return data.toString('hex').replace(/.{4}(?!$)/g, '$&:')
    if (type === 'TXT') return data.toString('utf8', 1, 1 + (data[0] ?? 0))
    return TARGET_TYPES.has(type) ? decodeName(message, dataAt + (TARGET_OFFSETS[type] ?? 0)).name : ''
  }
  return normalised({ name, type, ttl, value: valueOf() })
}

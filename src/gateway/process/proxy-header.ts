import { isIPv4, isIPv6, SocketAddress } from 'node:net'
import { plainAddress } from '../../transport/index.ts'

const V1_SIGNATURE = Buffer.from('PROXY ')
const V1_BYTES_MAX = 107
const V2_SIGNATURE = Buffer.from('\r\n\r\n\0\r\nQUIT\n')
const V2_FIXED_BYTES = 16
/** The format allows 64 KiB, but load balancers send a few hundred bytes at most. */
const V2_BYTES_MAX = 4_096
const V2_COMMANDS = { local: 0x20, proxy: 0x21 }
/** Size of one address, by the byte that gives the family and transport: TCP over IPv4 and TCP over IPv6. */
const V2_ADDRESS_BYTES: Readonly<Record<number, number>> = { 17: 4, 33: 16 }

/** The header with which a TCP load balancer starts a connection: HAProxy's PROXY protocol, version 1 or 2. */
export interface ProxyHeader {
  sizeBytes: number
  /** The client's address. Undefined for the load balancer's own connections, such as health checks, and for clients without an IP address. */
  source: string | undefined
}

/** Whether the bytes start with the signature of either version. */
export function hasProxySignature(bytes: Buffer): boolean {
  return [V1_SIGNATURE, V2_SIGNATURE].some((signature) => bytes.length >= signature.length && mayBe(bytes, signature))
}

/**
 * Parses the first bytes of a connection.
 * @returns undefined if more bytes are needed
 * @throws {Error} that says what is wrong
 */
export function parseProxyHeader(bytes: Buffer): ProxyHeader | undefined {
  if (mayBe(bytes, V1_SIGNATURE)) return parseText(bytes)
  if (mayBe(bytes, V2_SIGNATURE)) return parseBinary(bytes)
  throw new Error('the connection does not start with a header')
}

function mayBe(bytes: Buffer, signature: Buffer): boolean {
  return bytes.subarray(0, signature.length).equals(signature.subarray(0, bytes.length))
}

function parseText(bytes: Buffer): ProxyHeader | undefined {
  const end = bytes.subarray(0, V1_BYTES_MAX).indexOf('\r\n')
  if (end === -1) {
    if (bytes.length < V1_BYTES_MAX) return undefined
    throw new Error(`the version 1 header is longer than ${V1_BYTES_MAX} bytes`)
  }
  const sizeBytes = end + 2
  const [, family, source = '', destination = '', ...ports] = bytes.toString('latin1', 0, end).split(' ')
  if (family === 'UNKNOWN') return { sizeBytes, source: undefined }
  const isAddress = (text: string): boolean =>
    family === 'TCP4' ? isIPv4(text) : family === 'TCP6' && isIPv6(text) && !text.includes('%')
  const isPort = (text: string): boolean => /^(?:0|[1-9]\d{0,4})$/.test(text) && Number(text) <= 65_535
  if (!isAddress(source) || !isAddress(destination) || ports.length !== 2 || !ports.every(isPort))
    throw new Error('the version 1 header is malformed')
  return { sizeBytes, source: canonical(source) }
}

function parseBinary(bytes: Buffer): ProxyHeader | undefined {
  if (bytes.length < V2_FIXED_BYTES) return undefined
  const command = bytes.readUInt8(12)
  const protocol = bytes.readUInt8(13)
  const sizeBytes = V2_FIXED_BYTES + bytes.readUInt16BE(14)
  if (command !== V2_COMMANDS.local && command !== V2_COMMANDS.proxy)
    throw new Error('the binary header has an unknown version or command')
  if (sizeBytes > V2_BYTES_MAX) throw new Error(`the version 2 header is longer than ${V2_BYTES_MAX} bytes`)
  if (bytes.length < sizeBytes) return undefined
  // Some load balancers fill a health check's header with placeholder addresses.
  if (command === V2_COMMANDS.local) return { sizeBytes, source: undefined }
  if (protocol >> 4 > 3 || (protocol & 0xf) > 2) throw new Error('the version 2 header has an unknown address family')
  const addressBytes = V2_ADDRESS_BYTES[protocol]
  if (addressBytes === undefined) return { sizeBytes, source: undefined }
  // Two addresses and two ports. Any extensions (TLVs) after them are skipped.
  if (sizeBytes < V2_FIXED_BYTES + 2 * addressBytes + 4)
    throw new Error('the version 2 header is too short for its addresses')
  const source = bytes.subarray(V2_FIXED_BYTES, V2_FIXED_BYTES + addressBytes)
  const text = addressBytes === 4 ? source.join('.') : source.toString('hex').replace(/(.{4})(?!$)/g, '$1:')
  return { sizeBytes, source: canonical(text) }
}

/** Spells an address as a socket would report it, so that logs and limits treat both alike. */
function canonical(address: string): string {
  return isIPv4(address) ? address : plainAddress(new SocketAddress({ address, family: 'ipv6' }).address)
}

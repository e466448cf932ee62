import { toHex } from '../../base/binary/bytes.ts'

/**
 * Makes a positive serial of exactly 159 bits, 158 of them random. It always has 20 octets, the most that RFC 5280 section 4.1.2.2
 * allows, and no leading zeros, so there is one way to write it in hex.
 */
export function serialFrom(bytes: Uint8Array): string {
  const serial = bytes.slice(0, 20)
  serial[0] = ((serial[0] as number) & 0x3f) | 0x40
  return toHex(serial)
}

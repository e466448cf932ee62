/*
 * The layout of a tar header (POSIX.1-1988). Text has one character per byte, because file names need not be valid UTF-8. The dashboard packs
 * folders too, so this file must not depend on Node.js.
 */

/** Size of a tar header. File contents are padded to a multiple of this size. */
export const TAR_BLOCK_BYTES = 512

export const TAR_FIELDS = {
  name: { offset: 0, length: 100 },
  mode: { offset: 100, length: 8 },
  uid: { offset: 108, length: 8 },
  gid: { offset: 116, length: 8 },
  size: { offset: 124, length: 12 },
  modified: { offset: 136, length: 12 },
  checksum: { offset: 148, length: 8 },
  type: { offset: 156, length: 1 },
  target: { offset: 157, length: 100 },
  magic: { offset: 257, length: 8 },
  deviceMajor: { offset: 329, length: 8 },
  deviceMinor: { offset: 337, length: 8 },
  prefix: { offset: 345, length: 155 },
} as const

export type TarField = (typeof TAR_FIELDS)[keyof typeof TAR_FIELDS]

/** The caller ensures that the text fits. */
export function writeField(block: Uint8Array, { offset }: TarField, text: string): void {
  for (let i = 0; i < text.length; i++) block[offset + i] = text.charCodeAt(i)
}

/** Returns the text of a field, up to its first NUL. */
export function readField(block: Uint8Array, { offset, length }: TarField): string {
  let text = ''
  for (let i = offset; i < offset + length && block[i]; i++) text += String.fromCharCode(block[i] as number)
  return text
}

/** Returns the sum of a header's bytes, counting the checksum field as spaces. */
export function tarChecksum(block: Uint8Array): number {
  const { offset, length } = TAR_FIELDS.checksum
  let sum = length * 0x20
  for (let i = 0; i < offset; i++) sum += block[i] as number
  for (let i = offset + length; i < TAR_BLOCK_BYTES; i++) sum += block[i] as number
  return sum
}

/** Returns the number of bytes between the end of an entry's content and the next header. */
export function paddingOf(sizeBytes: number): number {
  return -sizeBytes & (TAR_BLOCK_BYTES - 1)
}

export function octal(value: number, digits: number): string {
  return value.toString(8).padStart(digits, '0')
}

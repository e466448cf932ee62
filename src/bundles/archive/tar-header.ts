/* The dashboard packs folders too, so this file must not depend on Node.js. */
import { octal, paddingOf, TAR_BLOCK_BYTES, TAR_FIELDS, tarChecksum, writeField } from '../../base/binary/tar-block.ts'

const encoder = new TextEncoder()
const ASCII = /^[ -~]*$/

/**
 * Creates the header of a regular file (POSIX.1-1988, "ustar"): owner 0, time 0, mode 755 or 644. Each file has exactly one valid header, so
 * the reader compares headers instead of parsing them.
 * @param block overwritten and returned
 */
export function tarHeader(
  path: string,
  sizeBytes: number,
  isExecutable: boolean,
  block = new Uint8Array(TAR_BLOCK_BYTES),
): Uint8Array {
  block.set((template ??= commonFields()))
  const { prefix, name } = splitTarPath(path) ?? { prefix: '', name: '' }
  writeField(block, TAR_FIELDS.name, name)
  writeField(block, TAR_FIELDS.mode, isExecutable ? '000755 ' : '000644 ')
  writeField(block, TAR_FIELDS.size, `${octal(sizeBytes, 11)} `)
  writeField(block, TAR_FIELDS.prefix, prefix)
  writeField(block, TAR_FIELDS.checksum, `${octal(tarChecksum(block), 6)} `)
  return block
}

/** Returns the zeros that follow content of this size. */
export function tarPadding(sizeBytes: number): Uint8Array {
  return new Uint8Array(paddingOf(sizeBytes))
}

/** Returns the size of an entry with its header and padding. */
export function tarEntryBytes(sizeBytes: number): number {
  return TAR_BLOCK_BYTES + sizeBytes + paddingOf(sizeBytes)
}

let template: Uint8Array | undefined

function commonFields(): Uint8Array {
  const { uid, gid, deviceMajor, deviceMinor, modified, type, magic } = TAR_FIELDS
  const block = new Uint8Array(TAR_BLOCK_BYTES)
  for (const field of [uid, gid, deviceMajor, deviceMinor]) writeField(block, field, '000000 ')
  writeField(block, modified, '00000000000 ')
  writeField(block, type, '0')
  writeField(block, magic, 'ustar\u000000')
  return block
}

/** Splits a path into the header's prefix and name fields, with one character per byte of UTF-8. Returns undefined if it does not fit. */
export function splitTarPath(path: string): { prefix: string; name: string } | undefined {
  let name = ASCII.test(path) ? path : Array.from(encoder.encode(path), (byte) => String.fromCharCode(byte)).join('')
  let prefix = ''
  while (name.length > TAR_FIELDS.name.length) {
    const slash = name.indexOf('/')
    if (slash < 0) return undefined
    prefix += (prefix === '' ? '' : '/') + name.slice(0, slash)
    name = name.slice(slash + 1)
  }
  return prefix.length > TAR_FIELDS.prefix.length ? undefined : { prefix, name }
}

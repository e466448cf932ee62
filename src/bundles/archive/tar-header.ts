/* The dashboard packs folders too, so this file must not depend on Node.js. */

const encoder = new TextEncoder()
const ASCII = /^[ -~]*$/

/** Size of a tar header. File contents are padded to a multiple of this size. */
export const TAR_BLOCK_BYTES = 512

const NAME_BYTES_MAX = 100
const PREFIX_BYTES_MAX = 155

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
  put(block, 0, name)
  put(block, 100, isExecutable ? '000755 ' : '000644 ')
  put(block, 124, octal(sizeBytes, 11))
  put(block, 345, prefix)
  put(block, 148, octal(tarChecksum(block), 6))
  return block
}

/** Returns the zeros that follow content of this size. */
export function tarPadding(sizeBytes: number): Uint8Array {
  return new Uint8Array(-sizeBytes & (TAR_BLOCK_BYTES - 1))
}

/** Returns the size of an entry with its header and padding. */
export function tarEntryBytes(sizeBytes: number): number {
  return TAR_BLOCK_BYTES + sizeBytes + (-sizeBytes & (TAR_BLOCK_BYTES - 1))
}

let template: Uint8Array | undefined

function commonFields(): Uint8Array {
  const block = new Uint8Array(TAR_BLOCK_BYTES)
  for (const offset of [108, 116, 329, 337]) put(block, offset, octal(0, 6))
  put(block, 136, octal(0, 11))
  put(block, 156, '0')
  put(block, 257, 'ustar\u000000')
  return block
}

function put(block: Uint8Array, offset: number, text: string): void {
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i)
    if (code > 0x7f) return block.set(encoder.encode(text), offset)
    block[offset + i] = code
  }
}

/** Returns the sum of a header's bytes, counting the checksum field as spaces. */
export function tarChecksum(block: Uint8Array): number {
  let sum = 8 * 0x20
  for (let i = 0; i < 148; i++) sum += block[i] as number
  for (let i = 156; i < TAR_BLOCK_BYTES; i++) sum += block[i] as number
  return sum
}

/** Splits a path into the header's prefix and name fields. Returns undefined if it does not fit. */
export function splitTarPath(path: string): { prefix: string; name: string } | undefined {
  let name = path
  let prefix = ''
  while (byteLength(name) > NAME_BYTES_MAX) {
    const slash = name.indexOf('/')
    if (slash < 0) return undefined
    prefix += (prefix === '' ? '' : '/') + name.slice(0, slash)
    name = name.slice(slash + 1)
  }
  return byteLength(prefix) > PREFIX_BYTES_MAX ? undefined : { prefix, name }
}

function byteLength(text: string): number {
  return ASCII.test(text) ? text.length : encoder.encode(text).byteLength
}

function octal(value: number, digits: number): string {
  return `${value.toString(8).padStart(digits, '0')} `
}

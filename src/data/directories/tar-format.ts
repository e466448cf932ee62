/*
 * Tar headers. Writing uses the GNU format; reading also accepts ustar and pax (POSIX.1-2001). Names are handled as bytes, because file
 * names need not be valid UTF-8, which tar libraries assume.
 */
import { DeployError } from '../../base/errors.ts'
import { TAR_BLOCK_BYTES, tarChecksum } from '../../bundles/index.ts'
import type { BytePath } from './data-entries.ts'

export const TAR_TYPES = {
  file: '0',
  hardlink: '1',
  link: '2',
  directory: '5',
  longName: 'L',
  longTarget: 'K',
} as const

export interface TarEntry {
  type: string
  path: BytePath
  target: BytePath
  mode: number
  sizeBytes: number
  modifiedMs: number
  /** The owner, which matters only for container volumes. Default: 0. */
  uid?: number
  gid?: number
}

const NAME_BYTES = 100
const GNU_MAGIC = 'ustar  \0'
const USTAR_MAGIC = 'ustar\0'

/** Returns an entry's header, preceded by extra entries for a long name or link target. */
export function encodeHeaders(entry: TarEntry): Buffer {
  const long = (type: string, text: BytePath): Buffer[] => {
    if (text.length <= NAME_BYTES) return []
    const sizeBytes = text.length + 1
    const header = encodeHeader({ type, path: '././@LongLink', target: '', mode: 0o644, sizeBytes, modifiedMs: 0 })
    return [header, Buffer.from(`${text}\0`, 'latin1'), Buffer.alloc(paddingOf(sizeBytes))]
  }
  return Buffer.concat([
    ...long(TAR_TYPES.longTarget, entry.target),
    ...long(TAR_TYPES.longName, entry.path),
    encodeHeader(entry),
  ])
}

/** Returns the number of bytes between the end of an entry's content and the next header. */
export function paddingOf(sizeBytes: number): number {
  return (TAR_BLOCK_BYTES - (sizeBytes % TAR_BLOCK_BYTES)) % TAR_BLOCK_BYTES
}

/** @returns undefined if the block is not a valid header */
export function decodeHeader(block: Buffer): TarEntry | undefined {
  const text = (at: number, length: number): string => untilNul(block.toString('latin1', at, at + length))
  const prefix = block.toString('latin1', 257, 263) === USTAR_MAGIC ? text(345, 155) : ''
  const entry = {
    type: text(156, 1) || TAR_TYPES.file,
    path: `${prefix}${prefix && '/'}${text(0, NAME_BYTES)}`,
    target: text(157, NAME_BYTES),
    mode: readNumber(block.subarray(100, 108)) & 0o7777,
    uid: readNumber(block.subarray(108, 116)) || 0,
    gid: readNumber(block.subarray(116, 124)) || 0,
    sizeBytes: readNumber(block.subarray(124, 136)),
    modifiedMs: readNumber(block.subarray(136, 148)) * 1_000,
  }
  return readNumber(block.subarray(148, 156)) === tarChecksum(block) && isValid(entry) ? entry : undefined
}

/** Returns the fields that a pax extended header overrides. @throws {DeployError} P2P_DEPLOY_INVALID */
export function decodePax(content: string): Partial<TarEntry> {
  const fields: Partial<TarEntry> = {}
  for (let rest = content; rest !== ''; ) {
    const [start = '', length = '0', key = ''] = /^(\d+) ([^=]+)=/.exec(rest) ?? []
    if (rest[Number(length) - 1] !== '\n') throw invalidArchive('an extended header is corrupt')
    const value = rest.slice(start.length, Number(length) - 1)
    rest = rest.slice(Number(length))
    if (key === 'path') fields.path = value
    else if (key === 'linkpath') fields.target = value
    else if (key === 'size') fields.sizeBytes = Number(value)
    else if (key === 'uid' || key === 'gid') fields[key] = Number(value) >>> 0
    else if (key === 'mtime') fields.modifiedMs = Number(value) * 1_000
    else if (key.startsWith('GNU.sparse.')) fields.type = 'S'
  }
  if (!isValid(fields)) throw invalidArchive('an extended header is corrupt')
  return fields
}

export function untilNul(text: string): string {
  return text.split('\0', 1)[0] ?? ''
}

export function invalidArchive(reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_INVALID', `Invalid archive: ${reason}`)
}

function isValid({ sizeBytes = 0, modifiedMs = 0 }: Partial<TarEntry>): boolean {
  return Number.isSafeInteger(sizeBytes) && sizeBytes >= 0 && Number.isFinite(modifiedMs)
}

function encodeHeader({ type, path, target, mode, sizeBytes, modifiedMs, uid = 0, gid = 0 }: TarEntry): Buffer {
  const block = Buffer.alloc(TAR_BLOCK_BYTES)
  block.write(path, 0, NAME_BYTES, 'latin1')
  writeNumber(block.subarray(100, 108), mode)
  writeNumber(block.subarray(108, 116), uid)
  writeNumber(block.subarray(116, 124), gid)
  writeNumber(block.subarray(124, 136), sizeBytes)
  writeNumber(block.subarray(136, 148), Math.floor(modifiedMs / 1_000))
  block.write(type, 156, 'latin1')
  block.write(target, 157, NAME_BYTES, 'latin1')
  block.write(GNU_MAGIC, 257, 'latin1')
  block.write(`${tarChecksum(block).toString(8).padStart(6, '0')}\0 `, 148, 'latin1')
  return block
}

/** Writes octal digits. Negative numbers and sizes from 8 GiB are written in base 256, marked by the highest bit. */
function writeNumber(field: Buffer, value: number): void {
  const digits = value.toString(8).padStart(field.length - 1, '0')
  if (value >= 0 && digits.length < field.length) field.write(digits, 'latin1')
  else {
    field.fill(value < 0 ? 0xff : 0).writeBigInt64BE(BigInt(value), field.length - 8)
    field.writeUInt8(value < 0 ? 0xff : 0x80, 0)
  }
}

function readNumber(field: Buffer): number {
  if (field.readUInt8(0) & 0x80) return Number(field.readBigInt64BE(field.length - 8))
  const digits = untilNul(field.toString('latin1')).trim()
  return /^[0-7]*$/.test(digits) ? Number.parseInt(digits || '0', 8) : Number.NaN
}

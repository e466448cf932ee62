/*
 * Tar headers. Writing uses the GNU format; reading also accepts ustar and pax (POSIX.1-2001). Names are handled as bytes, because file
 * names need not be valid UTF-8, which tar libraries assume.
 */
import {
  octal,
  paddingOf,
  readField,
  TAR_BLOCK_BYTES,
  TAR_FIELDS,
  type TarField,
  tarChecksum,
  writeField,
} from '../../base/binary/tar-block.ts'
import { DeployError } from '../../base/errors.ts'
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

const NAME_BYTES = TAR_FIELDS.name.length
const GNU_MAGIC = 'ustar  \0'
const USTAR_MAGIC = 'ustar'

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

/** Returns the header of a regular file. */
export function fileHeader(path: BytePath, sizeBytes: number, modifiedMs = 0, mode = 0o600): Buffer {
  return encodeHeaders({ type: TAR_TYPES.file, path, target: '', mode, sizeBytes, modifiedMs })
}

/** @returns undefined if the block is not a valid header */
export function decodeHeader(block: Buffer): TarEntry | undefined {
  const prefix = readField(block, TAR_FIELDS.magic) === USTAR_MAGIC ? readField(block, TAR_FIELDS.prefix) : ''
  const entry = {
    type: readField(block, TAR_FIELDS.type) || TAR_TYPES.file,
    path: `${prefix}${prefix && '/'}${readField(block, TAR_FIELDS.name)}`,
    target: readField(block, TAR_FIELDS.target),
    mode: readNumber(block, TAR_FIELDS.mode) & 0o7777,
    uid: readNumber(block, TAR_FIELDS.uid) || 0,
    gid: readNumber(block, TAR_FIELDS.gid) || 0,
    sizeBytes: readNumber(block, TAR_FIELDS.size),
    modifiedMs: readNumber(block, TAR_FIELDS.modified) * 1_000,
  }
  return readNumber(block, TAR_FIELDS.checksum) === tarChecksum(block) && isValid(entry) ? entry : undefined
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
  writeField(block, TAR_FIELDS.name, path.slice(0, NAME_BYTES))
  writeNumber(block, TAR_FIELDS.mode, mode)
  writeNumber(block, TAR_FIELDS.uid, uid)
  writeNumber(block, TAR_FIELDS.gid, gid)
  writeNumber(block, TAR_FIELDS.size, sizeBytes)
  writeNumber(block, TAR_FIELDS.modified, Math.floor(modifiedMs / 1_000))
  writeField(block, TAR_FIELDS.type, type)
  writeField(block, TAR_FIELDS.target, target.slice(0, NAME_BYTES))
  writeField(block, TAR_FIELDS.magic, GNU_MAGIC)
  writeField(block, TAR_FIELDS.checksum, `${octal(tarChecksum(block), 6)}\0 `)
  return block
}

/** Writes octal digits. Negative numbers and sizes from 8 GiB are written in base 256, marked by the highest bit. */
function writeNumber(block: Buffer, field: TarField, value: number): void {
  const { offset, length } = field
  const digits = octal(value, length - 1)
  if (value >= 0 && digits.length < length) return writeField(block, field, digits)

  block.fill(value < 0 ? 0xff : 0, offset, offset + length)
  block.writeBigInt64BE(BigInt(value), offset + length - 8)
  block.writeUInt8(value < 0 ? 0xff : 0x80, offset)
}

function readNumber(block: Buffer, field: TarField): number {
  if (block.readUInt8(field.offset) & 0x80) return Number(block.readBigInt64BE(field.offset + field.length - 8))
  const digits = readField(block, field).trim()
  return /^[0-7]*$/.test(digits) ? Number.parseInt(digits || '0', 8) : Number.NaN
}

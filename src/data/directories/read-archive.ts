import { pipeline, Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import { formatBytes } from '../../base/binary/bytes.ts'
import { paddingOf, TAR_BLOCK_BYTES } from '../../base/binary/tar-block.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { ByteStreamReader } from '../../bundles/index.ts'
import { freeAfterUse } from './chunks.ts'
import { type BytePath, parentOf, quote } from './data-entries.ts'
import { type DataItem, FORMAT } from './data-stream.ts'
import { decodeHeader, decodePax, invalidArchive, TAR_TYPES, type TarEntry, untilNul } from './tar-format.ts'

/** Maximum size of a long name or an extended header. */
const EXTENSION_BYTES_MAX = 1024 * 1024
const PATH_BYTES_MAX = 4_096
/** The attributes of every directory are held in memory until the archive ends. */
const DIRECTORIES_MAX = 1_000_000
const DIRECTORY_PATHS_BYTES_MAX = 128 * 1024 * 1024

const UNSUPPORTED: Readonly<Record<string, string>> = {
  3: 'a device',
  4: 'a device',
  6: 'a FIFO',
  S: 'stored as a sparse file. Create the archive without --sparse',
}

/**
 * Converts a tar archive, which may be gzipped, to the stream that a move receives, but with empty digests. The stream is complete only after
 * the whole archive has been checked.
 * @param onFile called with each file's size before the file is written
 * @param freesChunks whether to free the source's chunks. Each chunk of the result is then valid only until the next item is requested
 * @throws {DeployError} P2P_DEPLOY_INVALID if the archive is truncated or corrupt, or has an entry that must not be created
 */
export async function* readArchive(
  source: AsyncIterable<Uint8Array>,
  nowMs: number,
  onFile: (sizeBytes: number) => void,
  freesChunks = false,
): AsyncGenerator<DataItem, void, undefined> {
  const reader = new ByteStreamReader(freesChunks ? freeAfterUse(decompress(source)) : decompress(source))
  const directories = new Map<BytePath, { mode: number; modifiedMs: number }>([
    ['', { mode: 0o700, modifiedMs: nowMs }],
  ])
  let entries = 0
  let pathsBytes = 0
  /** Creates a directory and its parents, which an archive need not list. */
  function* create(path: BytePath): Generator<DataItem> {
    if (directories.has(path)) return
    if (directories.size > DIRECTORIES_MAX) throw invalidArchive(`it has more than ${DIRECTORIES_MAX} directories`)
    pathsBytes += path.length
    if (pathsBytes > DIRECTORY_PATHS_BYTES_MAX)
      throw invalidArchive(`the paths of its directories exceed ${formatBytes(DIRECTORY_PATHS_BYTES_MAX)} in total`)
    yield* create(parentOf(path))
    directories.set(path, { mode: 0o755, modifiedMs: nowMs })
    entries++
    yield { entry: { kind: 'directory', path, mode: 0o700 } }
  }
  try {
    yield { format: FORMAT }
    for await (const { type, target, mode, sizeBytes, modifiedMs, ...named } of headers(reader)) {
      const path = innerPath(named.path)
      if (type === TAR_TYPES.directory || (type === TAR_TYPES.file && named.path.endsWith('/'))) {
        yield* create(path)
        directories.set(path, { mode: path === '' ? mode | 0o700 : mode, modifiedMs })
        continue
      }
      yield* create(parentOf(path))
      entries++
      if (type === TAR_TYPES.hardlink) yield { entry: { kind: 'hardlink', path, target: innerPath(target) } }
      else if (type === TAR_TYPES.link) {
        if (!isLinkInside(path, target))
          throw invalidArchive(`the link ${quote(path)} points outside the data directory, to ${quote(target)}`)
        yield { entry: { kind: 'link', path, target, modifiedMs } }
      } else if (type === TAR_TYPES.file) {
        onFile(sizeBytes)
        yield { entry: { kind: 'file', path, mode, sizeBytes, modifiedMs } }
        yield* reader.stream(sizeBytes, undefined)
        yield { sha256: '' }
        await reader.take(paddingOf(sizeBytes), undefined)
      } else throw invalidArchive(`${quote(path)} is ${UNSUPPORTED[type] ?? `of the unsupported type ${quote(type)}`}`)
    }
  } catch (error) {
    throw archiveError(error)
  }
  if (entries === 0) throw invalidArchive('it contains no files')
  for (const [path, attributes] of [...directories].reverse()) yield { close: { path, ...attributes } }
  yield { entries }
}

/** Explains an error from reading an archive. Other errors are returned unchanged. */
export function archiveError(error: unknown): unknown {
  if (codeOf(error) === 'P2P_BUNDLE_DAMAGED' || systemCode(error) === 'Z_BUF_ERROR')
    return invalidArchive('it is truncated. Copy or export it again')
  return systemCode(error)?.startsWith('Z_') ? invalidArchive(`its gzip data is corrupt (${messageOf(error)})`) : error
}

/**
 * Whether a symbolic link stays inside the data directory, provided that all other links do. `..` is allowed only at the start of the target,
 * because after a component that is itself a link, it could resolve to anywhere.
 */
export function isLinkInside(path: BytePath, target: BytePath): boolean {
  const names = target.split('/').filter((name) => name !== '' && name !== '.')
  const ups = names.lastIndexOf('..') + 1
  const isPortable = process.platform !== 'win32' || !/[\\:]/.test(target)
  const isRelative = isPortable && /^[^/\0][^\0]*$/.test(target) && target.length <= PATH_BYTES_MAX
  return isRelative && ups < path.split('/').length && names.slice(0, ups).every((name) => name === '..')
}

/** Yields each entry's header with its extensions applied. The caller must read a file's content before it continues. */
export async function* headers(reader: ByteStreamReader): AsyncGenerator<TarEntry> {
  let extension: Partial<TarEntry> = {}
  for (let isFirst = true; ; isFirst = false) {
    const block = Buffer.from(await reader.take(TAR_BLOCK_BYTES, undefined))
    if (isZero(block)) return readPadding(reader)
    const header = decodeHeader(block)
    if (!header) throw invalidArchive(isFirst ? 'it is not a tar file or a gzipped tar file' : 'a header is corrupt')
    if (!'LKxg'.includes(header.type)) {
      yield { ...header, ...extension }
      extension = {}
      continue
    }
    const { type, sizeBytes } = header
    if (sizeBytes > EXTENSION_BYTES_MAX) throw invalidArchive('an extended header is too large')
    const padded = await reader.take(sizeBytes + paddingOf(sizeBytes), undefined)
    const content = Buffer.from(padded).toString('latin1', 0, sizeBytes)
    if (type === TAR_TYPES.longName) extension.path = untilNul(content)
    else if (type === TAR_TYPES.longTarget) extension.target = untilNul(content)
    else if (type === 'x') Object.assign(extension, decodePax(content))
  }
}

/** Reads the zeros that end an archive. Reading to the very end also verifies the gzip checksum. */
async function readPadding(reader: ByteStreamReader): Promise<void> {
  do {
    if (!isZero(await reader.take(TAR_BLOCK_BYTES, undefined)))
      throw invalidArchive('data follows its end marker, so it is corrupt or consists of several archives')
  } while (!(await reader.isAtEnd()))
}

/** Normalises a path; the data directory itself is the empty string. */
export function innerPath(path: BytePath): BytePath {
  if (path.length > PATH_BYTES_MAX || path.includes('\0'))
    throw invalidArchive(`${quote(path.slice(0, 100))} is not a valid path`)
  const names = path.split('/').filter((name) => name !== '' && name !== '.')
  if (!path.startsWith('/') && !names.includes('..')) return names.join('/')
  throw invalidArchive(`${quote(path)} is outside the data directory. Create it with: tar -cf FILE -C DIRECTORY .`)
}

function isZero(bytes: Uint8Array): boolean {
  return bytes.every((byte) => byte === 0)
}

/** Passes an archive through, and unzips it if it is gzipped. */
export async function* decompress(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const iterator = source[Symbol.asyncIterator]()
  let start = Buffer.alloc(0)
  while (start.length < 2) {
    const next = await iterator.next()
    if (next.done) return
    start = Buffer.concat([start, next.value])
  }
  async function* all(): AsyncGenerator<Uint8Array> {
    yield start
    yield* { [Symbol.asyncIterator]: () => iterator }
  }
  const isGzip = start.readUInt16BE(0) === 0x1f8b
  yield* isGzip
    ? pipeline(Readable.from(all(), { objectMode: false }), createGunzip({ chunkSize: 256 * 1024 }), () => {})
    : all()
}

import { createHash } from 'node:crypto'
import { type FileHandle, open, stat } from 'node:fs/promises'
import { CHUNK_BYTES_MAX } from '../../bundles/index.ts'
import {
  attributesOf,
  type DataEntry,
  dataEntries,
  fileError,
  pathIn,
  quote,
  type WalkOptions,
} from './data-entries.ts'
import { type DataItem, type DataPosition, FORMAT, type SentEntry } from './data-stream.ts'

/** Sparse files are scanned for holes in blocks of this size. */
export const BLOCK_BYTES = 4_096
/** Node.js cannot seek to the end of a hole, so holes are read in large chunks. */
const SPARSE_READ_BYTES = 4 * CHUNK_BYTES_MAX
const ZEROS = Buffer.alloc(SPARSE_READ_BYTES)
/** Number of entries or reads after which a keepalive is sent if there was nothing else to send. This stops the stream from timing out. */
const KEEPALIVE_STEPS = 256
export const SET_ID_BITS = 0o6000

export interface SendOptions extends Pick<WalkOptions, 'skips' | 'only'> {
  /** Called with a description of each item that is not copied. */
  onNote?: (note: string) => void
}

/**
 * Streams a directory from the given position. The directory must not be modified meanwhile.
 * @throws {DeployError} P2P_DEPLOY_INVALID if a file cannot be read
 */
export async function* sentData(
  root: string,
  position: DataPosition,
  { onNote, ...walk }: SendOptions = {},
): AsyncGenerator<DataItem, void, undefined> {
  yield { format: FORMAT }
  const directories = [{ path: '', ...attributesOf(await stat(root, { bigint: true })) }]
  let entries = 0
  for await (const entry of dataEntries(root, walk)) {
    if (entry.kind === 'skipped') {
      onNote?.(`Not copied: ${entry.what} ${quote(entry.path)}`)
      continue
    }
    if (entry.kind === 'directory') directories.push(entry)
    if (entry.kind === 'file' && entry.mode & SET_ID_BITS)
      onNote?.(`Not copied: setuid or setgid bit of ${quote(entry.path)}`)
    const offset = entries === position.entries ? position.offset : 0
    if (entries++ < position.entries) {
      if (entries % KEEPALIVE_STEPS === 0) yield {}
      continue
    }
    const sent = sentEntry(entry)
    yield { entry: sent }
    if (sent.kind !== 'file') continue
    let file: FileHandle | undefined
    try {
      file = await open(pathIn(root, entry.path))
      yield* sent.isSparse ? sparseContent(file) : content(file, offset)
    } catch (error) {
      throw fileError('read', entry.path, error)
    } finally {
      await file?.close()
    }
  }
  // Finalise directories last, children before parents: writing into a directory changes its modification time, and its final mode may forbid
  // writing.
  for (const { path, mode, modifiedMs } of directories.reverse()) yield { close: { path, mode, modifiedMs } }
  yield { entries }
}

type CopiedEntry = Exclude<DataEntry, { kind: 'skipped' }>

export function sentEntry(entry: CopiedEntry): SentEntry {
  if (entry.kind !== 'file') return entry
  const { storedBytes, ...file } = entry
  return { ...file, ...(storedBytes + BLOCK_BYTES <= file.sizeBytes && { isSparse: true }) }
}

async function* content(file: FileHandle, offset: number): AsyncGenerator<DataItem> {
  const hash = createHash('sha256')
  const chunks = file.createReadStream({ highWaterMark: CHUNK_BYTES_MAX, autoClose: false }) as AsyncIterable<Buffer>
  let at = 0
  let reads = 0
  for await (const chunk of chunks) {
    // Bytes that the receiver already has are still read, because the digest covers the entire file.
    hash.update(chunk)
    if (at + chunk.length > offset) yield chunk.subarray(Math.max(0, offset - at))
    else if (++reads % KEEPALIVE_STEPS === 0) yield {}
    at += chunk.length
  }
  yield { sha256: hash.digest('hex') }
}

/** Sends a sparse file from its start. The digest covers the data and the lengths of the holes, so that no zeros are hashed. */
async function* sparseContent(file: FileHandle): AsyncGenerator<DataItem> {
  const hash = createHash('sha256')
  const buffer = Buffer.allocUnsafe(SPARSE_READ_BYTES)
  let hole = 0
  function* flushHole(): Generator<DataItem> {
    if (hole === 0) return
    hash.update(`${hole};`)
    yield { hole }
    hole = 0
  }
  for (;;) {
    const { bytesRead } = await file.read(buffer)
    if (bytesRead === 0) break
    const chunk = buffer.subarray(0, bytesRead)
    const isHole = (at: number, length = BLOCK_BYTES): boolean => isZero(chunk.subarray(at, at + length))
    let at = isHole(0, bytesRead) ? bytesRead : 0
    hole += at
    while (at < bytesRead) {
      let end = at
      while (end < bytesRead && end - at < CHUNK_BYTES_MAX && !isHole(end)) end += BLOCK_BYTES
      if (end === at) {
        hole += Math.min(BLOCK_BYTES, bytesRead - at)
        at += BLOCK_BYTES
        continue
      }
      yield* flushHole()
      const data = Buffer.from(chunk.subarray(at, end))
      hash.update(data)
      yield data
      at = end
    }
    if (hole >= KEEPALIVE_STEPS * SPARSE_READ_BYTES) yield* flushHole()
  }
  yield* flushHole()
  yield { sha256: hash.digest('hex') }
}

export function isZero(bytes: Buffer): boolean {
  return bytes.equals(ZEROS.subarray(0, bytes.length))
}

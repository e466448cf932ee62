import { hash } from 'node:crypto'
import type { FileHandle } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { crc32, createGzip } from 'node:zlib'
import { TAR_BLOCK_BYTES } from '../../base/binary/tar-block.ts'
import type { BaseBundle } from '../contract/artifact-uploads.ts'
import type { BundleFile } from './bundle-manifest.ts'
import { BUNDLE_MANIFEST_NAME } from './exclusions.ts'
import { checkSegmentCount, encodeHeader, idOfFiles, type Reference, SEGMENT_HEADER_BYTES } from './segments.ts'
import { tarEntryBytes, tarHeader, tarPadding } from './tar-header.ts'

/** A part of the archive that is compressed on its own. */
export interface PlannedSegment {
  id: string
  fileCount: number
  /** Called only if the base bundle lacks the segment. */
  content(): AsyncIterable<Uint8Array> | Iterable<Uint8Array>
}

/** Uncompressed sizes. Smaller segments compress worse, and larger ones make a small change expensive to send. */
const SEGMENT_BYTES_MEAN = 256 * 1_024
const SEGMENT_BYTES_MAX = 512 * 1_024
/** Size of the header that zlib writes, which is replaced by the segment's own. */
const GZIP_HEADER_BYTES = 10
/** Number of segments that are compressed at the same time. This leaves one thread of the pool for writing. */
const COMPRESSIONS_MAX = 3

/**
 * Divides an archive into segments.
 * @param head the encoded manifest, which ends with the list of `files`
 * @param entries returns the tar entries of the files from index `from` up to `to`
 */
export function planSegments(
  head: Uint8Array,
  files: readonly BundleFile[],
  entries: (from: number, to: number) => AsyncIterable<Uint8Array>,
): PlannedSegment[] {
  const literal = (...parts: Uint8Array[]): PlannedSegment => {
    const bytes = Buffer.concat(parts)
    return { id: hash('sha256', bytes), fileCount: 0, content: () => [bytes] }
  }
  // Each run of the list takes the comma or bracket that follows it.
  const list = runsOf(files, ({ path }) => path.length + 128).map(([from, to]) => {
    return Buffer.byteLength(JSON.stringify(files.slice(from, to))) - 1
  })
  let at = head.byteLength - list.reduce((sum, length) => sum + length, '}'.length)
  return [
    literal(tarHeader(BUNDLE_MANIFEST_NAME, head.byteLength, false), head.subarray(0, at)),
    ...list.map((length) => literal(head.subarray(at, (at += length)))),
    literal(head.subarray(at), tarPadding(head.byteLength)),
    ...runsOf(files, ({ sizeBytes }) => tarEntryBytes(sizeBytes)).map(([from, to]) => ({
      id: idOfFiles(files.slice(from, to)),
      fileCount: to - from,
      content: () => entries(from, to),
    })),
    literal(new Uint8Array(2 * TAR_BLOCK_BYTES)),
  ]
}

/** Divides files into runs. Whether a run ends after a file depends on that file's path and size, so a change moves only nearby boundaries. */
function runsOf(files: readonly BundleFile[], bytesOf: (file: BundleFile) => number): [from: number, to: number][] {
  const runs: [number, number][] = []
  let from = 0
  let runBytes = 0
  const endAt = (to: number): void => {
    if (to > from) runs.push([from, to])
    from = to
    runBytes = 0
  }
  for (const [index, file] of files.entries()) {
    const bytes = bytesOf(file)
    if (runBytes + bytes > SEGMENT_BYTES_MAX) endAt(index)
    runBytes += bytes
    if (crc32(file.path) / 2 ** 32 < bytes / SEGMENT_BYTES_MEAN) endAt(index + 1)
  }
  endAt(files.length)
  return runs
}

export interface SegmentOptions {
  /** Segments that this bundle has are written as references, which makes the output a patch. */
  base: BaseBundle | undefined
  signal: AbortSignal | undefined
  /** Called with the size of the complete bundle so far, and the fraction of the segments that are done. May throw. */
  onProgress: (sizeBytes: number, fraction: number) => void
}

/** Compresses segments into a file. @returns the size of the complete bundle, and how much of it the base provides */
export async function writeSegments(
  output: FileHandle,
  segments: readonly PlannedSegment[],
  { base, signal, onProgress }: SegmentOptions,
): Promise<{ sizeBytes: number; reusedBytes: number }> {
  checkSegmentCount(segments.length)
  const stored = referencesTo(base)
  const missing = segments.filter((segment) => !stored.has(keyOf(segment)))
  const compressing: Readable[] = []
  const nextCompressed = (): Readable => {
    for (const segment of missing.splice(0, COMPRESSIONS_MAX - compressing.length))
      compressing.push(compress(segment, signal))
    return compressing.shift() as Readable
  }
  let position = 0
  let sizeBytes = 0
  let reusedBytes = 0
  let previous: Reference | undefined
  let previousPosition = 0
  try {
    for (const [index, segment] of segments.entries()) {
      signal?.throwIfAborted()
      const reference = stored.get(keyOf(segment))
      if (reference && previous && previous.offset + previous.sizeBytes === reference.offset) {
        previous.sizeBytes += reference.sizeBytes
      } else {
        if (previous) await writeAt(output, encodeHeader(previous), previousPosition)
        previous = reference && { ...reference }
        previousPosition = position
        position += reference ? SEGMENT_HEADER_BYTES : await writeSegment(output, position, segment, nextCompressed())
      }
      sizeBytes += reference?.sizeBytes ?? position - previousPosition
      reusedBytes += reference?.sizeBytes ?? 0
      onProgress(sizeBytes, (index + 1) / segments.length)
    }
  } finally {
    for (const unused of compressing) unused.destroy()
  }
  if (previous) await writeAt(output, encodeHeader(previous), previousPosition)
  return { sizeBytes, reusedBytes }
}

function referencesTo(base: BaseBundle | undefined): Map<string, Reference> {
  const references = new Map<string, Reference>()
  if (!base) return references
  let offset = 0
  for (const segment of base.segments) {
    references.set(keyOf(segment), { bundle: base.digest, offset, sizeBytes: segment.sizeBytes })
    offset += segment.sizeBytes
  }
  return references
}

function keyOf({ id, fileCount }: Pick<PlannedSegment, 'id' | 'fileCount'>): string {
  return `${id} ${fileCount}`
}

/** Starts compressing a segment. The stream buffers a chunk or two, and then waits for its reader. */
function compress(segment: PlannedSegment, signal: AbortSignal | undefined): Readable {
  const gzip = createGzip({ chunkSize: 128 * 1_024 })
  // The stream's reader gets the same error.
  pipeline(Readable.from(segment.content()), gzip, { signal }).catch(() => {})
  return gzip
}

/** @returns the segment's compressed size */
async function writeSegment(
  output: FileHandle,
  position: number,
  segment: PlannedSegment,
  compressed: AsyncIterable<Buffer>,
): Promise<number> {
  let sizeBytes = SEGMENT_HEADER_BYTES - GZIP_HEADER_BYTES
  for await (const chunk of compressed) {
    await writeAt(output, chunk, position + sizeBytes)
    sizeBytes += chunk.byteLength
  }
  await writeAt(output, encodeHeader({ id: segment.id, fileCount: segment.fileCount, sizeBytes }), position)
  return sizeBytes
}

async function writeAt(output: FileHandle, bytes: Uint8Array, position: number): Promise<void> {
  for (let at = 0; at < bytes.byteLength; ) {
    at += (await output.write(bytes, at, bytes.byteLength - at, position + at)).bytesWritten
  }
}

import { createHash, type Hash, hash as hashOnce } from 'node:crypto'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { TAR_BLOCK_BYTES, paddingOf } from '../../base/binary/tar-block.ts'
import type { BundleSegment } from '../contract/artifact-uploads.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { bundleError, damagedError } from './bundle-error.ts'
import { BUNDLE_LIMITS } from './bundle-limits.ts'
import {
  type BundleFile,
  type BundleManifest,
  decodeAcceptedManifest,
  decodeBundleManifest,
} from './bundle-manifest.ts'
import { FILES_PER_TURN } from './entry-name.ts'
import { BUNDLE_MANIFEST_NAME } from './exclusions.ts'
import { ByteStreamReader } from './byte-reader.ts'
import { unexpectedEntry } from './unexpected-entry.ts'
import { inflate, inflateAhead, MeasuredSource } from './inflate.ts'
import { checkSegmentCount, idOfFiles, notASegment, peekHeader } from './segments.ts'
import { tarEntryBytes, tarHeader } from './tar-header.ts'

export interface ReadBundleOptions {
  /** Expected SHA-256 of the bytes. */
  digest: ArtifactDigest
  /** Expected number of bytes. */
  sizeBytes: number
  signal: AbortSignal
  /** Called before the first file. `bytes` is the content of the first entry. */
  onManifest?: (manifest: BundleManifest, bytes: Uint8Array) => Promise<void>
  /** Must consume the file's entire content, which is then verified against the manifest. */
  onFile?: (file: BundleFile, content: FileContent) => Promise<void>
  /**
   * Whether to pass over a segment without decompressing it, because the caller has already verified its files. `onFile` is then not called
   * for them.
   * @param offset position of the segment in the bundle
   */
  skips?: (files: readonly BundleFile[], offset: number) => boolean
}

export type FileContent = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

/** An archive ends with two blocks of zeros. */
const END_BYTES = 2 * TAR_BLOCK_BYTES
const ZEROS = new Uint8Array(TAR_BLOCK_BYTES)
const expectedHeader = new Uint8Array(TAR_BLOCK_BYTES)
/** Segments up to this size, compressed and not, are decompressed in memory while earlier ones are verified. */
const AHEAD_BYTES_MAX = 1_024 * 1_024
const AHEAD_SEGMENTS_MAX = 2

/**
 * Reads and verifies an entire bundle. The format is canonical: after the manifest, every byte except file contents is known in advance, and
 * any difference is rejected. No other tar reader can therefore interpret the archive differently.
 * @throws {DeployError} P2P_BUNDLE_INVALID, P2P_BUNDLE_DAMAGED, P2P_BUNDLE_TOO_LARGE, P2P_BUNDLE_ENTRY_FORBIDDEN with `details.reason` and
 * `details.entry`; P2P_ARTIFACT_DIGEST_MISMATCH; errors from the source or a callback
 */
export async function readBundle(
  source: AsyncIterable<Uint8Array>,
  options: ReadBundleOptions,
): Promise<BundleManifest> {
  await using input = new ByteStreamReader(source)
  options.signal.throwIfAborted()
  return await ((await peekHeader(input)) ? readSegments : readStream)(input.rest(), options)
}

function readStream(source: AsyncIterable<Uint8Array>, options: ReadBundleOptions): Promise<BundleManifest> {
  return reading(inflate(source, options.digest, options.signal), async (reader) => {
    const manifest = await takeHead(reader, options)
    for (const file of manifest.files) await takeFile(reader, file, manifest, options.onFile ?? readThrough)
    await takeEnd(reader, manifest)
    return manifest
  })
}

/** Like {@link readStream}, and also verifies that each segment holds exactly what its header says, because later versions rely on that. */
async function readSegments(source: AsyncIterable<Uint8Array>, options: ReadBundleOptions): Promise<BundleManifest> {
  const { signal, onFile = readThrough } = options
  const measured = new MeasuredSource(source)
  const input = new ByteStreamReader(measured)
  let count = 0
  let offset = 0
  const peek = async (): Promise<BundleSegment | undefined> => {
    signal.throwIfAborted()
    const header = await peekHeader(input)
    if (header ? 'bundle' in header : !(await input.isAtEnd())) throw notASegment()
    return header as BundleSegment | undefined
  }
  const take = ({ sizeBytes }: BundleSegment): AsyncIterable<Uint8Array> => {
    checkSegmentCount(++count)
    offset += sizeBytes
    return input.stream(sizeBytes, undefined)
  }
  const withoutFiles = async function* (): AsyncGenerator<Uint8Array, void, undefined> {
    for (let segment = await peek(); segment?.fileCount === 0; segment = await peek()) {
      const hash = createHash('sha256')
      yield* hashChunks(inflate(take(segment), undefined, signal), hash)
      if (hash.digest('hex') !== segment.id) throw wrongSegment()
    }
  }
  const manifest = await reading(withoutFiles(), async (reader) => {
    const head = await takeHead(reader, options)
    if (!(await reader.isAtEnd())) throw wrongSegment()
    return head
  })
  const pending: { files: readonly BundleFile[]; content: AsyncIterable<Uint8Array> }[] = []
  const verifyPending = async (keptCount: number): Promise<void> => {
    for (const { files, content } of pending.splice(0, pending.length - keptCount)) {
      await reading(content, async (reader) => {
        for (const [index, file] of files.entries()) {
          if (index % FILES_PER_TURN === 0) await nextTurn()
          await takeFile(reader, file, manifest, onFile)
        }
        if (!(await reader.isAtEnd())) throw wrongSegment()
      })
    }
  }
  for (let index = 0; index < manifest.files.length; ) {
    const segment = await peek()
    if (!segment) throw notASegment()
    const files = manifest.files.slice(index, (index += segment.fileCount))
    if (files.length === 0 || files.length < segment.fileCount || idOfFiles(files) !== segment.id) throw wrongSegment()
    if (options.skips?.(files, offset)) {
      for await (const _part of take(segment)) continue
      continue
    }
    const entryBytes = files.reduce((sum, { sizeBytes }) => sum + tarEntryBytes(sizeBytes), 0)
    const isSmall = Math.max(entryBytes, segment.sizeBytes) <= AHEAD_BYTES_MAX
    const content = isSmall
      ? inflateAhead(await new ByteStreamReader(take(segment)).take(segment.sizeBytes, undefined), entryBytes, signal)
      : inflate(take(segment), undefined, signal)
    pending.push({ files, content })
    await verifyPending(isSmall ? AHEAD_SEGMENTS_MAX : 0)
  }
  await verifyPending(0)
  await reading(withoutFiles(), (reader) => takeEnd(reader, manifest))
  if (await peek()) throw wrongSegment()
  measured.checkDigest(options.digest)
  return manifest
}

function wrongSegment(): Error {
  return damagedError('segment-mismatch', undefined, 'has a segment that does not match its header.')
}

async function reading<T>(
  source: AsyncIterable<Uint8Array>,
  read: (reader: ByteStreamReader) => Promise<T>,
): Promise<T> {
  await using reader = new ByteStreamReader(source)
  return await read(reader)
}

async function takeHead(reader: ByteStreamReader, options: ReadBundleOptions): Promise<BundleManifest> {
  const bytes = await takeManifest(reader)
  const manifest = await decodeBundleManifest(bytes)
  checkRatio(manifest, options.sizeBytes)
  await options.onManifest?.(manifest, bytes)
  return manifest
}

/**
 * Reads only a bundle's manifest, without validating its list of files or verifying the files against it. Unpacking does both.
 * @throws {DeployError} the same errors as {@link readBundle}
 */
export async function readBundleManifest(
  source: AsyncIterable<Uint8Array>,
  signal: AbortSignal,
): Promise<BundleManifest> {
  return decodeAcceptedManifest(await reading(inflate(source, undefined, signal), takeManifest))
}

/** Checks the compression ratio. @throws {DeployError} P2P_BUNDLE_TOO_LARGE if the ratio indicates a decompression bomb */
export function checkRatio(manifest: BundleManifest, bundleBytes: number): void {
  const { ratioFreeBytes, ratioMax } = BUNDLE_LIMITS
  const totalBytes = manifest.files.reduce((sum, file) => sum + file.sizeBytes, 0)
  if (totalBytes <= ratioFreeBytes + ratioMax * bundleBytes) return
  const sentence = `unpacks to ${totalBytes} bytes, more than ${ratioMax} times its size. Exclude highly repetitive files.`
  throw bundleError('P2P_BUNDLE_TOO_LARGE', 'bomb', undefined, sentence)
}

async function takeManifest(reader: ByteStreamReader): Promise<Uint8Array> {
  const header = await reader.take(TAR_BLOCK_BYTES, undefined)
  const sizeBytes = Number.parseInt(Buffer.from(header.subarray(124, 135)).toString('latin1'), 8)
  if (!(sizeBytes >= 0) || !isEqual(header, tarHeader(BUNDLE_MANIFEST_NAME, sizeBytes, false))) {
    throw bundleError('P2P_BUNDLE_INVALID', 'no-manifest', undefined, `does not begin with ${BUNDLE_MANIFEST_NAME}.`)
  }
  if (sizeBytes > BUNDLE_LIMITS.manifestBytesMax) {
    throw bundleError(
      'P2P_BUNDLE_TOO_LARGE',
      'manifest-too-large',
      BUNDLE_MANIFEST_NAME,
      `is ${sizeBytes} bytes; the limit is ${BUNDLE_LIMITS.manifestBytesMax}. Deploy fewer files.`,
    )
  }
  const bytes = await reader.take(sizeBytes, BUNDLE_MANIFEST_NAME)
  await takePadding(reader, sizeBytes, BUNDLE_MANIFEST_NAME)
  return bytes
}

async function takeFile(
  reader: ByteStreamReader,
  file: BundleFile,
  manifest: BundleManifest,
  onFile: (file: BundleFile, content: FileContent) => Promise<void>,
): Promise<void> {
  const header = reader.takeBuffered(TAR_BLOCK_BYTES) ?? (await reader.take(TAR_BLOCK_BYTES, file.path))
  if (!isEqual(header, tarHeader(file.path, file.sizeBytes, file.isExecutable, expectedHeader))) {
    throw unexpectedEntry(header, file, manifest)
  }
  // Most files are small enough that streaming would cost more than hashing and writing them.
  const complete = reader.takeBuffered(file.sizeBytes)
  let sha256: string
  if (complete) {
    sha256 = hashOnce('sha256', complete)
    await onFile(file, [complete])
  } else {
    const hash = createHash('sha256')
    await onFile(file, hashChunks(reader.stream(file.sizeBytes, file.path), hash))
    sha256 = hash.digest('hex')
  }
  if (sha256 !== file.sha256)
    throw damagedError('content-mismatch', file.path, 'does not match its checksum in the manifest.')
  await takePadding(reader, file.sizeBytes, file.path)
}

async function* hashChunks(
  content: AsyncIterable<Uint8Array>,
  hash: Hash,
): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const part of content) {
    hash.update(part)
    yield part
  }
}

async function readThrough(_file: BundleFile, content: FileContent): Promise<void> {
  for await (const _part of content) continue
}

/** Reads the padding up to the next block, which must be zeros. */
async function takePadding(reader: ByteStreamReader, sizeBytes: number, entry: string): Promise<void> {
  const length = paddingOf(sizeBytes)
  const padding = reader.takeBuffered(length) ?? (await reader.take(length, entry))
  if (!isZero(padding)) {
    throw bundleError('P2P_BUNDLE_INVALID', 'padding', entry, 'is followed by non-zero padding.')
  }
}

async function takeEnd(reader: ByteStreamReader, manifest: BundleManifest): Promise<void> {
  const block = await reader.take(TAR_BLOCK_BYTES, undefined)
  if (!isZero(block)) throw unexpectedEntry(block, undefined, manifest)
  const second = await reader.take(END_BYTES - TAR_BLOCK_BYTES, undefined)
  if (!isZero(second) || !(await reader.isAtEnd())) {
    throw bundleError(
      'P2P_BUNDLE_INVALID',
      'after-end',
      undefined,
      'has data after the end of the archive. Pack the service again.',
    )
  }
}

function isZero(bytes: Uint8Array): boolean {
  return isEqual(bytes, ZEROS.subarray(0, bytes.byteLength))
}

function isEqual(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0
}

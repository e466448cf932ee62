import { createHash, hash as hashOnce } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { type FileHandle, open, rm } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { createGzip } from 'node:zlib'
import { TAR_BLOCK_BYTES } from '../../base/binary/tar-block.ts'
import type { BaseBundle } from '../contract/artifact-uploads.ts'
import type { BuildCommand, ImageBuild } from '../contract/build.ts'
import type { ArtifactDigest } from '../contract/artifact.ts'
import { joinChunks } from './join-chunks.ts'
import { bundleError, tooLargeToPackError } from './bundle-error.ts'
import { BUNDLE_LIMITS } from './bundle-limits.ts'
import {
  BUNDLE_FORMAT,
  type BundleFile,
  type BundleManifest,
  checkFiles,
  decodeBundleManifest,
  encodeBundleManifest,
} from './bundle-manifest.ts'
import { FILES_PER_TURN } from './entry-name.ts'
import { BUNDLE_MANIFEST_NAME } from './exclusions.ts'
import type { NativePackage } from './native-code.ts'
import { fileChangedError, type PackedFile } from './packed-file.ts'
import { checkRatio } from './read-bundle.ts'
import { tarEntryBytes, tarHeader, tarPadding } from './tar-header.ts'
import { planSegments, writeSegments } from './write-segments.ts'

export interface PackedBundle {
  /** Digest and size of the written file. */
  digest: ArtifactDigest
  sizeBytes: number
  /** Set if the file is a patch: the size of the complete bundle, and the base's digest if nothing differs from it. */
  patch?: { bundleBytes: number; sameAs?: ArtifactDigest }
  manifest: BundleManifest
  /** Excluded files and folders that the service might need. */
  leftOut?: readonly string[]
  /** What was packed of a folder. Absent for a container. */
  contents?: readonly PackedFile[]
  /** Packages that do not run on every machine. */
  native?: readonly NativePackage[]
  /** Set to `files` for a static site without code, and to `detected` for a program whose start command was auto-detected. Otherwise undefined. */
  runs?: 'files' | 'detected' | undefined
  /** Set if the bundle is source: how a node builds it. */
  build?: { folder: string; commands: BuildCommand[]; image?: ImageBuild; variables?: string[]; reads?: string[] }
  /** Sentences that describe what was detected, and any warnings. */
  notes?: readonly string[]
}

/** Enables segments for a large bundle. */
export interface SegmentedBundleOptions {
  /** Returns the stored bundle that the output may be a patch of. */
  baseOf?: ((service: string) => Promise<BaseBundle | undefined>) | undefined
  /** Remembers the hashes of files, so that several bundles of one folder read it once. */
  hashes?: Map<string, string> | undefined
  /** Only checks the names, number and sizes of the files. Nothing is read or written, and the result has no digest. */
  isDryRun?: boolean | undefined
  /** Called with a fraction from 0 to 1. */
  onProgress?: ((fraction: number) => void) | undefined
}

/** A smaller archive is not divided into segments. */
const SEGMENTED_BYTES_MIN = 1_024 * 1_024
/** Hashing the files takes about this fraction of the time, and compressing them the rest. */
const HASHING_SHARE = 0.25

/** Offset of the operating system byte in a gzip header; 255 means "unknown" (RFC 1952 section 2.3.1). */
const GZIP_SYSTEM_OFFSET = 9
const GZIP_SYSTEM_UNKNOWN = 255
const NO_HASH = '0'.repeat(64)
const WRITE_BYTES = 256 * 1_024

/**
 * Writes files into a bundle.
 * @param files sorted by path in code unit order
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID, P2P_BUNDLE_TOO_LARGE, P2P_BUNDLE_ENTRY_FORBIDDEN
 */
export async function packFiles(
  files: readonly PackedFile[],
  metadata: Omit<BundleManifest, 'format' | 'files'>,
  output: string,
  signal: AbortSignal | undefined,
  segmenting?: SegmentedBundleOptions,
): Promise<PackedBundle> {
  if (segmenting?.isDryRun) {
    const unread = files.map(({ path, sizeBytes, isExecutable }) => ({
      path,
      sizeBytes,
      sha256: NO_HASH,
      isExecutable,
    }))
    const first = encodeBundleManifest({ format: BUNDLE_FORMAT, ...metadata, files: unread })
    return { digest: NO_HASH, sizeBytes: 0, manifest: await checkedManifest(first, metadata, unread) }
  }

  const archiveBytes = files.reduce((sum, file) => sum + TAR_BLOCK_BYTES + file.sizeBytes, 0)
  const large = archiveBytes >= SEGMENTED_BYTES_MIN ? segmenting : undefined
  const [listed, base] = await Promise.all([listFiles(files, signal, large), large?.baseOf?.(metadata.service)])
  const head = encodeBundleManifest({ format: BUNDLE_FORMAT, ...metadata, files: listed })
  const manifest = await checkedManifest(head, metadata, listed)
  const handle = await open(output, 'wx', 0o600)
  let written: { sizeBytes: number; reusedBytes: number }
  try {
    if (large) {
      const entries = (from: number, to: number) => segmentEntries(files.slice(from, to), listed.slice(from, to))
      const onProgress = (sizeBytes: number, fraction: number): void => {
        checkSize(sizeBytes)
        large.onProgress?.(HASHING_SHARE + (1 - HASHING_SHARE) * fraction)
      }
      written = await writeSegments(handle, planSegments(head, listed, entries), { base, signal, onProgress })
    } else written = { sizeBytes: await writeStream(handle, tar(head, files, listed), signal), reusedBytes: 0 }
    checkRatio(manifest, written.sizeBytes)
    await handle.close()
  } catch (error) {
    await handle.close()
    await rm(output, { force: true })
    throw error
  }
  const { sizeBytes: bundleBytes, reusedBytes } = written
  const patch = { bundleBytes, ...(base && reusedBytes === bundleBytes && { sameAs: base.digest }) }
  return { ...(await measure(output)), manifest, ...(reusedBytes > 0 && { patch }) }
}

async function measure(path: string): Promise<{ digest: ArtifactDigest; sizeBytes: number }> {
  const hash = createHash('sha256')
  const stream = createReadStream(path, { highWaterMark: WRITE_BYTES })
  for await (const chunk of stream) hash.update(chunk as Buffer)
  return { digest: hash.digest('hex'), sizeBytes: stream.bytesRead }
}

async function listFiles(
  files: readonly PackedFile[],
  signal: AbortSignal | undefined,
  { hashes, onProgress }: SegmentedBundleOptions = {},
): Promise<BundleFile[]> {
  const listed: BundleFile[] = []
  for (const file of files) {
    // Lets signal handlers and the request for the base run.
    if (listed.length % FILES_PER_TURN === FILES_PER_TURN - 1) await nextTurn()
    signal?.throwIfAborted()
    const { path, sizeBytes, isExecutable, absolute } = file
    const key = `${sizeBytes} ${absolute}`
    const sha256 = hashes?.get(key) ?? (file.peek ? hashOnce('sha256', file.peek()) : await hashOf(file))
    if (absolute !== undefined) hashes?.set(key, sha256)
    listed.push({ path, sizeBytes, sha256, isExecutable })
    onProgress?.((HASHING_SHARE * listed.length) / files.length)
  }
  return listed
}

async function hashOf(file: PackedFile): Promise<string> {
  const hash = createHash('sha256')
  for await (const part of file.content()) hash.update(part)
  return hash.digest('hex')
}

/**
 * Runs the same validation on the manifest as a reader of the bundle does. This happens before anything is written, so that a packed bundle is
 * always accepted.
 */
async function checkedManifest(
  head: Uint8Array,
  metadata: Omit<BundleManifest, 'format' | 'files'>,
  files: readonly BundleFile[],
): Promise<BundleManifest> {
  if (head.byteLength > BUNDLE_LIMITS.manifestBytesMax) {
    throw bundleError(
      'P2P_BUNDLE_TOO_LARGE',
      'manifest-too-large',
      undefined,
      `has too many files or methods to list in ${BUNDLE_LIMITS.manifestBytesMax} bytes. Exclude some files with "files" in manifest.json.`,
    )
  }
  const manifest = await decodeBundleManifest(encodeBundleManifest({ format: BUNDLE_FORMAT, ...metadata, files: [] }))
  await checkFiles(files)
  return { ...manifest, files }
}

async function* tar(
  head: Uint8Array,
  files: readonly PackedFile[],
  listed: readonly BundleFile[],
): AsyncGenerator<Uint8Array, void, undefined> {
  yield tarHeader(BUNDLE_MANIFEST_NAME, head.byteLength, false)
  yield head
  yield tarPadding(head.byteLength)
  yield* tarEntries(files, listed)
  yield new Uint8Array(2 * TAR_BLOCK_BYTES)
}

async function* tarEntries(
  files: readonly PackedFile[],
  listed: readonly BundleFile[],
): AsyncGenerator<Uint8Array, void, undefined> {
  for (const [index, file] of files.entries()) {
    yield tarHeader(file.path, file.sizeBytes, file.isExecutable)
    const hash = createHash('sha256')
    for await (const part of file.content()) {
      hash.update(part)
      yield part
    }
    if (hash.digest('hex') !== listed[index]?.sha256) throw fileChangedError(file.path)
    yield tarPadding(file.sizeBytes)
  }
}

/** Like {@link tarEntries}, for one segment. Small files go straight into one buffer, because streaming them costs as much as compressing them. */
async function* segmentEntries(
  files: readonly PackedFile[],
  listed: readonly BundleFile[],
): AsyncGenerator<Uint8Array, void, undefined> {
  if (!files.every((file) => file.peek)) return yield* joinChunks(tarEntries(files, listed), WRITE_BYTES)
  const entries = new Uint8Array(files.reduce((sum, file) => sum + tarEntryBytes(file.sizeBytes), 0))
  let at = 0
  for (const [index, { path, sizeBytes, isExecutable, peek }] of files.entries()) {
    const bytes = peek?.()
    if (!bytes || hashOnce('sha256', bytes) !== listed[index]?.sha256) throw fileChangedError(path)
    tarHeader(path, sizeBytes, isExecutable, entries.subarray(at, at + TAR_BLOCK_BYTES))
    entries.set(bytes, at + TAR_BLOCK_BYTES)
    at += tarEntryBytes(sizeBytes)
  }
  yield entries
}

/** Writes the archive as a single gzip member. @returns its size */
async function writeStream(
  handle: FileHandle,
  content: AsyncIterable<Uint8Array>,
  signal: AbortSignal | undefined,
): Promise<number> {
  let sizeBytes = 0
  const store = async (source: AsyncIterable<Buffer>): Promise<void> => {
    for await (const chunk of source) {
      const at = GZIP_SYSTEM_OFFSET - sizeBytes
      if (at >= 0 && at < chunk.byteLength) chunk[at] = GZIP_SYSTEM_UNKNOWN
      sizeBytes += chunk.byteLength
      checkSize(sizeBytes)
      await handle.appendFile(chunk)
    }
  }
  // Each write to zlib is a round trip to the thread pool.
  await pipeline(Readable.from(joinChunks(content, WRITE_BYTES)), createGzip(), store, { signal })
  return sizeBytes
}

function checkSize(sizeBytes: number): void {
  if (sizeBytes <= BUNDLE_LIMITS.bundleBytesMax) return
  throw tooLargeToPackError('bundle-too-large', undefined, `is larger than ${BUNDLE_LIMITS.bundleBytesMax} bytes.`)
}

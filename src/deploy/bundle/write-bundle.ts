import { createHash } from 'node:crypto'
import { open, rm } from 'node:fs/promises'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createGzip } from 'node:zlib'
import type { ArtifactDigest } from '../contract/deployment.ts'
import { bundleError } from './bundle-error.ts'
import { BUNDLE_LIMITS } from './bundle-limits.ts'
import {
  BUNDLE_FORMAT,
  type BundleFile,
  type BundleManifest,
  decodeBundleManifest,
  encodeBundleManifest,
} from './bundle-manifest.ts'
import { BUNDLE_MANIFEST_NAME } from './exclusions.ts'
import type { NativePackage } from './native-code.ts'
import { changed, type PackedFile } from './packed-file.ts'
import { checkRatio } from './read-bundle.ts'
import { TAR_BLOCK_BYTES, tarHeader } from './tar-header.ts'

export interface PackedBundle {
  digest: ArtifactDigest
  sizeBytes: number
  manifest: BundleManifest
  /** Excluded files and folders that the service might need. */
  leftOut?: readonly string[]
  /** Packages that do not run on every machine. */
  native?: readonly NativePackage[]
  /** Set to `files` for a static site without code, and to `detected` for a program whose start command was auto-detected. Otherwise undefined. */
  runs?: 'files' | 'detected' | undefined
  /** Sentences that describe what was detected, and any warnings. */
  notes?: readonly string[]
}

/** Offset of the operating system byte in a gzip header; 255 means "unknown" (RFC 1952 section 2.3.1). */
const GZIP_SYSTEM_OFFSET = 9
const GZIP_SYSTEM_UNKNOWN = 255

/**
 * Writes files into a bundle.
 * @param files sorted by path in code unit order
 * @throws {DeployError} P2P_BUNDLE_FOLDER_INVALID, P2P_BUNDLE_TOO_LARGE, P2P_BUNDLE_ENTRY_FORBIDDEN
 */
export async function packFiles(
  files: readonly PackedFile[],
  about: Omit<BundleManifest, 'format' | 'files'>,
  output: string,
  signal: AbortSignal | undefined,
): Promise<PackedBundle> {
  const listed: BundleFile[] = []
  for (const file of files) {
    signal?.throwIfAborted()
    listed.push({
      path: file.path,
      sizeBytes: file.sizeBytes,
      sha256: await hashOf(file),
      isExecutable: file.isExecutable,
    })
  }
  const head = encodeBundleManifest({ format: BUNDLE_FORMAT, ...about, files: listed })
  const checked = await checkedHead(head)
  const written = await writeBundle(output, checked, tar(head, files, listed), signal)
  return { ...written, manifest: checked }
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
async function checkedHead(head: Uint8Array): Promise<BundleManifest> {
  if (head.byteLength > BUNDLE_LIMITS.manifestBytesMax) {
    throw bundleError(
      'P2P_BUNDLE_TOO_LARGE',
      'manifest-too-large',
      undefined,
      `has too many files or methods to list in ${BUNDLE_LIMITS.manifestBytesMax} bytes. Exclude some files with "files" in manifest.json.`,
    )
  }
  return await decodeBundleManifest(head)
}

async function* tar(
  head: Uint8Array,
  files: readonly PackedFile[],
  listed: readonly BundleFile[],
): AsyncGenerator<Uint8Array, void, undefined> {
  yield tarHeader(BUNDLE_MANIFEST_NAME, head.byteLength, false)
  yield head
  yield padding(head.byteLength)
  for (const [index, file] of files.entries()) {
    yield tarHeader(file.path, file.sizeBytes, file.isExecutable)
    const hash = createHash('sha256')
    for await (const part of file.content()) {
      hash.update(part)
      yield part
    }
    if (hash.digest('hex') !== listed[index]?.sha256) throw changed(file.path)
    yield padding(file.sizeBytes)
  }
  yield new Uint8Array(2 * TAR_BLOCK_BYTES)
}

function padding(sizeBytes: number): Uint8Array {
  return new Uint8Array(-sizeBytes & (TAR_BLOCK_BYTES - 1))
}

async function writeBundle(
  output: string,
  manifest: BundleManifest,
  content: AsyncIterable<Uint8Array>,
  signal: AbortSignal | undefined,
): Promise<{ digest: ArtifactDigest; sizeBytes: number }> {
  const handle = await open(output, 'wx', 0o600)
  const hash = createHash('sha256')
  let sizeBytes = 0
  const measure = async function* (source: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void, undefined> {
    for await (const chunk of source) {
      const at = GZIP_SYSTEM_OFFSET - sizeBytes
      if (at >= 0 && at < chunk.byteLength) chunk[at] = GZIP_SYSTEM_UNKNOWN
      sizeBytes += chunk.byteLength
      checkSize(sizeBytes)
      hash.update(chunk)
      yield chunk
    }
  }
  try {
    await pipeline(Readable.from(content), createGzip(), measure, handle.createWriteStream(), { signal })
    checkRatio(manifest, sizeBytes)
  } catch (error) {
    await handle.close()
    await rm(output, { force: true })
    throw error
  }
  return { digest: hash.digest('hex'), sizeBytes }
}

function checkSize(sizeBytes: number): void {
  if (sizeBytes <= BUNDLE_LIMITS.bundleBytesMax) return
  throw tooLarge('bundle-too-large', `is larger than ${BUNDLE_LIMITS.bundleBytesMax} bytes.`)
}

function tooLarge(reason: string, sentence: string): Error {
  return bundleError(
    'P2P_BUNDLE_TOO_LARGE',
    reason,
    undefined,
    `${sentence} Exclude unneeded files with "files" in manifest.json.`,
  )
}

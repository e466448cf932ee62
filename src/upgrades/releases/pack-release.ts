import { createReadStream } from 'node:fs'
import { realpath, stat } from 'node:fs/promises'
import { basename } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { createGunzip } from 'node:zlib'
import { valid } from 'semver'
import { DeployError, messageOf } from '../../base/errors.ts'
import {
  bundleError,
  BUNDLE_LIMITS,
  checkNames,
  fileOnDisk,
  type PackedBundle,
  packFiles,
  generatedFile,
  type PackedFile,
} from '../../bundles/index.ts'
import { releaseDirectory } from '../../platform/release-files.ts'
import { PACKAGE_NAME } from '../contract/upgrade.ts'
import { ownReleaseFiles } from './release-archive.ts'

/** Maximum total size of a release's files, which are held in memory. A typical release is about a tenth of this size. */
const RELEASE_BYTES_MAX = 128 * 1_024 * 1_024
/** Directory that contains every entry of an npm tarball. */
const ROOT = 'package/'
/** Files that a node needs to start a release. */
const NEEDED = ['package.json', 'bin/p2p.cjs', 'dist/p2p.js', 'dist/service-host.js']

/** The files of a P2P Core package. It has no node_modules, because the node provides the dependencies. */
export interface Release {
  version: string
  files: readonly PackedFile[]
}

/**
 * Reads a P2P Core tarball from `npm pack`.
 * @throws {DeployError} P2P_BUNDLE_DAMAGED if the file is not a tarball or is truncated; P2P_BUNDLE_INVALID if it is another package or was
 * not built; P2P_BUNDLE_ENTRY_FORBIDDEN; P2P_BUNDLE_TOO_LARGE
 */
export async function readRelease(tarball: string, signal: AbortSignal): Promise<Release> {
  return checkRelease(await readTarball(tarball, signal), basename(tarball))
}

/** Returns the release that this command belongs to. @throws {DeployError} P2P_BUNDLE_INVALID if it is not built */
export async function ownRelease(): Promise<Release> {
  const files: PackedFile[] = []
  for (const [path, source] of await ownReleaseFiles()) {
    const real = await realpath(source)
    files.push(fileOnDisk(path, real, await stat(real)))
  }
  return checkRelease(files, releaseDirectory())
}

/**
 * Packs a release as a bundle of kind `program`.
 * @param output file to write, which must not exist; deleted if packing fails
 */
export function packRelease({ version, files }: Release, output: string, signal: AbortSignal): Promise<PackedBundle> {
  const manifest = { name: PACKAGE_NAME, version }
  return packFiles(sortedByPath(files), { service: PACKAGE_NAME, version, kind: 'program', manifest }, output, signal)
}

async function checkRelease(files: readonly PackedFile[], name: string): Promise<Release> {
  await checkNames(sortedByPath(files).map(({ path }) => path))
  const { version } = await readPackage(files, name)
  return { version, files }
}

function sortedByPath(files: readonly PackedFile[]): PackedFile[] {
  return files.toSorted((a, b) => (a.path < b.path ? -1 : 1))
}

async function readTarball(tarball: string, signal: AbortSignal): Promise<PackedFile[]> {
  const { extract } = await import('tar-stream')
  const unpack = extract()
  const files: PackedFile[] = []
  const read = async (): Promise<void> => {
    let totalBytes = 0
    for await (const entry of unpack) {
      const { name, type, size, mode } = entry.header
      totalBytes += size
      if (totalBytes > RELEASE_BYTES_MAX || files.length >= BUNDLE_LIMITS.fileCountMax) {
        const sentence = `exceeds the limits for a release: ${RELEASE_BYTES_MAX} bytes and ${BUNDLE_LIMITS.fileCountMax} files.`
        throw bundleError('P2P_BUNDLE_TOO_LARGE', 'program-too-large', name, sentence)
      }
      if (type !== 'file' || !name.startsWith(ROOT)) {
        const sentence = `is not a regular file under ${ROOT}, so it was not packed by npm. Do not use this tarball.`
        throw bundleError('P2P_BUNDLE_ENTRY_FORBIDDEN', 'not-packed-by-npm', name, sentence)
      }
      files.push(generatedFile(name.slice(ROOT.length), await bytesOf(entry), (mode & 0o111) !== 0))
    }
  }
  const ends = await Promise.allSettled([
    read(),
    pipeline(createReadStream(tarball), createGunzip(), unpack, { signal }),
  ])
  const [error] = ends.flatMap((end) => (end.status === 'rejected' ? [end.reason as unknown] : []))
  if (error !== undefined) {
    signal.throwIfAborted()
    // An invalid entry also aborts the stream, so the first error is the real cause.
    if (error instanceof DeployError || (error instanceof Error && 'syscall' in error)) throw error
    const sentence = `is truncated or was not created by "npm pack": ${messageOf(error)}. Pack it again.`
    throw bundleError('P2P_BUNDLE_DAMAGED', 'tarball', basename(tarball), sentence, { cause: error })
  }
  return files
}

async function bytesOf(entry: AsyncIterable<unknown>): Promise<Uint8Array> {
  const parts: Uint8Array[] = []
  for await (const part of entry) parts.push(part as Uint8Array)
  return Buffer.concat(parts)
}

async function readPackage(files: readonly PackedFile[], tarball: string): Promise<{ version: string }> {
  const refusalError = (reason: string, sentence: string): DeployError =>
    bundleError('P2P_BUNDLE_INVALID', reason, tarball, sentence)
  const file = files.find(({ path }) => path === 'package.json')
  const parts: Uint8Array[] = []
  for await (const part of file?.content() ?? []) parts.push(part)
  let packageJson: { name?: unknown; version?: unknown } | null
  try {
    packageJson = JSON.parse(Buffer.concat(parts).toString('utf8')) as typeof packageJson
  } catch (error) {
    throw refusalError('no-package', `has no readable package.json: ${messageOf(error)}.`)
  }
  if (packageJson?.name !== PACKAGE_NAME) {
    throw refusalError(
      'not-the-program',
      `contains ${JSON.stringify(packageJson?.name)}, not ${PACKAGE_NAME}. To deploy a service, use p2p deploy.`,
    )
  }
  const { version } = packageJson
  if (typeof version !== 'string' || valid(version) !== version) {
    throw refusalError('version', `has version ${JSON.stringify(version)}, which is not a semantic version.`)
  }
  const missing = NEEDED.find((path) => !files.some((each) => each.path === path))
  if (missing !== undefined) {
    throw refusalError(
      'not-built',
      `has no ${missing}, so it was packed without being built. Build it, then run "npm pack".`,
    )
  }
  return { version }
}

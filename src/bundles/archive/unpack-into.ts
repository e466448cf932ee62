import { setImmediate as nextTurn } from 'node:timers/promises'
import type { Files } from '../../base/files.ts'
import { bundleError } from './bundle-error.ts'
import type { BundleFile, BundleManifest } from './bundle-manifest.ts'
import { FILES_PER_TURN } from './entry-name.ts'
import { BUNDLE_MANIFEST_NAME } from './exclusions.ts'
import { FolderThread } from './folder-thread.ts'
import { DirectFolderWriter, type FolderWriter } from './folder-writer.ts'
import { readBundle } from './read-bundle.ts'
import type { BundleStatement } from './signed-bundle.ts'
import type { SpareFolders } from './spare-folders.ts'

export interface UnpackTask {
  statement: BundleStatement
  source: AsyncIterable<Uint8Array>
  signal: AbortSignal
  /** If the service has a spare folder, that one is used, and only the files that differ are written. */
  spares?: SpareFolders | undefined
  onProgress?: ((fraction: number) => void) | undefined
}

/** Starting a thread takes about as long as writing this many files without one. */
const THREAD_FILES_MIN = 100

/**
 * Verifies a bundle and writes it durably into a folder that does not exist yet. The caller removes the folder after a failure.
 * @throws the errors of {@link readBundle} and of the disk
 */
export async function unpackInto(
  { files, threadUrl }: { files: Files; threadUrl: URL | undefined },
  folder: string,
  { statement, source, signal, spares, onProgress }: UnpackTask,
): Promise<BundleManifest> {
  const pendingSpare = spares?.take(statement.service)
  let writer: FolderWriter = new DirectFolderWriter(files, folder)
  let existing = new Set<BundleFile>()
  let head: Uint8Array = new Uint8Array(0)
  let fileCount = 0
  let writtenCount = 0
  const onManifest = async (manifest: BundleManifest, bytes: Uint8Array): Promise<void> => {
    checkStatement(manifest, statement)
    head = bytes
    fileCount = manifest.files.length
    if (!threadUrl || fileCount < THREAD_FILES_MIN) return
    const thread = new FolderThread(threadUrl, folder)
    writer = thread
    const spare = await pendingSpare
    if (!spare) return
    const { same, obsolete } = await compare(spare.files, manifest.files)
    // Removing a file takes about as long as writing one.
    if (obsolete.length > same.size) return
    await files.rename(spare.folder, folder)
    existing = same
    for (const path of [BUNDLE_MANIFEST_NAME, ...obsolete]) await thread.remove(path)
  }
  try {
    const manifest = await readBundle(source, {
      digest: statement.digest,
      sizeBytes: statement.sizeBytes,
      signal,
      onManifest,
      skips: (segment) => segment.every((file) => existing.has(file)),
      async onFile(file, content) {
        if (existing.has(file)) {
          for await (const _part of content) continue
          return
        }
        await writer.write(file.path, content, file.isExecutable)
        onProgress?.((existing.size + ++writtenCount) / fileCount)
      },
    })
    await writer.write(BUNDLE_MANIFEST_NAME, [head], false)
    await writer.finish()
    return manifest
  } finally {
    await writer.close()
    const unused = existing.size === 0 ? await pendingSpare : undefined
    if (unused) await spares?.discard(unused.folder)
  }
}

/** Compares two sorted lists. @returns the files of `after` that `before` has too, and the paths of the other files of `before` */
async function compare(
  before: readonly BundleFile[],
  after: readonly BundleFile[],
): Promise<{ same: Set<BundleFile>; obsolete: string[] }> {
  const same = new Set<BundleFile>()
  const obsolete: string[] = []
  let at = 0
  for (const [index, { path, sizeBytes, sha256, isExecutable }] of before.entries()) {
    if (index % (8 * FILES_PER_TURN) === 0) await nextTurn()
    while (at < after.length && (after[at] as BundleFile).path < path) at++
    const file = after[at]
    const isSame =
      file?.path === path &&
      file.sha256 === sha256 &&
      file.sizeBytes === sizeBytes &&
      file.isExecutable === isExecutable
    if (isSame) same.add(file)
    else obsolete.push(path)
  }
  return { same, obsolete }
}

/** Compares the manifest with the signed statement, so that one service or version cannot be passed off as another. */
function checkStatement(manifest: BundleManifest, { service, version }: BundleStatement): void {
  if (manifest.service === service && manifest.version === version) return
  throw bundleError(
    'P2P_BUNDLE_INVALID',
    'statement-mismatch',
    undefined,
    `contains ${manifest.service} ${manifest.version}, but the signature is for ${service} ${version}.`,
  )
}

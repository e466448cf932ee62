import { constants, type FileHandle, open, realpath, stat } from 'node:fs/promises'
import { posix } from 'node:path'
import { paddingOf, TAR_BLOCK_BYTES } from '../../base/binary/tar-block.ts'
import { DeployError } from '../../base/errors.ts'
import { CHUNK_BYTES_MAX } from '../../bundles/index.ts'
import {
  attributesOf,
  type BytePath,
  bytePathOf,
  dataEntries,
  fileError,
  pathIn,
  quote,
  type WalkOptions,
} from './data-entries.ts'
import type { TreeItem } from './data-tree.ts'
import { isLinkInside } from './read-archive.ts'
import { encodeHeaders, TAR_TYPES, type TarEntry } from './tar-format.ts'

export interface ArchiveOptions {
  /** Receives the content of all files in turn, so that reading makes no garbage. Each chunk is then valid only until the next is requested. */
  buffer?: Buffer
  /** Limits the archive to these entries of the directory, such as some of its volumes. */
  volumes?: readonly string[] | undefined
}

/** Reads a directory that is not modified meanwhile. Reading throws {@link DeployError} P2P_DEPLOY_INVALID. */
export async function* directoryItems(
  root: string,
  { skips, buffer }: Required<Pick<WalkOptions, 'skips'>> & ArchiveOptions,
): AsyncGenerator<TreeItem> {
  yield { entry: { kind: 'directory', path: '', ...attributesOf(await stat(root, { bigint: true })) } }
  for await (const entry of dataEntries(root, { skips }))
    yield { entry, content: entry.kind === 'file' ? contentOf(root, entry, buffer) : undefined }
}

/**
 * Streams a directory's items as a tar archive. Entries that an import would refuse are left out with a note, so every archive can be restored.
 * If reading fails, the archive has no end marker.
 * @param options.isVolumes whether to keep the owners and all symbolic links, which only a container resolves
 */
export async function* writeArchive(
  root: string,
  items: AsyncIterable<TreeItem> | Iterable<TreeItem>,
  { onNote, isVolumes = false }: { onNote?: (note: string) => void; isVolumes?: boolean },
): AsyncGenerator<Uint8Array, void, undefined> {
  const owner = isVolumes ? {} : { uid: 0, gid: 0 }
  const header = (entry: Partial<TarEntry> & Pick<TarEntry, 'type' | 'path'>): Buffer =>
    encodeHeaders({ target: '', mode: 0o777, sizeBytes: 0, modifiedMs: 0, ...entry, ...owner })
  const real = bytePathOf(await realpath(root))
  for await (const { entry, content = [] } of items) {
    if (entry.kind === 'skipped') onNote?.(`Not copied: ${entry.what} ${quote(entry.path)}`)
    else if (entry.kind === 'directory')
      yield header({ ...entry, type: TAR_TYPES.directory, path: `${entry.path || '.'}/` })
    else if (entry.kind === 'hardlink') yield header({ ...entry, type: TAR_TYPES.hardlink, sizeBytes: 0 })
    else if (entry.kind === 'link') {
      // The data directory has a different path on other nodes.
      const isOwn = !isVolumes && `${entry.target}/`.startsWith(`${real}/`)
      const target = isOwn ? posix.relative(posix.dirname(`${real}/${entry.path}`), entry.target) || '.' : entry.target
      if (isVolumes || isLinkInside(entry.path, target)) yield header({ ...entry, type: TAR_TYPES.link, target })
      else onNote?.(`Not copied: link ${quote(entry.path)} to ${quote(target)}, outside the data directory`)
    } else {
      yield header({ ...entry, type: TAR_TYPES.file })
      yield* content
      yield Buffer.alloc(paddingOf(entry.sizeBytes))
    }
  }
  yield Buffer.alloc(2 * TAR_BLOCK_BYTES)
}

async function* contentOf(
  root: string,
  { path, sizeBytes }: { path: BytePath; sizeBytes: number },
  reused: Buffer | undefined,
): AsyncGenerator<Uint8Array> {
  let readBytes = 0
  let file: FileHandle | undefined
  try {
    file = await open(pathIn(root, path), constants.O_RDONLY | constants.O_NOFOLLOW)
    while (readBytes <= sizeBytes) {
      // Asking for one byte more shows whether the file has grown, without another read.
      const length = Math.min(reused?.length ?? CHUNK_BYTES_MAX, sizeBytes - readBytes + 1)
      const { buffer, bytesRead } = await file.read(reused ?? Buffer.allocUnsafe(length), 0, length)
      if (bytesRead === 0) break
      yield buffer.subarray(0, Math.min(bytesRead, sizeBytes - readBytes))
      readBytes += bytesRead
      if (readBytes === sizeBytes && bytesRead < length) break
    }
  } catch (error) {
    throw fileError('read', path, error)
  } finally {
    await file?.close()
  }
  if (readBytes === sizeBytes) return
  const message = `${quote(path)} changed during the export. Stop the process that writes to the data directory`
  throw new DeployError('P2P_DEPLOY_INVALID', message)
}

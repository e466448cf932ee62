import { constants, type FileHandle, open, realpath, stat } from 'node:fs/promises'
import { posix } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import { systemCode } from '../../base/system-errors.ts'
import { CHUNK_BYTES_MAX, TAR_BLOCK_BYTES } from '../../bundles/index.ts'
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
import { isLinkInside } from './read-archive.ts'
import type { SendOptions } from './send-data.ts'
import { encodeHeaders, paddingOf, TAR_TYPES, type TarEntry } from './tar-format.ts'

export interface ArchiveOptions extends Pick<WalkOptions, 'isInUse'> {
  /** Receives the content of all files in turn, so that reading makes no garbage. Each chunk is then valid only until the next is requested. */
  buffer?: Buffer
  /** Limits an archive of container volumes to these folders. */
  volumes?: readonly string[] | undefined
}

/**
 * Streams a directory as a tar archive. Entries that an import would refuse are left out with a note, so every archive can be restored. The
 * directory must not be modified meanwhile, unless `isInUse` is set: a file is then cut or padded with zeros to the size that it first had.
 * @throws {DeployError} P2P_DEPLOY_INVALID if a file cannot be read, in which case the archive has no end marker
 */
export async function* writeArchive(
  root: string,
  { onNote, buffer, ...walk }: Pick<SendOptions, 'onNote' | 'skips'> & ArchiveOptions,
): AsyncGenerator<Uint8Array, void, undefined> {
  const header = (entry: Partial<TarEntry> & Pick<TarEntry, 'type' | 'path'>): Buffer =>
    encodeHeaders({ target: '', mode: 0o777, sizeBytes: 0, modifiedMs: 0, ...entry })
  const real = bytePathOf(await realpath(root))
  yield header({ type: TAR_TYPES.directory, path: './', ...attributesOf(await stat(root, { bigint: true })) })
  // A hard link could name a file that has disappeared.
  for await (const entry of dataEntries(root, { ...walk, splitsHardLinks: walk.isInUse === true })) {
    if (entry.kind === 'skipped') onNote?.(`Not exported: ${entry.what} ${quote(entry.path)}`)
    else if (entry.kind === 'directory') yield header({ ...entry, type: TAR_TYPES.directory, path: `${entry.path}/` })
    else if (entry.kind === 'hardlink') yield header({ ...entry, type: TAR_TYPES.hardlink })
    else if (entry.kind === 'link') {
      // The data directory has a different path on other nodes.
      const isOwn = `${entry.target}/`.startsWith(`${real}/`)
      const target = isOwn ? posix.relative(posix.dirname(`${real}/${entry.path}`), entry.target) || '.' : entry.target
      if (isLinkInside(entry.path, target)) yield header({ ...entry, type: TAR_TYPES.link, target })
      else onNote?.(`Not exported: link ${quote(entry.path)} to ${quote(target)}, outside the data directory`)
    } else {
      const file = await open(pathIn(root, entry.path), constants.O_RDONLY | constants.O_NOFOLLOW).catch(
        (error: unknown) => {
          if (!walk.isInUse || systemCode(error) !== 'ENOENT') throw fileError('read', entry.path, error)
        },
      )
      if (!file) continue
      try {
        yield header({ ...entry, type: TAR_TYPES.file })
        yield* content(file, entry, walk.isInUse === true, buffer)
      } finally {
        await file.close()
      }
      yield Buffer.alloc(paddingOf(entry.sizeBytes))
    }
  }
  yield Buffer.alloc(2 * TAR_BLOCK_BYTES)
}

async function* content(
  file: FileHandle,
  { path, sizeBytes }: { path: BytePath; sizeBytes: number },
  isInUse: boolean,
  reused: Buffer | undefined,
): AsyncGenerator<Uint8Array> {
  let readBytes = 0
  try {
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
  }
  if (isInUse)
    for (; readBytes < sizeBytes; readBytes += CHUNK_BYTES_MAX)
      yield Buffer.alloc(Math.min(CHUNK_BYTES_MAX, sizeBytes - readBytes))
  if (isInUse || readBytes === sizeBytes) return
  const message = `${quote(path)} changed during the export. Stop the process that writes to the data directory`
  throw new DeployError('P2P_DEPLOY_INVALID', message)
}

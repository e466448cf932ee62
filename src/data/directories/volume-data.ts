import { lstat, mkdir, realpath, unlink } from 'node:fs/promises'
import { basename, dirname, join, posix } from 'node:path'
import { paddingOf, TAR_BLOCK_BYTES } from '../../base/binary/tar-block.ts'
import { codeOf, DeployError, messageOf } from '../../base/errors.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import type { EngineFiles } from '../../runtime/index.ts'
import { ByteStreamReader } from '../../bundles/index.ts'
import { hasDisks, removeData } from './data-disks.ts'
import { type BytePath, bytePathOf, namesIn, pathIn, quote } from './data-entries.ts'
import { archiveError, decompress, headers, innerPath } from './read-archive.ts'
import { syncFileSystem } from './receive-data.ts'
import { encodeHeaders, fileHeader, invalidArchive, TAR_TYPES, type TarEntry } from './tar-format.ts'

/** Measuring reads all the data, so it stops early and returns a lower bound. */
const MEASURE_MS_MAX = 20_000
const SUPPORTED_TYPES: readonly string[] = [TAR_TYPES.file, TAR_TYPES.directory, TAR_TYPES.link, TAR_TYPES.hardlink]
const END = Buffer.alloc(2 * TAR_BLOCK_BYTES)

/**
 * Handles data directories with container volumes, whose files the node has no permission to read or chown. Every operation throws
 * {@link DeployError} P2P_DEPLOY_INVALID, so that a move is rolled back.
 */
export class VolumeData {
  readonly #files: EngineFiles | undefined

  constructor(files: EngineFiles | undefined) {
    this.#files = files
  }

  get engine(): EngineFiles {
    if (this.#files) return this.#files
    throw new DeployError(
      'P2P_DEPLOY_INVALID',
      "The data includes container volumes, which need an engine. Set container_engine in the node's configuration",
    )
  }

  async measure(directory: string): Promise<number> {
    let sizeBytes = 0
    try {
      for await (const chunk of this.engine.read(directory, AbortSignal.timeout(MEASURE_MS_MAX)))
        sizeBytes += chunk.length
    } catch (error) {
      // Files may also change or disappear while the service runs.
      if (sizeBytes === 0 && !(error instanceof DOMException)) throw failure(error)
    }
    // Zero would mean that there is no data.
    return Math.max(1, sizeBytes)
  }

  /** Streams a directory as a tar archive with owners. @param only the folders to include; by default all */
  async *archive(
    directory: string,
    onNote: (note: string) => void,
    only?: readonly string[],
  ): AsyncGenerator<Uint8Array> {
    let root: BytePath | undefined
    const inner = (path: BytePath): BytePath => {
      root ??= posix.resolve('/', path)
      return innerPath(posix.relative(root, posix.resolve('/', path)))
    }
    const reader = new ByteStreamReader(this.engine.read(directory))
    try {
      const keepsOwners = await this.engine.keepsOwners()
      const missing = new Set(await namesIn(directory))
      for await (const entry of headers(reader)) {
        const path = inner(entry.path)
        missing.delete(path)
        const target = entry.type === TAR_TYPES.hardlink ? inner(entry.target) : entry.target
        if (!SUPPORTED_TYPES.includes(entry.type)) {
          onNote(`Not copied: special file ${quote(path)}`)
          continue
        }
        const isWanted = only?.includes(path.split('/', 1)[0] as string) ?? true
        const owner = keepsOwners ? undefined : await visibleOwner(directory, path)
        for await (const chunk of copyEntryContent(reader, { ...entry, ...owner, path, target }))
          if (isWanted) yield chunk
      }
      for (const name of missing) {
        if ((await lstat(pathIn(directory, name))).isDirectory())
          throw new Error(`the container engine left out ${quote(name)}. Check that it runs on this machine`)
      }
      yield END
    } catch (error) {
      throw codeOf(error) === 'P2P_BUNDLE_DAMAGED'
        ? failure(new Error('the container engine stopped sending the data. Check its log'))
        : failure(error)
    } finally {
      await reader.close()
    }
  }

  /**
   * Unpacks a tar archive, which may be gzipped, into a new directory. The engine gets only entries that stay inside that directory.
   * @param onFile called with each file's size before the file is written
   */
  async unpack(
    source: AsyncIterable<Uint8Array>,
    directory: string,
    onFile: (sizeBytes: number) => void,
  ): Promise<void> {
    async function* verifiedChunks(): AsyncGenerator<Uint8Array> {
      const reader = new ByteStreamReader(decompress(source))
      const links = new Set<BytePath>()
      const safe = (written: BytePath): BytePath => {
        const path = innerPath(written)
        for (let parent = path; parent !== '.'; parent = posix.dirname(parent)) {
          if (links.has(parent))
            throw invalidArchive(`${quote(path)} passes through the symbolic link ${quote(parent)}`)
        }
        return path
      }
      for await (const entry of headers(reader)) {
        const path = safe(entry.path)
        if (!SUPPORTED_TYPES.includes(entry.type))
          throw invalidArchive(
            `${quote(path)} is a special or sparse file. Create the archive without it, and without --sparse`,
          )
        // The data directory itself belongs to the node.
        if (path === '') continue
        if (entry.type === TAR_TYPES.link) links.add(path)
        onFile(entry.sizeBytes)
        yield* copyEntryContent(reader, {
          ...entry,
          path,
          target: entry.type === TAR_TYPES.hardlink ? safe(entry.target) : entry.target,
        })
      }
      yield END
    }
    try {
      await this.remove(directory)
      await mkdir(directory, { mode: 0o700 })
      await this.engine.write(directory, verifiedChunks())
      await syncFileSystem(directory)
    } catch (error) {
      throw failure(archiveError(error))
    }
  }

  /** Deletes a file below a directory that no program is using. If it belongs to another user, the engine empties it instead. */
  async discard(root: string, path: string): Promise<void> {
    try {
      const file = join(await realpath(root), path)
      if ((await realpath(file)) !== file) throw new Error(`${file} is behind a symbolic link`)
      await unlink(file)
    } catch (error) {
      if (systemCode(error) === 'ENOENT') return
      if (systemCode(error) !== 'EACCES' || !this.#files) throw error
      await this.#files.write(root, emptyFile(path))
    }
  }

  /** Deletes a file or directory tree, through the engine if it belongs to another user. */
  async remove(path: string): Promise<void> {
    try {
      await removeData(path)
    } catch (error) {
      const isDenied = systemCode(error) === 'EACCES' || systemCode(error) === 'EPERM'
      // The engine would also empty the disks that are mounted inside.
      if (!isDenied || !this.#files || (await hasDisks(path))) throw error
      // The API has no request to delete a directory, but a file can replace it.
      await this.#files.write(dirname(path), emptyFile(basename(path)))
      await unlink(path)
    }
  }
}

async function* copyEntryContent(reader: ByteStreamReader, entry: TarEntry): AsyncGenerator<Uint8Array> {
  const sizeBytes = entry.type === TAR_TYPES.file ? entry.sizeBytes : 0
  yield encodeHeaders({
    ...entry,
    sizeBytes,
    path: entry.type === TAR_TYPES.directory ? `${entry.path || '.'}/` : entry.path,
  })
  yield* reader.stream(sizeBytes, undefined)
  if (paddingOf(sizeBytes) > 0) yield await reader.take(paddingOf(sizeBytes), undefined)
}

/** Looks up owners on disk. An entry in a directory that the node cannot enter gets that directory's owner. */
async function visibleOwner(root: string, path: BytePath): Promise<Pick<TarEntry, 'uid' | 'gid'>> {
  try {
    const { uid, gid } = await lstat(pathIn(root, path))
    return { uid, gid }
  } catch (error) {
    if (path === '.') throw error
    return visibleOwner(root, posix.dirname(path))
  }
}

function failure(error: unknown): unknown {
  return error instanceof DeployError
    ? error
    : new DeployError('P2P_DEPLOY_INVALID', `Cannot copy the volumes: ${messageOf(error)}`)
}

/** Creates an archive with one empty file. */
async function* emptyFile(path: string): AsyncGenerator<Uint8Array> {
  yield fileHeader(bytePathOf(path), 0)
  yield END
}

import { createHash, randomUUID } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { link, mkdir, open, readdir, rm, stat, statfs, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { systemCode } from '../../base/system/system-errors.ts'
import { CHUNK_BYTES_MAX } from '../../bundles/index.ts'
import { FILE_PATH, FILE_TYPES } from '../contract/backup-task.ts'

/** Backups of other nodes must not fill the disk that holds this node's own state. */
const RESERVE_BYTES = 256 * 1_024 * 1_024
/** restic's largest pack size is 128 MiB. */
const FILE_BYTES_MAX = 256 * 1_024 * 1_024
const CHECK_BYTES = 1_024 * 1_024
const INCOMING = 'incoming'

/** The encrypted files of a repository on this node's disk, in restic's own layout, so that restic can also open the directory. */
export class RepositoryFiles {
  readonly #root: string

  constructor(root: string) {
    this.#root = root
  }

  async create(): Promise<void> {
    for (const type of FILE_TYPES) await mkdir(join(this.#root, type), { recursive: true, mode: 0o700 })
  }

  /** Deletes what a crash left of files that were arriving. */
  async discardIncoming(): Promise<void> {
    await rm(join(this.#root, INCOMING), { recursive: true, force: true })
  }

  /** Lists one directory of files at a time. */
  async *list(type: (typeof FILE_TYPES)[number]): AsyncGenerator<{ name: string; size: number }[]> {
    const top = join(this.#root, type)
    const namesIn = async (path: string): Promise<string[]> => (await readdir(path).catch(ifMissing)) ?? []
    const shards = type === 'data' ? (await namesIn(top)).filter((name) => /^[\da-f]{2}$/.test(name)) : ['']
    for (const shard of shards) {
      const files: { name: string; size: number }[] = []
      for (const name of await namesIn(join(top, shard))) {
        const size = FILE_PATH.safeParse(`${type}/${name}`).success ? await this.size(`${type}/${name}`) : undefined
        if (size !== undefined) files.push({ name, size })
      }
      if (files.length > 0) yield files
    }
  }

  async size(path: string): Promise<number | undefined> {
    return (await stat(this.#pathOf(path)).catch(ifMissing))?.size
  }

  read(path: string, range: { start?: number; end?: number | undefined } = {}): AsyncIterable<Buffer> {
    return createReadStream(this.#pathOf(path), { ...range, highWaterMark: CHUNK_BYTES_MAX })
  }

  /** Adds a file durably. An existing file is never replaced. */
  async write(path: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const target = this.#pathOf(path)
    const incoming = join(this.#root, INCOMING, randomUUID())
    // Pruning, which frees space, needs a lock.
    if (!path.startsWith('locks/')) await requireFreeSpace(this.#root)
    for (const file of [target, incoming]) await mkdir(dirname(file), { recursive: true, mode: 0o700 })
    const hash = createHash('sha256')
    async function* hashed(): AsyncGenerator<Uint8Array> {
      let sizeBytes = 0
      for await (const chunk of chunks) {
        sizeBytes += chunk.length
        if (sizeBytes > FILE_BYTES_MAX) throw new Error(`${path} is too large`)
        hash.update(chunk)
        yield chunk
      }
    }
    try {
      await writeFile(incoming, hashed(), { flush: true, mode: 0o600 })
      if (path !== 'config' && hash.digest('hex') !== basename(path)) throw new Error(`${path} was damaged in transit`)
      await link(incoming, target).catch((error: unknown) => {
        // A file of the same name has the same content, so this is a retry.
        if (systemCode(error) !== 'EEXIST' || path === 'config') throw error
      })
      await syncDirectory(dirname(target))
    } finally {
      await rm(incoming, { force: true })
    }
  }

  async delete(path: string): Promise<void> {
    await rm(this.#pathOf(path), { force: true })
  }

  /** Reads every file and compares it with its name, which needs no key. Yields each file's size, and the path if it is damaged. */
  async *check(): AsyncGenerator<{ size: number; damaged?: string }> {
    const buffer = Buffer.allocUnsafe(CHECK_BYTES)
    for (const type of FILE_TYPES.filter((each) => each !== 'locks')) {
      for await (const files of this.list(type)) {
        for (const { name, size } of files) {
          const hash = createHash('sha256')
          await using file = await open(this.#pathOf(`${type}/${name}`))
          for (let length; (length = (await file.read(buffer)).bytesRead) > 0; ) hash.update(buffer.subarray(0, length))
          yield hash.digest('hex') === name ? { size } : { size, damaged: `${type}/${name}` }
        }
      }
    }
  }

  #pathOf(path: string): string {
    return join(this.#root, path.replace(/^data\/(..)/, 'data/$1/$1'))
  }
}

function ifMissing(error: unknown): undefined {
  if (systemCode(error) !== 'ENOENT') throw error
  return undefined
}

export async function requireFreeSpace(directory: string): Promise<void> {
  const { bavail, bsize } = await statfs(directory)
  if (bavail * bsize < RESERVE_BYTES) throw new Error(`the disk of ${directory} is almost full. Free up space there`)
}

export async function syncDirectory(path: string): Promise<void> {
  if (process.platform === 'win32') return
  const directory = await open(path, 'r')
  await directory.sync().finally(() => directory.close())
}

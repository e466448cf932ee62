import { chmod, type FileHandle, mkdir, open, readdir, readFile, rename, rm, stat } from 'node:fs/promises'
import { constants } from 'node:fs'
import { platform } from 'node:process'
import { setTimeout as delay } from 'node:timers/promises'
import type { Files, OpenFile, OpenMode } from '../base/files.ts'
import { systemCode } from '../base/system/system-errors.ts'
import { acquireFileLock } from './file-lock.ts'

const FILE_MODE = 0o600
const DIRECTORY_MODE = 0o700

/**
 * With O_DSYNC, a write includes its fdatasync, which saves a round trip to the thread pool. Only Linux promises that: on macOS the flag does
 * not flush the drive's cache.
 */
const SYNCED_WRITES = platform === 'linux' ? constants.O_DSYNC : 0

const OPEN_FLAGS: Record<OpenMode, number> = {
  r: constants.O_RDONLY,
  rw: constants.O_RDWR | constants.O_CREAT,
  wx: constants.O_RDWR | constants.O_CREAT | constants.O_EXCL,
  journal: constants.O_RDWR | constants.O_CREAT | SYNCED_WRITES,
}

/** The real file system, using node:fs/promises. Throws Node.js errors unchanged. Only `rename` replaces an existing file. */
export const systemFiles: Files = {
  open: async (path, mode) =>
    new SystemFile(await open(path, OPEN_FLAGS[mode], FILE_MODE), (OPEN_FLAGS[mode] & SYNCED_WRITES) !== 0),
  readFile: (path) => readFile(path),
  async facts(path) {
    try {
      const { size, mode, mtimeMs } = await stat(path)
      return { sizeBytes: size, mode: platform === 'win32' ? FILE_MODE : mode & 0o777, modifiedMs: mtimeMs }
    } catch (error) {
      if (systemCode(error) === 'ENOENT') return undefined
      throw error
    }
  },
  list: (directory) => readdir(directory),
  async makeDirectory(path) {
    await mkdir(path, { recursive: true, mode: DIRECTORY_MODE })
  },
  rename: (from, to) => retryWhileInUse(() => rename(from, to)),
  remove: (path) => retryWhileInUse(() => rm(path)),
  removeTree: (path) => retryWhileInUse(() => rm(path, { recursive: true, force: true })),
  async setMode(path, mode) {
    if (platform !== 'win32') await chmod(path, mode)
  },
  async syncDirectory(path) {
    // Windows cannot fsync a directory. NTFS journals directory entries itself.
    if (platform === 'win32') return
    const directory = await open(path, 'r')
    try {
      await directory.sync()
    } finally {
      await directory.close()
    }
  },
  lock: acquireFileLock,
}

const IN_USE = new Set(['EPERM', 'EACCES', 'EBUSY'])

/** About five seconds in total. */
const IN_USE_DELAYS_MS = [10, 40, 150, 300, 500, 1_000, 1_000, 1_000, 1_000]

class SystemFile implements OpenFile {
  readonly #handle: FileHandle
  readonly #syncsWrites: boolean
  /** Whether `sync` has nothing to do. False at first, because another process may have left unsynced writes. */
  #isSynced = false

  constructor(handle: FileHandle, syncsWrites: boolean) {
    this.#handle = handle
    this.#syncsWrites = syncsWrites
  }

  async read(offset: number, length: number): Promise<Uint8Array> {
    const bytes = Buffer.alloc(length)
    let filled = 0
    while (filled < length) {
      const { bytesRead } = await this.#handle.read(bytes, filled, length - filled, offset + filled)
      if (bytesRead === 0) break
      filled += bytesRead
    }
    return bytes.subarray(0, filled)
  }

  async write(offset: number, bytes: Uint8Array): Promise<void> {
    let written = 0
    while (written < bytes.byteLength) {
      const { bytesWritten } = await this.#handle.write(bytes, written, bytes.byteLength - written, offset + written)
      written += bytesWritten
    }
  }

  async sync(): Promise<void> {
    if (this.#isSynced) return
    await this.#handle.datasync()
    this.#isSynced = this.#syncsWrites
  }

  truncate(length: number): Promise<void> {
    this.#isSynced = false
    return this.#handle.truncate(length)
  }

  async size(): Promise<number> {
    return (await this.#handle.stat()).size
  }

  close(): Promise<void> {
    return this.#handle.close()
  }
}

/**
 * Runs a rename or a removal. Windows refuses these while a file is open, and virus scanners and indexers briefly open every new file, so
 * there the operation is retried.
 * @throws the error of the last attempt
 */
export async function retryWhileInUse(
  operation: () => Promise<void>,
  platform = process.platform,
  wait: (ms: number) => Promise<unknown> = delay,
): Promise<void> {
  for (const delayMs of platform === 'win32' ? IN_USE_DELAYS_MS : []) {
    try {
      return await operation()
    } catch (error) {
      if (!IN_USE.has(systemCode(error) ?? '')) throw error
    }
    await wait(delayMs)
  }
  return operation()
}

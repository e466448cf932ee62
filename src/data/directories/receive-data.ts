import { createHash, type Hash } from 'node:crypto'
import { chmod, type FileHandle, link, lstat, lutimes, mkdir, open, rm, symlink } from 'node:fs/promises'
import { posix } from 'node:path'
import type { z } from 'zod'
import { DeployError } from '../../base/errors.ts'
import { runChild } from '../../platform/os/index.ts'
import { BlockWriter, writeAll } from './chunks.ts'
import { type BytePath, bytesOf, type DataEntry, dataEntries, fileError, pathIn, quote } from './data-entries.ts'
import { DATA_ITEM, type DataPosition, type SentEntry } from './data-stream.ts'

/** The disk starts writing after this much, which leaves little for the final sync. */
const LOCAL_SYNC_BYTES = 128 * 1_024 * 1_024

type FileEntry = Extract<SentEntry, { kind: 'file' }>

/** A file that is being written. */
interface OpenFile {
  entry: FileEntry
  handle: FileHandle
  hash: Hash | undefined
  at: number
}

/**
 * Called with the progress of a transfer, including earlier attempts.
 * @param position increases with every entry and every byte (including holes in sparse files), so it advances even for empty files
 */
export type OnProgress = (storedBytes: number, position: number) => void

/** Writes a whole stream into a new directory. @param onProgress absent if this process makes the stream */
export async function receiveAll(root: string, items: AsyncIterable<unknown>, onProgress?: OnProgress): Promise<void> {
  const receiver = new DataReceiver(root, onProgress ?? (() => {}), { isLocal: !onProgress })
  await receiver.position()
  await receiver.write(items)
}

/** Writes a service's data from another node into a directory, resuming any earlier attempt. */
export class DataReceiver {
  readonly #root: string
  /**
   * Directories created by this transfer. Files are written only inside these directories, so a write can never follow a symbolic link that
   * arrived earlier in the transfer.
   */
  readonly #folders = new Set<BytePath>(['.'])
  readonly #onProgress: OnProgress
  readonly #isLocal: boolean
  /** Only for a local stream. An import delivers small chunks, and each write is a round trip to another thread. */
  readonly #blocks: BlockWriter | undefined
  /** The previous file of a local stream gets its attributes while the next is written. */
  #closing: Promise<void> | undefined
  #syncsEach = true
  /** Set while a background sync runs, and kept if it fails, because the kernel reports a write error only once. */
  #syncing: Promise<void> | undefined
  #syncedBytes = 0
  #entries = 0
  #storedBytes = 0
  #position = 0
  /** The partially received file, if any. */
  #partial: BytePath | undefined
  #file: OpenFile | undefined
  /** The entry being written, for error messages. */
  #current: BytePath = ''

  /** @param isLocal whether this process makes the stream. It then needs no digests, and is never resumed, so one sync at the end is enough */
  constructor(root: string, onProgress: OnProgress, { isLocal = false } = {}) {
    this.#isLocal = isLocal
    this.#blocks = isLocal ? new BlockWriter((block) => writeAll((this.#file as OpenFile).handle, block)) : undefined
    this.#root = root
    this.#onProgress = onProgress
  }

  /** Returns the position to resume from and the space already used. The last file may be incomplete. */
  async position(): Promise<DataPosition & { storedBytes: number }> {
    await mkdir(this.#root, { recursive: true, mode: 0o700 })
    let last: DataEntry | undefined
    for await (const entry of dataEntries(this.#root)) {
      if (last) this.#completed()
      if (last?.kind === 'file') this.#advance(last.storedBytes, last.sizeBytes)
      if (entry.kind === 'directory') this.#folders.add(entry.path)
      last = entry
    }
    if (last?.kind === 'file') {
      this.#partial = last.path
      return { entries: this.#entries, offset: last.sizeBytes, storedBytes: this.#storedBytes + last.storedBytes }
    }
    if (last) this.#completed()
    return { entries: this.#entries, offset: 0, storedBytes: this.#storedBytes }
  }

  /**
   * Writes the entire stream.
   * @throws {DeployError} P2P_ARTIFACT_DIGEST_MISMATCH if a file was corrupted (the next attempt fetches it again); P2P_DEPLOY_INVALID if the
   * stream is invalid or cannot be written
   */
  async write(items: AsyncIterable<unknown>): Promise<void> {
    // Syncing /proc costs nothing, and shows whether this machine has the program.
    if (this.#isLocal && process.platform === 'linux')
      this.#syncsEach = await syncFileSystem('/proc').then(
        () => false,
        () => true,
      )
    try {
      for await (const item of items) {
        try {
          if (item instanceof Uint8Array) await this.#append(item)
          else if (await this.#take(DATA_ITEM.parse(item))) {
            await this.#closing
            await this.#syncing
            return this.#syncsEach ? undefined : await syncFileSystem(this.#root)
          }
        } catch (error) {
          throw fileError('write', this.#current, error)
        }
      }
      throw new Error('The transfer ended before all data had arrived')
    } finally {
      await this.#closing?.catch(() => {})
      await this.#file?.handle.close()
    }
  }

  /** @returns whether the transfer is complete */
  async #take(item: z.infer<typeof DATA_ITEM>): Promise<boolean> {
    if ('keepalive' in item || 'format' in item) return false
    if ('hole' in item) this.#skip(item.hole)
    else if ('sha256' in item) await this.#finish(item.sha256)
    else if (this.#file) throw invalid(`${quote(this.#current)} ended without a digest`)
    else if ('entry' in item) await this.#begin(item.entry)
    else if ('close' in item) await this.#closeDirectory(item.close)
    else if (item.entries === this.#entries) return true
    else throw invalid(`received ${this.#entries} of ${item.entries} entries`)
    return false
  }

  async #begin(entry: SentEntry): Promise<void> {
    const absolute = this.#inside(entry.path)
    this.#current = entry.path
    switch (entry.kind) {
      case 'directory':
        // The owner needs write access to create the directory's contents.
        await mkdir(absolute, { mode: (entry.mode & 0o777) | 0o700 })
        this.#folders.add(entry.path)
        break
      case 'link':
        await symlink(bytesOf(entry.target), absolute)
        if (entry.modifiedMs !== undefined) await lutimes(absolute, new Date(), timeOf(entry.modifiedMs))
        break
      case 'hardlink': {
        const target = this.#inside(entry.target)
        if (!(await lstat(target)).isFile()) throw invalid(`${quote(entry.target)} is not a file`)
        await link(target, absolute)
        break
      }
      case 'file':
        return this.#open(absolute, entry)
    }
    this.#completed()
  }

  /** @throws {DeployError} P2P_DEPLOY_INVALID if the path is outside the directories created by this transfer */
  #inside(path: BytePath): Buffer {
    const isPlain = path.split('/').every((name) => name !== '' && name !== '.' && name !== '..')
    const isPortable = process.platform !== 'win32' || !/[\\:]/.test(path)
    if (isPlain && isPortable && this.#folders.has(posix.dirname(path))) return pathIn(this.#root, path)
    throw invalid(`${quote(path)} is not a valid path inside the data directory`)
  }

  async #open(path: Buffer, entry: FileEntry): Promise<void> {
    const isPartial = entry.path === this.#partial
    this.#partial = undefined
    // The file may already be complete and read-only.
    if (isPartial) await chmod(path, 0o600)
    // Exclusive creation guarantees that the path is not a previously received link.
    const handle = await open(path, isPartial ? 'r+' : 'wx', 0o600)
    const file: OpenFile = { entry, handle, hash: this.#isLocal ? undefined : createHash('sha256'), at: 0 }
    this.#file = file
    if (!isPartial) return
    if (entry.isSparse) return handle.truncate(0)
    for await (const chunk of handle.createReadStream({ autoClose: false }) as AsyncIterable<Buffer>) {
      file.hash?.update(chunk)
      file.at += chunk.length
    }
    this.#advance(file.at, file.at)
  }

  #fileWithSpace(bytes: number): OpenFile {
    const file = this.#file
    if (!file || file.at + bytes > file.entry.sizeBytes) throw invalid('received more data than declared')
    return file
  }

  async #append(chunk: Uint8Array): Promise<void> {
    const file = this.#fileWithSpace(chunk.length)
    file.hash?.update(chunk)
    await (this.#blocks ? this.#blocks.add(chunk) : writeAll(file.handle, chunk, file.at))
    file.at += chunk.length
    this.#advance(chunk.length, chunk.length)
    if (this.#syncsEach || this.#syncing || this.#storedBytes < this.#syncedBytes + LOCAL_SYNC_BYTES) return
    this.#syncedBytes = this.#storedBytes
    this.#syncing = syncFileSystem(this.#root).then(() => (this.#syncing = undefined))
    this.#syncing.catch(() => {})
  }

  #skip(bytes: number): void {
    if (this.#blocks) throw invalid('a local stream cannot have holes')
    const file = this.#fileWithSpace(bytes)
    file.hash?.update(`${bytes};`)
    file.at += bytes
    this.#advance(0, bytes)
  }

  async #finish(sha256: string): Promise<void> {
    const file = this.#file
    if (!file) throw invalid('received a digest without a file')
    const { handle, entry } = file
    await this.#blocks?.flush()
    if (file.at !== entry.sizeBytes || (file.hash && file.hash.digest('hex') !== sha256)) {
      await rm(pathIn(this.#root, entry.path))
      const message = `${quote(entry.path)} was corrupted in transit and will be fetched again`
      throw new DeployError('P2P_ARTIFACT_DIGEST_MISMATCH', message, { path: bytesOf(entry.path).toString() })
    }
    if (entry.isSparse) await handle.truncate(entry.sizeBytes)
    await this.#closing
    this.#file = undefined
    // The file is owned by the node's system user, which may be root, so it must not become setuid.
    this.#closing = setAttributes(handle, { ...entry, mode: entry.mode & 0o1777 }, this.#syncsEach)
      .finally(() => handle.close())
      .catch((error: unknown) => Promise.reject(fileError('write', entry.path, error)))
    if (this.#isLocal) this.#closing.catch(() => {})
    else await this.#closing
    this.#completed()
  }

  async #closeDirectory({ path, ...attributes }: { path: BytePath; mode: number; modifiedMs: number }): Promise<void> {
    if (!this.#folders.has(path || '.')) throw invalid(`${quote(path)} is not a directory`)
    this.#current = path
    await setDirectoryAttributes(pathIn(this.#root, path), attributes, this.#syncsEach)
    this.#advance(0, 1)
  }

  #completed(): void {
    this.#entries++
    this.#advance(0, 1)
  }

  #advance(storedBytes: number, steps: number): void {
    this.#storedBytes += storedBytes
    this.#position += steps
    this.#onProgress(this.#storedBytes, this.#position)
  }
}

interface Attributes {
  mode: number
  modifiedMs: number
}

/** Sets the mode and time of a directory, and makes its entries durable. */
export async function setDirectoryAttributes(
  path: Buffer | string,
  attributes: Attributes,
  syncs = true,
): Promise<void> {
  // Windows cannot sync a directory and has no permission modes.
  if (process.platform === 'win32') return lutimes(path, new Date(), timeOf(attributes.modifiedMs))
  await using handle = await open(path)
  await setAttributes(handle, attributes, syncs)
}

async function setAttributes(handle: FileHandle, { mode, modifiedMs }: Attributes, syncs: boolean): Promise<void> {
  await handle.chmod(mode)
  await handle.utimes(new Date(), timeOf(modifiedMs))
  if (syncs) await handle.sync()
}

/** Makes everything on a path's file system durable. Linux only. */
export async function syncFileSystem(path: string): Promise<void> {
  await runChild('sync', ['-f', path])
}

/** Converts a time for `utimes`, which treats a negative number as "now" and truncates to microseconds. */
function timeOf(ms: number): Date | number {
  return ms < 0 ? new Date(ms) : (ms + 0.000_5) / 1_000
}

function invalid(reason: string): DeployError {
  return new DeployError('P2P_DEPLOY_INVALID', `Invalid service data: ${reason}`)
}

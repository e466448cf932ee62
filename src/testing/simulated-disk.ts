import type { FileFacts, Files, OpenFile, OpenMode } from '../base/files.ts'
import { type Random, randomInt } from '../base/random.ts'

type PendingWrite = { type: 'write'; offset: number; bytes: Uint8Array } | { type: 'truncate'; length: number }

/** A file's content. Reads return `bytes`; only `durable` is guaranteed to survive a power loss. */
interface Inode {
  bytes: Uint8Array
  durable: Uint8Array
  pending: PendingWrite[]
  mode: number
  modifiedMs: number
}

type EntryChange =
  | { type: 'create'; path: string; inode: Inode }
  | { type: 'rename'; path: string; to: string }
  | { type: 'remove'; path: string }

/** Sector writes are atomic. */
const SECTOR_BYTES = 512

/**
 * An in-memory disk that models worst-case failures. After a power loss, unsynced data survives fully, partly or not at all, regardless of
 * write order. Unless their directory was synced, creations, renames and removals survive in order up to a random point.
 *
 * Set its fields to inject faults. {@link cutPowerAfter} interrupts an operation, and {@link restart} restores the data that survived. Its
 * behaviour is fully determined by the random source.
 */
export class SimulatedDisk implements Files {
  /** Maximum size of all files together, in bytes. A larger write stores the part that fits, then fails with ENOSPC. */
  capacityBytes = Infinity
  /** Every `sync` of a file fails with EIO. */
  failsSync = false
  /** Modification time of files written from now on, in Unix milliseconds. */
  wallMs = 0
  /** Number of mutating operations since the disk was created. */
  operationCount = 0

  readonly #random: Random
  readonly #locks = new Set<string>()
  #entries = new Map<string, Inode>()
  #durableEntries = new Map<string, Inode>()
  #pendingEntries: EntryChange[] = []
  #operationsLeft = Infinity
  /** Number of restarts. Files that were opened before the last restart can no longer be used. */
  #session = 0

  constructor(random: Random) {
    this.#random = random
  }

  /** Whether the power is off: every operation fails until {@link restart}. */
  get isOff(): boolean {
    return this.#operationsLeft <= 0
  }

  /** Cuts the power during the nth mutating operation from now. That operation and all later ones fail. */
  cutPowerAfter(operations: number): void {
    this.#operationsLeft = operations
  }

  /** Simulates a process crash without a power loss. All written data remains, but unsynced data is still not durable. */
  killProcess(): void {
    this.#session++
    this.#locks.clear()
    this.#operationsLeft = Infinity
  }

  /** Restarts the disk after a power loss. Synced data survives, as does a random part of the unsynced data. Open files and locks are lost. */
  restart(): void {
    this.killProcess()
    const retained = randomInt(this.#random, this.#pendingEntries.length + 1)
    for (const change of this.#pendingEntries.splice(0).slice(0, retained)) applyChange(this.#durableEntries, change)
    this.#entries = new Map(this.#durableEntries)
    for (const inode of new Set(this.#entries.values())) this.#lose(inode)
  }

  /** Returns the file's current content. @throws ENOENT */
  contentOf(path: string): Uint8Array {
    return this.#inode(path).bytes.slice()
  }

  /** Replaces the file's content durably, to simulate damage. Creates the file if it is missing. */
  overwrite(path: string, bytes: Uint8Array): void {
    const inode: Inode = {
      bytes: bytes.slice(),
      durable: bytes.slice(),
      pending: [],
      mode: 0o600,
      modifiedMs: this.wallMs,
    }
    this.#entries.set(path, inode)
    this.#durableEntries.set(path, inode)
  }

  chmod(path: string, mode: number): void {
    this.#inode(path).mode = mode
  }

  async open(path: string, mode: OpenMode): Promise<OpenFile> {
    this.#checkPower()
    const exists = this.#entries.has(path)
    if (mode === 'r' && !exists) throw systemError('ENOENT', path)
    if (mode === 'wx' && exists) throw systemError('EEXIST', path)
    if (!exists) {
      this.#change({
        type: 'create',
        path,
        inode: {
          bytes: new Uint8Array(0),
          durable: new Uint8Array(0),
          pending: [],
          mode: 0o600,
          modifiedMs: this.wallMs,
        },
      })
    }
    return this.#opened(path)
  }

  async readFile(path: string): Promise<Uint8Array> {
    this.#checkPower()
    return this.contentOf(path)
  }

  async facts(path: string): Promise<FileFacts | undefined> {
    this.#checkPower()
    const inode = this.#entries.get(path)
    return inode && { sizeBytes: inode.bytes.byteLength, mode: inode.mode, modifiedMs: inode.modifiedMs }
  }

  async list(directory: string): Promise<string[]> {
    this.#checkPower()
    const paths = [...this.#entries.keys()].filter((path) => isBelow(path, directory))
    return [...new Set(paths.map((path) => path.slice(directory.length + 1).split('/', 1)[0] as string))].sort()
  }

  /** A no-op: all directories exist implicitly. */
  async makeDirectory(): Promise<void> {
    this.#checkPower()
  }

  async rename(from: string, to: string): Promise<void> {
    this.#checkPower()
    if (!this.#isDirectory(from)) this.#inode(from)
    if (this.#isDirectory(to)) throw systemError('ENOTEMPTY', to)
    this.#change({ type: 'rename', path: from, to })
  }

  async remove(path: string): Promise<void> {
    this.#checkPower()
    this.#inode(path)
    this.#change({ type: 'remove', path })
  }

  async removeTree(path: string): Promise<void> {
    this.#checkPower()
    const found = [...this.#entries.keys()].filter((each) => each === path || isBelow(each, path))
    for (const each of found) this.#change({ type: 'remove', path: each })
  }

  async setMode(path: string, mode: number): Promise<void> {
    this.#checkPower()
    this.#inode(path).mode = mode
  }

  async syncDirectory(): Promise<void> {
    this.#checkPower()
    this.#spend('a directory')
    for (const change of this.#pendingEntries.splice(0)) applyChange(this.#durableEntries, change)
  }

  async lock(path: string): Promise<(() => Promise<void>) | undefined> {
    this.#checkPower()
    if (this.#locks.has(path)) return undefined
    this.#locks.add(path)
    const session = this.#session
    return async () => {
      if (session === this.#session) this.#locks.delete(path)
    }
  }

  #opened(path: string): OpenFile {
    const inode = this.#inode(path)
    const session = this.#session
    const check = (): void => {
      this.#checkPower()
      if (session !== this.#session) throw systemError('EBADF', path)
    }
    return {
      read: async (offset, length) => {
        check()
        return inode.bytes.slice(offset, offset + length)
      },
      write: async (offset, bytes) => {
        check()
        await this.#write(inode, path, offset, bytes)
      },
      sync: async () => {
        check()
        if (this.failsSync) throw systemError('EIO', path)
        this.#spend(path)
        inode.durable = inode.bytes.slice()
        inode.pending = []
      },
      truncate: async (length) => {
        check()
        inode.bytes = resize(inode.bytes, length)
        inode.pending.push({ type: 'truncate', length })
        this.#spend(path)
      },
      size: async () => {
        check()
        return inode.bytes.byteLength
      },
      close: async () => {},
    }
  }

  async #write(inode: Inode, path: string, offset: number, bytes: Uint8Array): Promise<void> {
    const used = [...this.#entries.values()].reduce((sum, other) => sum + other.bytes.byteLength, 0)
    const growth = Math.max(0, offset + bytes.byteLength - inode.bytes.byteLength)
    const missing = Math.max(0, used + growth - this.capacityBytes)
    const fitting = bytes.slice(0, Math.max(0, bytes.byteLength - missing))
    inode.bytes = writeAt(inode.bytes, offset, fitting)
    inode.modifiedMs = this.wallMs
    inode.pending.push({ type: 'write', offset, bytes: fitting })
    this.#spend(path)
    if (missing > 0) throw systemError('ENOSPC', path)
  }

  #change(change: EntryChange): void {
    applyChange(this.#entries, change)
    this.#pendingEntries.push(change)
    this.#spend(change.path)
  }

  /** Counts a mutating operation. An operation interrupted by a power loss takes effect but is not acknowledged. */
  #spend(path: string): void {
    this.operationCount++
    this.#operationsLeft--
    if (this.isOff) throw systemError('EIO', path)
  }

  #checkPower(): void {
    if (this.isOff) throw systemError('EIO', 'the disk')
  }

  #isDirectory(path: string): boolean {
    return [...this.#entries.keys()].some((each) => isBelow(each, path))
  }

  #inode(path: string): Inode {
    const inode = this.#entries.get(path)
    if (!inode) throw systemError('ENOENT', path)
    return inode
  }

  #lose(inode: Inode): void {
    let bytes = inode.durable
    for (const pending of inode.pending) {
      if (this.#random.float() < 0.3) continue
      if (pending.type === 'truncate') bytes = resize(bytes, pending.length)
      else bytes = this.#writePart(bytes, pending.offset, pending.bytes)
    }
    inode.bytes = bytes.slice()
    inode.durable = bytes.slice()
    inode.pending = []
  }

  /** Applies all of a write, a prefix of it, or a random subset of its sectors. */
  #writePart(target: Uint8Array, offset: number, bytes: Uint8Array): Uint8Array {
    const roll = this.#random.float()
    if (roll < 0.4) return writeAt(target, offset, bytes)
    if (roll < 0.8) return writeAt(target, offset, bytes.slice(0, randomInt(this.#random, bytes.byteLength + 1)))
    let result = target
    for (let start = 0; start < bytes.byteLength; ) {
      const end = start + SECTOR_BYTES - ((offset + start) % SECTOR_BYTES)
      if (this.#random.float() < 0.5) result = writeAt(result, offset + start, bytes.slice(start, end))
      start = end
    }
    return result
  }
}

function applyChange(entries: Map<string, Inode>, change: EntryChange): void {
  if (change.type === 'create') {
    entries.set(change.path, change.inode)
    return
  }
  const moved = [...entries].filter(([path]) => path === change.path || isBelow(path, change.path))
  for (const [path, inode] of moved) {
    entries.delete(path)
    if (change.type === 'rename') entries.set(change.to + path.slice(change.path.length), inode)
  }
}

function isBelow(path: string, directory: string): boolean {
  return path.startsWith(`${directory}/`)
}

function writeAt(target: Uint8Array, offset: number, bytes: Uint8Array): Uint8Array {
  const result = resize(target, Math.max(target.byteLength, bytes.byteLength === 0 ? 0 : offset + bytes.byteLength))
  result.set(bytes, bytes.byteLength === 0 ? 0 : offset)
  return result
}

/** Returns a clone truncated or zero-padded to the given length. */
function resize(bytes: Uint8Array, length: number): Uint8Array {
  const result = new Uint8Array(length)
  result.set(bytes.subarray(0, length))
  return result
}

function systemError(code: string, path: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: simulated disk, ${path}`), { code, path })
}

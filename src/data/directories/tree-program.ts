import type { BigIntStats } from 'node:fs'
import type { BytePath, DataEntry } from './data-entries.ts'

export type TreeEntry = DataEntry & {
  uid?: number
  gid?: number
  /** Changes with every write. Absent if the last write is so recent that the next could get the same timestamp. */
  stamp?: string | undefined
  /** Set for a file with several names. */
  isLinked?: boolean
  /** A file's first bytes, decoded as Latin-1, if the request has asked for them. */
  head?: string | undefined
}

export type TreeRequest =
  /** Lists the directory itself, as the empty path, and everything below it. */
  | { action: 'list'; skipped: readonly BytePath[]; headBytes: number }
  /** Like `list`, but a file's content follows its entry. SQLite databases are copied consistently. */
  | { action: 'copy'; skipped: readonly BytePath[] }
  /** Like `copy`, but only for what is really in one folder. Databases are ordinary files. */
  | { action: 'folder'; path: BytePath }
  /** Sends the current entry and content of each file that still exists. */
  | { action: 'read'; paths: readonly BytePath[] }
  /** Applies a directory of changes to an earlier snapshot, and leaves the changes intact, so that it can be repeated. */
  | { action: 'merge'; changes: BytePath; copy: BytePath; removed: readonly BytePath[] }

/** Each is sent as JSON, after its length in four bytes. An empty one ends a response, and is also sent when the program is ready. */
export interface TreeFrame {
  entry?: TreeEntry
  /** A SQLite database that was copied like any other file. */
  unsafe?: { path: BytePath; reason: string }
}

/**
 * Serves requests, one JSON line each, about the directory in the first argument. The second is a directory for temporary files. Any error ends
 * the program. It is started from its source text, in a process or a container of its own, so it must not refer to anything outside this function.
 */
export async function treeProgram(): Promise<void> {
  const fs = process.getBuiltinModule('node:fs')
  const [root = '', scratch = ''] = process.argv.slice(1)
  const LOCK_WAIT_MS = 60_000
  const SQLITE_BUSY = 5
  const output = Buffer.allocUnsafe(1_024 * 1_024)
  let filled = 0
  let current = ''

  const absolute = (path: BytePath): Buffer => Buffer.concat([Buffer.from(`${root}/`), Buffer.from(path, 'latin1')])
  const child = (parent: BytePath, name: BytePath): BytePath => (parent === '' ? name : `${parent}/${name}`)
  const namesIn = (path: BytePath): BytePath[] => fs.readdirSync(absolute(path), 'latin1').sort()
  const statsOf = (path: BytePath) => ifPresent(() => fs.lstatSync(absolute(path), { bigint: true }))

  /** The service may delete an entry at any time, or replace it with one of another kind. */
  function ifPresent<T>(read: () => T, wrongKind = 'ENOTDIR'): T | undefined {
    try {
      return read()
    } catch (error) {
      if (['ENOENT', 'ENOTDIR', 'ELOOP', 'ENXIO', wrongKind].includes((error as { code: string }).code))
        return undefined
      throw error
    }
  }

  function flush(): void {
    for (let done = 0; done < filled; ) done += fs.writeSync(1, output, done, filled - done)
    filled = 0
  }

  function send(frame: TreeFrame): void {
    const json = Buffer.from(JSON.stringify(frame))
    if (filled + 4 + json.length > output.length) flush()
    filled = output.writeUInt32BE(json.length, filled)
    filled += json.copy(output, filled)
  }

  function factsOf(path: BytePath, stats: BigIntStats) {
    const { ino, size, mtimeNs, ctimeNs } = stats
    // Some file systems count whole seconds, or two.
    const marginMs = ctimeNs % 1_000_000_000n === 0n ? 3_000 : 100
    return {
      path,
      mode: Number(stats.mode),
      modifiedMs: Number(mtimeNs / 1_000n) / 1_000,
      uid: Number(stats.uid),
      gid: Number(stats.gid),
      stamp: Number(stats.ctimeMs) < Date.now() - marginMs ? `${ino} ${size} ${mtimeNs} ${ctimeNs}` : undefined,
    }
  }

  function fileEntry(path: BytePath, stats: BigIntStats): TreeEntry & { kind: 'file' } {
    const sizeBytes = Number(stats.size)
    const storedBytes = Math.min(sizeBytes, Number(stats.blocks) * 512)
    return { kind: 'file', ...factsOf(path, stats), sizeBytes, storedBytes, isLinked: stats.nlink > 1n }
  }

  /** Yields each regular file, and sends all other entries. */
  function* walk(path: BytePath, skipped: ReadonlySet<BytePath>): Generator<[BytePath, BigIntStats]> {
    current = path
    const stats = skipped.has(path) ? undefined : statsOf(path)
    if (!stats) return
    if (stats.isFile()) yield [path, stats]
    else if (stats.isDirectory()) {
      send({ entry: { kind: 'directory', ...factsOf(path, stats) } })
      for (const name of ifPresent(() => namesIn(path)) ?? []) yield* walk(child(path, name), skipped)
    } else if (stats.isSymbolicLink()) {
      const target = ifPresent(() => fs.readlinkSync(absolute(path), 'latin1'), 'EINVAL')
      if (target !== undefined) send({ entry: { kind: 'link', ...factsOf(path, stats), target } })
    } else
      send({ entry: { kind: 'skipped', path, what: stats.isSocket() ? 'socket' : stats.isFIFO() ? 'FIFO' : 'device' } })
  }

  function withFile<T>(path: BytePath, use: (descriptor: number, stats: BigIntStats) => T): T | undefined {
    current = path
    const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = fs.constants
    const descriptor = ifPresent(() => fs.openSync(absolute(path), O_RDONLY | O_NOFOLLOW | O_NONBLOCK))
    if (descriptor === undefined) return undefined
    try {
      const stats = fs.fstatSync(descriptor, { bigint: true })
      return stats.isFile() ? use(descriptor, stats) : undefined
    } finally {
      fs.closeSync(descriptor)
    }
  }

  /** A file that changes meanwhile is cut or padded with zeros to the size in its entry. */
  function sendContent(descriptor: number, entry: TreeEntry & { kind: 'file' }): void {
    send({ entry })
    for (let done = 0; done < entry.sizeBytes; ) {
      if (filled === output.length) flush()
      const length = Math.min(entry.sizeBytes - done, output.length - filled)
      const read = fs.readSync(descriptor, output, filled, length, done)
      if (read === 0) output.fill(0, filled, filled + length)
      filled += read || length
      done += read || length
    }
  }

  function sendFile(path: BytePath): void {
    withFile(path, (descriptor, stats) => sendContent(descriptor, fileEntry(path, stats)))
  }

  /** A file that cannot be read has no head. The pass that follows reports it. */
  function headOf(path: BytePath, headBytes: number): string | undefined {
    if (headBytes === 0) return undefined

    const head = Buffer.alloc(headBytes)
    try {
      return withFile(path, (descriptor) => head.toString('latin1', 0, fs.readSync(descriptor, head, 0, headBytes, 0)))
    } catch (error) {
      if ((error as { code: string }).code === 'EACCES') return undefined
      throw error
    }
  }

  /** @returns the journal mode if the file is a SQLite database */
  function sqliteMode(path: BytePath): 'wal' | 'rollback' | undefined {
    const header = Buffer.alloc(20)
    withFile(path, (descriptor) => fs.readSync(descriptor, header, 0, header.length, 0))
    if (header.toString('latin1', 0, 16) !== 'SQLite format 3\0') return undefined
    return header[18] === 2 ? 'wal' : 'rollback'
  }

  /** Copies a database in WAL mode that nobody has open, because opening it would leave -wal and -shm files behind. */
  function copyIfClosed(path: BytePath, copy: string): boolean {
    const closedStamp = (): string | undefined => {
      const stats = statsOf(`${path}-wal`) ? undefined : statsOf(path)
      return stats && factsOf(path, stats).stamp
    }
    const before = closedStamp()
    if (before === undefined) return false
    fs.copyFileSync(absolute(path), copy)
    if (closedStamp() === before) return true
    fs.rmSync(copy)
    return false
  }

  /** If SQLite runs as root, it gives any -wal and -shm files that it creates to the owner of the database. */
  async function backUp(path: BytePath, copy: string): Promise<void> {
    const { backup, DatabaseSync } = process.getBuiltinModule('node:sqlite')
    const database = new DatabaseSync(absolute(path), { readOnly: true, timeout: LOCK_WAIT_MS })
    try {
      // Without a read transaction, every write would restart the backup.
      database.exec('BEGIN; PRAGMA schema_version')
      await backup(database, copy, { rate: 2 ** 30 })
    } finally {
      database.close()
    }
  }

  /** @returns false if the database must be copied like any other file */
  async function sendDatabase(path: BytePath, stats: BigIntStats, isWal: boolean): Promise<boolean> {
    if (scratch === '') {
      send({ unsafe: { path, reason: 'the disk has no room for a temporary copy' } })
      return false
    }
    const copy = `${scratch}/database`
    let descriptor: number
    try {
      if (!isWal || !copyIfClosed(path, copy)) await backUp(path, copy)
      descriptor = fs.openSync(copy, 'r')
    } catch (error) {
      const { errcode = 0, message } = error as Error & { errcode?: number }
      if ((errcode & 0xff) === SQLITE_BUSY)
        throw new Error('the SQLite database stayed locked for a minute. Back it up with --no-live', { cause: error })
      if (statsOf(path)) send({ unsafe: { path, reason: message } })
      fs.rmSync(copy, { force: true })
      return false
    }
    sendContent(descriptor, { ...fileEntry(path, stats), sizeBytes: fs.fstatSync(descriptor).size })
    fs.closeSync(descriptor)
    fs.rmSync(copy)
    return true
  }

  async function copyAll(skipped: Set<BytePath>): Promise<void> {
    for (const [path, stats] of walk('', skipped)) {
      const mode = sqliteMode(path)
      if (!mode || !(await sendDatabase(path, stats, mode === 'wal'))) sendFile(path)
      // The snapshot includes these files, and they would corrupt it.
      else for (const suffix of ['-journal', '-shm', '-wal']) skipped.add(path + suffix)
    }
  }

  function sendFolder(folder: BytePath): void {
    current = ''
    for (const name of folder.split('/')) {
      current = child(current, name)
      if (!statsOf(current)?.isDirectory()) throw new Error('there is no such folder, or it is a link')
    }

    const realRoot = fs.realpathSync.native(root, 'latin1')
    for (const [path] of walk(folder, new Set()))
      withFile(path, (descriptor, stats) => {
        // The service may have replaced a parent directory with a link since the walk passed it.
        const expected = `${realRoot}/${path}`
        const opened =
          process.platform === 'linux' ? fs.readlinkSync(`/proc/self/fd/${descriptor}`, 'latin1') : expected
        if (opened === expected) sendContent(descriptor, fileEntry(path, stats))
        else send({ entry: { kind: 'skipped', path, what: 'file that was moved meanwhile' } })
      })
  }

  function list(skipped: ReadonlySet<BytePath>, headBytes: number): void {
    const firstNames = new Map<string, BytePath>()
    for (const [path, stats] of walk('', skipped)) {
      const inode = `${stats.dev} ${stats.ino}`
      const target = firstNames.get(inode)
      if (target === undefined && stats.nlink > 1n) firstNames.set(inode, path)

      const entry = { ...fileEntry(path, stats), head: headOf(path, headBytes) }
      send({ entry: target === undefined ? entry : { ...entry, kind: 'hardlink', target } })
    }
  }

  function remove(path: BytePath): void {
    const stats = statsOf(path)
    if (!stats) return
    if (!stats.isDirectory()) return fs.unlinkSync(absolute(path))
    fs.chmodSync(absolute(path), 0o700)
    for (const name of namesIn(path)) remove(child(path, name))
    fs.rmdirSync(absolute(path))
  }

  /** Follows no symbolic link, because it enters only what it has found to be a directory on both sides. */
  function merge({ changes, copy, removed }: TreeRequest & { action: 'merge' }): void {
    const removedIn = Map.groupBy(removed, (path) => path.slice(0, Math.max(0, path.lastIndexOf('/'))))
    const visit = (path: BytePath): void => {
      current = path
      const [from, to] = path === '' ? [changes, copy] : [child(changes, path), child(copy, path)]
      const source = absolute(from)
      const target = absolute(to)
      const stats = fs.lstatSync(source, { bigint: true })
      if (!stats.isDirectory() || !statsOf(to)?.isDirectory()) remove(to)
      if (stats.isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(source, 'buffer'), target)
      else if (stats.isDirectory()) {
        fs.mkdirSync(target, { recursive: true })
        fs.chmodSync(target, 0o700)
        for (const gone of removedIn.get(path) ?? []) remove(child(copy, gone))
        for (const name of namesIn(from)) visit(child(path, name))
      } else {
        try {
          return fs.linkSync(source, target)
        } catch {
          fs.copyFileSync(source, target)
        }
      }
      const own = fs.lstatSync(target, { bigint: true })
      if (own.uid !== stats.uid || own.gid !== stats.gid) fs.lchownSync(target, Number(stats.uid), Number(stats.gid))
      const modifiedMs = Number(stats.mtimeNs / 1_000n) / 1_000
      // A negative number would mean "now", and any other is truncated to microseconds.
      fs.lutimesSync(target, new Date(), modifiedMs < 0 ? new Date(modifiedMs) : (modifiedMs + 0.000_5) / 1_000)
      if (stats.isSymbolicLink() || process.platform === 'win32') return
      const descriptor = fs.openSync(target, 'r')
      fs.fchmodSync(descriptor, Number(stats.mode) & 0o7777)
      fs.fsyncSync(descriptor)
      fs.closeSync(descriptor)
    }
    visit('')
  }

  const finish = (): void => {
    send({})
    flush()
  }
  try {
    finish()
    for await (const line of process.getBuiltinModule('node:readline').createInterface({ input: process.stdin })) {
      const request = JSON.parse(line) as TreeRequest
      if (request.action === 'list') list(new Set(request.skipped), request.headBytes)
      else if (request.action === 'copy') await copyAll(new Set(request.skipped))
      else if (request.action === 'read') request.paths.forEach(sendFile)
      else if (request.action === 'folder') sendFolder(request.path)
      else merge(request)
      finish()
    }
  } catch (error) {
    const name = JSON.stringify(Buffer.from(current || '.', 'latin1').toString())
    fs.writeSync(2, `${name}: ${(error as Error).message.replace(/, \w+ '.*/s, '')}`)
    process.exit(1)
  }
}

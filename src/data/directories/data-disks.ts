import { randomUUID } from 'node:crypto'
import { chmod, type FileHandle, lstat, open, readFile, realpath, rmdir, stat, statfs, unlink } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { systemCode } from '../../base/system/system-errors.ts'
import { type BytePath, bytePathOf, namesIn, pathIn, type WalkOptions } from './data-entries.ts'
import { HOME_CACHES } from '../../base/services/home-files.ts'
import { ARRIVING, INSIDE, isOfDisk, LOST_AND_FOUND, PACKED_VOLUMES } from './data-names.ts'

/** Describes the disks that are mounted at or inside a data directory. */
export interface DataDisks {
  /** Whether the directory is a mount point or a symbolic link, in which case only its contents can be moved. */
  isAttached: boolean
  /** Mount points below the directory. */
  mounts: BytePath[]
}

/** Finds the mounts at and below an existing directory. Nested mounts are detected only on Linux. */
export async function disksOf(directory: string): Promise<DataDisks> {
  const [own, parent, real] = await Promise.all([lstat(directory), realpath(dirname(directory)), realpath(directory)])
  const root = bytePathOf(real)
  const all = await mountPoints()
  const isLink = real !== join(parent, basename(directory))
  return {
    isAttached: isLink || all.includes(root) || own.dev !== (await lstat(parent)).dev,
    mounts: all.filter((path) => path.startsWith(`${root}/`)).map((path) => path.slice(root.length + 1)),
  }
}

/** Whether a directory is on a disk of its own or contains one, so that it cannot be renamed or deleted as a whole. */
export async function hasDisks(directory: string): Promise<boolean> {
  const { isAttached, mounts } = await disksOf(directory)
  return isAttached || mounts.length > 0
}

async function mountPoints(): Promise<BytePath[]> {
  if (process.platform !== 'linux') return []
  const lines = (await readFile('/proc/self/mountinfo', 'latin1').catch(() => '')).split('\n')
  const unescapeField = (field: string): BytePath =>
    field.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)))
  return lines.map((line) => unescapeField(line.split(' ')[4] ?? ''))
}

/**
 * Deletes a directory's contents, including read-only subdirectories. Never crosses into another file system, which may be shared with other
 * machines.
 * @param shouldKeep selects the entries to retain
 */
export async function emptyDirectory(
  root: string,
  shouldKeep: (path: BytePath) => boolean = () => false,
): Promise<void> {
  const [{ mounts }, { dev }] = await Promise.all([disksOf(root), lstat(pathIn(root, ''))])
  /** @returns whether the directory is empty now */
  async function empty(below: BytePath): Promise<boolean> {
    let isEmpty = true
    for (const name of await namesIn(pathIn(root, below))) {
      const path = below === '' ? name : `${below}/${name}`
      const isRemoved = !shouldKeep(path) && !mounts.includes(path) && (await remove(path))
      isEmpty &&= isRemoved
    }
    return isEmpty
  }
  async function remove(path: BytePath): Promise<boolean> {
    const absolute = pathIn(root, path)
    const stats = await lstat(absolute)
    if (!stats.isDirectory()) await unlink(absolute)
    else if (stats.dev !== dev) return false
    else {
      await makeWritable(absolute, stats.mode)
      if (!(await empty(path))) return false
      await rmdir(absolute)
    }
    return true
  }
  await makeWritable(pathIn(root, ''), (await lstat(pathIn(root, ''))).mode)
  await empty('')
}

/** Deletes a file or directory tree if it exists. Mounts inside the tree are left intact. */
export async function removeData(path: string): Promise<void> {
  try {
    if (!(await lstat(path)).isDirectory()) return await unlink(path)
    await emptyDirectory(path)
    await rmdir(path)
  } catch (error) {
    if (systemCode(error) !== 'ENOENT' && systemCode(error) !== 'ENOTEMPTY') throw error
  }
}

/** Makes a directory writable by its owner. @returns whether the mode was changed */
export async function makeWritable(directory: Buffer, mode: number): Promise<boolean> {
  if ((mode & 0o700) === 0o700) return false
  await chmod(directory, mode | 0o700)
  return true
}

/** Returns what a walk must skip, because it belongs to a file system or to a move, or is a cache. */
export async function skipsIn(root: string): Promise<NonNullable<WalkOptions['skips']>> {
  const { isAttached, mounts } = await disksOf(root)
  const found = new Set(mounts.map((mount) => `${mount}/${LOST_AND_FOUND}`))
  return (path) => {
    if (HOME_CACHES.includes(path)) return 'cache'
    return (isAttached && isOfDisk(path)) || found.has(path) || path === PACKED_VOLUMES ? 'system directory' : undefined
  }
}

export async function freeBytesOf(directory: string): Promise<number> {
  const { bavail, bsize } = await statfs(directory)
  return bavail * bsize
}

/** Names a temporary entry on the disk of a data directory, because another disk may not be encrypted. */
export async function temporaryPathIn(data: string, purpose: string): Promise<string> {
  const [own, parent] = await Promise.all([stat(data), stat(dirname(data))])
  const name = `${ARRIVING}-${purpose}`
  return own.dev === parent.dev ? join(dirname(data), name) : join(data, INSIDE + name)
}

/** Opens a new file without a name on the disk of a data directory. */
export async function openTemporaryFile(data: string, flags: 'wx+' | 'ax+'): Promise<FileHandle> {
  const path = await temporaryPathIn(data, `spool-${randomUUID()}`)
  const file = await open(path, flags, 0o600)
  await unlink(path).catch((error: unknown) => file.close().then(() => Promise.reject(error)))
  return file
}

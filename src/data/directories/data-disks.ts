import { chmod, lstat, readFile, realpath, rmdir, unlink } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { systemCode } from '../../base/system-errors.ts'
import { type BytePath, bytePathOf, namesIn, pathIn } from './data-entries.ts'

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

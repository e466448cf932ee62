import { isUtf8 } from 'node:buffer'
import type { BigIntStats } from 'node:fs'
import { lstat, readdir, readlink } from 'node:fs/promises'
import { getSystemErrorMessage } from 'node:util'
import { DeployError, P2PError } from '../../base/errors.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { portableMode } from '../../platform/os/index.ts'

/** A relative path with `/` separators and one character per byte (Latin-1), because file names need not be valid UTF-8. */
export type BytePath = string

/** One entry in a service's data directory. A `hardlink` entry is another name for `target`, a file listed earlier. */
export type DataEntry =
  | { kind: 'directory'; path: BytePath; mode: number; modifiedMs: number }
  | { kind: 'file'; path: BytePath; mode: number; modifiedMs: number; sizeBytes: number; storedBytes: number }
  | { kind: 'link'; path: BytePath; target: BytePath; modifiedMs: number }
  | { kind: 'hardlink'; path: BytePath; target: BytePath }
  | { kind: 'skipped'; path: BytePath; what: string }

export interface WalkOptions {
  /** Whether a program is writing to the directory, in which case entries may disappear. */
  isInUse?: boolean
  /** Limits the walk to these paths, which must include their directories. */
  only?: ReadonlySet<BytePath> | undefined
  /** Decides whether to skip an entry and everything below it. Returns a description of the entry if it must be skipped. */
  skips?: (path: BytePath) => string | undefined
}

const BLOCK_BYTES = 512

/** Lists a directory tree: each directory before its content, in the same order on every node. Symbolic links are not followed. */
export async function* dataEntries(
  root: string,
  options: WalkOptions = {},
): AsyncGenerator<DataEntry, void, undefined> {
  const firstNames = new Map<string, BytePath>()
  const read = <T>(path: BytePath, work: Promise<T>): Promise<T | undefined> =>
    work.catch((error: unknown) => {
      if (options.isInUse && systemCode(error) === 'ENOENT') return undefined
      throw fileError('read', path, error)
    })
  async function* walk(below: BytePath): AsyncGenerator<DataEntry, void, undefined> {
    for (const name of (await read(below, namesIn(pathIn(root, below)))) ?? []) {
      const path = below === '' ? name : `${below}/${name}`
      const what = options.skips?.(path)
      if (what !== undefined) {
        yield { kind: 'skipped', path, what }
        continue
      }
      if (options.only && !options.only.has(path)) continue
      const stats = await read(path, lstat(pathIn(root, path), { bigint: true }))
      if (!stats) continue
      if (stats.isDirectory()) {
        yield { kind: 'directory', path, ...attributesOf(stats) }
        yield* walk(path)
      } else if (stats.isSymbolicLink()) {
        const target = await read(path, readlink(pathIn(root, path), 'latin1'))
        if (target !== undefined) yield { kind: 'link', path, target, modifiedMs: attributesOf(stats).modifiedMs }
      } else if (stats.isFile()) {
        const inode = `${stats.dev}:${stats.ino}`
        const target = firstNames.get(inode)
        if (target === undefined && stats.nlink > 1n) firstNames.set(inode, path)
        const sizeBytes = Number(stats.size)
        const storedBytes = Math.min(sizeBytes, Number(stats.blocks) * BLOCK_BYTES)
        yield target === undefined
          ? { kind: 'file', path, ...attributesOf(stats), sizeBytes, storedBytes }
          : { kind: 'hardlink', path, target }
      } else yield { kind: 'skipped', path, what: stats.isSocket() ? 'socket' : stats.isFIFO() ? 'FIFO' : 'device' }
    }
  }
  yield* walk('')
}

/** Returns the permission bits and the modification time. The time has microsecond precision, which is the finest that Node.js can set. */
export function attributesOf({ mode, mtimeNs }: BigIntStats): { mode: number; modifiedMs: number } {
  return { mode: portableMode(Number(mode)), modifiedMs: Number(mtimeNs / 1_000n) / 1_000 }
}

/** Lists a directory, sorted by decoded name. A transfer resumes by counting entries, so the order must never change. */
export async function namesIn(directory: Buffer | string): Promise<BytePath[]> {
  const names = (await readdir(directory, 'latin1')).map((name) => ({ name, text: bytesOf(name).toString() }))
  return names
    .sort((a, b) => ((a.text === b.text ? a.name < b.name : a.text < b.text) ? -1 : 1))
    .map(({ name }) => name)
}

/** The data directory itself is the empty path. */
export function parentOf(path: BytePath): BytePath {
  return path.slice(0, Math.max(0, path.lastIndexOf('/')))
}

export function bytesOf(path: BytePath): Buffer {
  return Buffer.from(path, 'latin1')
}

export function bytePathOf(text: string): BytePath {
  return Buffer.from(text).toString('latin1')
}

/** Returns an entry's absolute path in a form that `node:fs` accepts. */
export function pathIn(root: string, path: BytePath): Buffer {
  return Buffer.concat([Buffer.from(`${root}/`), bytesOf(path)])
}

/** Quotes a path for a message, using `\xNN` escapes if it is not valid UTF-8. */
export function quote(path: BytePath): string {
  if (isUtf8(bytesOf(path))) return JSON.stringify(bytesOf(path).toString() || '.')
  return JSON.stringify(path).replace(/[\x7f-\xff]/g, (byte) => `\\x${byte.charCodeAt(0).toString(16)}`)
}

/**
 * Wraps a file system error with the file name and cause. The wrapped error is treated as permanent, so the move is rolled back instead of
 * retried. Other errors are returned unchanged.
 */
export function fileError(action: 'read' | 'write', path: BytePath, error: unknown): unknown {
  const { errno } = error as NodeJS.ErrnoException
  if (error instanceof P2PError || errno === undefined) return error
  const cause = `${getSystemErrorMessage(errno)} (${systemCode(error)})`
  return new DeployError('P2P_DEPLOY_INVALID', `Cannot ${action} ${quote(path)} in the data directory: ${cause}`)
}

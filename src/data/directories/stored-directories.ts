import { createHash } from 'node:crypto'
import { lstat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { systemCode } from '../../base/system/system-errors.ts'
import type { UnusedDataKind } from '../contract/unused-data.ts'
import { type BytePath, dataEntries, namesIn } from './data-entries.ts'
import { ASIDE, INSIDE, isOfDisk, PACKED, REPLACED } from './data-names.ts'
import { WRITTEN_DATA_PREFIX } from '../../runtime/contract/written-data.ts'

/** A directory on this node that holds data of a service. */
export interface StoredDirectory {
  directoryName: string
  /** Identifies the directory, even after it has been renamed. */
  key: string
  /** The data directory itself is always `left-behind`. Only the caller knows whether it is in use. */
  kind: UnusedDataKind
  /** The move that has set this directory aside, for an `unfinished-move`. */
  moveId?: string
  /** Set for the files that an instance wrote outside its volumes. They are not a data directory. */
  isWritten?: true
  path: string
  /** Whether the unused directory is inside the data directory, where the service can change it. */
  isInside: boolean
  modifiedMs: number
}

/** Finds the directories with data at, next to and inside a data directory. Their names are the only record of them. */
export async function storedDirectories(directoryName: string, directory: string): Promise<StoredDirectory[]> {
  const parent = dirname(directory)
  const [siblings, inside] = await Promise.all([namesIfAny(parent), namesIfAny(directory)])
  const named = (names: readonly string[], below: string, prefix: string, kind: UnusedDataKind) =>
    names
      .filter((name) => name.startsWith(prefix) && !name.startsWith(PACKED) && /^[\w.-]+$/.test(name))
      .map((name) => ({
        kind,
        path: join(below, name),
        isInside: below === directory,
        ...(kind === 'unfinished-move' && { moveId: name.slice(prefix.length) }),
      }))
  const candidates = [
    ...(inside.every(isOfDisk) ? [] : [{ kind: 'left-behind' as const, path: directory, isInside: false }]),
    ...named(siblings, parent, ASIDE, 'unfinished-move'),
    ...named(siblings, parent, REPLACED, 'replaced'),
    ...named(inside, directory, INSIDE + REPLACED, 'replaced'),
  ]
  const directories: StoredDirectory[] = []
  for (const candidate of candidates) {
    // Only the data directory itself may be a link to another disk.
    const path = candidate.path === directory ? `${directory}/` : candidate.path
    const stats = await lstat(path, { bigint: true }).catch(ifMissing)
    if (!stats?.isDirectory()) continue
    const names = await namesIfAny(candidate.path).catch(() => undefined)
    if (names?.length === 0) continue
    const key = createHash('sha256')
      .update(`${directoryName} ${stats.ino} ${stats.birthtimeNs}`)
      .digest('hex')
      .slice(0, 8)
    directories.push({
      ...candidate,
      directoryName,
      key,
      ...writtenFacts(candidate.path),
      modifiedMs: Number(stats.mtimeMs),
    })
  }
  return directories
}

/** Such files have had their key since their instance ran. */
function writtenFacts(path: string): Pick<StoredDirectory, 'key' | 'isWritten'> | undefined {
  const [, key] = new RegExp(`^${WRITTEN_DATA_PREFIX}([\\da-f]{8})$`).exec(basename(path)) ?? []
  return key === undefined ? undefined : { key, isWritten: true }
}

/** Returns the size of an unused directory and the time of its newest change. @throws if it is unreadable, or the signal is aborted */
export async function measureUnused(
  { path, modifiedMs: rootMs }: StoredDirectory,
  signal: AbortSignal,
): Promise<{ sizeBytes: number; modifiedMs: number }> {
  const skips = (name: BytePath): string | undefined => (isOfDisk(name) ? 'system directory' : undefined)
  let sizeBytes = 0
  let newestMs: number | undefined
  for await (const entry of dataEntries(path, { isInUse: true, skips })) {
    signal.throwIfAborted()
    if (entry.kind !== 'file') continue
    sizeBytes += entry.storedBytes
    newestMs = Math.max(newestMs ?? entry.modifiedMs, entry.modifiedMs)
  }
  return { sizeBytes, modifiedMs: Math.round(newestMs ?? rootMs) }
}

/** Lists a directory that need not exist. */
export async function namesIfAny(directory: string): Promise<BytePath[]> {
  return (await namesIn(directory).catch(ifMissing)) ?? []
}

function ifMissing(error: unknown): undefined {
  if (systemCode(error) === 'ENOENT' || systemCode(error) === 'ENOTDIR') return undefined
  throw error
}

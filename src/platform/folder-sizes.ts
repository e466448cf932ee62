import { lstat, opendir, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { systemCode } from '../base/system/system-errors.ts'

/** A group of files and its disk usage. */
export interface FolderSize {
  name: string
  bytes: number
  /** The part of `bytes` that is on other file systems than the measured directory. */
  mountedBytes: number
  /** Whether some of its files were not counted. */
  isPartial: boolean
}

interface Folder {
  segments: readonly string[]
  group?: FolderSize
  isMounted: boolean
}

/** Maximum number of entries to scan, which takes a few seconds in the background. Further entries are not counted. */
const ENTRIES_MAX = 200_000
/** Unit of `stat.blocks`, regardless of the file system's block size (POSIX.1-2017, sys/stat.h). */
const BLOCK_BYTES = 512

/**
 * Measures the disk usage of a directory, level by level, so that one deep tree of small files hides no other.
 * @param groupOf names the group of an entry by the segments of its relative path, or returns undefined to skip it
 * @returns the groups, largest first; `isWhole` is false if the scan was incomplete
 */
export async function folderSizes(
  directory: string,
  signal: AbortSignal,
  groupOf: (segments: readonly string[]) => string | undefined,
): Promise<{ entries: FolderSize[]; isWhole: boolean }> {
  const groups = new Map<string, FolderSize>()
  const root = await stat(directory).catch(() => undefined)
  const folders: Folder[] = [{ segments: [], isMounted: false }]
  let seen = 0

  /** @returns false if the scan has to end */
  async function scan(folder: Folder): Promise<boolean> {
    if (signal.aborted || seen > ENTRIES_MAX) return false

    for await (const entry of await opendir(join(directory, ...folder.segments))) {
      if (signal.aborted || ++seen > ENTRIES_MAX) return false
      const segments = [...folder.segments, entry.name]
      const name = groupOf(segments)
      const facts = await lstat(join(directory, ...segments)).catch(() => undefined)
      if (name === undefined || !facts) continue

      const group = groups.get(name) ?? { name, bytes: 0, mountedBytes: 0, isPartial: false }
      groups.set(name, group)
      if (facts.isDirectory()) folders.push({ segments, group, isMounted: facts.dev !== root?.dev })

      // Hard links share their blocks.
      const links = facts.isFile() ? Math.max(1, facts.nlink) : 1
      const bytes = Math.round((facts.blocks * BLOCK_BYTES) / links)
      group.bytes += bytes
      if (folder.isMounted) group.mountedBytes += bytes
    }
    return true
  }

  for (const folder of folders) {
    // A container's files may belong to another user.
    const isComplete = await scan(folder).catch((error: unknown) => systemCode(error) === 'ENOENT')
    if (!isComplete && folder.group && !folder.isMounted) folder.group.isPartial = true
  }

  const entries = [...groups.values()].sort((a, b) => b.bytes - a.bytes)
  return { entries, isWhole: seen <= ENTRIES_MAX && !signal.aborted && !entries.some(({ isPartial }) => isPartial) }
}

import { DeployError, messageOf } from '../../base/errors.ts'
import { type BytePath, parentOf } from './data-entries.ts'
import type { DataTree, TreeItem } from './data-tree.ts'
import { syncFileSystem } from './receive-data.ts'
import type { TreeEntry } from './tree-program.ts'

/** Both passes keep their entries in memory. A larger directory is copied in one pass. */
const ENTRIES_MAX = 500_000

/** What a first pass has copied: the stamp of each entry, or undefined if that snapshot cannot be trusted. */
export type CopiedEntries = ReadonlyMap<BytePath, string | undefined>

/** The difference between a directory and its first pass. */
export interface TreeChanges {
  /** The new and changed entries, with the directories above them and above the removed ones, in the order of the tree. */
  changed: TreeEntry[]
  removed: BytePath[]
}

/** @throws {DeployError} P2P_DEPLOY_INVALID */
export async function listAll(tree: DataTree): Promise<TreeEntry[]> {
  const entries: TreeEntry[] = []
  for await (const entry of tree.list()) {
    if (entries.push(entry) > ENTRIES_MAX)
      throw new DeployError('P2P_DEPLOY_INVALID', `The data directory has more than ${ENTRIES_MAX} entries`)
  }
  return entries
}

/**
 * Reads listed entries while they are in use, and records them in `copied`. Files that would have to be copied again anyway are left out.
 * @throws {DeployError} P2P_DEPLOY_INVALID
 */
export async function* firstPass(
  tree: DataTree,
  root: string,
  entries: readonly TreeEntry[],
  copied: Map<BytePath, string | undefined>,
): AsyncGenerator<TreeItem> {
  // A write through a memory map changes the timestamp only if the page was clean.
  await syncFileSystem(root).catch((error: unknown) => {
    throw new DeployError('P2P_DEPLOY_INVALID', `Cannot flush the disk of the data directory: ${messageOf(error)}`)
  })
  const worthCopying = entries.filter(({ kind, stamp }) => kind === 'directory' || stamp !== undefined)
  for await (const item of tree.withContent(worthCopying, true)) {
    yield item
    copied.set(item.entry.path, item.entry.stamp)
  }
}

export function isUnchanged({ path, stamp }: TreeEntry, copied: CopiedEntries): boolean {
  return stamp !== undefined && copied.get(path) === stamp
}

/** Compares a directory that is no longer in use with its first pass. */
export async function changesSince(tree: DataTree, copied: CopiedEntries): Promise<TreeChanges> {
  const all = new Map<BytePath, TreeEntry>()
  const changed = new Set<BytePath>([''])
  const add = (path: BytePath): void => {
    for (let at = path; !changed.has(at); at = parentOf(at)) changed.add(at)
  }
  for await (const entry of tree.list()) {
    all.set(entry.path, entry)
    if (!isUnchanged(entry, copied)) add(entry.path)
  }
  const isGone = (path: BytePath): boolean => (all.get(path)?.kind ?? 'skipped') === 'skipped'
  const removed = [...copied.keys()].filter((path) => isGone(path) && all.get(parentOf(path))?.kind === 'directory')
  for (const path of removed) add(parentOf(path))
  return { changed: [...all.values()].filter(({ path }) => changed.has(path)), removed }
}

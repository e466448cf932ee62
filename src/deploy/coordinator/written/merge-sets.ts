/* Decides whose files `p2p data keep` puts into the same volumes. */
import { messageOf } from '../../../base/errors.ts'
import { cutText } from '../../../base/text/cut-text.ts'
import { plain } from '../../../base/text/plain.ts'
import { LINK_DIGEST, type ListedFile } from '../../../runtime/contract/listed-files.ts'
import type { WrittenItem } from '../../../runtime/contract/written-data.ts'
import { byValue, itemsText, type OutsideData } from '../../contract/outside-data.ts'
import { isCoveredBy } from '../../plan/kept-paths.ts'

/** The leader holds the paths of all merged sets in memory. */
const MERGED_FILES_MAX = 400_000
const CONFLICTS_NAMED_MAX = 3

export interface Merge {
  /** The chosen set comes first. */
  merged: OutsideData[]
  /** The sets that stay where they are, each with the reason as a clause. */
  apart: { data: OutsideData; reason: string }[]
}

export type ListFiles = (data: OutsideData) => AsyncIterable<readonly ListedFile[]>

/** Whether two instances have served users side by side. */
export function ranTogether(a: OutsideData, b: OutsideData): boolean {
  if (a.isRelease || b.isRelease) return false
  if (a.endedMs === undefined || b.endedMs === undefined) return a.endedMs === b.endedMs

  // In a rolling restart, an instance overlaps briefly with its own successor.
  const togetherMs = Math.min(a.endedMs, b.endedMs) - Math.max(a.startedMs, b.startedMs)
  return 2 * togetherMs > Math.max(a.endedMs - a.startedMs, b.endedMs - b.startedMs)
}

/** Lists the sets whose files belong with the chosen ones: first those that ran beside them, and then other uploads. */
export function companionsOf(chosen: OutsideData, all: readonly OutsideData[]): OutsideData[] {
  const others = all.filter((data) => data.id !== chosen.id && data.items.length > 0 && !isInUse(data)).sort(byValue)
  const peers = others.filter((data) => ranTogether(chosen, data))
  // Another run's uploads belong to its database, if it had one.
  const hasOnlyUploads = ({ items, isRelease }: OutsideData): boolean =>
    !isRelease && items.every(({ kind }) => kind === 'uploads')
  return [...peers, ...others.filter((data) => !peers.includes(data) && hasOnlyUploads(data))]
}

/** Whether volumes have got the files of a set, and the service still has those volumes. */
export function isInUse({ isCopied, hasVolumes }: OutsideData): boolean {
  return isCopied === true && hasVolumes
}

/** Adds each set in turn, unless it has something else than an earlier one at any path. A set is never split. */
export async function mergeSets(chosen: OutsideData, others: readonly OutsideData[], list: ListFiles): Promise<Merge> {
  const merge: Merge = { merged: [chosen], apart: [] }
  if (others.length === 0) return merge

  const known = new Map<string, string>()
  try {
    for await (const page of list(chosen)) for (const [path, digest] of page) known.set(path, digest)
  } catch (error) {
    const reason = `the files of ${chosen.id} cannot be compared. ${messageOf(error)}`
    return { ...merge, apart: others.map((data) => ({ data, reason })) }
  }

  for (const data of others) {
    const reason = await addSet(known, data, list)
    if (reason === undefined) merge.merged.push(data)
    else merge.apart.push({ data, reason })
  }
  return merge
}

/** Returns the items of all sets, without those that the folder of another one holds. */
export function mergedItems(sets: readonly OutsideData[]): WrittenItem[] {
  const placeOf = ({ folder, path }: WrittenItem): string => folder ?? path
  const all = sets.flatMap(({ items }) => items)
  const holds = (outer: WrittenItem, inner: WrittenItem): boolean =>
    outer.folder === undefined ? outer.path === placeOf(inner) : isCoveredBy(placeOf(inner), outer.folder)

  return all.filter((item, index) =>
    all.every((other, otherIndex) => !holds(other, item) || (holds(item, other) && index <= otherIndex)),
  )
}

/** @returns why the set was not added */
async function addSet(known: Map<string, string>, data: OutsideData, list: ListFiles): Promise<string | undefined> {
  const added: ListedFile[][] = []
  const conflicts: string[] = []
  let count = known.size
  try {
    for await (const page of list(data)) {
      const fresh = page.filter(([path]) => !known.has(path))
      count += fresh.length
      if (count > MERGED_FILES_MAX) return `there would be more than ${MERGED_FILES_MAX} files`

      const [link] = fresh.find(([, digest]) => leadsElsewhere(digest)) ?? []
      if (link !== undefined) return `${shown(link)} is a link to another folder`

      added.push(fresh)
      conflicts.push(...page.flatMap(([path, digest]) => ((known.get(path) ?? digest) === digest ? [] : path)))
    }
  } catch (error) {
    return `the files of ${data.id} cannot be compared. ${messageOf(error)}`
  }
  if (conflicts.length > 0) return conflictText(data, conflicts)

  for (const page of added) for (const [path, digest] of page) known.set(path, digest)
  return undefined
}

/** Such a link is not copied between nodes. */
function leadsElsewhere(digest: string): boolean {
  return digest.startsWith(LINK_DIGEST) && /^\/|(^|\/)\.\.(\/|$)/.test(digest.slice(LINK_DIGEST.length))
}

function conflictText({ items }: OutsideData, paths: readonly string[]): string {
  const isDatabase = ({ kind }: WrittenItem): boolean => kind !== 'uploads' && kind !== 'files'
  const databases = items.filter((item) => isDatabase(item) && paths.some((path) => isCoveredBy(path, item.path)))
  if (databases.length > 0) return `each instance has its own version of ${itemsText(databases)}`

  const named = paths.slice(0, CONFLICTS_NAMED_MAX).map(shown).join(', ')
  const more = paths.length > CONFLICTS_NAMED_MAX ? ` and ${paths.length - CONFLICTS_NAMED_MAX} more` : ''
  return `the instances have different content in ${named}${more}`
}

function shown(path: string): string {
  return plain(cutText(path, 200))
}

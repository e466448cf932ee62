/* A bucket's interim backup holds the changes since its parent. Together with its ancestors it forms a chain. See ADR 94. */
import { DAY_MS } from '../../base/time.ts'
import type { ServiceBackup } from '../contract/service-backups.ts'

/** A little over a day of changes. A restore starts restic once for each link. */
const CHAIN_LENGTH_MAX = 300
const INTERIM_KEPT_MS = DAY_MS

/** Newest first. */
type Backups = readonly ServiceBackup[]

/** The backups from which a bucket returns to a time. */
export interface ObjectsAt {
  /** The last one that was complete by then. */
  before: ServiceBackup | undefined
  /** The first one that began afterwards, and says when each object was written. */
  after: ServiceBackup | undefined
  /** What a restore reads. The one that counts most comes first. */
  read: ServiceBackup[]
}

/** Lists a backup and its ancestors, newest first. @returns undefined if one of them is missing */
export function chainOf(backups: Backups, backup: ServiceBackup): ServiceBackup[] | undefined {
  const byId = new Map(backups.map((each) => [each.id, each]))
  const chain = [backup]
  for (let link = backup; link.parent !== undefined; ) {
    const parent = byId.get(link.parent)
    if (!parent || chain.length > backups.length) return undefined
    chain.push(parent)
    link = parent
  }
  return chain
}

/** Leaves out the backups that lack an ancestor. */
export function withWholeChains(backups: Backups): ServiceBackup[] {
  const children = Map.groupBy(backups, ({ parent }) => parent)
  const whole = new Set(children.get(undefined))
  for (const { id } of whole) for (const child of children.get(id) ?? []) whole.add(child)
  return backups.filter((backup) => whole.has(backup))
}

/** Returns the backup that the next interim one may build on. */
export function nextParent(backups: Backups): string | undefined {
  const [newest] = backups
  const chain = newest?.has_times ? chainOf(backups, newest) : undefined
  return chain && chain.length < CHAIN_LENGTH_MAX ? newest?.id : undefined
}

/**
 * Returns the IDs that no pruning may remove: the interim backups of the last day, the newest backup, and all that those build on.
 * @param pinned further backups that stay
 */
export function neededLinks(backups: Backups, nowMs: number, pinned: readonly string[]): Set<string> {
  const byId = new Map(backups.map((each) => [each.id, each]))
  const isRecent = ({ is_interim: isInterim, time }: ServiceBackup): boolean =>
    isInterim === true && nowMs - Date.parse(time) < INTERIM_KEPT_MS

  const needed = new Set([
    ...pinned,
    ...backups.flatMap((each, index) => (index === 0 || isRecent(each) ? each.id : [])),
  ])
  for (const id of needed) needed.add(byId.get(id)?.parent ?? id)
  return needed
}

/** @param replacedMs when the bucket got other data. Its objects then have that time, so later backups say nothing about earlier times */
export function objectsAt(all: Backups, atMs: number, replacedMs: readonly number[] = []): ObjectsAt {
  const endMs = Math.min(...replacedMs.filter((ms) => ms > atMs))
  const usable = withWholeChains(all).filter((backup) => completedMs(backup) <= endMs)
  const isAfter = ({ time, has_times: hasTimes }: ServiceBackup): boolean =>
    hasTimes === true && Date.parse(time) >= atMs
  const isBefore = (backup: ServiceBackup): boolean => !isAfter(backup) && completedMs(backup) <= atMs

  // A task reads one repository.
  const place = (usable.findLast(isAfter) ?? usable[0])?.stored_at
  const backups = usable.filter((backup) => backup.stored_at === place)
  const after = backups.findLast(isAfter)
  const before = backups.find(isBefore)

  const between = backups.slice(after ? backups.indexOf(after) : 0, before ? backups.indexOf(before) : undefined)
  const ends = [...between.filter((backup) => backup.has_times), ...(before ? [before] : [])]
  const linked = new Set(ends.flatMap((backup) => chainOf(backups, backup) ?? []))

  // A backup without times may hold later versions, so it only fills the gaps.
  const undated = between.findLast((backup) => !backup.has_times)
  return { before, after, read: [...backups.filter((backup) => linked.has(backup)), ...(undated ? [undated] : [])] }
}

/** A scan cannot tell when a backup was complete. */
function completedMs({ time, ended = time }: ServiceBackup): number {
  return Date.parse(ended)
}

/* Decides whether a bucket can return to a time, and words what it cannot have. */
import type { DeployError } from '../../base/errors.ts'
import type { ServiceBackup } from '../contract/service-backups.ts'
import { type ObjectsAt, objectsAt } from '../plan/object-chains.ts'
import { refusal } from './data-directories.ts'
import { isAfter, latest } from './log-periods.ts'

const LACK_NOTES_MAX = 20

/** What is known about a bucket's past. */
export interface BucketTimeline {
  /** Newest first. */
  backups: readonly ServiceBackup[]
  /** When the bucket got other data. */
  replacedMs: readonly number[]
  /** Until when it is known to have stayed as it is in its newest backup. */
  completeUntil: string | undefined
  /** Whether the objects that no backup has yet can be read. */
  live: 'readable' | 'stopped' | 'gone'
}

/**
 * @returns the backup that stands for the restore, and warnings
 * @throws {DeployError} P2P_DEPLOY_REFUSED if objects would be left out that can still be had
 */
export function planRewind(
  name: string,
  timeline: BucketTimeline,
  at: string,
  wallMs: number,
): { backup: ServiceBackup; warnings: string[] } {
  const { backups, replacedMs, live } = timeline
  const atMs = Date.parse(at)
  if (atMs > wallMs) throw refusal(name, `${name} cannot be restored to ${at}, which is in the future`)

  const around = objectsAt(backups, atMs, replacedMs)
  const backup = around.before ?? around.after ?? around.read[0]
  if (!backup) throw noObjectsAt(name, at)

  const needsLive = !around.after && !isCovered(at, around, timeline) && replacedMs.every((ms) => ms <= atMs)
  const cause = `${name} may have objects from before ${at} that no backup has yet`
  if (needsLive && live === 'stopped')
    throw refusal(name, `${cause}, and it is stopped. Start it without its apps: p2p start ${name}`)

  // Staging makes the backup that is missing, and reports the gap that then remains.
  const isComplete = around.after !== undefined || (needsLive && live === 'readable')
  const gap = isComplete ? [] : gapText(name, at, around, timeline)
  return { backup, warnings: [...lackNotes(name, around.read), ...gap] }
}

/** Names the objects that these backups have skipped. An interim backup names only those that changed since its parent. */
export function lackNotes(name: string, backups: readonly ServiceBackup[]): string[] {
  const lacking = backups.filter(({ lacks }) => lacks !== undefined)
  const distinct = lacking.filter(({ lacks }, index) => lacking.findIndex((each) => each.lacks === lacks) === index)
  const notes = distinct.map(({ id, lacks }) => `Warning: backup ${id} of ${name} lacks ${lacks}`)
  if (notes.length <= LACK_NOTES_MAX) return notes

  const rest = `Warning: earlier backups of ${name} lack further objects`
  return [...notes.slice(0, LACK_NOTES_MAX), rest]
}

/** Says which objects the backups cannot know of. */
export function gapText(name: string, at: string, around: ObjectsAt, timeline: BucketTimeline): string[] {
  const { before, after } = around
  if (isCovered(at, around, timeline)) return []

  const since = before && knownUntil(before, timeline)
  const uploaded = since === undefined ? `uploaded before ${at}` : `uploaded between ${since} and ${at}`
  if (!after)
    return [`Warning: ${name} lacks any object that was ${uploaded}, because no backup has it. Rows may name those`]
  return [`${name} cannot know of an object that was ${uploaded}, and deleted or overwritten before ${after.time}`]
}

export function noObjectsAt(name: string, at: string): DeployError {
  return refusal(
    name,
    `${name} has no backup that reaches ${at}. Choose a later time, or a backup from: p2p backups ${name}`,
  )
}

/** Whether the bucket is known not to have changed between its last backup and this time. */
function isCovered(at: string, { before }: ObjectsAt, timeline: BucketTimeline): boolean {
  return before !== undefined && !isAfter(at, knownUntil(before, timeline))
}

function knownUntil(backup: ServiceBackup, { backups, completeUntil }: BucketTimeline): string {
  return backup.id === backups[0]?.id ? latest(backup.time, completeUntil) : backup.time
}

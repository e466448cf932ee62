/* Returns a bucket to a time. Its live objects are backed up first, so the restore reads only backups, and can be repeated for another time. */
import { messageOf } from '../../base/errors.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import type { ServiceBackup } from '../contract/service-backups.ts'
import { chainOf, objectsAt } from '../plan/object-chains.ts'
import type { BackupParts } from './backup-parts.ts'
import { awaitsRestore, type BackupRecord, mayBeForeign } from './backup-records.ts'
import { type BackupWork, newBackupWork } from './backup-work.ts'
import type { BackupSource } from './data-actions.ts'
import { type BucketTimeline, gapText, lackNotes, noObjectsAt } from './plan-rewind.ts'
import type { RestorePart } from './plan-restore.ts'

const REPLACEMENTS_MAX = 32

type BucketPart = Omit<RestorePart, 'replay'> & { until: string | undefined; isHeld: boolean }

export function bucketTimeline({ facts, lost }: BackupParts, name: string, at: string): BucketTimeline {
  const record = facts.configured(name)
  const directory = facts.directories().get(name)
  const { backups, isEarlier } = backupsOfEra(record, directory?.deployment.project, Date.parse(at))
  const known = { backups, replacedMs: record.replacedMs ?? [] }
  if (isEarlier) return { ...known, completeUntil: undefined, live: 'gone' }

  const completeUntil = facts.recoverable(name, directory).latest?.time

  // A backup of a new, empty bucket would hide the one that the user is about to restore.
  const isGone = !directory || facts.isUnavailable(directory) || lost.isLost(directory) || awaitsRestore(record)
  if (isGone) return { ...known, completeUntil, live: 'gone' }
  return { ...known, completeUntil, live: directory.deployment.isStopped ? 'stopped' : 'readable' }
}

/** A repository may also have the backups of an earlier bucket with this name, whose objects must never be mixed with this one's. */
function backupsOfEra(
  record: BackupRecord,
  project: string | undefined,
  atMs: number,
): { backups: ServiceBackup[]; isEarlier: boolean } {
  const { earlier = [], own = [] } = Object.groupBy(record.backups, ({ id }) =>
    mayBeForeign(record, id, project) ? 'earlier' : 'own',
  )
  const oldest = own.at(-1)
  const hasBegun = oldest !== undefined && atMs >= Math.min(Date.parse(oldest.time), record.sinceMs)
  const isEarlier = earlier.length > 0 && !hasBegun
  return { backups: isEarlier ? earlier : own, isEarlier }
}

/** @returns the ID of the directory that holds the objects, or undefined if their services must be held first */
export async function stageBucket(parts: BackupParts, part: BucketPart, work: BackupWork): Promise<string | undefined> {
  const { facts, restores } = parts
  const { name, until, isHeld } = part
  const { notes } = work.status
  const options = { is_held: isHeld }

  if (until === undefined) {
    const record = facts.configured(name)
    notes.push(...lackNotes(name, chainOf(record.backups, part.backup) ?? []))
    return restores.stage({ ...part, record }, options, work)
  }

  const isReadable = !isHeld && bucketTimeline(parts, name, until).live === 'readable'
  const failure = isReadable ? await backUpLiveObjects(parts, name, work) : undefined
  const timeline = bucketTimeline(parts, name, until)
  const around = objectsAt(timeline.backups, Date.parse(until), timeline.replacedMs)
  if (failure !== undefined && !around.after)
    throw new Error(
      `The objects that only ${name} itself has could not be backed up first. ${failure}. Fix that, or restore a backup by its ID`,
    )
  if (failure !== undefined)
    notes.push(cutReason(`Warning: the newest objects of ${name} were not backed up. ${failure}`))

  const backup = around.before ?? around.after ?? around.read[0]
  if (!backup) throw noObjectsAt(name, until)

  const staged = { ...part, backup, record: facts.configured(name), replay: { until }, around: around.read }
  const stagedId = await restores.stage(staged, options, work)
  if (stagedId !== undefined) notes.push(...lackNotes(name, around.read), ...gapText(name, until, around, timeline))
  return stagedId
}

/** Call it when a directory has got other data. */
export async function bucketReplaced(
  { needs, facts, records }: BackupParts,
  name: string,
  source: BackupSource | undefined,
): Promise<void> {
  const record = records.all.get(name)
  if (!record || !facts.directories().get(name)?.deployment.bucket) return

  const replacedMs = [...(record.replacedMs ?? []), needs.clock.wallMs()].slice(-REPLACEMENTS_MAX)
  await records.update(name, { replacedMs })

  // The newest backup is now that of the objects which the user has just given up.
  if (source?.until !== undefined) await records.updateInterim(name, { isDue: true })
}

/** @returns why that failed, if it did */
async function backUpLiveObjects(
  parts: BackupParts,
  name: string,
  { signal }: BackupWork,
): Promise<string | undefined> {
  try {
    const work = newBackupWork('backup', '', signal)
    await parts.maker.backUp(parts.facts.directory(name), { isScheduled: false, isInterim: true }, work)
    return undefined
  } catch (error) {
    signal.throwIfAborted()
    return messageOf(error)
  }
}

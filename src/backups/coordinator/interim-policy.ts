/* Buckets, and small volumes, are also backed up between the scheduled times, whenever they have changed. */
import { hash } from 'node:crypto'
import { formatBytes } from '../../base/binary/bytes.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import type { TaskResult } from '../contract/backup-task.ts'
import { type BackupSettings, destinationOf } from '../contract/service-backups.ts'
import { chosenOf } from '../plan/backup-settings.ts'
import type { BackupRecord, ConfiguredRecord } from './backup-records.ts'
import type { BackupTasks } from './backup-tasks.ts'
import type { BackupWork } from './backup-work.ts'
import { hasSeparateData } from './data-directories.ts'

const ENTRIES_MAX = 20_000
/** Each backup reads all files and then the repository, which a provider of object storage may charge for. */
const BYTES_MAX = { ownDisk: 512 * 2 ** 20, remote: 16 * 2 ** 20 }

export function wantsInterimBackups(record: BackupRecord, { deployment, hasData }: DataDirectory): boolean {
  if (!record.isScheduled) return false
  return deployment.bucket !== undefined || (hasData && record.settings?.live === true)
}

/** Says how often a volume is backed up. */
export function interimText(name: string, settings: BackupSettings): string {
  return `${intervalText(name)}, as long as it holds at most ${formatBytes(bytesMaxAt(settings))}`
}

/** Says how often changes are backed up. @param obstacle why that is only at its scheduled times */
export function intervalText(name: string, obstacle?: string): string {
  if (obstacle === undefined) return `Changes to ${name} are backed up every 5 minutes`
  return `${name} is backed up only on its schedule, and not every 5 minutes, because ${obstacle}`
}

/**
 * Returns a fingerprint that changes with every write to a bucket. One copy may miss a confirmed write, but two cannot.
 * @param nodes those whose copies answer requests
 * @returns undefined if that is unknown
 */
export async function surveyBucket(
  tasks: BackupTasks,
  { deployment: { service, bucket }, plan }: DataDirectory,
  nodes: readonly NodeId[],
  work: BackupWork,
): Promise<string | undefined> {
  const nodesMin = bucket?.copies && plan.bucketLayout?.phase === 'joined' ? 2 : 1
  if (nodes.length < nodesMin) return undefined

  const ask = (nodeId: NodeId) => tasks.run(nodeId, { action: 'survey_bucket', service }, work)
  const results = await Promise.all(nodes.toSorted().map(ask)).catch(() => void work.signal.throwIfAborted())
  return results && hash('sha256', results.map((result) => result.write_mark).join())
}

/** Asks a directory's node for the size and fingerprint of its files. @returns undefined if it has no node */
export async function surveyFiles(
  tasks: BackupTasks,
  { name, writer }: DataDirectory,
  work: BackupWork,
  entriesMax = ENTRIES_MAX,
): Promise<TaskResult['survey']> {
  if (writer === undefined) return undefined
  const { survey } = await tasks.run(writer, { action: 'survey', directory: name, entries_max: entriesMax }, work)
  return survey
}

/** Returns the database whose files a live backup would copy inconsistently, unless the user has asked for one by name. */
export function databaseAtRisk(survey: TaskResult['survey'], record: BackupRecord): string | undefined {
  return chosenOf(record).live ? undefined : survey?.database
}

/** Says why frequent backups would not be cheap, if so. */
export function interimObstacle(
  survey: TaskResult['survey'],
  record: ConfiguredRecord,
  directory: DataDirectory,
): string | undefined {
  if (hasSeparateData(directory)) return 'it has separate files on several nodes'
  if (!survey) return 'its node could not list its files'
  const database = directory.deployment.stopsForBackups && databaseAtRisk(survey, record)
  if (database !== undefined) return `it holds files of ${database}, for which its services stop during each backup`
  if (survey.entries > ENTRIES_MAX) return `it has more than ${ENTRIES_MAX} files`

  const bytesMax = bytesMaxAt(record.settings)
  return survey.bytes > bytesMax ? `it holds more than ${formatBytes(bytesMax)}` : undefined
}

function bytesMaxAt({ to }: BackupSettings): number {
  return destinationOf(to).kind === 'url' ? BYTES_MAX.remote : BYTES_MAX.ownDisk
}

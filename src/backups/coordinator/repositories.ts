import { cutReason } from '../../base/text/cut-text.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { type BackupSettings, destinationOf, repositoryAt, type ServiceBackup } from '../contract/service-backups.ts'
import { MISSING_REMEDY, type RepositoryAccess, type TaskOf } from '../contract/backup-task.ts'
import type { BackupWork } from './backup-work.ts'
import type { BackupRecord } from './backup-records.ts'
import { soleHolders } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import type { BackupMakerNeeds } from './backup-maker-needs.ts'

/** The fields of a record that are read from its repository. */
export type OpenedRepository = Pick<
  BackupRecord,
  'location' | 'installation' | 'onDiskOf' | 'backups' | 'inherited' | 'disowned'
>

/** Opens or creates a repository. */
export async function openRepository(
  needs: BackupMakerNeeds,
  nodeId: NodeId,
  repository: RepositoryAccess,
  ifMissing: TaskOf<'open'>['if_missing'],
  record: BackupRecord,
  operation: BackupWork,
): Promise<OpenedRepository> {
  const { tasks, leader } = needs
  const destination = destinationOf(repository.to)
  for (const each of new Set([nodeId, ...(destination.kind === 'node' ? [leader] : [])]))
    await tasks.run(each, { action: 'probe' }, operation)
  const {
    backups = [],
    notes = [],
    path,
    is_on_data_disk: isOnDataDisk,
  } = await tasks.run(nodeId, { action: 'open', repository, if_missing: ifMissing }, operation)
  const isSame = record.location !== undefined && isAt(record.location, repository)
  if (isSame && ifMissing === 'fail') requireBackups(backups, record, repository)
  operation.status.notes.push(...notes, ...(isSame ? lossNotes(backups, record) : []))
  const location = {
    repository: path ?? repositoryAt(repository.to, repository.name),
    ...(destination.kind === 'node' && { node: destination.nodeId }),
  }
  const inherited = backups.map(({ id }) => id).filter((id) => !isSame || record.inherited?.includes(id))
  return {
    location,
    installation: needs.stores.installationAt(location),
    onDiskOf: isOnDataDisk ? nodeId : undefined,
    backups: withSizes(backups, record.backups),
    inherited,
    ...withDisowned(backups, record, repository),
  }
}

/** Recognises a deleted project's backups in a repository that it had left before its deletion. */
function withDisowned(
  found: readonly ServiceBackup[],
  { disowned = [], disownedMs, earlierKeys = [] }: BackupRecord,
  repository: RepositoryAccess,
): Pick<BackupRecord, 'disowned'> {
  if (disownedMs === undefined || !earlierKeys.some((location) => isAt(location, repository))) return {}

  const left = found.filter(({ time }) => Date.parse(time) <= disownedMs).map(({ id }) => id)
  return { disowned: [...new Set([...disowned, ...left])] }
}

/** Keeps only the keys of a record's repositories, for a schedule that the user moves elsewhere. */
export function withEarlierKeys(record: BackupRecord): Pick<BackupRecord, 'earlierKeys' | 'former'> {
  const { password, former = [], earlierKeys = [] } = record
  const ofDeleted = former.filter(({ settings }) => settings !== undefined)
  const left = [record, ...former.filter((each) => !ofDeleted.includes(each))].flatMap(({ location, backups }) =>
    location && backups.length > 0 ? { ...location, password } : [],
  )
  return { earlierKeys: [...left, ...earlierKeys], former: ofDeleted.length > 0 ? ofDeleted : undefined }
}

/** Whether a recorded location is the repository that `access` opens. */
export function isAt({ node, repository }: NonNullable<BackupRecord['location']>, access: RepositoryAccess): boolean {
  return node === undefined ? repository === repositoryAt(access.to, access.name) : access.to === `node:${node}`
}

/** Pruning never removes the last backup, so an empty repository is not the one that had them. */
export function requireBackups(
  found: readonly ServiceBackup[],
  { backups }: BackupRecord,
  { to, name }: RepositoryAccess,
): void {
  if (found.length > 0 || backups.length === 0) return
  throw new Error(`The repository at ${to} is empty, although ${name} had backups there. ${MISSING_REMEDY}`)
}

/** Warns of recorded backups that are newer than any that the repository has. */
export function lossNotes([newest]: readonly ServiceBackup[], { backups }: BackupRecord): string[] {
  const lost = backups.filter(({ time }) => time > (newest?.time ?? '')).map(({ id }) => id)
  return lost.length === 0
    ? []
    : [cutReason(`Warning: the newest backups are no longer in the repository: ${lost.join(', ')}`)]
}

/** Warns if the repository is on a node that also has the data. */
export function sameNodeNotes(directory: DataDirectory, { to }: BackupSettings): string[] {
  const { name } = directory
  if (directory.deployment.bucket?.copies) return []
  return soleHolders(directory)
    .filter((nodeId) => to === `node:${nodeId}`)
    .map((nodeId) => `Warning: the data of ${name} is on ${nodeId} too, so losing that node loses the backups too`)
}

/** restic 0.14 does not store sizes. */
export function withSizes(found: readonly ServiceBackup[], known: readonly ServiceBackup[]): ServiceBackup[] {
  const byId = new Map(known.map((backup) => [backup.id, backup]))
  return found.map((backup) => byId.get(backup.id) ?? backup)
}

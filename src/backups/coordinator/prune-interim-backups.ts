import type { NodeId } from '../../base/cluster/identity.ts'
import { PRUNED_MAX, type RepositoryAccess } from '../contract/backup-task.ts'
import { neededLinks } from '../plan/object-chains.ts'
import type { BackupMakerNeeds } from './backup-maker-needs.ts'
import type { BackupRecord } from './backup-records.ts'
import type { BackupWork } from './backup-work.ts'

/** Pruning costs more than a backup, so it removes several at a time. */
export const INTERIM_KEPT = { min: 6, max: 12 }

/** Removes a directory's interim backups, apart from the `kept` newest ones. Its newest backup always stays. */
export async function pruneInterimBackups(
  { records, tasks }: Pick<BackupMakerNeeds, 'records' | 'tasks'>,
  { pruner, repository }: { pruner: NodeId; repository: RepositoryAccess },
  kept: number,
  work: BackupWork,
): Promise<void> {
  const { name } = repository
  const record = (): BackupRecord => records.all.get(name) as BackupRecord
  const { ids = [] } = record().interim ?? {}
  if (ids.length <= kept) return

  const { backups: found = [] } = await tasks.run(pruner, { action: 'list', repository }, work)
  const exists = (id: string | undefined): boolean => found.some((backup) => backup.id === id)
  const { backups, inherited = [], unlisted = [] } = record()
  const newest = backups[0]?.id
  if (!exists(newest)) throw new Error(`Backup ${newest} has disappeared. Check it with: p2p backups ${name} --scan`)

  const removed = ids
    .slice(kept, kept + PRUNED_MAX)
    .filter((id) => id !== newest && !inherited.includes(id) && exists(id))
  if (removed.length > 0) {
    const left = backups.filter(({ id }) => !removed.includes(id))
    await records.update(name, { backups: left, unlisted: [...new Set([...unlisted.filter(exists), ...removed])] })
    await tasks.run(pruner, { action: 'prune', repository, ids: removed }, work)
  }
  await records.updateInterim(name, { ids: ids.slice(0, kept) })
}

/** Removes the interim backups of a bucket that are over a day old, unless a later one builds on them. */
export async function pruneChains(
  { clock, records, tasks }: Pick<BackupMakerNeeds, 'clock' | 'records' | 'tasks'>,
  { pruner, repository }: { pruner: NodeId; repository: RepositoryAccess },
  work: BackupWork,
): Promise<void> {
  const { name } = repository
  const { backups, inherited = [] } = records.all.get(name) as BackupRecord
  const recorded = neededLinks(backups, clock.wallMs(), inherited)
  if (!backups.some(({ id, is_interim: isInterim }) => isInterim && !recorded.has(id))) return

  const { backups: found = [] } = await tasks.run(pruner, { action: 'list', repository }, work)
  const newest = backups[0]?.id
  if (!found.some(({ id }) => id === newest))
    throw new Error(`Backup ${newest} has disappeared. Check it with: p2p backups ${name} --scan`)

  // The repository also has those of interrupted attempts, and of interrupted pruning.
  const needed = neededLinks(found, clock.wallMs(), [...recorded])
  const removed = found.flatMap(({ id, is_interim: isInterim }) => (isInterim && !needed.has(id) ? id : []))
  const left = backups.filter(({ id, is_interim: isInterim }) => !isInterim || needed.has(id))
  await records.update(name, { backups: left })

  // Children go first, so that what remains can still be restored.
  if (removed.length > 0)
    await tasks.run(pruner, { action: 'prune', repository, ids: removed.slice(0, PRUNED_MAX) }, work)
}

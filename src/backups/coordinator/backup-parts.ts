import type { BackupMaker } from './backup-maker.ts'
import type { BackupOperations } from './backup-operations.ts'
import type { BackupTurns } from './backup-work.ts'
import type { BackupRecords } from './backup-records.ts'
import type { BackupRestores } from './backup-restores.ts'
import type { BackupStores } from './backup-stores.ts'
import type { LostData } from './lost-data.ts'
import type { BackupTasks } from './backup-tasks.ts'
import type { ContinuousBackups } from './continuous-backups.ts'
import type { DefaultBackups } from './default-backups.ts'
import type { DirectoryFacts, ClusterBackupsNeeds } from './directory-facts.ts'

/** What the status, the requests, the schedule and the restores share. */
export interface BackupParts {
  needs: ClusterBackupsNeeds
  facts: DirectoryFacts
  records: BackupRecords
  stores: BackupStores
  tasks: BackupTasks
  turns: BackupTurns
  operations: BackupOperations
  lost: LostData
  defaults: DefaultBackups
  maker: BackupMaker
  restores: BackupRestores
  continuous: ContinuousBackups
}

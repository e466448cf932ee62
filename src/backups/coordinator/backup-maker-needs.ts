import type { NodeId } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { BackupRecords } from './backup-records.ts'
import type { BackupStores } from './backup-stores.ts'
import type { BackupTasks } from './backup-tasks.ts'
import type { ContinuousBackups } from './continuous-backups.ts'
import type { DirectoryFacts } from './directory-facts.ts'

/** What the leader needs to open repositories, configure backups and make them. */
export interface BackupMakerNeeds {
  clock: Clock
  random: Random
  records: BackupRecords
  tasks: BackupTasks
  stores: BackupStores
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  leader: NodeId
  facts: Pick<DirectoryFacts, 'reachableNode' | 'servingNodes' | 'bucketReader' | 'majorVersionOf' | 'withService'>
  continuousBackups(): Pick<ContinuousBackups, 'prepare' | 'flush'>
}

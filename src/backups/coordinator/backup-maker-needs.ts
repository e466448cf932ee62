import type { NodeId } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import type { Clock } from '../../base/time.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { BackupRecords } from './backup-records.ts'
import type { BackupStores } from './backup-stores.ts'
import type { BackupTasks } from './backup-tasks.ts'
import type { ContinuousBackups } from './continuous-backups.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'

/** What the leader needs to open repositories, configure backups and make them. */
export interface BackupMakerNeeds {
  clock: Clock
  random: Random
  records: BackupRecords
  tasks: BackupTasks
  stores: BackupStores
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  leader: NodeId
  facts: {
    /** Returns an online node that can open the directory's repository, even if the directory's own node is lost. */
    reachableNode(directory: DataDirectory): NodeId
    /** Lists the nodes whose copies of a bucket answer requests. */
    servingNodes(directory: DataDirectory): NodeId[]
    /** Waits for a node that can read a bucket's objects. */
    bucketReader(directory: DataDirectory, signal: AbortSignal): Promise<NodeId>
    /** Returns the major version of the directory's PostgreSQL, if it is known. */
    majorVersionOf(directory: DataDirectory): number | undefined
    /** Makes sure that a node's plan has a service meanwhile, even if the service is stopped or runs elsewhere. */
    withService<T>(nodeId: NodeId, service: string, signal: AbortSignal, work: () => Promise<T>): Promise<T>
  }
  continuousBackups(): Pick<ContinuousBackups, 'prepare' | 'flush'>
}

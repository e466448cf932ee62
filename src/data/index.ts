export { type BackupAgent, createBackupAgent } from './backups/backup-agent.ts'
export {
  BACKUPS_MAX,
  type BackupTask,
  type LogCursor,
  type LogDamage,
  type LogSpan,
  MISSING_REMEDY,
  PRUNED_MAX,
  RESUME_MS_MAX,
  type RepositoryAccess,
  type StoreAccess,
  TASK_EVENT,
  TASK_IDLE_MS_MAX,
  type TaskOf,
  type TaskResult,
  isConnectionFailure,
} from './backups/backup-task.ts'
export { UnknownOutcome } from './databases/dump-file.ts'
export type { DatabaseEngine, PackedService } from './databases/engine.ts'
export { databaseUrl, engineOfFormat, engineOfKind, physicalCopiesOf, serverOf } from './databases/engines.ts'
export { installedServers } from './databases/installed-servers.ts'
export { seriesOf, withCurrentLibrary, withLibrary } from './databases/library.ts'
export { DATABASE_START_MS, databaseManifest } from './databases/manifest.ts'
export { callLibrary, NodeDatabases } from './databases/node-databases.ts'
export {
  engineOf,
  holdsDatabase,
  isDatabasePath,
  majorVersionOf,
  unmountedDataPath,
  volumesBesideDatabase,
} from './databases/recognition.ts'
export {
  conflictingSetting,
  type DataSurvey,
  type ReplicaServer,
  type ServerConnection,
  ServerRefusal,
  type ServerState,
  standbyName,
} from './databases/replication.ts'
export { replicaSpec } from './databases/replica-spec.ts'
export type { MoveItem } from './directories/copy-ahead.ts'
export type { DataPosition } from './directories/data-stream.ts'
export { installationId } from './directories/installation.ts'
export { type DataSize, type ServiceData, createServiceData, notEnoughSpace } from './directories/service-data.ts'
export type { StoredCopy } from './directories/stored-copies.ts'
export type { OnProgress } from './directories/receive-data.ts'

import { BackupMaker } from './backup-maker.ts'
import { BackupOperations } from './backup-operations.ts'
import { backupStep } from './backup-step.ts'
import { BackupTurns } from './backup-work.ts'
import { BackupRecords } from './backup-records.ts'
import { BackupRestores } from './backup-restores.ts'
import { BackupStores } from './backup-stores.ts'
import { LostData } from './lost-data.ts'
import { createLostDataAdvice } from './lost-data-advice.ts'
import { BackupTasks } from './backup-tasks.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { ContinuousBackups } from './continuous-backups.ts'
import { DefaultBackups } from './default-backups.ts'
import { DirectoryFacts, type ClusterBackupsNeeds } from './directory-facts.ts'
import { backupStatus } from './backup-status.ts'
import { backupRequests } from './backup-requests.ts'
import { restoreWork } from './restore-work.ts'
import { backupSchedule } from './backup-schedule.ts'
import type { BackupParts } from './backup-parts.ts'

export type ClusterBackups = ReturnType<typeof createClusterBackups>

/** Assembles the leader's part of service backups. */
export function createClusterBackups(needs: ClusterBackupsNeeds) {
  const leader = needs.identity.nodeId
  const records = new BackupRecords(needs)
  const turns = new BackupTurns(needs)
  const serviceOf = (name: string): string => facts.directories().get(name)?.deployment.service ?? name
  const operations = new BackupOperations({ ...needs, turns, serviceOf })
  const tasks = new BackupTasks(needs)
  const stores = new BackupStores({ ...needs, leader })
  const lost = new LostData({ ...needs, records, isOnline: (nodeId): boolean => facts.isOnline(nodeId) })
  const base = { ...needs, leader, records, tasks, stores, continuousBackups: (): ContinuousBackups => continuous }
  const facts = new DirectoryFacts({ ...base, lost })
  const shared = { ...base, facts }
  const defaults = new DefaultBackups(shared)
  const maker = new BackupMaker(shared)
  const restores = new BackupRestores(shared)
  const continuous = new ContinuousBackups({
    ...shared,
    serverNode: (directory) => facts.serverNode(directory),
    readerOfLost: (directory) =>
      facts.isUnavailable(directory) && needs.recovery.pendingSinceMs === undefined && !lost.isUnseen(directory.name)
        ? facts.reachableNode(directory)
        : undefined,
    isBusy: (name) => operations.running(name) > 0 || facts.isRestoring(name),
    startBackup(name): void {
      schedule.open(name)
      operations.startUnattended(name, { type: 'backup' }, 'continuous backup')
    },
  })
  const parts: BackupParts = {
    needs,
    facts,
    records,
    stores,
    tasks,
    turns,
    operations,
    lost,
    defaults,
    maker,
    restores,
    continuous,
  }
  const schedule = backupSchedule(parts)
  let lastInherited = 0
  return {
    ...backupStatus(parts),
    ...backupRequests(parts, schedule.open),
    ...restoreWork(parts),
    handlers: backupStep(parts, schedule.relocations, (id) => id <= lastInherited),
    defaults,
    lost,
    advice: createLostDataAdvice(parts),
    standbyAdvice: (name: string) => facts.standbyAdvice(name),
    record: (name: string) => facts.record(name),
    disown: (name: string) => records.disown(name, needs.clock.wallMs()),
    flushLog: (name: string, signal: AbortSignal) => continuous.flush(facts.directories().get(name), signal),
    backedUpData: () => facts.backedUpData(),
    restoreNode: (directory: DataDirectory) => facts.restoreNode(directory),
    /** Call it once the operations are loaded. */
    async load(): Promise<void> {
      lastInherited = needs.operations.background().at(-1)?.id ?? 0
      await records.load()
      await defaults.load()
    },
    start: schedule.start,
    stop: schedule.stop,
  }
}

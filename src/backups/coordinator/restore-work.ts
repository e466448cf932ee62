import type { NodeId } from '../../base/cluster/identity.ts'
import type { BackupSettings } from '../contract/service-backups.ts'
import { separateDataText } from './backup-maker.ts'
import type { TaskResult } from '../contract/backup-task.ts'
import { type PlannedUpgrade, planUpgrade } from './major-upgrade.ts'
import { type BackupWork, newBackupWork, type TaskContext } from './backup-work.ts'
import type { Step, StepResult } from '../../deploy/coordinator/operations/operation.ts'
import { differingAccounts, refusal } from './data-directories.ts'
import { differencesOf } from './left-out.ts'
import { delaysFailover } from './offline-node.ts'
import { replayFor, type RestoreFacts, type RestorePart } from './plan-restore.ts'
import type { BackupParts } from './backup-parts.ts'
import { bucketReplaced, bucketTimeline, stageBucket } from './bucket-rewinds.ts'
import type { BackupSource } from './data-actions.ts'

/** What restores, recoveries and major upgrades need from the backups. */
export function restoreWork(parts: BackupParts) {
  const { needs, facts, records, stores, tasks, turns, maker, restores, continuous, lost } = parts

  function restoreFacts(): RestoreFacts {
    const known = [...records.all]
      .map(([name, record]) => [name, stores.withFormer(record)] as const)
      .filter(([, { settings, backups }]) => settings && backups.length > 0)
    return {
      wallMs: needs.clock.wallMs(),
      directories: facts.directories(),
      backups: new Map(known.map(([name, { backups }]) => [name, backups])),
      directory: (name) => facts.directory(name),
      onlineNode: (directory) => facts.onlineNode(directory),
      isOnline: (nodeId) => facts.isOnline(nodeId),
      isUnavailable: (directory) => facts.isUnavailable(directory),
      groupOf: (directory) => facts.groupOf(directory),
      recoverable: facts.recoverable.bind(facts),
      isOfDeletedProject: (name, id) => facts.record(name)?.disowned?.includes(id) === true,
      bucketTimeline: (name, at) => bucketTimeline(parts, name, at),
      differingAccounts: (source, target) => differingAccounts(source, target, needs),
      differences: (target, format, isOtherService) =>
        differencesOf(target, needs.artifacts.get(target.deployment.artifact), format, isOtherService),
    }
  }

  /** @throws {DeployError} P2P_DEPLOY_REFUSED */
  function requireRestorable(part: RestorePart): void {
    const { name, nodeId } = part
    restores.source({ ...part, record: facts.configured(name) })
    if (!facts.isOnline(nodeId)) throw refusal(name, `Node ${nodeId} is offline or unknown. Check it with: p2p nodes`)
  }

  /** Has a node build a directory from a backup, after the directory's earlier backup operations. */
  async function stage(
    { directory, nodeId, backup: source }: Pick<Step<'stage'>, 'directory' | 'nodeId' | 'backup'>,
    isHeld: boolean,
    context: TaskContext,
  ): Promise<{ copy: string | undefined; backup: BackupSource; notes: string[] } | StepResult> {
    const { name, id, withoutIsolation, isLatest } = source
    let { until } = source
    let stagedId: string | undefined
    let notes: string[] = []
    const failure = await runStep(name, directory, context, async (operation) => {
      notes = operation.status.notes
      const record = facts.configured(name)
      const backup = record.backups.find((each) => each.id === id)
      if (!backup) throw new Error(`Backup ${id} of ${name} has been pruned`)
      if (backup.format === 'objects') {
        const receiver = { target: facts.directory(directory), nodeId }
        stagedId = await stageBucket(parts, { name, backup, until, isHeld, ...receiver }, operation)
        return `The objects ${stagedId === undefined ? 'wait for their services to stop' : 'are staged'}`
      }

      if (until !== undefined) await continuous.flush(facts.directories().get(name), operation.signal)
      if (isLatest && !backup.stored_at) await continuous.scan(name, nodeId, operation)
      const target = facts.directory(directory)
      const replay =
        until === undefined ? until : replayFor(name, facts.recoverable(name, target), backup, until, isLatest)
      until = replay?.until
      const part = { name, record, backup, target, nodeId, replay }
      stagedId = await continuous.replaying(name, backup.server?.chain, operation, (work) =>
        restores.stage(part, { is_held: isHeld, without_isolation: withoutIsolation }, work),
      )
      return `Backup ${id} ${stagedId === undefined ? 'waits for its services to stop' : 'is staged'}`
    })
    return failure ?? { copy: stagedId, backup: { ...source, until }, notes }
  }

  /** @throws {DeployError} P2P_DEPLOY_REFUSED */
  function upgradeOf(service: string, artifact: string): PlannedUpgrade {
    const directory = facts.directory(service)
    if (directory.nodes.length > 1) throw refusal(service, separateDataText(directory))
    return planUpgrade(directory, facts.onlineNode(directory), artifact, (digest) => needs.artifacts.get(digest))
  }

  /** Has a node do one half of a major upgrade. */
  async function convert(
    { half: action, directory: service, nodeId }: Step<'convert'>,
    context: TaskContext,
  ): Promise<StepResult & { copy?: string | undefined }> {
    let result: TaskResult = {}
    const failure = await runStep(service, service, context, async (operation) => {
      // A former primary may lack the latest commits.
      const primary = needs.state.plan(service)?.replication?.primary.nodeId ?? nodeId
      if (primary !== nodeId) throw new Error(`its primary has moved to ${primary}. Run the upgrade again`)

      const delaysRecovery = (): boolean =>
        operation.delaysRecovery() || delaysFailover(needs, context.operation(), nodeId)
      result = await facts.withService(nodeId, service, operation.signal, () =>
        tasks.run(nodeId, { action, service }, { ...operation, delaysRecovery }),
      )
      return `The data was ${action === 'dump_old' ? 'prepared' : 'converted'} for an upgrade`
    })
    return failure ?? { state: 'succeeded', copy: result.copy && `${nodeId}-${result.copy}`, notes: result.notes }
  }

  /** Whether a destination has backups of a directory that this coordinator may not know. */
  async function existAt(
    name: string,
    settings: BackupSettings,
    nodeId: NodeId,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { password } = facts.record(name) ?? (await records.blank(name, 0))
    const task = {
      action: 'open',
      repository: tasks.access(name, settings, password),
      if_missing: 'ignore',
    } as const
    const { backups = [] } = await tasks.run(nodeId, task, newBackupWork('scan', '', signal))
    return backups.length > 0
  }

  /** Finds the backups that are newer than the coordinator's own. @returns why they cannot be read */
  async function rediscover(
    name: string,
    settings: BackupSettings,
    nodeId: NodeId,
    context: TaskContext,
  ): Promise<string | undefined> {
    const failure = await runStep(name, name, context, async (operation) => {
      await maker.rediscover(name, settings, nodeId, operation)
      await continuous.scan(name, nodeId, operation)
      return 'The repository was read'
    })
    const fix = `If they are elsewhere now, run: p2p backups set ${name} --to DESTINATION`
    return failure && `The backups of ${name} at ${settings.to} cannot be read. ${failure.message}. ${fix}`
  }

  /**
   * Call it when a directory has got other data. If that is from a backup of an earlier service, those may now be pruned.
   * @param isFinal false if the next deploy should restore it again, unless the current one succeeds
   */
  async function replaced(name: string, backup: BackupSource | undefined, isFinal = true): Promise<void> {
    if (isFinal) await lost.markSeen(name)
    if (facts.record(name)?.hasUnrestored) await records.update(name, { hasUnrestored: undefined })
    await continuous.replaced(name)
    await bucketReplaced(parts, name, backup)
    if (backup?.name === name && facts.record(name)?.inherited?.includes(backup.id))
      await records.update(name, { inherited: undefined })
  }

  /** Runs the work of a step after the earlier backup operations of a directory. @returns its failure */
  async function runStep(
    name: string,
    target: string,
    context: TaskContext,
    work: (operation: BackupWork) => Promise<string>,
  ): Promise<StepResult | undefined> {
    const { state, message } = await turns.take({ name, kind: 'restore', target }, context, (operation) => {
      operation.signal.throwIfAborted()
      return work(operation)
    })
    return state === 'failed' ? { state, message } : undefined
  }

  return { restoreFacts, requireRestorable, stage, planUpgrade: upgradeOf, convert, existAt, rediscover, replaced }
}

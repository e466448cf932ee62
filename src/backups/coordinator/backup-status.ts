import type { NodeId } from '../../base/cluster/identity.ts'
import { isoTime } from '../../base/time.ts'
import {
  type BackupFormat,
  type BackupOperation,
  type ServiceBackups,
  type ServiceBackupStatus,
  unloggedNotes,
} from '../contract/service-backups.ts'
import { backupCover, storeNode } from '../plan/backup-cover.ts'
import { chosenOf } from '../plan/backup-settings.ts'
import { directoriesIn, groupPlans } from '../../deploy/plan/move-group.ts'
import type { StoredOperation } from '../../deploy/coordinator/operations/operation.ts'
import {
  awaitsRestore,
  type BackupRecord,
  isOfDeletedProject,
  lateSinceMs,
  scheduleOf,
  withoutDisowned,
} from './backup-records.ts'
import { homeWarnings } from '../../deploy/coordinator/home-warnings.ts'
import { formatOf, holdsData, noBackups, soleHolders } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { interimPause } from './interim-backups.ts'
import { wantsInterimBackups } from './interim-policy.ts'
import { adviceFor, leftOutOf } from './left-out.ts'
import { hasChains, LOG_SUFFIX } from './log-periods.ts'
import { baseFor } from './recoverable.ts'
import { restoreStatus } from './restore-status.ts'
import type { BackupParts } from './backup-parts.ts'

type RecoveryStatus = Pick<
  ServiceBackupStatus,
  'is_unavailable' | 'has_unrestored' | 'recoverable' | 'latest_recoverable'
>
type LostDataStatus = Pick<ServiceBackupStatus, 'awaits_deploy' | 'restore_node' | 'remedy'>

/** Reports the state of every directory's backups. */
export function backupStatus(parts: BackupParts) {
  const { needs, facts, records, turns, operations, continuous, defaults } = parts

  function list(): ServiceBackupStatus[] {
    const directories = facts.directories()
    const removed = [...records.all.keys()].filter((name) => facts.record(name)?.backups[0])
    return [...new Set([...directories.keys(), ...removed])].sort().map((name) => statusOf(name, directories.get(name)))
  }

  function get(name: string): ReturnType<ServiceBackups['get']> {
    const record = facts.record(name)
    const directory = record ? facts.directories().get(name) : facts.directory(name)
    const group = directory ? facts.groupOf(directory).map((other) => other.name) : []
    const { unusable } = facts.recoverable(name, directory)
    const backups = (record?.backups ?? []).map((backup) => ({
      ...backup,
      ...(unusable.has(backup.id) && { unusable: unusable.get(backup.id) }),
      ...(directory && record?.disowned?.includes(backup.id) && { is_of_deleted_project: true as const }),
    }))
    return { ...statusOf(name, directory), backups, group }
  }

  /** @param directory undefined if its services have been removed, and only the backups remain */
  function statusOf(name: string, directory: DataDirectory | undefined): ServiceBackupStatus {
    const stored = facts.record(name)
    const record = directory && stored ? withoutDisowned(stored) : stored
    const recovery = recoveryStatus(name, directory, record)
    const status: ServiceBackupStatus = {
      name,
      services: directory?.services ?? [],
      project: directory?.deployment.project,
      node_id: directory?.nodes[0],
      has_data: holdsData(directory, record),
      format: shownFormat(directory, record),
      last_good: record?.backups[0],
      cover: coverOf(name, directory),
      ...recovery,
      verification: record?.verification,
      ...lostDataStatus(directory, record),
      operations: operationsOf(name),
    }

    if (directory && record?.isScheduled) addSchedule(status, directory, record)
    return status
  }

  /** Returns the format of the next backup, or of the last one if the directory has been removed. */
  function shownFormat(directory: DataDirectory | undefined, record: BackupRecord | undefined): BackupFormat {
    const lastGood = record?.backups[0]
    if (!directory && lastGood) return lastGood.format
    return formatOf(directory, record ?? {}, needs.artifacts)
  }

  /** Says whether the repository is available, and what can be restored from it. */
  function recoveryStatus(
    name: string,
    directory: DataDirectory | undefined,
    record: BackupRecord | undefined,
  ): RecoveryStatus {
    const status: RecoveryStatus = {}

    // A restore may still be tried, because the repository may be back.
    const isMissing = facts.isRepositoryUnavailable(name) && !(directory && isOfDeletedProject(record))
    if (isMissing) status.is_unavailable = true
    if (record?.hasUnrestored && awaitsRestore(record)) status.has_unrestored = true
    if (isMissing) return status

    const receiver = { name, majorVersion: directory && facts.majorVersionOf(directory) }
    const { shown, latest } = continuous.recoverable(name, record ?? { backups: [] }, receiver, false)
    // A restore to a time first backs up what a running bucket has.
    const isOpen = directory?.deployment.bucket && facts.servingNodes(directory).length > 0
    if (shown.length > 0)
      status.recoverable = shown.map(({ from, to }) => ({ from, to: isOpen ? isoTime(needs.clock.wallMs()) : to }))
    if (latest) status.latest_recoverable = latest.time
    return status
  }

  /** Says whether the next deploy restores the data, and which node would get it if its own is unavailable. */
  function lostDataStatus(directory: DataDirectory | undefined, record: BackupRecord | undefined): LostDataStatus {
    if (!directory) return { restore_node: undefined }

    const status: LostDataStatus = {}
    if (facts.awaitsDeploy(directory)) status.awaits_deploy = true

    const isRestorable = record?.backups[0] !== undefined || status.awaits_deploy
    status.restore_node = isRestorable && facts.isUnavailable(directory) ? facts.restoreNode(directory) : undefined
    if (status.restore_node !== undefined) status.remedy = needs.reconciler.advice.remedy(directory.plan.service)
    return status
  }

  /** Adds the settings, times and problems of a directory's schedule to its status. */
  function addSchedule(status: ServiceBackupStatus, directory: DataDirectory, record: BackupRecord): void {
    const { clock, artifacts, reconciler } = needs
    const { name, format, has_data: hasData, last_good: lastGood } = status

    const packed = artifacts.get(directory.deployment.artifact)
    const leftOut = record.settings ? leftOutOf(directory, packed, format, record.settings) : []
    leftOut.push(...unloggedNotes(name, lastGood?.server))
    leftOut.push(...homeWarnings(reconciler.reports(), directory.services))
    if (leftOut.length > 0) status.left_out = leftOut

    status.settings = record.settings
    if (record.isFromFile) status.is_from_file = true
    if (record.isDefault) status.is_default = true

    const { backupMs } = scheduleOf(record)
    if (Number.isFinite(backupMs)) status.next_run = isoTime(backupMs)
    const lateMs = hasData ? lateSinceMs(record, clock.wallMs(), operations.running(name) > 0) : undefined
    if (lateMs !== undefined) status.late_since = isoTime(lateMs)

    status.failure = record.failure
    status.warning = record.warning
    if (directory.hasData || format !== 'files') status.advice = adviceFor(name, format, record)
    const pause = wantsInterimBackups(record, directory) ? interimPause(parts, directory, record) : undefined
    if (pause !== undefined) status.advice = `At present, ${name} is not backed up every 5 minutes, because ${pause}`
    status.log_problem = continuous.problem(name)
  }

  /** Newest first. A running restore has the progress of the task that stages its backup. */
  function operationsOf(name: string): BackupOperation[] {
    const staging = turns.of(name).findLast(({ kind }) => kind === 'restore')
    return [...facts.restoresOf(name), ...operations.of(name)]
      .sort((a, b) => b.atMs - a.atMs)
      .map((each) =>
        each.kind === 'restore'
          ? restoreStatus(each, each.state === 'running' ? staging : undefined)
          : operations.statusOf(each),
      )
  }

  function coverOf(name: string, directory: DataDirectory | undefined): ReturnType<typeof backupCover> {
    const stores = facts.storesOf(name, directory)
    const members = stores.flatMap((store) => needs.membership.get(storeNode(store) ?? '') ?? [])
    const nodes = members.map(({ record: { nodeId }, status }) => ({ nodeId, status }))
    return backupCover({ nodes: directory ? soleHolders(directory) : [], stores }, nodes)
  }

  function statusOfRestore(id: number): BackupOperation {
    return restoreStatus(needs.operations.get(id) as StoredOperation, undefined)
  }

  function key(name: string): ReturnType<ServiceBackups['key']> {
    const { location, password, former = [], earlierKeys = [] } = facts.configured(name)
    const earlier = [...former.map((each) => ({ ...each.location, password })), ...earlierKeys]
    if (!location) throw noBackups(name)
    const log = hasChains(facts.configured(name)) && { log_repository: location.repository + LOG_SUFFIX }
    return { ...location, password, ...log, ...(earlier.length > 0 && { earlier }) }
  }

  /** Whether a secret holds the credentials of a destination. */
  function usesSecret(name: string): boolean {
    return [defaults, ...records.all.values()].some(({ settings }) => settings?.credentials === name)
  }

  /** Lists what a restored coordinator needs to find the repositories. */
  function destinations(): unknown[] {
    const known = [...records.all].map(([name, { settings, location }]) => [name, settings, location])
    return [defaults.settings, known]
  }

  /** Lists the directories whose repository each node stores. It is cheap enough for every pass of the planner. */
  function byNode(): Map<NodeId, string[]> {
    const found = new Map<NodeId, string[]>()
    for (const [name, { settings, location }] of records.all) {
      const nodeId = settings && location && storeNode(settings)
      if (nodeId) found.set(nodeId, [...(found.get(nodeId) ?? []), name])
    }
    return found
  }

  /** Call it once a move has begun. */
  function moveWarnings(service: string): string[] {
    const { state } = needs
    const plans = groupPlans(service, state.plans()) ?? [state.plan(service) ?? []].flat()
    const directories = facts.directories()
    return [...new Set(plans.flatMap(directoriesIn))].flatMap((name) => {
      const record = facts.record(name)
      const { location, isScheduled } = record ?? {}
      if (!isScheduled || !directories.get(name)?.nodes.includes(location?.node ?? '')) return []
      const cause = `${location?.node} also stores the backups of ${name}`
      return record && chosenOf(record).to === undefined
        ? `${cause}, so they will continue on another node`
        : `${cause}, so losing it would lose both. For another destination, see: p2p data check ${name}`
    })
  }

  function isRestoredByDeploy(service: string): boolean {
    return [...facts.directories().values()].some((each) => each.services.includes(service) && facts.awaitsDeploy(each))
  }

  /** Returns the commands that return a project's databases to a time, as far as their logs reach it. */
  function restoreCommands(project: string, atMs: number): string[] {
    const at = isoTime(atMs)
    return [...facts.directories().values()]
      .filter((each) => each.deployment.project === project && baseFor(facts.recoverable(each.name, each, true), at))
      .map(({ name }) => `p2p backups restore ${name} --at ${at}`)
  }

  return {
    list,
    get,
    restoreStatus: statusOfRestore,
    key,
    usesSecret,
    destinations,
    byNode,
    moveWarnings,
    isRestoredByDeploy,
    restoreCommands,
  }
}

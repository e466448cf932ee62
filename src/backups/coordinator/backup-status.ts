import type { NodeId } from '../../base/cluster/identity.ts'
import { isoTime } from '../../base/time.ts'
import {
  type BackupOperation,
  type ServiceBackups,
  type ServiceBackupStatus,
  unloggedNotes,
} from '../contract/service-backups.ts'
import { backupCover, storeNode } from '../plan/backup-cover.ts'
import { directoriesIn, groupPlans } from '../../deploy/plan/move-group.ts'
import type { StoredOperation } from '../../deploy/coordinator/operations/operation.ts'
import { awaitsRestore, lateSinceMs, scheduleOf } from './backup-records.ts'
import { homeWarnings } from '../../deploy/coordinator/home-warnings.ts'
import { formatOf, holdsData, noBackups } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { adviceFor, leftOutOf } from './left-out.ts'
import { hasChains, LOG_SUFFIX } from './log-periods.ts'
import { baseFor } from './recoverable.ts'
import { restoreStatus } from './restore-status.ts'
import type { BackupParts } from './backup-parts.ts'

/** Reports the state of every directory's backups. */
export function backupStatus(parts: BackupParts) {
  const { needs, facts, records, stores, tasks, turns, operations, continuous, defaults, lost } = parts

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
    const backups = (record?.backups ?? []).map((backup) =>
      unusable.has(backup.id) ? { ...backup, unusable: unusable.get(backup.id) } : backup,
    )
    return { ...statusOf(name, directory), backups, group }
  }

  function statusOf(name: string, directory: DataDirectory | undefined): ServiceBackupStatus {
    const { clock, artifacts } = needs
    const record = facts.record(name)
    const lastGood = record?.backups[0]
    // A restore may still be tried, because the repository may be back.
    const isMissing =
      record?.settings !== undefined && (tasks.isMissing(name, record.settings) || stores.isUnavailable(record))
    const { shown = [], latest } = isMissing ? {} : facts.recoverable(name, directory)
    const hasData = holdsData(directory, record)
    const status: ServiceBackupStatus = {
      name,
      services: directory?.services ?? [],
      project: directory?.deployment.project,
      node_id: directory?.nodes[0],
      has_data: hasData,
      format: directory || !lastGood ? formatOf(directory, record ?? {}, artifacts) : lastGood.format,
      last_good: lastGood,
      cover: coverOf(name, directory),
      ...(isMissing && { is_unavailable: true }),
      ...(record?.hasUnrestored && awaitsRestore(record) && { has_unrestored: true }),
      ...(shown.length > 0 && { recoverable: shown }),
      ...(latest && { latest_recoverable: latest.time }),
      verification: record?.verification,
      ...(directory && awaitsDeploy(directory) && { awaits_deploy: true }),
      restore_node:
        directory && (lastGood ?? awaitsDeploy(directory)) && facts.isUnavailable(directory)
          ? facts.restoreNode(directory)
          : undefined,
      operations: operationsOf(name),
    }
    if (!record?.isScheduled || !directory) return status
    const { backupMs } = scheduleOf(record)
    const lateMs = hasData ? lateSinceMs(record, clock.wallMs(), operations.running(name) > 0) : undefined
    const packed = artifacts.get(directory.deployment.artifact)
    const leftOut = [
      ...(record.settings ? leftOutOf(directory, packed, status.format, record.settings) : []),
      ...unloggedNotes(name, lastGood?.server),
      ...homeWarnings(needs.reconciler.reports(), directory.services),
    ]
    return {
      ...status,
      ...(leftOut.length > 0 && { left_out: leftOut }),
      settings: record.settings,
      ...(record.isFromFile && { is_from_file: true }),
      ...(record.isDefault && { is_default: true }),
      ...(Number.isFinite(backupMs) && { next_run: isoTime(backupMs) }),
      ...(lateMs !== undefined && { late_since: isoTime(lateMs) }),
      failure: record.failure,
      warning: record.warning,
      advice: adviceFor(name, status.format, record),
      log_problem: continuous.problem(name),
    }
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
    return backupCover({ nodes: directory?.nodes ?? [], stores }, nodes)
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
      const { location, isDefault, isScheduled } = facts.record(name) ?? {}
      if (!isScheduled || !directories.get(name)?.nodes.includes(location?.node ?? '')) return []
      const cause = `${location?.node} also stores the backups of ${name}`
      return isDefault
        ? `${cause}, so they will continue on another node`
        : `${cause}, so losing it would lose both. Choose another destination: p2p backups set ${name} --to DESTINATION`
    })
  }

  function isRestoredByDeploy(service: string): boolean {
    return [...facts.directories().values()].some((each) => each.services.includes(service) && awaitsDeploy(each))
  }

  function awaitsDeploy(directory: DataDirectory): boolean {
    const { name, deployment } = directory
    return deployment.project !== undefined && lost.isLost(directory) && facts.record(name)?.settings !== undefined
  }

  /** Says how to restore each directory of a service whose data is unavailable. */
  function restoreAdvice(service: string): string[] {
    if (isRestoredByDeploy(service)) return []
    return [...facts.directories().values()]
      .filter((each) => each.services.includes(service) && each.hasData && facts.isUnavailable(each))
      .filter(({ name }) => records.all.get(name)?.location)
      .map(
        (each) =>
          `${service} cannot start without its data on ${each.nodes[0]}. If that is lost, restore a backup: p2p backups restore ${each.name} --node ${facts.restoreNode(each)}`,
      )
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
    restoreAdvice,
    restoreCommands,
  }
}

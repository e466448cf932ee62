import { DeployError } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import { delay } from '../../base/time.ts'
import { directoriesOf } from '../../deploy/contract/volumes.ts'
import { busyError } from '../../deploy/coordinator/operations/operation-text.ts'
import type { DataSource } from '../../databases/plan/data-source.ts'
import { chosenOf } from '../plan/backup-settings.ts'
import { type BackedUpData, backupCover, type BackupStore } from '../plan/backup-cover.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { beginGroupMove, groupPlans } from '../../deploy/plan/move-group.ts'
import type { BackupMakerNeeds } from './backup-maker-needs.ts'
import { majorVersionOf } from '../../databases/engines/recognition.ts'
import { type Step, stepsOf, type StoredOperation } from '../../deploy/coordinator/operations/operation.ts'
import {
  type BackupRecord,
  type BackupRecords,
  isOfDeletedProject,
  lateSinceMs,
  settingsOfFormer,
  withoutDisowned,
  type ConfiguredRecord,
} from './backup-records.ts'
import type { BackupToRead } from './backup-restores.ts'
import type { BackupStores } from './backup-stores.ts'
import type { LostData } from './lost-data.ts'
import type { BackupTasks, BackupTasksNeeds } from './backup-tasks.ts'
import { dataKindOf, engineIn, hasSeparateData, holdsData, refusal } from './data-directories.ts'
import { type DataDirectory, dataDirectories } from '../../deploy/coordinator/data-directories.ts'
import type { ContinuousBackups } from './continuous-backups.ts'
import { isContinuous } from './log-periods.ts'
import { unstoppedText } from './left-out.ts'
import { latestOf } from './plan-restore.ts'
import { periodOf, type Recoverable } from './recoverable.ts'
import type { ControlStore } from '../../base/store/control-store.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { BackupOperationsNeeds } from './backup-operations.ts'
import { bestSource, copyAdvice, hasEnoughCopies, survivingCopies } from '../plan/best-source.ts'
import { isUpToDate, reportsOn, servingNodes, withSingleCopy } from '../../buckets/plan/bucket-copies.ts'
import { untilServing } from '../../buckets/coordinator/serving-nodes.ts'

const PLAN_WAIT = { pollMs: 50, msMax: 15_000 }

export interface ClusterBackupsNeeds
  extends BackupTasksNeeds,
    BackupOperationsNeeds,
    Pick<BackupMakerNeeds, 'artifacts'> {
  membership: Pick<Membership, 'get' | 'members'>
  store: ControlStore
  state: DesiredState
  reconciler: Reconciler
  /** Whether it is certain that no file declines the backups of a service. */
  allowsBackups(service: string): boolean
}

interface DirectoryFactsNeeds extends ClusterBackupsNeeds {
  records: BackupRecords
  stores: BackupStores
  tasks: BackupTasks
  lost: LostData
  continuousBackups(): ContinuousBackups
}

/** Looks up a data directory, its backups, and the nodes that can work on it. */
export class DirectoryFacts {
  readonly #needs: DirectoryFactsNeeds
  #indexed: { plans: unknown; directories: Map<string, DataDirectory> } | undefined

  constructor(needs: DirectoryFactsNeeds) {
    this.#needs = needs
  }

  directories(): ReadonlyMap<string, DataDirectory> {
    const plans = this.#needs.state.plans()
    if (this.#indexed?.plans !== plans) this.#indexed = { plans, directories: dataDirectories(plans) }
    return this.#indexed.directories
  }

  directory(name: string): DataDirectory {
    const directory = this.directories().get(name)
    if (directory) return directory
    const fix = this.#needs.records.all.has(name)
      ? 'Deploy it first, or restore it into another service with --into'
      : 'List the names with: p2p backups'
    throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', `Service ${name} is not deployed. ${fix}`, { service: name })
  }

  /** Its backups include those on the nodes that the schedule has left. */
  record(name: string): BackupRecord | undefined {
    const record = this.#needs.records.all.get(name)
    return record && this.#needs.stores.withFormer(record)
  }

  configured(name: string): ConfiguredRecord {
    const record = this.record(name)
    if (record?.settings) return record as ConfiguredRecord
    throw unscheduled(name)
  }

  isPending(name: string): boolean {
    const { isScheduled = false, isPending = false } = this.record(name) ?? {}
    return isScheduled && isPending
  }

  isOnline(nodeId: NodeId): boolean {
    return isOnline(this.#needs.membership.get(nodeId))
  }

  isUnavailable({ nodes, isLost, plan }: DataDirectory): boolean {
    if (plan.bucketLayout) return !hasEnoughCopies(plan, this.#needs.reconciler.reports())
    return isLost || nodes.some((nodeId) => !this.isOnline(nodeId))
  }

  isRepositoryUnavailable(name: string): boolean {
    const { tasks, stores } = this.#needs
    const record = this.record(name)
    return record?.settings !== undefined && (tasks.isMissing(name, record.settings) || stores.isUnavailable(record))
  }

  /** Whether the data was lost with the coordinator, so that its project's next deploy restores it. */
  awaitsDeploy(directory: DataDirectory): boolean {
    const { name, deployment } = directory
    if (deployment.project === undefined) return false
    return this.#needs.lost.isLost(directory) && this.record(name)?.settings !== undefined
  }

  /** Chooses the best data that is left if the directory is lost. */
  bestSource(directory: DataDirectory): DataSource {
    const { reconciler } = this.#needs
    const stores = this.storesOf(directory.name, directory)
    const { state, latest } = backupCover({ nodes: directory.nodes, stores }, reconciler.planNodes())
    const backupMs = latest === undefined || state === 'unavailable' ? undefined : Date.parse(latest)
    return bestSource(directory.plan, { reports: reconciler.reports(), isGivenUp: () => false, backupMs })
  }

  /** Says how to use a standby instead of a backup, if a database has lost its primary and a standby may be better. */
  standbyAdvice(name: string): string | undefined {
    const directory = this.directories().get(name)
    if (!directory || !this.isUnavailable(directory)) return undefined
    return copyAdvice(directory.plan, this.bestSource(directory))
  }

  /** Returns the node that opens a directory's repository: its own, or else the one that it would be restored on, or else the leader. */
  reachableNode(directory: DataDirectory | undefined): NodeId {
    const nodeId = directory?.nodes[0] === undefined ? '' : this.restoreNode(directory)
    return this.isOnline(nodeId) ? nodeId : this.#needs.identity.nodeId
  }

  /** Suggests a node to restore on. The node that stores the backups comes last, because they would then be beside the data. */
  restoreNode(directory: DataDirectory): string {
    const { name, plan } = directory
    const { service } = plan
    const lost = plan.data?.find(({ nodeId, isLost }) => isLost ?? !this.isOnline(nodeId))?.nodeId
    const from =
      this.#onlineCopies(directory)[0] ?? (hasSeparateData(directory) ? lost : undefined) ?? directory.nodes[0] ?? ''
    if (this.isOnline(from)) return from

    const alone = plan.bucketLayout && withSingleCopy(plan, from)
    const plans = this.#needs.state.plans().map((each) => (each.service === service ? (alone ?? each) : each))
    const nodes = this.#needs.reconciler.planNodes()
    const store = this.#needs.records.all.get(name)?.location?.node
    const rank = ({ nodeId, role }: (typeof nodes)[number]): number =>
      nodeId === store ? 2 : Number(role !== 'worker')
    const fitting = nodes
      .filter(({ status }) => status === 'alive')
      .toSorted((a, b) => rank(a) - rank(b))
      .find(({ nodeId: to }) => !('refusal' in beginGroupMove({ service, from, to, plans, nodes, data: undefined })))
    return fitting?.nodeId ?? 'NODE'
  }

  onlineNode(directory: DataDirectory): NodeId {
    const { name, nodes, writer: nodeId = this.#onlineCopies(directory)[0] ?? nodes[0] } = directory
    if (nodeId !== undefined && this.isOnline(nodeId)) return nodeId
    const problem =
      nodeId === undefined ? `${name} is on no node` : `${nodeId}, which has the data of ${name}, is offline`
    const advice = this.#needs.reconciler.advice.bestSourceText(directory.plan.service)
    throw refusal(name, `${problem}. ${advice ?? `See: p2p why ${directory.plan.service}`}`)
  }

  /** Waits for a node that can read a bucket's objects. */
  bucketReader(directory: DataDirectory, signal: AbortSignal): Promise<NodeId> {
    return untilServing(this.#needs, directory.plan.service, this.#onlineCopies(directory), signal)
  }

  /** Lists the nodes whose copies of a bucket answer requests. */
  servingNodes({ plan, deployment }: DataDirectory): NodeId[] {
    if (deployment.isStopped) return []
    return servingNodes(plan, reportsOn(plan.service, this.#needs.reconciler.reports()))
  }

  /** Lists the online nodes of a bucket's layout, with the best for its backups and restores first. */
  #onlineCopies({ name, plan }: DataDirectory): NodeId[] {
    const { bucketLayout: layout, service } = plan
    if (!layout) return []

    const reports = this.#needs.reconciler.reports()
    const surviving = survivingCopies(plan, reports)
    const { onDiskOf, location } = this.#needs.records.all.get(name) ?? {}
    const mostImportantFirst: ((nodeId: NodeId) => boolean)[] = [
      (nodeId) => surviving.includes(nodeId),
      // No other node may be able to open a repository in a directory.
      (nodeId) => nodeId === onDiskOf,
      // A restore keeps this copy as the previous data, and the node then has the only copy for a while.
      (nodeId) => isUpToDate(plan, nodeId, reportsOn(service, reports)),
      (nodeId) => nodeId !== location?.node,
      (nodeId) => nodeId === layout.kept,
    ]

    const online = layout.copies.map(({ nodeId }) => nodeId).filter((nodeId) => this.isOnline(nodeId))
    for (const isPreferred of mostImportantFirst.toReversed())
      online.sort((a, b) => Number(isPreferred(b)) - Number(isPreferred(a)))
    return online
  }

  /** Orders directories whose backups begin together. A bucket's backup waits for those that have begun before it. */
  bucketsLast(a: string, b: string): number {
    const rank = (name: string): number => (this.directories().get(name)?.deployment.bucket ? 1 : 0)
    return rank(a) - rank(b)
  }

  serverNode(directory: DataDirectory): NodeId | undefined {
    const { recovery, artifacts } = this.#needs
    const { plan, deployment, writer } = directory
    const isDown = deployment.isStopped || deployment.count === 0 || plan.hold || plan.move?.state === 'copying'
    if (isDown || recovery.pendingSinceMs !== undefined || this.isUnavailable(directory)) return undefined
    return engineIn(directory, artifacts)?.log && writer
  }

  /** What the server has said counts for as long as it runs the same bundle. */
  majorVersionOf(directory: DataDirectory): number | undefined {
    const { artifacts } = this.#needs
    const { artifact } = directory.deployment
    const { server } = this.record(directory.name) ?? {}
    const packed = artifacts.get(artifact)
    if (!packed || !engineIn(directory, artifacts)?.upgrade) return undefined
    return server?.artifact === artifact ? server.majorVersion : majorVersionOf(packed)
  }

  /** Lists the other directories with data that have to be on the same node. */
  groupOf({ name, deployment }: DataDirectory): DataDirectory[] {
    const plans = groupPlans(deployment.service, this.#needs.state.plans()) ?? []
    const names = new Set([...directoriesOf(deployment), ...plans.flatMap((plan) => directoriesOf(deploymentOf(plan)))])
    return [...this.directories().values()].filter(
      (other) => other.name !== name && names.has(other.name) && holdsData(other, this.record(other.name)),
    )
  }

  /** @param isFlushed whether the rest of a running server's log counts, which a restore stores first */
  recoverable(name: string, target: DataDirectory | undefined, isFlushed = false): Recoverable {
    const source = isFlushed ? this.directories().get(name) : undefined
    const receiver = { name: target?.name ?? name, majorVersion: target && this.majorVersionOf(target) }
    return this.#needs
      .continuousBackups()
      .recoverable(
        name,
        this.record(name) ?? { backups: [] },
        receiver,
        source !== undefined && this.serverNode(source) !== undefined,
      )
  }

  newest(name: string): BackupToRead {
    const target = this.directory(name)
    const record = this.configured(name)
    const choice = this.recoverable(name, target)
    const backup = latestOf(name, choice)
    const period = periodOf(choice, backup)
    const replay = period && { until: period.to, changed: period.changed }
    return { name, record, backup, target, nodeId: this.onlineNode(target), replay }
  }

  /** Returns the input of `backupCover` and `dataSafety` for every deployed data directory. */
  backedUpData(): BackedUpData[] {
    const { artifacts, clock, lost } = this.#needs
    return [...this.directories().values()].map((directory) => {
      const { name, services, nodes } = directory
      const stored = this.record(name)
      const record = stored && withoutDisowned(stored)
      const data: BackedUpData = {
        ...dataKindOf(directory, artifacts),
        name,
        services,
        nodes,
        stores: this.storesOf(name, directory),
        hasData: holdsData(directory, record),
        isLost: directory.isLost || lost.isLost(directory),
        verification: record?.verification,
      }

      if (!record?.isScheduled)
        return { ...data, isUnset: record?.settings !== undefined && !record.isDefault && !isOfDeletedProject(stored) }
      const isLate = data.hasData && lateSinceMs(record, clock.wallMs(), true) !== undefined
      const isDefault = chosenOf(record).to === undefined
      const isFromFile = record.isFromFile && !isDefault
      const isFailing = record.failure !== undefined || isLate
      const schedule = { isDefault, isFromFile, isFailing, isContinuous: isContinuous(record) }
      const isSettled = !record.settings?.live || chosenOf(record).live
      const unstopped = isSettled ? undefined : record.unstopped
      return { ...data, schedule, inconsistency: unstopped && unstoppedText(name, unstopped) }
    })
  }

  /** The backups of a deleted project protect no deployed data. */
  storesOf(name: string, directory: DataDirectory | undefined): BackupStore[] {
    const record = this.#needs.records.all.get(name)
    if (!record?.settings || (directory && isOfDeletedProject(record))) return []
    const receiver = { name, majorVersion: directory && this.majorVersionOf(directory) }
    const former = (record.former ?? []).map((each) => ({ ...record, ...each, to: settingsOfFormer(each).to }))
    return [{ ...record, to: record.settings.to }, ...former].map((each) => ({
      to: each.to,
      latest: this.#needs
        .continuousBackups()
        .recoverable(name, directory ? withoutDisowned(each) : each, receiver, false).latest?.time,
      isMissing: this.#needs.tasks.isMissing(name, { to: each.to }) || this.#needs.stores.isReinstalled(each),
      onDiskOf: each.onDiskOf,
    }))
  }

  /** Lists the restores that read a directory's backups or replace its data, newest first. */
  restoresOf(name: string): StoredOperation[] {
    const concerns = ({ directory, backup }: Step<'stage'>): boolean => directory === name || backup.name === name
    return this.#needs.operations
      .all()
      .filter((operation) => operation.kind === 'restore' && stepsOf(operation, 'stage').some(concerns))
      .toReversed()
  }

  /** @throws {DeployError} if the directory cannot be backed up now */
  requireRunnable(name: string): void {
    this.directory(name)
    if (isOfDeletedProject(this.configured(name))) throw unscheduled(name)
    const restore = this.restoresOf(name).find(({ state }) => state === 'running')
    if (restore) throw busyError(restore)
  }

  isRestoring(name: string): boolean {
    return this.restoresOf(name).some(({ state }) => state === 'running')
  }

  /** Makes sure that a node's plan has a service meanwhile, even if the service is stopped or runs elsewhere. */
  async withService<T>(nodeId: NodeId, service: string, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    const { clock, reconciler } = this.#needs
    const takeBack = reconciler.lend(nodeId, service)
    try {
      await reconciler.inTurn(() => reconciler.passOrRetry())
      const untilMs = clock.nowMs() + PLAN_WAIT.msMax
      while (this.isOnline(nodeId) && !reconciler.isCurrent(nodeId)) {
        if (clock.nowMs() > untilMs)
          throw new Error(`${nodeId} has not accepted its plan. Check it with: p2p why ${nodeId}`)
        await delay(clock, PLAN_WAIT.pollMs, signal)
      }
      return await work()
    } finally {
      takeBack()
    }
  }
}

function unscheduled(name: string): DeployError {
  return refusal(name, `${name} has no backups. For the command that sets them up, run: p2p data check ${name}`)
}

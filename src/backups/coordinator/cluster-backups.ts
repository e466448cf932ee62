import type { ControlStore } from '../../base/store/control-store.ts'
import { formatBytes, toHex } from '../../base/binary/bytes.ts'
import { scheduleProblem } from '../../base/text/cron.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { DeployError, messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Logger } from '../../base/logging/log.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import { type Recovery, requireConfirmed } from '../../base/cluster/recovery.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { delay, isoTime, type Timer } from '../../base/time.ts'
import {
  BACKUP_DEFAULTS,
  type BackupOperation,
  type BackupSettings,
  backupSettingsProblem,
  type DefaultSettings,
  type ServiceBackups,
  type ServiceBackupStatus,
  unloggedNotes,
} from '../contract/service-backups.ts'
import { BACKUP_PHASES } from '../contract/backup-progress.ts'
import { directoriesOf } from '../../deploy/contract/volumes.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import { busyError } from '../../deploy/coordinator/operations/operation-text.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { type BackedUpData, backupCover, type BackupStore, storeNode } from '../plan/backup-cover.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { beginGroupMove, directoriesIn, groupPlans } from '../../deploy/plan/move-group.ts'
import { BackupMaker, type BackupMakerNeeds, type ConfiguredRecord, separateDataText } from './backup-maker.ts'
import { majorVersionOf } from '../../databases/engines/recognition.ts'
import type { TaskResult } from '../contract/backup-task.ts'
import { type PlannedUpgrade, planUpgrade } from './major-upgrade.ts'
import { BackupOperations, type BackupWork, newBackupWork } from './backup-operations.ts'
import {
  type BackupSource,
  type Step,
  type StepContext,
  type StepResult,
  stepsOf,
  type StoredOperation,
} from '../../deploy/coordinator/operations/operation.ts'
import type { OperationStore } from '../../deploy/coordinator/operations/operation-store.ts'
import {
  awaitsRestore,
  type BackupRecord,
  BackupRecords,
  lateSinceMs,
  scheduleOf,
  withFailedAttempt,
} from './backup-records.ts'
import { BackupRestores, type BackupToRead } from './backup-restores.ts'
import { BackupRelocations } from './backup-relocations.ts'
import { BackupStores } from './backup-stores.ts'
import { LostData } from './lost-data.ts'
import { BackupTasks, type BackupTasksNeeds } from './backup-tasks.ts'
import { homeWarnings } from '../../deploy/coordinator/home-warnings.ts'
import {
  type DataDirectory,
  engineIn,
  dataDirectories,
  differingAccounts,
  formatOf,
  holdsData,
  holdsVolumes,
  noBackups,
  refusal,
} from './data-directories.ts'
import { ContinuousBackups } from './continuous-backups.ts'
import { DefaultBackups } from './default-backups.ts'
import { adviceFor, differencesOf, leftOutOf } from './left-out.ts'
import { hasChains, isContinuous, LOG_SUFFIX } from './log-periods.ts'
import { latestOf, replayFor, type RestoreFacts, type RestorePart } from './plan-restore.ts'
import { baseFor, periodOf, type Recoverable } from './recoverable.ts'
import { scheduledPointId } from './restore-points.ts'
import { restoreStatus } from './restore-status.ts'

/** The first check also leaves a new leader time to hear from the nodes. */
const CHECK_MS = 10_000
/** The schedule starts no operation while this many directories are busy, because most backups are due at the same time. */
const BUSY_MAX = 2
const PLAN_WAIT = { pollMs: 50, msMax: 15_000 }
const PROGRESS_MS = 5_000
const POINT_BYTES = 4
const SCHEDULE = 'schedule'

export interface ClusterBackupsNeeds extends BackupTasksNeeds, Pick<BackupMakerNeeds, 'artifacts'> {
  operations: Pick<OperationStore, 'all' | 'get'>
  log: Logger
  membership: Pick<Membership, 'get' | 'members'>
  store: ControlStore
  recovery: Recovery
  state: DesiredState
  reconciler: Reconciler
}

type Request<Method extends 'set' | 'scan'> = Parameters<ServiceBackups[Method]>[1]
type TaskContext = Pick<StepContext, 'operation' | 'report' | 'signal' | 'waitFor'>
type Started = ReturnType<ServiceBackups['startAll']>

/** Checks the users' requests, follows the schedules, and reports the state of every directory's backups. */
export class ClusterBackups implements ServiceBackups {
  readonly defaults: DefaultBackups
  readonly lost: LostData
  readonly #stores: BackupStores
  readonly #relocations: BackupRelocations
  readonly #needs: ClusterBackupsNeeds
  readonly #records: BackupRecords
  readonly #operations: BackupOperations
  readonly #tasks: BackupTasks
  readonly #maker: BackupMaker
  readonly #restores: BackupRestores
  readonly #continuous: ContinuousBackups
  #timers: Timer[] = []
  #unsubscribe: (() => void) | undefined

  constructor(needs: ClusterBackupsNeeds) {
    this.#needs = needs
    this.#records = new BackupRecords(needs)
    this.#operations = new BackupOperations(needs)
    this.#tasks = new BackupTasks(needs)
    this.#stores = new BackupStores({ ...needs, leader: needs.identity.nodeId })
    this.lost = new LostData({ ...needs, records: this.#records, isOnline: (nodeId) => this.#isOnline(nodeId) })
    const shared = {
      ...needs,
      stores: this.#stores,
      records: this.#records,
      tasks: this.#tasks,
      leader: needs.identity.nodeId,
      reachableNode: this.#reachableNode.bind(this),
      withService: this.#withService.bind(this),
      majorVersionOf: this.#majorVersionOf.bind(this),
      continuousBackups: () => this.#continuous,
    }
    this.defaults = new DefaultBackups(shared)
    this.#maker = new BackupMaker(shared)
    this.#restores = new BackupRestores(shared)
    this.#continuous = new ContinuousBackups({
      ...shared,
      serverNode: this.#serverNode.bind(this),
      readerOfLost: (directory) =>
        this.#isUnavailable(directory) &&
        needs.recovery.pendingSinceMs === undefined &&
        !this.lost.isUnseen(directory.name)
          ? this.#reachableNode(directory)
          : undefined,
      isBusy: (name) => this.#operations.running(name) > 0 || this.#isRestoring(name),
      startBackup: (name) => void this.run(name, 'continuous backup'),
    })
    this.#relocations = new BackupRelocations({
      ...shared,
      operations: this.#operations,
      maker: this.#maker,
      continuous: this.#continuous,
      preferred: () => this.defaults.settings?.to,
      directories: () => this.#directories(),
      needsRepository: (each) => this.#isUnavailable(each) || this.lost.isLost(each) || this.#isRestoring(each.name),
      isFullyBusy: () => this.#isFullyBusy(),
      startDue: () => this.#startDue(),
    })
  }

  async load(): Promise<void> {
    await this.#records.load()
    await this.defaults.load()
  }

  /** Whether a secret holds the credentials of a destination. */
  usesSecret(name: string): boolean {
    return [this.defaults, ...this.#records.all.values()].some(({ settings }) => settings?.credentials === name)
  }

  /** Returns the input of `backupCover` for every deployed data directory. */
  backedUpData(): BackedUpData[] {
    return [...this.#directories().values()].map((directory) => {
      const { name, services, nodes } = directory
      const record = this.record(name)
      const schedule = record?.isScheduled
        ? { isDefault: record.isDefault === true, isContinuous: isContinuous(record) }
        : undefined
      const stores = this.#storesOf(name, directory)
      return { name, services, nodes, schedule, stores, hasData: holdsData(directory, record) }
    })
  }

  #storesOf(name: string, directory: DataDirectory | undefined): BackupStore[] {
    const record = this.#records.all.get(name)
    if (!record?.settings) return []
    const receiver = { name, majorVersion: directory && this.#majorVersionOf(directory) }
    const former = (record.former ?? []).map((each) => ({ ...record, ...each, to: `node:${each.location.node}` }))
    return [{ ...record, to: record.settings.to }, ...former].map((each) => ({
      to: each.to,
      latest: this.#continuous.recoverable(name, each, receiver, false).latest?.time,
      isMissing: this.#tasks.isMissing(name, { to: each.to }) || this.#stores.isReinstalled(each),
      onDiskOf: each.onDiskOf,
    }))
  }

  #coverOf(name: string, directory: DataDirectory | undefined): ReturnType<typeof backupCover> {
    const stores = this.#storesOf(name, directory)
    const members = stores.flatMap((store) => this.#needs.membership.get(storeNode(store) ?? '') ?? [])
    const nodes = members.map(({ record: { nodeId }, status }) => ({ nodeId, status }))
    return backupCover({ nodes: directory?.nodes ?? [], stores }, nodes)
  }

  /** Call it once a move has begun. */
  moveWarnings(service: string): string[] {
    const { state } = this.#needs
    const plans = groupPlans(service, state.plans()) ?? [state.plan(service) ?? []].flat()
    const directories = this.#directories()
    return [...new Set(plans.flatMap(directoriesIn))].flatMap((name) => {
      const { location, isDefault, isScheduled } = this.record(name) ?? {}
      if (!isScheduled || !directories.get(name)?.nodes.includes(location?.node ?? '')) return []
      const cause = `${location?.node} also stores the backups of ${name}`
      return isDefault
        ? `${cause}, so they will continue on another node`
        : `${cause}, so losing it would lose both. Choose another destination: p2p backups set ${name} --to DESTINATION`
    })
  }

  /** Lists what a restored coordinator needs to find the repositories. */
  destinations(): unknown[] {
    const records = [...this.#records.all].map(([name, { settings, location }]) => [name, settings, location])
    return [this.defaults.settings, records]
  }

  /** Whether a destination has backups of a directory that this coordinator may not know. */
  async existAt(name: string, settings: BackupSettings, nodeId: NodeId, signal: AbortSignal): Promise<boolean> {
    const { password } = this.record(name) ?? (await this.#records.blank(name, 0))
    const task = {
      action: 'open',
      repository: this.#tasks.access(name, settings, password),
      if_missing: 'ignore',
    } as const
    const { backups = [] } = await this.#tasks.run(nodeId, task, newBackupWork('scan', '', signal))
    return backups.length > 0
  }

  /** Finds the backups that are newer than the coordinator's own. @returns why they cannot be read */
  async rediscover(
    name: string,
    settings: BackupSettings,
    nodeId: NodeId,
    context: TaskContext,
  ): Promise<string | undefined> {
    const failure = await this.#runStep(name, name, context, async (operation) => {
      await this.#maker.rediscover(name, settings, nodeId, operation)
      await this.#continuous.scan(name, nodeId, operation)
      return 'The repository was read'
    })
    const fix = `If they are elsewhere now, run: p2p backups set ${name} --to DESTINATION`
    return failure && `The backups of ${name} at ${settings.to} cannot be read. ${failure.message}. ${fix}`
  }

  /** Lists the directories whose repository each node stores. It is cheap enough for every pass of the planner. */
  byNode(): Map<NodeId, string[]> {
    const found = new Map<NodeId, string[]>()
    for (const [name, { settings, location }] of this.#records.all) {
      const nodeId = settings && location && storeNode(settings)
      if (nodeId) found.set(nodeId, [...(found.get(nodeId) ?? []), name])
    }
    return found
  }

  isRestoredByDeploy(service: string): boolean {
    return [...this.#directories().values()].some((each) => each.services.includes(service) && this.#awaitsDeploy(each))
  }

  #awaitsDeploy(directory: DataDirectory): boolean {
    const { name, deployment } = directory
    return deployment.project !== undefined && this.lost.isLost(directory) && this.record(name)?.settings !== undefined
  }

  /** Says how to restore each directory of a service whose data is unavailable. */
  restoreAdvice(service: string): string[] {
    if (this.isRestoredByDeploy(service)) return []
    return [...this.#directories().values()]
      .filter((each) => each.services.includes(service) && each.hasData && this.#isUnavailable(each))
      .filter(({ name }) => this.#records.all.get(name)?.location)
      .map(
        (each) =>
          `${service} cannot start without its data on ${each.nodes[0]}. If that is lost, restore a backup: p2p backups restore ${each.name} --node ${this.restoreNode(each)}`,
      )
  }

  /** Returns the commands that return a project's databases to a time, as far as their logs reach it. */
  restoreCommands(project: string, atMs: number): string[] {
    const at = isoTime(atMs)
    return [...this.#directories().values()]
      .filter((each) => each.deployment.project === project && baseFor(this.#recoverable(each.name, each, true), at))
      .map(({ name }) => `p2p backups restore ${name} --at ${at}`)
  }

  /** Makes the physical copies without which a project's next release command could not be undone. @returns warnings */
  async beginPeriods(project: string, context: TaskContext): Promise<string[]> {
    const warnings: string[] = []
    for (const directory of this.#directories().values()) {
      const { name, deployment } = directory
      if (deployment.project !== project || !this.#continuous.needsCopy(directory)) continue
      context.report(`waiting for a backup of ${name}, so that the release command can be undone`)
      if (this.#operations.running(name) === 0) this.run(name, context.operation().by)
      await context.waitFor(this.#operations.settled(name))
      if (this.#continuous.needsCopy(directory))
        warnings.push(
          `Warning: the release command cannot be undone, because ${name} could not be copied. See: p2p backups ${name}`,
        )
    }
    return warnings
  }

  start(): void {
    const { clock, log, reconciler } = this.#needs
    // Every backup of the coordinator must have it, also one from before the first repository.
    this.#records
      .rootKey()
      .catch((error: unknown) =>
        log.warning('Failed to create the key of service backups', { reason: messageOf(error) }),
      )
    this.#unsubscribe = reconciler.onChange(() => this.#openPending())
    this.#timers = [
      clock.every(CHECK_MS, () => {
        this.#startDue()
        if (this.#needs.recovery.pendingSinceMs !== undefined) return
        Promise.all([this.#relocations.check(), this.lost.observe(() => this.#directories())]).catch((error: unknown) =>
          log.warning('Failed to check the destinations of backups', { reason: messageOf(error) }),
        )
      }),
      this.#continuous.start(() => this.#directories()),
    ]
  }

  async stop(): Promise<void> {
    this.#unsubscribe?.()
    for (const timer of this.#timers) timer.cancel()
    await Promise.all([this.#operations.stop(), this.#continuous.stop()])
  }

  list(): ServiceBackupStatus[] {
    const directories = this.#directories()
    const removed = [...this.#records.all.keys()].filter((name) => this.record(name)?.backups[0])
    return [...new Set([...directories.keys(), ...removed])]
      .sort()
      .map((name) => this.#status(name, directories.get(name)))
  }

  get(name: string): ReturnType<ServiceBackups['get']> {
    const record = this.record(name)
    const directory = record ? this.#directories().get(name) : this.#directory(name)
    const group = directory ? this.#groupOf(directory).map((other) => other.name) : []
    const { unusable } = this.#recoverable(name, directory)
    const backups = (record?.backups ?? []).map((backup) =>
      unusable.has(backup.id) ? { ...backup, unusable: unusable.get(backup.id) } : backup,
    )
    return { ...this.#status(name, directory), backups, group }
  }

  set(name: string, request: Request<'set'>, by: string): BackupOperation {
    const { settings } = request
    requireValid(settings)
    const directory = this.#directory(name)
    if (directory.hasData && directory.nodes.length > 1) throw refusal(name, separateDataText(directory))
    const { project } = directory.deployment
    const ofProject = [...this.#directories().values()].filter((each) => project && each.deployment.project === project)
    this.#requireLog(settings, [directory, ...ofProject])
    return this.#start(name, 'set', by, async (operation) => {
      const message = await this.#maker.configure(() => this.#directory(name), request, operation)
      if (request.dry_run) return message
      await this.#continuous.scan(name, this.#reachableNode(directory), operation).catch((error: unknown) => {
        operation.status.notes.push(`Warning: the log could not be read. ${messageOf(error)}`)
      })
      return message
    })
  }

  getDefault(): ReturnType<ServiceBackups['getDefault']> {
    const unscheduled = [...this.#directories().values()].flatMap((directory) => {
      const database = engineIn(directory, this.#needs.artifacts)
      return database && !this.record(directory.name)?.isScheduled
        ? { name: directory.name, database: database.name }
        : []
    })
    const volumes = [...this.#directories().values()]
      .filter((each) => holdsVolumes(each, this.#needs.artifacts) && !engineIn(each, this.#needs.artifacts))
      .flatMap(({ name, deployment }) => (this.record(name)?.isScheduled || deployment.callsOnly ? [] : name))
    return {
      settings: this.defaults.settings,
      unscheduled,
      ...(volumes.length > 0 && { unscheduled_volumes: volumes }),
      notes: [],
    }
  }

  async setDefault(settings: DefaultSettings | undefined, by: string): ReturnType<ServiceBackups['setDefault']> {
    requireConfirmed(this.#needs.recovery, 'Backups cannot be changed')
    if (settings) requireValid(settings)
    const notes = settings ? await this.defaults.check(settings) : []
    await this.defaults.save(settings)
    this.#needs.log.info('The default for the backups of new databases changed', { to: settings?.to, by })
    return { ...this.getDefault(), notes }
  }

  async unset(name: string, by: string): Promise<void> {
    this.#configured(name)
    requireConfirmed(this.#needs.recovery, 'Backups cannot be changed')
    await this.#records.update(name, { isScheduled: false, isFromFile: false, isDefault: false, pausedFor: undefined })
    await this.#continuous.end(this.#directories().get(name))
    this.#needs.log.info('Service backups are no longer scheduled', { service: name, by })
  }

  /** Ends the schedules of the directories that only this service uses. Call it before the service is removed, so that none can outlive it. */
  async release(service: string, isPruned: boolean): Promise<void> {
    for (const directory of this.#directories().values()) {
      const { name, services, deployment } = directory
      const record = this.#records.all.get(name)
      if (!record || services.some((user) => user !== service)) continue
      const inherited = record.backups.map(({ id }) => id)
      const isPaused = isPruned && (record.isScheduled || record.pausedFor === deployment.project)
      const rest = isPaused ? { pausedFor: deployment.project } : { pausedFor: undefined, isFromFile: false }
      await this.#records.update(name, { isScheduled: false, inherited, ...rest })
      await this.#continuous.end(directory)
    }
  }

  /** Its backups include those on the nodes that the schedule has left. */
  record(name: string): BackupRecord | undefined {
    const record = this.#records.all.get(name)
    return record && this.#stores.withFormer(record)
  }

  /** Applies the settings of a project's file. */
  async schedule(
    { directory: name, settings }: Step<'schedule'>,
    context: StepContext<'schedule'>,
  ): Promise<StepResult> {
    const { by, subject: project } = context.operation()
    if (this.#directories().get(name)?.deployment.project !== project)
      return { state: 'skipped', message: `Warning: ${name} has no backups yet, because it is not deployed` }
    if (settings === 'none') {
      await this.unset(name, by)
      return { state: 'succeeded', message: `${name} is no longer backed up` }
    }
    if (settings === 'resumed') {
      await this.#records.update(name, { isScheduled: true, pausedFor: undefined })
      return { state: 'succeeded', message: `${name} is backed up to ${this.record(name)?.settings?.to} again` }
    }
    const status = this.set(name, { settings, is_from_file: true }, by)
    await context.waitFor(this.#operations.settled(name))
    return { state: status.state === 'failed' ? 'failed' : 'succeeded', message: status.message, notes: status.notes }
  }

  run(name: string, by: string, point?: string): BackupOperation {
    this.#requireRunnable(name)
    this.#open(name)
    return this.#start(name, 'backup', by, async (operation) => {
      await this.#relocations.relocate(name, operation, true)
      return this.#maker.backUp(this.#directory(name), { isScheduled: by === SCHEDULE, point }, operation)
    })
  }

  verify(name: string, by: string): BackupOperation {
    this.#newest(name)
    return this.#start(name, 'verify', by, (operation) => {
      const part = this.#newest(name)
      return this.#continuous.replaying(name, part.backup.server?.chain, operation, (work) =>
        this.#restores.verify(part, work),
      )
    })
  }

  startAll({ names, action }: Parameters<ServiceBackups['startAll']>[0], by: string): Started {
    for (const name of names) void (action === 'run' ? this.#requireRunnable(name) : this.#newest(name))
    const point = action === 'run' && names.length > 1 ? toHex(this.#needs.random.bytes(POINT_BYTES)) : undefined
    const start = (name: string) => (action === 'run' ? this.run(name, by, point) : this.verify(name, by))
    return { operations: names.map((name) => ({ ...start(name), name })), restore_point: point }
  }

  async changeAll({ names, set }: Parameters<ServiceBackups['changeAll']>[0], by: string): Promise<Started> {
    for (const name of names) void (set ? this.#directory(name) : this.#configured(name))
    if (set)
      this.#requireLog(
        set.settings,
        names.map((name) => this.#directory(name)),
      )
    if (set) return { operations: names.map((name) => ({ ...this.set(name, set, by), name })) }
    for (const name of names) await this.unset(name, by)
    return { operations: [] }
  }

  scan(name: string, { node }: Request<'scan'>, by: string): BackupOperation {
    if (!this.#configured(name).location && !this.#isPending(name)) throw noBackups(name)
    this.#open(name)
    const nodeId = node ?? this.#reachableNode(this.#directories().get(name))
    return this.#start(name, 'scan', by, async (operation) => {
      const message = await this.#maker.scan(name, this.#records.all.get(name) as ConfiguredRecord, nodeId, operation)
      await this.#continuous.flush(this.#directories().get(name), operation.signal)
      await this.#continuous.scan(name, nodeId, operation)
      if (await this.#continuous.forgetDamage(name))
        operation.status.notes.push(
          'Warning: a part of the log was damaged, and a scan does not read it. The times after it are listed again, but restore only if you have repaired the repository',
        )
      return message
    })
  }

  restoreFacts(): RestoreFacts {
    const known = [...this.#records.all]
      .map(([name, record]) => [name, this.#stores.withFormer(record)] as const)
      .filter(([, { settings, backups }]) => settings && backups.length > 0)
    return {
      wallMs: this.#needs.clock.wallMs(),
      directories: this.#directories(),
      backups: new Map(known.map(([name, { backups }]) => [name, backups])),
      directory: (name) => this.#directory(name),
      onlineNode: (directory) => this.#onlineNode(directory),
      isOnline: (nodeId) => this.#isOnline(nodeId),
      groupOf: (directory) => this.#groupOf(directory),
      recoverable: this.#recoverable.bind(this),
      differingAccounts: (source, target) => differingAccounts(source, target, this.#needs),
      differences: (target, format, isOtherService) =>
        differencesOf(target, this.#needs.artifacts.get(target.deployment.artifact), format, isOtherService),
    }
  }

  /** @throws {DeployError} P2P_DEPLOY_REFUSED */
  requireRestorable(part: RestorePart): void {
    const { name, nodeId } = part
    this.#restores.source({ ...part, record: this.#configured(name) })
    if (!this.#isOnline(nodeId)) throw refusal(name, `Node ${nodeId} is offline or unknown. Check it with: p2p nodes`)
    if (!this.#tasks.supports(nodeId, 'stagedRestore'))
      throw refusal(name, `Node ${nodeId} runs an earlier release. Run p2p upgrade before you restore on it`)
  }

  /** Has a node build a copy from a backup, after the directory's earlier backup operations. */
  async stage(
    { directory, nodeId, backup: source }: Pick<Step<'stage'>, 'directory' | 'nodeId' | 'backup'>,
    isHeld: boolean,
    context: TaskContext,
  ): Promise<{ copy: string | undefined; backup: BackupSource; notes: string[] } | StepResult> {
    const { name, id, withoutIsolation, isLatest } = source
    let { until } = source
    let copy: string | undefined
    let notes: string[] = []
    const failure = await this.#runStep(name, directory, context, async (operation) => {
      notes = operation.status.notes
      const record = this.#configured(name)
      const backup = record.backups.find((each) => each.id === id)
      if (!backup) throw new Error(`Backup ${id} of ${name} has been pruned`)
      if (until !== undefined) await this.#continuous.flush(this.#directories().get(name), operation.signal)
      if (isLatest && !backup.stored_at) await this.#continuous.scan(name, nodeId, operation)
      const target = this.#directory(directory)
      const replay =
        until === undefined ? until : replayFor(name, this.#recoverable(name, target), backup, until, isLatest)
      until = replay?.until
      const part = { name, record, backup, target, nodeId, replay }
      copy = await this.#continuous.replaying(name, backup.server?.chain, operation, (work) =>
        this.#restores.stage(part, { is_held: isHeld, without_isolation: withoutIsolation }, work),
      )
      return `Backup ${id} ${copy === undefined ? 'waits for its services to stop' : 'is staged'}`
    })
    return failure ?? { copy, backup: { ...source, until }, notes }
  }

  /** @throws {DeployError} P2P_DEPLOY_REFUSED */
  planUpgrade(service: string, artifact: string): PlannedUpgrade {
    const directory = this.#directory(service)
    if (directory.nodes.length > 1) throw refusal(service, separateDataText(directory))
    const nodeId = this.#onlineNode(directory)
    if (!this.#tasks.supports(nodeId, 'physicalBackups'))
      throw refusal(service, `Node ${nodeId} runs an earlier release. Run p2p upgrade first`)
    return planUpgrade(directory, nodeId, artifact, (digest) => this.#needs.artifacts.get(digest))
  }

  /** Has a node do one half of a major upgrade. */
  async convert(
    { half: action, directory: service, nodeId }: Step<'convert'>,
    context: TaskContext,
  ): Promise<StepResult & { copy?: string | undefined }> {
    let result: TaskResult = {}
    const failure = await this.#runStep(service, service, context, async (operation) => {
      result = await this.#withService(nodeId, service, operation.signal, () =>
        this.#tasks.run(nodeId, { action, service }, operation),
      )
      return `The data was ${action === 'dump_old' ? 'prepared' : 'converted'} for an upgrade`
    })
    return failure ?? { state: 'succeeded', copy: result.copy && `${nodeId}-${result.copy}`, notes: result.notes }
  }

  /** Runs the work of a step after the earlier backup operations of a directory. @returns its failure */
  async #runStep(
    name: string,
    target: string,
    context: TaskContext,
    work: (operation: BackupWork) => Promise<string>,
  ): Promise<StepResult | undefined> {
    const status = this.#start(name, 'restore', context.operation().by, (operation) =>
      work({ ...operation, signal: AbortSignal.any([operation.signal, context.signal]) }),
    )
    const timer = this.#needs.clock.every(PROGRESS_MS, () =>
      context.report(
        `${target}: ${BACKUP_PHASES[status.phase]}${status.bytes > 0 ? `, ${formatBytes(status.bytes)}` : ''}`,
      ),
    )
    await context.waitFor(this.#operations.settled(name)).finally(() => timer.cancel())
    return status.state === 'failed' ? { state: 'failed', message: status.message } : undefined
  }

  /**
   * Call it when a directory has got other data. If that is from a backup of an earlier service, those may now be pruned.
   * @param isFinal false if the next deploy should restore it again, unless the current one succeeds
   */
  async replaced(name: string, backup: BackupSource | undefined, isFinal = true): Promise<void> {
    if (isFinal) await this.lost.markSeen(name)
    if (this.record(name)?.hasUnrestored) await this.#records.update(name, { hasUnrestored: undefined })
    await this.#continuous.replaced(name)
    if (backup?.name === name && this.record(name)?.inherited?.includes(backup.id))
      await this.#records.update(name, { inherited: undefined })
  }

  restoreStatus(id: number): BackupOperation {
    return restoreStatus(this.#needs.operations.get(id) as StoredOperation, undefined)
  }

  key(name: string): ReturnType<ServiceBackups['key']> {
    const { location, password, former = [], earlierKeys = [] } = this.#configured(name)
    const earlier = [...former.map((each) => ({ ...each.location, password })), ...earlierKeys]
    if (!location) throw noBackups(name)
    const log = hasChains(this.#configured(name)) && { log_repository: location.repository + LOG_SUFFIX }
    return { ...location, password, ...log, ...(earlier.length > 0 && { earlier }) }
  }

  #start(...request: Parameters<BackupOperations['start']>): BackupOperation {
    // A restored state may be wrong about where the data is.
    requireConfirmed(this.#needs.recovery, 'Service backups are paused')
    return this.#operations.start(...request)
  }

  #isPending(name: string): boolean {
    const { isScheduled = false, isPending = false } = this.record(name) ?? {}
    return isScheduled && isPending
  }

  /** Opens the repositories of the new databases that have become healthy. */
  #openPending(): void {
    const { clock, recovery } = this.#needs
    const due = [...this.#records.all].filter(
      ([name, record]) => this.#isPending(name) && scheduleOf(record).backupMs <= clock.wallMs(),
    )
    if (due.length === 0 || recovery.pendingSinceMs !== undefined) return
    const directories = this.#directories()
    for (const [name] of due) {
      const directory = directories.get(name)
      if (!directory || directory.deployment.isStopped) continue
      if (!['succeeded', 'rolled-back'].includes(directory.plan.rollout.state)) continue
      if (!this.#isUnavailable(directory) && !this.#isRestoring(name)) this.#open(name)
    }
  }

  /** Completes a default schedule as `set` would, unless that is done or in progress. A failure counts as that of the first backup. */
  #open(name: string): void {
    if (!this.#isPending(name) || this.#operations.running(name) > 0) return
    const deployed = (): DataDirectory => {
      if (this.#isPending(name)) return this.#directory(name)
      throw new Error('Its schedule has ended in the meantime')
    }
    this.#start(name, 'set', 'the default', async (operation) => {
      try {
        const settings = await this.defaults.placed(deployed(), this.#reachableNode(deployed()), operation)
        return await this.#maker.configure(deployed, { settings, isDefault: true }, operation)
      } catch (error) {
        operation.signal.throwIfAborted()
        const attemptedMs = this.#needs.clock.wallMs()
        const failure = { time: isoTime(attemptedMs), reason: cutReason(messageOf(error)) }
        await this.#records.update(name, {
          failure,
          attemptedMs,
          failedAttempts: withFailedAttempt(this.#configured(name)),
        })
        throw error
      }
    })
    void this.#operations.settled(name).then(() => this.#isPending(name) || this.#startDue())
  }

  #isFullyBusy(): boolean {
    return [...this.#records.all.keys()].filter((each) => this.#operations.running(each) > 0).length >= BUSY_MAX
  }

  #startDue(): void {
    this.#openPending()
    const { clock, recovery } = this.#needs
    const { all } = this.#records
    const nowMs = clock.wallMs()
    const due = [...all]
      .filter(([, record]) => record.isScheduled && !record.isPending)
      .map(([name, record]) => ({ name, ...scheduleOf(record) }))
      .filter(
        ({ name, backupMs, verifyMs }) => Math.min(backupMs, verifyMs) <= nowMs && !this.#operations.running(name),
      )
      .sort((a, b) => a.backupMs - b.backupMs)
    if (due.length === 0 || recovery.pendingSinceMs !== undefined) return
    const directories = this.#directories()
    for (const { name, backupMs, verifyMs, isRetry } of due) {
      const directory = directories.get(name)
      if (this.#isFullyBusy()) return
      if (!directory || this.#isRestoring(name) || this.lost.isLost(directory)) continue
      const { project = directory.deployment.service } = directory.deployment
      const point = isRetry ? all.get(name)?.attemptedPoint : scheduledPointId(project, backupMs)
      const mayVerify = verifyMs <= nowMs && directory.writer !== undefined && !this.#isUnavailable(directory)
      const isReadable = !this.#stores.isUnavailable(this.#configured(name))
      if (mayVerify && isReadable && this.#recoverable(name, directory).latest) this.verify(name, SCHEDULE)
      if (backupMs <= nowMs) this.run(name, SCHEDULE, point)
    }
  }

  #status(name: string, directory: DataDirectory | undefined): ServiceBackupStatus {
    const { clock, artifacts } = this.#needs
    const record = this.record(name)
    const lastGood = record?.backups[0]
    // A restore may still be tried, because the repository may be back.
    const isMissing =
      record?.settings !== undefined &&
      (this.#tasks.isMissing(name, record.settings) || this.#stores.isUnavailable(record))
    const { shown = [], latest } = isMissing ? {} : this.#recoverable(name, directory)
    const hasData = holdsData(directory, record)
    const status: ServiceBackupStatus = {
      name,
      services: directory?.services ?? [],
      project: directory?.deployment.project,
      node_id: directory?.nodes[0],
      has_data: hasData,
      format: directory || !lastGood ? formatOf(directory, record ?? {}, artifacts) : lastGood.format,
      last_good: lastGood,
      cover: this.#coverOf(name, directory),
      ...(isMissing && { is_unavailable: true }),
      ...(record?.hasUnrestored && awaitsRestore(record) && { has_unrestored: true }),
      ...(shown.length > 0 && { recoverable: shown }),
      ...(latest && { latest_recoverable: latest.time }),
      verification: record?.verification,
      ...(directory && this.#awaitsDeploy(directory) && { awaits_deploy: true }),
      restore_node:
        directory && (lastGood ?? this.#awaitsDeploy(directory)) && this.#isUnavailable(directory)
          ? this.restoreNode(directory)
          : undefined,
      operations: this.#operationsOf(name),
    }
    if (!record?.isScheduled || !directory) return status
    const { backupMs } = scheduleOf(record)
    const lateMs = hasData ? lateSinceMs(record, clock.wallMs(), this.#operations.running(name) > 0) : undefined
    const packed = artifacts.get(directory.deployment.artifact)
    const leftOut = [
      ...(record.settings ? leftOutOf(directory, packed, status.format, record.settings) : []),
      ...unloggedNotes(name, lastGood?.server),
      ...homeWarnings(this.#needs.reconciler.reports(), directory.services),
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
      log_problem: this.#continuous.problem(name),
    }
  }

  /** Returns the node that opens a directory's repository: its own, or else the one that it would be restored on, or else the leader. */
  #reachableNode(directory: DataDirectory | undefined): NodeId {
    const nodeId = directory?.nodes[0] === undefined ? '' : this.restoreNode(directory)
    return this.#isOnline(nodeId) ? nodeId : this.#needs.identity.nodeId
  }

  /** Suggests a node to restore on. The node that stores the backups comes last, because they would then be beside the data. */
  restoreNode({ name, nodes: [from = ''], deployment: { service } }: DataDirectory): string {
    if (this.#isOnline(from)) return from
    const [plans, nodes] = [this.#needs.state.plans(), this.#needs.reconciler.planNodes()]
    const store = this.#records.all.get(name)?.location?.node
    const rank = ({ nodeId, role }: (typeof nodes)[number]): number =>
      nodeId === store ? 2 : Number(role !== 'worker')
    const fitting = nodes
      .filter(({ status }) => status === 'alive')
      .toSorted((a, b) => rank(a) - rank(b))
      .find(({ nodeId: to }) => !('refusal' in beginGroupMove({ service, from, to, plans, nodes, data: undefined })))
    return fitting?.nodeId ?? 'NODE'
  }

  /** Lists the other directories with data that have to be on the same node. */
  #groupOf({ name, deployment }: DataDirectory): DataDirectory[] {
    const plans = groupPlans(deployment.service, this.#needs.state.plans()) ?? []
    const names = new Set([...directoriesOf(deployment), ...plans.flatMap((plan) => directoriesOf(deploymentOf(plan)))])
    return [...this.#directories().values()].filter(
      (other) => other.name !== name && names.has(other.name) && this.#status(other.name, other).has_data,
    )
  }

  #newest(name: string): BackupToRead {
    const [target, record] = [this.#directory(name), this.#configured(name)]
    const choice = this.#recoverable(name, target)
    const backup = latestOf(name, choice)
    const period = periodOf(choice, backup)
    const replay = period && { until: period.to, changed: period.changed }
    return { name, record, backup, target, nodeId: this.#onlineNode(target), replay }
  }

  /** @param isFlushed whether the rest of a running server's log counts, which a restore stores first */
  #recoverable(name: string, target: DataDirectory | undefined, isFlushed = false): Recoverable {
    const source = isFlushed ? this.#directories().get(name) : undefined
    const receiver = { name: target?.name ?? name, majorVersion: target && this.#majorVersionOf(target) }
    return this.#continuous.recoverable(
      name,
      this.record(name) ?? { backups: [] },
      receiver,
      source !== undefined && this.#serverNode(source) !== undefined,
    )
  }

  /** What the server has said counts for as long as it runs the same bundle. */
  #majorVersionOf(directory: DataDirectory): number | undefined {
    const { artifacts } = this.#needs
    const { artifact } = directory.deployment
    const [{ server } = {}, packed] = [this.record(directory.name), artifacts.get(artifact)]
    if (!packed || !engineIn(directory, artifacts)?.upgrade) return undefined
    return server?.artifact === artifact ? server.majorVersion : majorVersionOf(packed)
  }

  #serverNode(directory: DataDirectory): NodeId | undefined {
    const { recovery, artifacts } = this.#needs
    const { plan, deployment, writer } = directory
    const isDown = deployment.isStopped || deployment.count === 0 || plan.hold || plan.move?.state === 'copying'
    if (isDown || recovery.pendingSinceMs !== undefined || this.#isUnavailable(directory)) return undefined
    return engineIn(directory, artifacts)?.log && writer
  }

  /** @throws {DeployError} if the settings are continuous, but none of the directories can have a log */
  #requireLog({ continuous }: BackupSettings, directories: readonly DataDirectory[]): void {
    const fits = (directory: DataDirectory): boolean =>
      engineIn(directory, this.#needs.artifacts)?.log !== undefined && isServiceName(directory.name + LOG_SUFFIX)
    if (!continuous || directories.some(fits)) return
    const { name } = directories[0] as DataDirectory
    throw refusal(
      name,
      `Only PostgreSQL can be backed up continuously, and ${name} is not recognised as that. Omit --continuous, and use --cron for frequent backups`,
    )
  }

  #isRestoring(name: string): boolean {
    return this.#restoresOf(name).some(({ state }) => state === 'running')
  }

  #requireRunnable(name: string): void {
    this.#directory(name)
    this.#configured(name)
    const restore = this.#restoresOf(name).find(({ state }) => state === 'running')
    if (restore) throw busyError(restore)
  }

  /** Lists the restores that read a directory's backups or replace its data, newest first. */
  #restoresOf(name: string): StoredOperation[] {
    const concerns = ({ directory, backup }: Step<'stage'>): boolean => directory === name || backup.name === name
    return this.#needs.operations
      .all()
      .filter((operation) => operation.kind === 'restore' && stepsOf(operation, 'stage').some(concerns))
      .toReversed()
  }

  /** A restore is listed as a whole, in place of the task that stages its backup. */
  #operationsOf(name: string): BackupOperation[] {
    const tasks = this.#operations.of(name)
    const staging = tasks.find(({ kind, state }) => kind === 'restore' && state === 'running')
    const restores = this.#restoresOf(name).map((each) =>
      restoreStatus(each, each.state === 'running' ? staging : undefined),
    )
    const others = tasks.filter(({ kind }) => kind !== 'restore')
    return (tasks[0]?.kind ?? 'restore') === 'restore' ? [...restores, ...others] : [...others, ...restores]
  }

  #onlineNode(directory: DataDirectory): NodeId {
    const { name, nodes, writer: nodeId = nodes[0] } = directory
    if (nodeId !== undefined && this.#isOnline(nodeId)) return nodeId
    const problem =
      nodeId === undefined ? `${name} is on no node` : `${nodeId}, which has the data of ${name}, is offline`
    const other = nodeId === undefined ? 'NODE' : this.restoreNode(directory)
    const standby = this.lost.standbyAdvice(directory.plan, this.backedUpData())
    const restore = `To restore it on another node: p2p backups restore ${name} --node ${other}`
    throw refusal(name, [problem, standby, restore].filter(Boolean).join('. '))
  }

  #isOnline(nodeId: NodeId): boolean {
    return isOnline(this.#needs.membership.get(nodeId))
  }

  #isUnavailable({ nodes, isLost }: DataDirectory): boolean {
    return isLost || nodes.some((nodeId) => !this.#isOnline(nodeId))
  }

  #directories(): Map<string, DataDirectory> {
    return dataDirectories(this.#needs.state.plans())
  }

  #directory(name: string): DataDirectory {
    const directory = this.#directories().get(name)
    if (directory) return directory
    const fix = this.#records.all.has(name)
      ? 'Deploy it first, or restore it into another service with --into'
      : 'List the names with: p2p backups'
    throw new DeployError('P2P_DEPLOY_UNKNOWN_SERVICE', `Service ${name} is not deployed. ${fix}`, { service: name })
  }

  #configured(name: string): ConfiguredRecord {
    const record = this.record(name)
    if (record?.settings) return record as ConfiguredRecord
    throw refusal(name, `${name} has no backups. Set them up with: p2p backups set ${name} --to DESTINATION`)
  }

  async #withService<T>(nodeId: NodeId, service: string, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    const { clock, reconciler } = this.#needs
    const takeBack = reconciler.lend(nodeId, service)
    try {
      await reconciler.inTurn(() => reconciler.passOrRetry())
      const untilMs = clock.nowMs() + PLAN_WAIT.msMax
      while (this.#isOnline(nodeId) && !reconciler.isCurrent(nodeId)) {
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

function requireValid(settings: BackupSettings): void {
  const { cron = BACKUP_DEFAULTS.cron, 'time-zone': zone = BACKUP_DEFAULTS['time-zone'] } = settings
  const problem = backupSettingsProblem(settings) ?? scheduleProblem(cron, zone)
  if (problem !== undefined) throw new DeployError('P2P_DEPLOY_INVALID', `Invalid backup settings: ${problem}`)
}

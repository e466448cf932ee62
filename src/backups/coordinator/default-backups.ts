import { type ControlStore, jsonValue, parseJsonValue } from '../../base/store/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import { onOtherMachines } from '../../base/cluster/other-machines.ts'
import { SerialQueue } from '../../base/async/serial-queue.ts'
import { abortAfter, type Clock, MINUTE_MS } from '../../base/time.ts'
import {
  type BackupSettings,
  type ChosenBackups,
  type DefaultSettings,
  destinationOf,
} from '../contract/service-backups.ts'
import type { Deployment, DeployPlan, DeployRequest } from '../../deploy/contract/deployment.ts'
import { directoriesOf } from '../../deploy/contract/volumes.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import { isPreview } from '../../deploy/plan/plan-node.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { DatabaseEngine } from '../../databases/engines/engine.ts'
import { newBackupWork, type BackupWork } from './backup-work.ts'
import { type BackupRecord, type BackupRecords, isOfDeletedProject } from './backup-records.ts'
import type { BackupStores } from './backup-stores.ts'
import type { BackupTasks } from './backup-tasks.ts'
import { dataKindOf, engineIn, holdsVolumes, isEphemeral, isSplitDatabase, refusal } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { interimText, intervalText } from './interim-policy.ts'
import { databaseFolderOf, liveBackupText } from './left-out.ts'
import { recordReturningData, type ReturningDataNeeds } from './returning-data.ts'
import { chosenOf, completeSettings } from '../plan/backup-settings.ts'
import { backupCommand, type DataKind } from '../plan/backup-advice.ts'

const KEY = 'deploy/default-backups'
/** Says that the leader has chosen the default, or that a user has cleared it. */
const ORIGIN_KEY = 'deploy/default-backups-origin'
/** The check looks for this repository, and does not create it. */
const CHECKED_NAME = 'p2p-destination-check'
const CHECK_MS_MAX = 3 * MINUTE_MS

type Origin = 'automatic' | 'cleared' | 'user'

interface DefaultBackupsNeeds extends ReturningDataNeeds {
  clock: Clock
  store: ControlStore
  membership: Pick<Membership, 'members' | 'get'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  records: BackupRecords
  tasks: BackupTasks
  stores: BackupStores
  leader: NodeId
}

/** A deploy that has been checked, and has not changed anything yet. */
interface PlannedDeploy {
  request: DeployRequest
  deployment: Deployment
  preview: DeployPlan
}

interface DestinationCheck {
  nodeId: NodeId
  notes?: string[]
  problem?: string
}

/** A data directory of the service that is being deployed. */
interface PlannedDirectory extends DataKind {
  name: string
  /** See {@link nodesToAvoid}. */
  nodes: readonly NodeId[]
  /** Undefined if the directory has ordinary files. */
  database: DatabaseEngine | undefined
  isBucket: boolean
  record: BackupRecord | undefined
}

interface Decision {
  name: string
  /** Set if the deploy schedules the directory's backups. */
  settings?: BackupSettings
  note: string
}

/** Stores the default destination, and decides which data gets it. */
export class DefaultBackups {
  readonly #needs: DefaultBackupsNeeds
  #settings: DefaultSettings | undefined
  #origin: Origin | undefined
  readonly #saves = new SerialQueue()

  constructor(needs: DefaultBackupsNeeds) {
    this.#needs = needs
  }

  async load(): Promise<void> {
    const entry = await this.#needs.store.get(KEY)
    this.#settings = entry && (parseJsonValue(entry.value) as DefaultSettings)

    const origin = await this.#needs.store.get(ORIGIN_KEY)
    this.#origin = origin && (parseJsonValue(origin.value) as Origin)
  }

  get settings(): DefaultSettings | undefined {
    return this.#settings
  }

  /** Whether nobody has set or cleared the default yet. */
  get isUndecided(): boolean {
    return this.#settings === undefined && this.#origin !== 'cleared'
  }

  /** Whether data could be backed up by default, perhaps once restic is installed. */
  get isPossible(): boolean {
    const { membership, leader } = this.#needs
    return (
      this.#settings !== undefined || (this.isUndecided && onOtherMachines(membership.members(), leader).length > 0)
    )
  }

  get isAutomatic(): boolean {
    return this.#origin === 'automatic'
  }

  /** @param isAutomatic set if the leader has chosen the settings, which then never replace a user's decision */
  save(settings: DefaultSettings | undefined, isAutomatic = false): Promise<void> {
    return this.#saves.run(async () => {
      if (isAutomatic && !this.isUndecided) return

      const origin = isAutomatic ? 'automatic' : settings ? 'user' : 'cleared'
      await this.#needs.store.transact({
        operations: [
          settings ? { type: 'put', key: KEY, value: jsonValue(settings) } : { type: 'delete', key: KEY },
          { type: 'put', key: ORIGIN_KEY, value: jsonValue(origin) },
        ],
      })
      this.#settings = settings
      this.#origin = origin
    })
  }

  /**
   * Tries the destination from every online node, because any of them may run the next database.
   * @returns warnings
   * @throws {DeployError} P2P_DEPLOY_REFUSED if no database could be backed up there
   */
  async check(settings: DefaultSettings): Promise<string[]> {
    const { clock, membership, tasks, leader } = this.#needs
    const tryFrom = async (nodeId: NodeId, signal: AbortSignal): Promise<DestinationCheck> => {
      const work = newBackupWork('set', '', signal)
      try {
        const repository = tasks.access(CHECKED_NAME, settings, CHECKED_NAME)
        await tasks.run(nodeId, { action: 'probe' }, work)
        const { notes = [] } = await tasks.run(nodeId, { action: 'open', repository, if_missing: 'ignore' }, work)
        return { nodeId, notes }
      } catch (error) {
        return { nodeId, problem: messageOf(error) }
      }
    }
    const nodes = membership.members().flatMap((member) => (isOnline(member) ? member.record.nodeId : []))
    const results = await abortAfter(
      clock,
      CHECK_MS_MAX,
      { late: () => new Error('The destination did not respond') },
      (signal) => Promise.all(nodes.map((nodeId) => tryFrom(nodeId, signal))),
    )
    const failed = results.filter(({ problem }) => problem !== undefined)
    // The leader prunes the repositories that nodes store.
    const isOnNode = destinationOf(settings.to).kind === 'node'
    const fatal = failed.find(({ nodeId }) => failed.length === results.length || (isOnNode && nodeId === leader))
    if (fatal) throw refusal('default', `Cannot back up to ${settings.to}. ${fatal.problem}`)
    return [
      ...failed.map(({ nodeId, problem }) => `Warning: the backups of a database on ${nodeId} would fail. ${problem}`),
      ...new Set(results.flatMap(({ notes = [] }) => notes)),
    ]
  }

  /** Says how a deploy leaves the backups of its databases and volumes. */
  notes(deploy: PlannedDeploy): string[] {
    const { deployment } = deploy
    return [
      ...this.#decide(deploy).map(({ note }) => note),
      ...this.#stopNotes(deployment),
      ...this.#failureNotes(deployment),
    ]
  }

  /** A schedule protects nothing new while its backups fail, for example because the destination is full. */
  #failureNotes(deployment: Deployment): string[] {
    return directoriesOf(deployment).flatMap((name) => {
      const { isScheduled, failure, backups = [] } = this.#needs.records.all.get(name) ?? {}
      if (!isScheduled || !failure) return []

      const effect = backups[0] ? `its changes since ${backups[0].time} may have no backup` : 'it has no backup'
      return `The last backup of ${name} failed, so ${effect}. ${failure.reason}`
    })
  }

  /** Announces the stops that a deploy allows, where a backup has already found a database. */
  #stopNotes(deployment: Deployment): string[] {
    if (!deployment.stopsForBackups) return []

    return directoriesOf(deployment).flatMap((name) => {
      const { isScheduled, unstopped } = this.#needs.records.all.get(name) ?? {}
      if (!isScheduled || unstopped?.cause !== 'not-allowed') return []
      return `${name} holds files of ${unstopped.database}, so from now on ${deployment.service} stops briefly for each backup. To keep it running, at the risk of inconsistent backups, run: p2p backups set ${name} --live`
    })
  }

  /** Call it before the deployment is stored, so that neither a crash nor a failed rollout can leave a new database without a schedule. */
  async schedule(deploy: PlannedDeploy): Promise<void> {
    await recordReturningData(this.#needs, deploy)
    for (const { name, settings } of this.#decide(deploy)) if (settings) await this.#begin(name, settings)
  }

  /** Returns the settings that the default gives existing data without a schedule, unless it cannot or must not get them. */
  offerFor(directory: DataDirectory): BackupSettings | undefined {
    const { records, artifacts } = this.#needs
    const { name, deployment, isLost } = directory
    const stored = records.all.get(name)
    const record = isOfDeletedProject(stored) ? undefined : stored
    if (!this.#settings || !mayGetDefault(record) || !this.covers(directory)) return undefined
    if (
      isLost ||
      isSplitDatabase(directory, artifacts) ||
      databaseFolderOf(artifacts.get(deployment.artifact)) !== undefined
    )
      return undefined

    // Data that has had backups continues its repository.
    if (record?.location && record.settings)
      return completeSettings(dataKindOf(directory, artifacts), {}, record.settings)
    return this.complete(directory, {})
  }

  /** Gives existing data the settings of {@link offerFor}, if there are any. Its repository is opened later. */
  async adopt(directory: DataDirectory): Promise<void> {
    const settings = this.offerFor(directory)
    if (settings) await this.#begin(directory.name, settings)
  }

  async #begin(name: string, settings: BackupSettings): Promise<void> {
    const { clock, records } = this.#needs
    await records.succeedDeleted(name)
    await records.update(name, {
      ...(records.all.get(name) ?? (await records.blank(name, clock.wallMs()))),
      settings,
      chosen: {},
      method: { kind: 'physical' },
      isScheduled: true,
      isDefault: true,
      isPending: true,
      isDeclined: undefined,
      ...(!settings.live && { interim: undefined }),
      sinceMs: clock.wallMs(),
      attemptedMs: undefined,
      failure: undefined,
    })
  }

  /**
   * Completes the settings that a user has chosen for a directory.
   * @param current its schedule, if that is to keep what it has got from an earlier default
   * @returns undefined if neither they nor the cluster have a destination
   */
  complete(directory: DataDirectory, chosen: ChosenBackups, current?: BackupRecord): BackupSettings | undefined {
    const settings = completeSettings(dataKindOf(directory, this.#needs.artifacts), chosen, this.#settings, current)
    const keepsDestination = chosen.to !== undefined || (current && chosenOf(current).to === undefined)
    if (!settings || keepsDestination) return settings

    return { ...settings, to: this.#destinationFor(settings.to, nodesToAvoid(directory.deployment, directory.nodes)) }
  }

  /** Whether the default is meant for a directory. Most services never write to their own, which then needs no repository. */
  covers(directory: DataDirectory): boolean {
    const { artifacts } = this.#needs
    if (isPreview(directory.deployment) || isEphemeral(directory, artifacts)) return false
    return directory.hasData || dataKindOf(directory, artifacts).kind !== 'files'
  }

  /** Returns the settings with which a new repository is created. One that exists stays where it is, because it may hold all that is left of the data. */
  async placed(directory: DataDirectory, nodeId: NodeId, work: BackupWork): Promise<BackupSettings> {
    const { records, tasks } = this.#needs
    const { name } = directory
    const nodes = nodesToAvoid(directory.deployment, directory.nodes)
    const { settings, password, location } = records.all.get(name) as BackupRecord & { settings: BackupSettings }
    const to = this.#destinationFor(settings.to, nodes)
    if (to === settings.to || location) return settings
    if (this.#isOffline(settings.to)) return { ...settings, to }
    const repository = tasks.access(name, settings, password)
    const { backups = [] } = await tasks.run(nodeId, { action: 'open', repository, if_missing: 'ignore' }, work)
    return backups.length > 0 ? settings : { ...settings, to }
  }

  /** A backup beside its data is lost with it. */
  #destinationFor(to: string, nodes: readonly NodeId[]): string {
    if (!this.#isOffline(to) && !nodes.some((nodeId) => to === `node:${nodeId}`)) return to
    const [other = this.#needs.leader] = this.#needs.stores.candidates(nodes, undefined)
    return `node:${other}`
  }

  #isOffline(to: string): boolean {
    const destination = destinationOf(to)
    return destination.kind === 'node' && !isOnline(this.#needs.membership.get(destination.nodeId))
  }

  #decide(deploy: PlannedDeploy): Decision[] {
    const { request, deployment, preview } = deploy
    const { records, artifacts } = this.#needs
    if (request.skipsDefaultBackups || request.rollback || preview.changes.length === 0) return []

    const { service, artifact } = deployment
    const planned = preview.nodes.flatMap(({ nodeId, to }) => (to > 0 ? nodeId : []))
    const nodes = nodesToAvoid(deployment, planned)
    const packed = artifacts.get(artifact)
    const { container } = packed?.manifest ?? {}
    // A container without a volume keeps nothing that could be backed up.
    if (databaseFolderOf(packed) === undefined && container && Object.keys(container.volumes ?? {}).length === 0)
      return []

    return directoriesOf(deployment).flatMap((name) => {
      const database = engineIn({ name, services: [service], deployment }, artifacts)
      const isBucket = deployment.bucket !== undefined
      if (isEphemeral({ name, deployment }, artifacts)) return []
      if (!database && !isBucket && !this.#coversVolumes(name, deploy)) return []

      const data = dataKindOf({ name, services: [service], deployment }, artifacts)
      const stored = records.all.get(name)
      const record = isOfDeletedProject(stored) ? undefined : stored
      return this.#decideDirectory({ ...data, name, nodes, database, isBucket, record }, deploy) ?? []
    })
  }

  /** Whether the default applies to a directory that holds no database. */
  #coversVolumes(name: string, { request, deployment }: PlannedDeploy): boolean {
    if (!this.#settings || request.skipsVolumeBackups) return false
    return holdsVolumes({ name, deployment }, this.#needs.artifacts)
  }

  /** Gives a directory the default schedule, or says why it has no backups. Returns undefined if it keeps its own. */
  #decideDirectory(directory: PlannedDirectory, deploy: PlannedDeploy): Decision | undefined {
    const { nodes, database, isBucket, record } = directory
    const { project, artifact } = deploy.deployment
    const isNew = this.#isNew(directory, deploy)
    if (record && keepsSchedule(record, project, isNew)) return undefined

    if (database && databaseFolderOf(this.#needs.artifacts.get(artifact)) !== undefined)
      return withoutBackups(directory, 'Its files are in a folder of the node: move them into a volume')
    if (nodes.length > 1 && database)
      return withoutBackups(directory, 'It has separate data on several nodes: run it on one')

    // Only a project's file knows whether existing data declines backups, so its plan decides.
    const waitsForFile = !isNew && project !== undefined
    if (waitsForFile && this.#settings && mayGetDefault(record)) return undefined

    const hadCustomSettings = record?.settings !== undefined && !record.isDefault && !record.isDeclined
    if (hadCustomSettings || (!isNew && !this.#settings))
      return withoutBackups(
        directory,
        `To set them up: ${backupCommand(directory, this.#settings ? undefined : 'DESTINATION')}`,
      )
    if (!this.#settings)
      return withoutBackups(
        directory,
        `To back up every new ${isBucket ? 'bucket' : 'database'}: p2p backups default --to DESTINATION`,
      )

    // Data that was removed continues its repository.
    const earlier = record?.location ? record.settings : undefined
    const settings = completeSettings(directory, {}, earlier ?? this.#settings) as BackupSettings
    return { name: directory.name, settings, note: this.#scheduleNote(directory, settings) }
  }

  /** Whether this deploy introduces the database or the volumes. */
  #isNew({ name, database, record }: PlannedDirectory, { request, deployment }: PlannedDeploy): boolean {
    const { state, artifacts } = this.#needs
    const deployments = state.plans().map((plan) => deploymentOf(plan))
    const users = deployments.filter((each) => directoriesOf(each).includes(name))
    if (users.length === 0) return true
    if (!database) return !record && request.isNewProject === true

    // A service that ran something else until now has a new database too.
    const { service } = deployment
    return users.every(
      (user) => user.service === service && !engineIn({ name, services: [service], deployment: user }, artifacts),
    )
  }

  /** Says where a directory will be backed up, and why there. */
  #scheduleNote({ name, nodes, database, isBucket, record }: PlannedDirectory, settings: BackupSettings): string {
    const to = record?.location ? settings.to : this.#destinationFor(settings.to, nodes)
    const reason = this.#destinationReason(to, settings, nodes)
    const note = `${name} will be backed up ${settings.continuous ? 'continuously ' : ''}to ${to}, ${reason}`
    if (isBucket) return `${note}. ${intervalText(name)}`
    return database ? note : `${note}. ${interimText(name, settings)}. ${liveBackupText(name)}`
  }

  #destinationReason(chosen: string, { to: preferred }: BackupSettings, nodes: readonly NodeId[]): string {
    if (chosen !== preferred) {
      if (this.#isOffline(preferred)) return `because the default destination, ${preferred}, is offline`
      return `because it runs on the default destination, ${preferred}`
    }

    if (nodes.some((nodeId) => chosen === `node:${nodeId}`))
      return 'by default. It runs on that node too, so losing the node loses its backups: choose another with p2p backups set'
    return 'by default'
  }
}

/** Lists the nodes that should not store the backups. A bucket with copies may be on every node, and outlives any one of them. */
function nodesToAvoid({ bucket }: Deployment, nodes: readonly NodeId[]): readonly NodeId[] {
  return bucket?.copies ? [] : nodes
}

/** Whether a schedule resumes or continues as it is. Only a default schedule starts again for new data. */
function keepsSchedule(record: BackupRecord, project: string | undefined, isNew: boolean): boolean {
  const resumes = project !== undefined && record.pausedFor === project
  if (resumes) return true
  if (isNew && record.isDefault) return false
  return record.isScheduled === true
}

/** A schedule that a user has ended by hand stays off. */
function mayGetDefault(record: BackupRecord | undefined): boolean {
  if (!record?.settings) return true
  if (record.isScheduled || record.pausedFor !== undefined) return false
  return record.isDefault === true || record.isDeclined === true
}

function withoutBackups({ name, database, isBucket }: PlannedDirectory, reason: string): Decision {
  if (isBucket) return { name, note: `${name} is a bucket without backups. ${reason}` }
  return { name, note: `${name} ${database ? 'is a database' : 'has volumes'} without backups. ${reason}` }
}

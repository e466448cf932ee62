import { type ControlStore, jsonValue, parseJsonValue, put } from '../../base/store/control-store.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isOnline, type Membership } from '../../base/cluster/member.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import { abortAfter, type Clock, MINUTE_MS } from '../../base/time.ts'
import { type BackupSettings, type DefaultSettings, destinationOf } from '../contract/service-backups.ts'
import type { Deployment, DeployPlan, DeployRequest } from '../../deploy/contract/deployment.ts'
import { directoriesOf } from '../../deploy/contract/volumes.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import { newBackupWork, type BackupWork } from './backup-work.ts'
import type { BackupRecord, BackupRecords } from './backup-records.ts'
import type { BackupStores } from './backup-stores.ts'
import type { BackupTasks } from './backup-tasks.ts'
import { engineIn, holdsVolumes, refusal } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { databaseFolderOf, liveBackupText } from './left-out.ts'
import { LOG_SUFFIX } from './log-periods.ts'

const KEY = 'deploy/default-backups'
/** The check looks for this repository, and does not create it. */
const CHECKED_NAME = 'p2p-destination-check'
const CHECK_MS_MAX = 3 * MINUTE_MS

interface DefaultBackupsNeeds {
  clock: Clock
  store: ControlStore
  membership: Pick<Membership, 'members' | 'get'>
  state: Pick<DesiredState, 'plans'>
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

interface Trial {
  nodeId: NodeId
  notes?: string[]
  problem?: string
}

interface Decision {
  name: string
  /** Set if the deploy schedules the directory's backups. */
  settings?: BackupSettings
  note: string
}

/** Stores the default destination, and decides which databases and volumes get it. */
export class DefaultBackups {
  readonly #needs: DefaultBackupsNeeds
  #settings: DefaultSettings | undefined

  constructor(needs: DefaultBackupsNeeds) {
    this.#needs = needs
  }

  async load(): Promise<void> {
    const entry = await this.#needs.store.get(KEY)
    this.#settings = entry && (parseJsonValue(entry.value) as DefaultSettings)
  }

  get settings(): DefaultSettings | undefined {
    return this.#settings
  }

  async save(settings: DefaultSettings | undefined): Promise<void> {
    const { store } = this.#needs
    await (settings
      ? put(store, KEY, jsonValue(settings))
      : store.transact({ operations: [{ type: 'delete', key: KEY }] }))
    this.#settings = settings
  }

  /**
   * Tries the destination from every online node, because any of them may run the next database.
   * @returns warnings
   * @throws {DeployError} P2P_DEPLOY_REFUSED if no database could be backed up there
   */
  async check(settings: DefaultSettings): Promise<string[]> {
    const { clock, membership, tasks, leader } = this.#needs
    const tryFrom = async (nodeId: NodeId, signal: AbortSignal): Promise<Trial> => {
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
    return this.#decide(deploy).map(({ note }) => note)
  }

  /** Call it before the deployment is stored, so that neither a crash nor a failed rollout can leave a new database without a schedule. */
  async schedule(deploy: PlannedDeploy): Promise<void> {
    const { clock, records } = this.#needs
    for (const { name, settings } of this.#decide(deploy)) {
      if (!settings) continue
      await records.update(name, {
        ...(records.all.get(name) ?? (await records.blank(name, clock.wallMs()))),
        settings,
        method: { kind: 'physical' },
        isScheduled: true,
        isDefault: true,
        isPending: true,
        sinceMs: clock.wallMs(),
        attemptedMs: undefined,
        failure: undefined,
      })
    }
  }

  /** Returns the settings with which a new repository is created. One that exists stays where it is, because it may hold the only copy. */
  async placed({ name, nodes }: DataDirectory, nodeId: NodeId, work: BackupWork): Promise<BackupSettings> {
    const { records, tasks } = this.#needs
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

  #decide({ request, deployment, preview }: PlannedDeploy): Decision[] {
    const { state, records, artifacts } = this.#needs
    if (request.skipsDefaultBackups || request.rollback || preview.changes.length === 0) return []
    const { service, project, artifact } = deployment
    const nodes = preview.nodes.flatMap(({ nodeId, to }) => (to > 0 ? nodeId : []))
    const packed = artifacts.get(artifact)
    const { container } = packed?.manifest ?? {}
    // A container without a volume keeps nothing that could be backed up.
    if (databaseFolderOf(packed) === undefined && container && Object.keys(container.volumes ?? {}).length === 0)
      return []
    return directoriesOf(deployment).flatMap((name): Decision | [] => {
      const database = engineIn({ name, services: [service], deployment }, artifacts)
      if (!database && (!holdsVolumes({ name, deployment }, artifacts) || !this.#settings)) return []
      const users = state
        .plans()
        .flatMap((plan) => (directoriesOf(deploymentOf(plan)).includes(name) ? deploymentOf(plan) : []))
      const record = records.all.get(name)
      const isNew = database
        ? users.every(
            (user) => user.service === service && !engineIn({ name, services: [service], deployment: user }, artifacts),
          )
        : users.length === 0 || (!record && request.isNewProject === true)
      if (!database && request.skipsVolumeBackups) return []
      const isPaused = project !== undefined && record?.pausedFor === project
      if (isPaused || (record?.isScheduled && !(isNew && record.isDefault))) return []
      const none = (reason: string): Decision => ({
        name,
        note: `${name} ${database ? 'is a database' : 'has volumes'} without backups. ${reason}`,
      })
      if (database && databaseFolderOf(packed) !== undefined)
        return none('Its files are in a folder of the node: move them into a volume')
      if (nodes.length > 1) return none('It has separate data on several nodes: run it on one')
      if (!isNew || (record?.settings && !record.isDefault))
        return none(
          `To set them up: p2p backups set ${name} --to ${this.#settings?.to ?? 'DESTINATION'}${this.#settings?.credentials ? ` --credentials ${this.#settings.credentials}` : ''}${database ? '' : ' --live'}`,
        )
      if (!this.#settings) return none('To back up every new database: p2p backups default --to DESTINATION')
      const continuous = database?.log !== undefined && isServiceName(name + LOG_SUFFIX)
      // An application's temporary server may not become healthy without a network, which would raise an alert that nobody asked for.
      const method = database ? continuous && { continuous } : ({ live: true, verify: 'read' } as const)
      // Data that was removed continues its repository.
      const base: BackupSettings = (record?.location && record.settings) ?? this.#settings
      const { continuous: _continuous, live: _live, verify: _verify, ...schedule } = base
      const settings: BackupSettings = { ...schedule, ...method }
      const to = record?.location ? settings.to : this.#destinationFor(settings.to, nodes)
      const where =
        to !== settings.to
          ? this.#isOffline(settings.to)
            ? `, because the default destination, ${settings.to}, is offline`
            : `, because it runs on the default destination, ${settings.to}`
          : nodes.some((nodeId) => to === `node:${nodeId}`)
            ? ', by default. It runs on that node too, so losing the node loses its backups: choose another with p2p backups set'
            : ', by default'
      return {
        name,
        settings,
        note: `${name} will be backed up ${settings.continuous ? 'continuously ' : ''}to ${to}${where}${database ? '' : `. ${liveBackupText(name)}`}`,
      }
    })
  }
}

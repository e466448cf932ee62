import { formatBytes, toHex } from '../../base/binary/bytes.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import type { Random } from '../../base/random.ts'
import { type Clock, isoTime } from '../../base/time.ts'
import {
  BACKUP_DEFAULTS,
  type BackupFormat,
  type BackupSettings,
  destinationOf,
  earlierBackupsText,
  repositoryAt,
  type ServiceBackup,
  type ServiceBackups,
  unloggedNotes,
} from '../contract/service-backups.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import {
  BACKUPS_MAX,
  MISSING_REMEDY,
  PRUNED_MAX,
  type RepositoryAccess,
  type TaskOf,
  type TaskResult,
} from '../contract/backup-task.ts'
import { engineOf } from '../../databases/engines/recognition.ts'
import { engineOfFormat, physicalBackupsOf } from '../../databases/engines/engines.ts'
import type { BackupWork } from './backup-work.ts'
import { type BackupRecord, type BackupRecords, withFailedAttempt } from './backup-records.ts'
import type { BackupStores } from './backup-stores.ts'
import type { BackupTasks } from './backup-tasks.ts'
import { engineIn, formatOf } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { hasChains, isContinuous, logRepository } from './log-periods.ts'
import { databaseFolderOf, databaseFolderText, fallbackText, leftOutOf, omissionsOf } from './left-out.ts'

const CHAIN_BYTES = 4

export interface BackupMakerNeeds {
  clock: Clock
  random: Random
  records: BackupRecords
  tasks: BackupTasks
  stores: BackupStores
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  leader: NodeId
  /** Returns an online node that can open the directory's repository, even if the directory's own node is lost. */
  reachableNode(directory: DataDirectory): NodeId
  continuousBackups(): {
    prepare(directory: DataDirectory, nodeId: NodeId, operation: BackupWork): Promise<void>
    flush(directory: DataDirectory, signal: AbortSignal): Promise<void>
  }
  /** Returns the major version of the directory's PostgreSQL, if it is known. */
  majorVersionOf(directory: DataDirectory): number | undefined
  /** Makes sure that a node's plan has a service meanwhile, even if the service is stopped or runs elsewhere. */
  withService<T>(nodeId: NodeId, service: string, signal: AbortSignal, work: () => Promise<T>): Promise<T>
}

export type ConfiguredRecord = BackupRecord & { settings: BackupSettings }

export interface BackupRun {
  isScheduled: boolean
  /** The restore point that the backup belongs to. */
  point: string | undefined
}

/** The leader's steps in creating repositories, making backups and pruning them. */
export class BackupMaker {
  readonly #needs: BackupMakerNeeds

  constructor(needs: BackupMakerNeeds) {
    this.#needs = needs
  }

  /**
   * Changes the settings only once the repository has been opened with them.
   * @param deployed throws if the directory's services have been removed
   * @param request `isDefault` is set if nobody chose the settings for this database
   */
  async configure(
    deployed: () => DataDirectory,
    request: Parameters<ServiceBackups['set']>[1] & { isDefault?: boolean },
    operation: BackupWork,
  ): Promise<string> {
    const { clock, records, tasks, artifacts } = this.#needs
    const { settings, key_secret: keySecret, is_from_file: isFromFile = false, isDefault = false } = request
    const { new_repository: mayStartAgain = false, dry_run: isDryRun = false } = request
    const directory = deployed()
    const { name, hasData, deployment } = directory
    const { notes } = operation.status
    const before = records.all.get(name) ?? (await records.blank(name, clock.wallMs()))
    // The key is stored first, so that no repository can exist without it.
    if (!records.all.has(name) && !isDryRun) await records.update(name, before)
    const password = keySecret === undefined ? before.password : tasks.secret(keySecret).trim()
    const access = tasks.access(name, settings, password)
    const nodeId = this.#needs.reachableNode(directory)
    // Most services of a project never have data, so they get a repository at their first backup.
    const isDeferred =
      !isDefault && deployment.project !== undefined && !hasData && !before.location && keySecret === undefined
    // An empty mount point looks like a new destination, so only the record can tell them apart.
    const isKnown = [before.location ?? [], before.earlierKeys ?? []].flat().some((place) => isAt(place, access))
    const mustExist = (isKnown || keySecret !== undefined) && !mayStartAgain
    const ifMissing = mustExist ? 'fail' : isDryRun ? 'ignore' : 'create'
    const method = await this.#chooseMethod(directory, settings, operation)
    if (settings.continuous && method.reason !== undefined && !isDefault && engineIn(directory, artifacts)?.log)
      throw new Error(`${name} cannot be backed up continuously: ${method.reason}. Fix that, or omit --continuous`)
    const opened = isDeferred ? undefined : await this.#open(nodeId, access, ifMissing, before, operation)
    if (isDryRun) return `${name} can be backed up to ${settings.to}`
    if (mayStartAgain && settings.continuous && opened && hasChains(opened))
      await tasks.run(nodeId, { action: 'open', repository: logRepository(access), if_missing: 'create' }, operation)
    if (isDeferred)
      await tasks.run(nodeId, { action: 'probe' }, operation).catch((error: unknown) => {
        notes.push(`Warning: its backups would fail. ${messageOf(error)}`)
      })
    deployed()
    const { location: old } = before
    const hasMoved = old !== undefined && (!isAt(old, access) || password !== before.password)
    const isSameSchedule =
      before.isScheduled && (['cron', 'time-zone'] as const).every((key) => before.settings?.[key] === settings[key])
    await records.update(name, {
      ...opened,
      password,
      settings,
      method,
      isScheduled: true,
      pausedFor: undefined,
      isFromFile,
      isDefault,
      isPending: false,
      load: settings.load ?? before.load,
      warning: undefined,
      ...(!isSameSchedule && { sinceMs: clock.wallMs(), attemptedMs: undefined, failure: undefined }),
      ...(hasMoved && { sinceMs: clock.wallMs(), failure: undefined, verification: undefined }),
      ...(hasMoved && withEarlierKeys(before)),
      ...(!old && keySecret === undefined && opened?.inherited?.length && { hasUnrestored: true }),
    })
    if (hasMoved && before.log) await records.updateLog(name, { chain: undefined })
    if (hasMoved && before.backups.length > 0)
      notes.push(`The backups at ${before.settings?.to} stay there, but are no longer listed or pruned`)
    if (opened?.inherited?.length) notes.push(earlierBackupsText(name))
    const packed = artifacts.get(deployment.artifact)
    const format = formatOf(directory, { settings, method }, artifacts)
    const folder = format === 'dump' ? undefined : databaseFolderOf(packed)
    if (folder !== undefined) return `Warning: ${databaseFolderText(name, folder)}`
    notes.push(...sameNodeNotes(directory, settings))
    notes.push(...leftOutOf(directory, packed, format, settings).map((text) => `Warning: ${text}`))
    notes.push(...omissionsOf(name, packed, format))
    if (method.reason !== undefined) notes.push(`Warning: ${fallbackText(name, method)}`)
    if (settings.continuous && hasData && !engineIn(directory, artifacts)?.log)
      notes.push(`${name} is not PostgreSQL, so it is backed up on the schedule only, not continuously`)
    if (settings.live && engineIn(directory, artifacts))
      notes.push('Warning: a live backup of the files of a database may not be usable. Omit --live')
    if (opened && !old && keySecret === undefined && !isDefault)
      notes.push(`Without its key, no backup can be restored. Save it outside the cluster: p2p backups key ${name}`)
    if (isDeferred) return `${name} will be backed up to ${settings.to} once it has data`
    return `${name} is backed up to ${settings.to} ${methodText(format, settings)}`
  }

  /** Tries the database's own tools, so that they do not fail for the first time at night. */
  async #chooseMethod(
    directory: DataDirectory,
    settings: BackupSettings,
    operation: BackupWork,
  ): Promise<NonNullable<BackupRecord['method']>> {
    const { tasks, artifacts } = this.#needs
    const { name, deployment, nodes } = directory
    const wanted = { kind: settings.logical ? 'logical' : 'physical' } as const
    const format = formatOf(directory, { settings, method: wanted }, artifacts)
    const nodeId = this.#needs.reachableNode(directory)
    if (engineOfFormat(format) === undefined || !nodes.includes(nodeId)) return wanted
    const { trial = {} } = this.#canCopy(nodeId, directory)
      ? await this.#needs.withService(nodeId, deployment.service, operation.signal, () =>
          tasks.run(nodeId, { action: 'try', service: deployment.service }, operation),
        )
      : { trial: { no_copy: `${nodeId} runs an earlier release. Run p2p upgrade` } as NonNullable<TaskResult['trial']> }
    const { no_dump: noDump, no_copy: noCopy, is_unknown: isUnknown } = trial
    if (isUnknown) {
      operation.status.notes.push(`Warning: ${name} did not respond, so its backups may fail. ${noDump}`)
      return wanted
    }
    const reason = noDump ?? (physicalBackupsOf(format) ? noCopy : undefined)
    if (reason === undefined && physicalBackupsOf(format))
      operation.status.notes.push(...unloggedNotes(name, trial).map((text) => `Warning: ${text}`))
    if (reason === undefined) return wanted
    return { kind: noDump === undefined ? 'logical' : 'files', reason }
  }

  /** A node can dump a database that it does not recognise, but can neither try it nor make a physical backup. */
  #canCopy(nodeId: NodeId, { deployment }: DataDirectory): boolean {
    const { tasks, artifacts } = this.#needs
    const { manifest = {} } = artifacts.get(deployment.artifact) ?? {}
    return tasks.supports(nodeId, engineOf({ manifest }) ? 'physicalBackups' : 'imageVariables')
  }

  /** Reads the list of backups from the repository. */
  async scan(name: string, record: ConfiguredRecord, nodeId: NodeId, operation: BackupWork): Promise<string> {
    const { records, tasks } = this.#needs
    const repository = tasks.access(name, record.settings, record.password)
    const { backups = [] } = await tasks.run(nodeId, { action: 'list', repository }, operation)
    requireBackups(backups, record, repository)
    operation.status.notes.push(...lossNotes(backups, record))
    await records.update(name, {
      backups: withSizes(backups, record.backups),
      installation: this.#needs.stores.installationAt(record.location),
    })
    return `The repository has ${backups.length} ${backups.length === 1 ? 'backup' : 'backups'}`
  }

  /** Continues a schedule in a repository on a node, which it may have used before. The next backup is due immediately. */
  async relocate(directory: DataDirectory, store: NodeId, operation: BackupWork): Promise<void> {
    const { clock, records, tasks } = this.#needs
    const { name } = directory
    const before = records.all.get(name) as ConfiguredRecord
    const { location, installation, backups, former = [], inherited = [], log } = before
    const all = [...(location ? [{ location, installation, backups }] : []), ...former]
    const known = all.flatMap((each) => each.backups)
    const settings = { ...before.settings, to: `node:${store}` }
    const nodeId = this.#needs.reachableNode(directory)
    const access = tasks.access(name, settings, before.password)
    const opened = await this.#open(nodeId, access, 'create', { ...before, backups: known }, operation)
    if (hasChains(opened))
      await tasks.run(nodeId, { action: 'open', repository: logRepository(access), if_missing: 'create' }, operation)
    const unknown = opened.backups.flatMap(({ id }) => (known.some((each) => each.id === id) ? [] : id))
    await records.update(name, {
      ...opened,
      settings,
      inherited: [...inherited, ...unknown],
      former: all.filter((each) => each.location.node !== store && each.backups.length > 0),
      isRelocated: true,
      sinceMs: clock.wallMs(),
      attemptedMs: undefined,
      unfinished: 0,
      failure: undefined,
      warning: undefined,
      verification: undefined,
      log: log && { ...log, chain: undefined, isMissing: false },
    })
  }

  /** Reads a repository that the record may not know, or only in part. It creates nothing. */
  async rediscover(name: string, settings: BackupSettings, nodeId: NodeId, operation: BackupWork): Promise<void> {
    const { clock, records, tasks } = this.#needs
    const before = records.all.get(name) ?? (await records.blank(name, clock.wallMs()))
    const access = tasks.access(name, settings, before.password)
    const opened = await this.#open(nodeId, access, before.backups.length > 0 ? 'fail' : 'ignore', before, operation)
    requireBackups(opened.backups, before, access)
    if (opened.backups.length === 0) return
    await records.update(name, {
      ...(!records.all.has(name) && before),
      ...(before.location && !isAt(before.location, access) && withEarlierKeys(before)),
      ...opened,
      settings: before.settings?.to === settings.to ? before.settings : settings,
      load: settings.load ?? before.load,
      isEmpty: false,
      failure: undefined,
    })
  }

  /** Records the outcome, unless this node stops leading. */
  async backUp(directory: DataDirectory, { isScheduled, point }: BackupRun, operation: BackupWork): Promise<string> {
    const { clock, records } = this.#needs
    const { name } = directory
    const attempt = (failedAttempts: number) =>
      isScheduled ? { attemptedMs: clock.wallMs(), attemptedPoint: point, failedAttempts } : {}
    try {
      const message = await this.#backUp(directory, point, operation)
      await records.update(name, { begunMs: undefined, ...attempt(0) })
      return message
    } catch (error) {
      operation.signal.throwIfAborted()
      const failure = { time: isoTime(clock.wallMs()), reason: cutReason(messageOf(error)) }
      await records.update(name, {
        failure,
        begunMs: undefined,
        ...attempt(withFailedAttempt(records.all.get(name) as BackupRecord)),
      })
      throw error
    }
  }

  async #backUp(directory: DataDirectory, point: string | undefined, operation: BackupWork): Promise<string> {
    const { clock, records, tasks, artifacts } = this.#needs
    const { name, writer: nodeId, deployment } = directory
    const { status, signal } = operation
    const current = (): ConfiguredRecord => records.all.get(name) as ConfiguredRecord
    const { settings, password } = current()
    const skip = async (): Promise<string> => {
      if (current().backups.length > 0)
        throw new Error(`The data directory is empty. To bring the data back, run: p2p backups restore ${name}`)
      await records.update(name, { isEmpty: true, failure: undefined, unfinished: 0 })
      operation.isSkipped = true
      return `${name} has no data to back up`
    }
    if (nodeId === undefined && !directory.plan.data?.length) return skip()
    if (nodeId === undefined) throw new Error(separateDataText(directory))
    const repository = tasks.access(name, settings, password)
    const wanted = formatOf(directory, current(), artifacts)
    const format = this.#canCopy(nodeId, directory) ? wanted : (engineOfFormat(wanted)?.name ?? wanted)
    const folder = format === 'dump' ? undefined : databaseFolderOf(artifacts.get(deployment.artifact))
    if (folder !== undefined) throw new Error(databaseFolderText(name, folder))
    if (!current().location) {
      if (format !== 'dump' && !directory.plan.data) return skip()
      await records.update(name, await this.#open(nodeId, repository, 'create', current(), operation))
    }
    // Only the leader may delete from a repository on a node.
    const pruner = destinationOf(settings.to).kind === 'node' ? this.#needs.leader : nodeId
    // The destination may be full, and the policy may have been tightened since. Any other cause fails the backup itself again.
    if (current().failure && current().backups.length > 1) {
      const attempted = { ...current(), unfinished: (current().unfinished ?? 0) + 1 }
      await this.#prune(pruner, repository, attempted, operation).catch(() => signal.throwIfAborted())
    }
    const { unfinished = 0, backups: known, inherited } = current()
    await records.update(name, { unfinished: unfinished + 1, begunMs: clock.wallMs() })
    status.total_bytes = known[0]?.size_bytes
    const { service } = deployment
    const hasLog = physicalBackupsOf(format) && isContinuous(current())
    if (hasLog) await this.#needs.continuousBackups().prepare(directory, nodeId, operation)
    const what = {
      directory: name,
      service,
      format,
      dump: settings.dump,
      is_live: settings.live === true,
      ...(tasks.supports(nodeId, 'stagedRestore') && { restore_point: point }),
      ...(hasLog && { log: { chain: current().log?.chain, next: toHex(this.#needs.random.bytes(CHAIN_BYTES)) } }),
    }
    const {
      backup,
      unreadable,
      warning,
      check_ms: checkMs,
      has_set_limit: hasSetLimit,
      notes = [],
    } = await this.#needs.withService(nodeId, service, signal, () =>
      tasks.run(nodeId, { action: 'backup', repository, time: isoTime(clock.wallMs()), ...what }, operation),
    )
    if (!backup) return skip()
    status.notes.push(...notes, ...sameNodeNotes(directory, settings))
    status.check_ms = checkMs
    status.phase = 'pruning'
    if (unreadable !== undefined) {
      if (known.every(({ id }) => id !== backup.id))
        await tasks.run(pruner, { action: 'forget', repository, id: backup.id }, operation).catch(() => {})
      throw new Error(`The backup could not be read back: ${unreadable}`)
    }
    const major = format === 'files' ? this.#needs.majorVersionOf(directory) : undefined
    const made = { ...backup, restore_point: point, ...(major !== undefined && { major_version: major }) }
    const backups = [made, ...known].slice(0, BACKUPS_MAX)
    const said = backup.server && {
      server: { artifact: deployment.artifact, majorVersion: backup.server.major_version },
    }
    // The service may have been removed meanwhile, which makes this its last backup.
    const left = current().inherited !== inherited && { inherited: backups.map(({ id }) => id) }
    await records.update(name, {
      backups,
      ...left,
      ...said,
      failure: undefined,
      begunMs: undefined,
      warning,
      isEmpty: false,
      isRelocated: undefined,
    })
    if (hasLog) await records.updateLog(name, { chain: backup.server?.chain, ...(hasSetLimit && { hasSetLimit }) })
    // A new primary can continue the chain only from a piece that follows this backup.
    if (hasLog && directory.plan.replication) await this.#needs.continuousBackups().flush(directory, signal)
    const problem =
      warning ??
      (await this.#prune(pruner, repository, current(), operation).catch((error: unknown) =>
        cutReason(`Old backups were not removed. ${messageOf(error)}`),
      ))
    if (problem !== undefined) {
      status.notes.push(`Warning: ${problem}`)
      await records.update(name, { warning: problem, unfinished })
    }
    const sizes = `${formatBytes(backup.size_bytes ?? 0)}; ${formatBytes(backup.added_bytes ?? 0)} added to the repository`
    return `Backup ${backup.id} of ${name} was stored and read back (${sizes})`
  }

  /** restic's policy counts every snapshot, so a node that may only add could otherwise push the good ones out with made-up ones. */
  async #prune(
    nodeId: NodeId,
    repository: RepositoryAccess,
    {
      backups: known,
      inherited = [],
      unlisted = [],
      unfinished = 1,
      settings: { keep = BACKUP_DEFAULTS.keep },
    }: ConfiguredRecord,
    operation: BackupWork,
  ): Promise<undefined> {
    const { records, tasks } = this.#needs
    const { name } = repository
    let backups = known
    if (known.length + unfinished - 1 > (typeof keep === 'number' ? keep : 1)) {
      const { backups: found = [], expired = [] } = await tasks.run(
        nodeId,
        { action: 'list', repository, keep },
        operation,
      )
      const ids = new Set(found.map(({ id }) => id))
      const accept = `with restic, then accept that with: p2p backups ${name} --scan`
      const recorded = new Set([...known.map(({ id }) => id), ...unlisted])
      if (found.length - ids.intersection(recorded).size >= unfinished || found[0]?.id !== known[0]?.id)
        throw new Error(
          `The repository has snapshots that this cluster has no record of, or that are dated in the future. Check them ${accept}`,
        )
      // No policy can have removed the backup that was the newest until now.
      if (known[1] && !ids.has(known[1].id))
        throw new Error(`Backup ${known[1].id} has disappeared. Check the destination ${accept}`)
      const removed = expired.filter((id) => !inherited.includes(id)).slice(-PRUNED_MAX)
      backups = withSizes(found, known).filter(({ id }) => !removed.includes(id))
      if (removed.length > 0) {
        await records.update(name, { backups, unlisted: removed })
        await tasks.run(nodeId, { action: 'prune', repository, ids: removed }, operation)
      }
    }
    await records.update(name, { backups, unfinished: backups === known ? unfinished - 1 : 0 })
    return undefined
  }

  /** Opens or creates a repository. */
  async #open(
    nodeId: NodeId,
    repository: RepositoryAccess,
    ifMissing: TaskOf<'open'>['if_missing'],
    record: BackupRecord,
    operation: BackupWork,
  ): Promise<Pick<BackupRecord, 'location' | 'installation' | 'onDiskOf' | 'backups' | 'inherited'>> {
    const { tasks, leader } = this.#needs
    const destination = destinationOf(repository.to)
    for (const each of new Set([nodeId, ...(destination.kind === 'node' ? [leader] : [])]))
      await tasks.run(each, { action: 'probe' }, operation)
    const {
      backups = [],
      notes = [],
      path,
      is_on_data_disk: isOnDataDisk,
    } = await tasks.run(nodeId, { action: 'open', repository, if_missing: ifMissing }, operation)
    const isSame = record.location !== undefined && isAt(record.location, repository)
    if (isSame && ifMissing === 'fail') requireBackups(backups, record, repository)
    operation.status.notes.push(...notes, ...(isSame ? lossNotes(backups, record) : []))
    const location = {
      repository: path ?? repositoryAt(repository.to, repository.name),
      ...(destination.kind === 'node' && { node: destination.nodeId }),
    }
    const inherited = backups.map(({ id }) => id).filter((id) => !isSame || record.inherited?.includes(id))
    return {
      location,
      installation: this.#needs.stores.installationAt(location),
      onDiskOf: isOnDataDisk ? nodeId : undefined,
      backups: withSizes(backups, record.backups),
      inherited,
    }
  }
}

export function separateDataText({ name, nodes }: DataDirectory): string {
  return `${name} has a separate data directory on each of ${nodes.join(', ')}, but backups need one. Run it on one node`
}

/** Keeps only the keys of a record's repositories, for a schedule that the user moves elsewhere. */
function withEarlierKeys(record: BackupRecord): Pick<BackupRecord, 'earlierKeys' | 'former'> {
  const { password, former = [], earlierKeys = [] } = record
  const left = [record, ...former].flatMap(({ location, backups }) =>
    location && backups.length > 0 ? { ...location, password } : [],
  )
  return { earlierKeys: [...left, ...earlierKeys], former: undefined }
}

function isAt({ node, repository }: NonNullable<BackupRecord['location']>, access: RepositoryAccess): boolean {
  return node === undefined ? repository === repositoryAt(access.to, access.name) : access.to === `node:${node}`
}

/** Pruning never removes the last backup, so an empty repository is not the one that had them. */
function requireBackups(
  found: readonly ServiceBackup[],
  { backups }: BackupRecord,
  { to, name }: RepositoryAccess,
): void {
  if (found.length > 0 || backups.length === 0) return
  throw new Error(`The repository at ${to} is empty, although ${name} had backups there. ${MISSING_REMEDY}`)
}

function lossNotes([newest]: readonly ServiceBackup[], { backups }: BackupRecord): string[] {
  const lost = backups.filter(({ time }) => time > (newest?.time ?? '')).map(({ id }) => id)
  return lost.length === 0
    ? []
    : [cutReason(`Warning: the newest backups are no longer in the repository: ${lost.join(', ')}`)]
}

function sameNodeNotes({ name, nodes }: DataDirectory, { to }: BackupSettings): string[] {
  return nodes
    .filter((nodeId) => to === `node:${nodeId}`)
    .map((nodeId) => `Warning: the data of ${name} is on ${nodeId} too, so losing that node loses the backups too`)
}

/** restic 0.14 does not store sizes. */
function withSizes(found: readonly ServiceBackup[], known: readonly ServiceBackup[]): ServiceBackup[] {
  const byId = new Map(known.map((backup) => [backup.id, backup]))
  return found.map((backup) => byId.get(backup.id) ?? backup)
}

function methodText(format: BackupFormat, { live, continuous }: BackupSettings): string {
  const physical = physicalBackupsOf(format)
  if (physical)
    return `as a physical backup of ${physical.title}${continuous ? ' and its write-ahead log' : ''}, without downtime`
  if (format === 'dump') return 'with your dump command'
  if (format !== 'files') return `as a dump of ${engineOfFormat(format)?.dumps.title}, without downtime`
  return live
    ? 'as files, while it runs'
    : 'as files. It is stopped while they are read; to avoid that, use --live or --dump'
}

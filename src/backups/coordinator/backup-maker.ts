import { formatBytes, toHex } from '../../base/binary/bytes.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { messageOf } from '../../base/errors.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { isoTime } from '../../base/time.ts'
import {
  type BackupFormat,
  type BackupSettings,
  destinationOf,
  type ServiceBackup,
} from '../contract/service-backups.ts'
import { BACKUP_DEFAULTS } from '../contract/backup-defaults.ts'
import {
  BACKUPS_MAX,
  PRUNED_MAX,
  type RepositoryAccess,
  type TaskOf,
  type TaskResult,
} from '../contract/backup-task.ts'
import { physicalBackupsOf } from '../../databases/engines/engines.ts'
import type { BackupWork } from './backup-work.ts'
import { chosenOf } from '../plan/backup-settings.ts'
import { type BackupRecord, type ConfiguredRecord, type LogRecord, withFailedAttempt } from './backup-records.ts'
import { formatOf, hasSeparateData, isSplitDatabase, nodesWithDirectory } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { hasChains, isContinuous, logRepository } from './log-periods.ts'
import { databaseFolderOf, databaseFolderText, unstoppedText } from './left-out.ts'
import { configureBackups, type ConfigureRequest } from './configure-backups.ts'
import type { BackupMakerNeeds } from './backup-maker-needs.ts'
import { databaseAtRisk, interimObstacle, surveyBucket, surveyFiles, wantsInterimBackups } from './interim-policy.ts'
import { INTERIM_KEPT, pruneChains, pruneInterimBackups } from './prune-interim-backups.ts'
import { neededLinks, nextParent } from '../plan/object-chains.ts'
import {
  isAt,
  lossNotes,
  openRepository,
  requireBackups,
  sameNodeNotes,
  withEarlierKeys,
  withSizes,
} from './repositories.ts'

const CHAIN_BYTES = 4
const POINT_BYTES = 4
/** A database may come after many uploads. Listing files costs little beside reading them. */
const SURVEYED_ENTRIES_MAX = 2_000_000

export interface BackupRun {
  isScheduled: boolean
  /** The restore point that the backup belongs to. */
  point?: string | undefined
  isInterim?: true
  /** Set if other nodes have separate files, which this run leaves out. */
  isPart?: boolean
}

/** What stays the same throughout one attempt at a backup, even if the directory's record changes. */
interface BackupAttempt extends BackupRun {
  directory: DataDirectory
  settings: BackupSettings
  repository: RepositoryAccess
  format: BackupFormat
  /** The node that has the data. */
  nodeId: NodeId
  /** The node that may delete from the repository. */
  pruner: NodeId
}

/** What a look at the data just before a backup has found. */
interface Inspection {
  /** Set if the directory gets interim backups. */
  fingerprint?: string | undefined
  /** Whether its services keep running. */
  isLive: boolean
  /** A database among its files, which a live backup may copy inconsistently. */
  database?: string | undefined
}

/** The leader's steps in creating repositories, making backups and pruning them. */
export class BackupMaker {
  readonly #needs: BackupMakerNeeds

  constructor(needs: BackupMakerNeeds) {
    this.#needs = needs
  }

  /** See {@link configureBackups}. */
  configure(deployed: () => DataDirectory, request: ConfigureRequest, operation: BackupWork): Promise<string> {
    return configureBackups(this.#needs, deployed, request, operation)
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
    const nodeId = this.#needs.facts.reachableNode(directory)
    const access = tasks.access(name, settings, before.password)
    const opened = await openRepository(this.#needs, nodeId, access, 'create', { ...before, backups: known }, operation)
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
    const opened = await openRepository(
      this.#needs,
      nodeId,
      access,
      before.backups.length > 0 ? 'fail' : 'ignore',
      before,
      operation,
    )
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
  async backUp(directory: DataDirectory, run: BackupRun, operation: BackupWork): Promise<string> {
    const { isScheduled, point } = run
    const { clock, records } = this.#needs
    const { name } = directory
    const attempt = (failedAttempts: number) =>
      isScheduled ? { attemptedMs: clock.wallMs(), attemptedPoint: point, failedAttempts } : {}
    try {
      const message = await this.#backUpAll(directory, run, operation)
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

  /** Makes one backup for each node that has separate files. Together, they form a restore point. */
  async #backUpAll(directory: DataDirectory, run: BackupRun, operation: BackupWork): Promise<string> {
    const { artifacts, random, tasks } = this.#needs
    const { nodes, writer = '', plan } = directory
    if (!hasSeparateData(directory) || !plan.data?.length) {
      // A node of 3.20 cannot say whose files a backup holds.
      const isPart = nodesWithDirectory(directory).length > 1 && tasks.supports(writer, 'separateBackups')
      return this.#backUp(directory, { ...run, isPart }, operation)
    }
    if (isSplitDatabase(directory, artifacts)) throw new Error(separateDataText(directory))

    const partRun = { ...run, isPart: true, point: run.point ?? toHex(random.bytes(POINT_BYTES)) }
    const messages: string[] = []
    const failures: string[] = []
    for (const nodeId of nodes) {
      try {
        if (!tasks.supports(nodeId, 'separateBackups')) throw new Error('It is offline, or needs p2p upgrade')
        messages.push(`On ${nodeId}: ${await this.#backUp({ ...directory, writer: nodeId }, partRun, operation)}`)
      } catch (error) {
        operation.signal.throwIfAborted()
        failures.push(`The files on ${nodeId} were not backed up. ${messageOf(error)}`)
      }
    }

    if (failures.length > 0) throw new Error(failures.join('. '))
    return messages.join('. ')
  }

  /** Checks that there is something to back up, prepares the repository, and makes the backup. */
  async #backUp(directory: DataDirectory, run: BackupRun, operation: BackupWork): Promise<string> {
    const { records, tasks, leader } = this.#needs
    const { name, writer, plan, deployment } = directory
    const nodeId = deployment.bucket ? await this.#needs.facts.bucketReader(directory, operation.signal) : writer
    const { settings, password } = this.#record(name)
    if (nodeId === undefined) return this.#skipEmpty(name, operation)

    const repository = tasks.access(name, settings, password)
    const format = this.#formatOf(directory)
    if (!this.#record(name).location) {
      if (format !== 'dump' && !plan.data) return this.#skipEmpty(name, operation)
      const opened = await openRepository(this.#needs, nodeId, repository, 'create', this.#record(name), operation)
      await records.update(name, opened)
    }

    // Only the leader may delete from a repository on a node.
    const pruner = destinationOf(settings.to).kind === 'node' ? leader : nodeId

    // After a failure, pruning comes first: the destination may be full, and the policy may have been tightened since.
    // Any other cause fails the backup itself again.
    const record = this.#record(name)
    const attempt = { ...run, directory, settings, repository, format, nodeId, pruner }
    if (record.failure && record.backups.length > 1 && !(format === 'objects' && run.isInterim))
      await this.#prune(attempt, (record.unfinished ?? 0) + 1, operation).catch(() => operation.signal.throwIfAborted())

    return this.#runAttempt(attempt, operation)
  }

  /** Returns the current record. Other operations may replace it during any `await`. */
  #record(name: string): ConfiguredRecord {
    return this.#needs.records.all.get(name) as ConfiguredRecord
  }

  /** Skips the backup of an empty directory. @throws if it has backups, because its data has then been lost */
  async #skipEmpty(name: string, operation: BackupWork): Promise<string> {
    if (this.#record(name).backups.length > 0)
      throw new Error(`The data directory is empty. To bring the data back, run: p2p backups restore ${name}`)

    await this.#needs.records.update(name, { isEmpty: true, failure: undefined, unfinished: 0 })
    operation.isSkipped = true
    return `${name} has no data to back up`
  }

  /** @throws if the database is in a folder of the node, which only the user's own dump command can back up */
  #formatOf(directory: DataDirectory): BackupFormat {
    const { artifacts } = this.#needs
    const { name, deployment } = directory
    const format = formatOf(directory, this.#record(name), artifacts)

    const folder = format === 'dump' ? undefined : databaseFolderOf(artifacts.get(deployment.artifact))
    if (folder !== undefined) throw new Error(databaseFolderText(name, folder))
    return format
  }

  /** Has the node store a backup and read it back, then records it and prunes the old ones. */
  async #runAttempt(attempt: BackupAttempt, operation: BackupWork): Promise<string> {
    const { clock, records, tasks } = this.#needs
    const { directory, settings, repository, format, nodeId, pruner } = attempt
    const { name } = directory
    const { status, signal } = operation

    const before = this.#record(name)
    const { unfinished = 0 } = before
    await records.update(name, { unfinished: unfinished + 1, begunMs: clock.wallMs() })
    status.total_bytes = before.backups[0]?.size_bytes

    const hasLog = physicalBackupsOf(format) !== undefined && isContinuous(this.#record(name))
    if (hasLog) await this.#needs.continuousBackups().prepare(directory, nodeId, operation)

    // A file that changes during the backup must cause another one, so the fingerprint is taken first.
    const inspection = await this.#inspect(attempt, operation)
    const { fingerprint } = inspection
    const result = await this.#runBackupTask(attempt, { ...inspection, hasLog }, operation)
    const { backup, unreadable, warning, notes = [] } = result
    if (!backup) return this.#skipEmpty(name, operation)

    status.notes.push(...notes, ...sameNodeNotes(directory, settings))
    status.check_ms = result.check_ms
    status.phase = 'pruning'

    if (unreadable !== undefined) {
      const isNew = before.backups.every(({ id }) => id !== backup.id)
      if (isNew) await tasks.run(pruner, { action: 'forget', repository, id: backup.id }, operation).catch(() => {})
      throw new Error(`The backup could not be read back: ${unreadable}`)
    }

    await this.#recordBackup(attempt, before, backup, warning)
    await this.#recordConsistency(name, inspection, result, operation)
    if (fingerprint !== undefined) await records.updateInterim(name, { fingerprint, fingerprintOf: backup.id })
    if (hasLog) {
      await this.#recordChain(name, result)
      // A new primary can continue the chain only from a piece that follows this backup.
      if (directory.plan.replication) await this.#needs.continuousBackups().flush(directory, signal)
    }

    // The old backups stay if the node has a warning about the new one.
    const problem = warning ?? (await this.#tryToPrune(attempt, operation))
    if (problem !== undefined) {
      status.notes.push(`Warning: ${problem}`)
      await records.update(name, { warning: problem, unfinished })
    }

    return storedText(name, backup)
  }

  async #inspect(
    { directory, settings, format, isInterim }: BackupAttempt,
    operation: BackupWork,
  ): Promise<Inspection> {
    const { tasks, records } = this.#needs
    const { name } = directory
    const isLive = settings.live === true
    const wantsInterim = wantsInterimBackups(this.#record(name), directory)
    if (directory.deployment.bucket && wantsInterim)
      return {
        fingerprint: await surveyBucket(tasks, directory, this.#needs.facts.servingNodes(directory), operation),
        isLive,
      }
    if (format !== 'files' || !isLive) return { isLive }

    let survey: TaskResult['survey']
    try {
      survey = await surveyFiles(tasks, directory, operation, SURVEYED_ENTRIES_MAX)
    } catch (error) {
      operation.signal.throwIfAborted()
      if (chosenOf(this.#record(name)).live) return { isLive }
      if (!directory.deployment.stopsForBackups) {
        operation.status.notes.push(`Warning: it is unknown whether ${name} holds a database. ${messageOf(error)}`)
        return { isLive }
      }
      // An interim backup never stops a service.
      if (isInterim) throw error

      operation.status.notes.push(
        `It is unknown whether ${name} holds a database, so its services stop for a consistent backup. ${messageOf(error)}`,
      )
      return { isLive: false }
    }

    const fingerprint = wantsInterim ? survey?.fingerprint : undefined
    const database = databaseAtRisk(survey, this.#record(name))
    if (database === undefined || !directory.deployment.stopsForBackups) return { fingerprint, isLive, database }

    if (wantsInterim)
      await records.updateInterim(name, { obstacle: interimObstacle(survey, this.#record(name), directory) })
    return { fingerprint, isLive: false, database }
  }

  /** Records whether a backup has copied a running database, and tells the user how the database was copied. */
  async #recordConsistency(
    name: string,
    { database, isLive }: Inspection,
    { lacked_room: lackedRoom }: TaskResult,
    { status }: BackupWork,
  ): Promise<void> {
    const cause = isLive ? 'not-allowed' : lackedRoom ? 'no-room' : undefined
    const unstopped: BackupRecord['unstopped'] = database !== undefined && cause ? { database, cause } : undefined
    if (unstopped ?? this.#record(name).unstopped) await this.#needs.records.update(name, { unstopped })

    if (unstopped) status.notes.push(`Warning: ${Object.values(unstoppedText(name, unstopped)).join('. ')}`)
    else if (database !== undefined)
      status.notes.push(`${name} holds files of ${database}, so its services stopped briefly for a consistent backup`)
  }

  /** `hasLog` says whether the server must keep its write-ahead log from this backup on */
  #runBackupTask(
    attempt: BackupAttempt,
    { hasLog, isLive, database }: Inspection & { hasLog: boolean },
    operation: BackupWork,
  ): Promise<TaskResult> {
    const { clock, random, tasks } = this.#needs
    const { directory, settings, repository, format, point, nodeId } = attempt
    const { name } = directory
    const { service } = directory.deployment

    const details: Omit<TaskOf<'backup'>, 'action' | 'repository' | 'time'> = {
      directory: name,
      service,
      format,
      dump: settings.dump,
      is_live: isLive,
      restore_point: point,
    }
    if (attempt.isPart) details.node_id = nodeId
    if (database !== undefined && !isLive) details.stops_only_briefly = true
    if (format === 'objects' && attempt.isInterim) {
      const { backups, inherited = [] } = this.#record(name)
      // A chain never continues the backups of earlier data, such as a deleted project's.
      const isEarlier = inherited.includes(backups[0]?.id ?? '')
      details.interim = { parent: isEarlier ? undefined : nextParent(backups) }
    }
    if (hasLog) details.log = { chain: this.#record(name).log?.chain, next: toHex(random.bytes(CHAIN_BYTES)) }

    return this.#needs.facts.withService(nodeId, service, operation.signal, () =>
      tasks.run(nodeId, { action: 'backup', repository, time: isoTime(clock.wallMs()), ...details }, operation),
    )
  }

  /** Adds a backup to the directory's record. @param before the record as it was when the attempt began */
  #recordBackup(
    { directory, format, point, isInterim }: BackupAttempt,
    before: BackupRecord,
    backup: ServiceBackup,
    warning: string | undefined,
  ): Promise<void> {
    const { name, deployment } = directory
    const newest: ServiceBackup = { ...backup, restore_point: point }
    const majorVersion = format === 'files' ? this.#needs.facts.majorVersionOf(directory) : undefined
    if (majorVersion !== undefined) newest.major_version = majorVersion

    const backups = [newest, ...before.backups].slice(0, BACKUPS_MAX)
    const update: Partial<BackupRecord> = { backups }
    // The service may have been removed meanwhile, which makes this its last backup.
    if (this.#record(name).inherited !== before.inherited) update.inherited = backups.map(({ id }) => id)
    if (backup.server) update.server = { artifact: deployment.artifact, majorVersion: backup.server.major_version }

    // A node must not get an earlier backup pruned by reporting its ID again.
    if (isInterim && format !== 'objects' && before.backups.every(({ id }) => id !== backup.id))
      update.interim = { ...before.interim, ids: [backup.id, ...(before.interim?.ids ?? [])] }

    // Storing a few changes does not show that a full backup would succeed, or that the repository is intact.
    const isPartial = backup.parent !== undefined
    const hasFailedSchedule = isPartial && (before.failedAttempts ?? 0) > 0

    return this.#needs.records.update(name, {
      ...update,
      failure: hasFailedSchedule ? before.failure : undefined,
      begunMs: undefined,
      warning: isPartial ? before.warning : warning,
      isEmpty: false,
      isRelocated: undefined,
    })
  }

  /** Records the chain of the log that a physical backup has begun or continued. */
  #recordChain(name: string, { backup, has_set_limit: hasSetLimit }: TaskResult): Promise<void> {
    const update: Partial<LogRecord> = { chain: backup?.server?.chain }
    if (hasSetLimit) update.hasSetLimit = true
    return this.#needs.records.updateLog(name, update)
  }

  /** Returns a warning if pruning fails, because the new backup is good regardless. */
  #tryToPrune(attempt: BackupAttempt, operation: BackupWork): Promise<string | undefined> {
    const { unfinished = 1 } = this.#record(attempt.directory.name)
    return this.#prune(attempt, unfinished, operation).catch((error: unknown) =>
      cutReason(`Old backups were not removed. ${messageOf(error)}`),
    )
  }

  /**
   * The retention policy must not see interim backups, or it would keep them in place of those that a project's other
   * data was backed up with. So it waits for the scheduled backup that replaces them.
   * @param unfinished see `BackupRecord.unfinished`; it includes this attempt
   */
  async #prune(attempt: BackupAttempt, unfinished: number, operation: BackupWork): Promise<undefined> {
    const { directory, pruner, repository, isScheduled } = attempt
    const record = this.#record(directory.name)
    if (attempt.format === 'objects') {
      // Only a new chain makes an earlier one obsolete.
      if (!attempt.isInterim || record.backups[0]?.parent === undefined)
        await pruneChains(this.#needs, attempt, operation)
      if (!attempt.isInterim)
        return this.#applyRetention(pruner, repository, { ...this.#record(directory.name), unfinished }, operation)
      return void (await this.#needs.records.update(directory.name, { unfinished: unfinished - 1 }))
    }

    const interimCount = record.interim?.ids?.length ?? 0
    if (isScheduled || interimCount === 0 || !wantsInterimBackups(record, directory)) {
      await pruneInterimBackups(this.#needs, attempt, 0, operation)
      return this.#applyRetention(pruner, repository, { ...this.#record(directory.name), unfinished }, operation)
    }

    if (interimCount > INTERIM_KEPT.max) await pruneInterimBackups(this.#needs, attempt, INTERIM_KEPT.min, operation)
    await this.#needs.records.update(directory.name, { unfinished: unfinished - 1 })
    return undefined
  }

  /** restic's policy counts every snapshot, so a node that may only add could otherwise push the good ones out with made-up ones. */
  async #applyRetention(
    nodeId: NodeId,
    repository: RepositoryAccess,
    {
      backups: all,
      inherited = [],
      unlisted = [],
      unfinished = 1,
      settings: { keep = BACKUP_DEFAULTS.keep },
    }: ConfiguredRecord,
    operation: BackupWork,
  ): Promise<undefined> {
    const { clock, records, tasks } = this.#needs
    const { name } = repository
    // The policy does not see a bucket's interim backups.
    const known = all.filter((backup) => !backup.is_interim)
    const interim = all.filter((backup) => backup.is_interim)
    let backups = all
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
      const needed = neededLinks(all, clock.wallMs(), [...inherited, ...interim.map(({ id }) => id)])
      const removed = expired.filter((id) => !needed.has(id)).slice(-PRUNED_MAX)
      backups = withSizes(found, known).filter(({ id }) => !removed.includes(id))
      if (interim.length > 0) backups = [...backups, ...interim].sort((a, b) => b.time.localeCompare(a.time))
      if (removed.length > 0) {
        await records.update(name, { backups, unlisted: removed })
        await tasks.run(nodeId, { action: 'prune', repository, ids: removed }, operation)
      }
    }
    await records.update(name, { backups, unfinished: backups === all ? unfinished - 1 : 0 })
    return undefined
  }
}

export function separateDataText({ name, nodes }: DataDirectory): string {
  return `${name} has a separate data directory on each of ${nodes.join(', ')}, but the backups of a database need one. Run it on one node`
}

function storedText(name: string, backup: ServiceBackup): string {
  const size = formatBytes(backup.size_bytes ?? 0)
  const added = formatBytes(backup.added_bytes ?? 0)
  return `Backup ${backup.id} of ${name} was stored and read back (${size}; ${added} added to the repository)`
}

import { messageOf } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import type { BackupSettings, ChosenBackups, ServiceBackups } from '../contract/service-backups.ts'
import { earlierBackupsText } from '../contract/backup-progress.ts'
import type { RepositoryAccess, TaskOf } from '../contract/backup-task.ts'
import type { BackupWork } from './backup-work.ts'
import type { BackupRecord } from './backup-records.ts'
import { engineIn, formatOf } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { intervalText } from './interim-policy.ts'
import { hasChains, logRepository } from './log-periods.ts'
import { databaseFolderOf, databaseFolderText, fallbackText, leftOutOf, omissionsOf } from './left-out.ts'
import type { BackupMakerNeeds } from './backup-maker-needs.ts'
import { type BackupMethod, chooseMethod, methodText } from './backup-method.ts'
import { isAt, type OpenedRepository, openRepository, sameNodeNotes, withEarlierKeys } from './repositories.ts'

/** New backup settings for a directory. */
export interface ConfigureRequest extends Omit<Parameters<ServiceBackups['set']>[1], 'settings'> {
  settings: BackupSettings
  /** Those of the settings that a user has named. */
  chosen: ChosenBackups
  /** Set if nobody has named any. */
  isDefault?: boolean
}

/** A change of settings that has been tried on a node, but not yet stored. */
interface SettingsChange {
  directory: DataDirectory
  request: ConfigureRequest
  before: BackupRecord
  password: string
  method: BackupMethod
  /** Undefined if the repository will be created at the first backup. */
  opened: OpenedRepository | undefined
  /** Whether the directory had another repository or key until now. */
  hasMoved: boolean
}

/**
 * Changes a directory's backup settings, but only once the repository has been opened with them.
 * @param deployed throws if the directory's services have been removed
 * @returns the message for the user. Further notes are added to the operation.
 */
export async function configureBackups(
  needs: BackupMakerNeeds,
  deployed: () => DataDirectory,
  request: ConfigureRequest,
  operation: BackupWork,
): Promise<string> {
  const { clock, records, tasks, artifacts } = needs
  const { settings, key_secret: keySecret, dry_run: isDryRun } = request
  const directory = deployed()
  const { name } = directory
  const { notes } = operation.status

  if (!isDryRun && keySecret === undefined) await records.succeedDeleted(name)

  // The key is stored first, so that no repository can exist without it.
  const before = records.all.get(name) ?? (await records.blank(name, clock.wallMs()))
  if (!records.all.has(name) && !isDryRun) await records.update(name, before)

  const password = keySecret === undefined ? before.password : tasks.secret(keySecret).trim()
  const access = tasks.access(name, settings, password)
  const nodeId = needs.facts.reachableNode(directory)
  const isDeferred = defersRepository(directory, request, before)
  const ifMissing = actionIfMissing(access, request, before)

  const method = await chooseMethod(needs, directory, settings, operation)
  requireContinuousSupport(directory, request, method, artifacts)

  const opened = isDeferred ? undefined : await openRepository(needs, nodeId, access, ifMissing, before, operation)
  if (isDryRun) return `${name} can be backed up to ${settings.to}`

  if (!opened) {
    await tasks.run(nodeId, { action: 'probe' }, operation).catch((error: unknown) => {
      notes.push(`Warning: its backups would fail. ${messageOf(error)}`)
    })
  } else if (request.new_repository && settings.continuous && hasChains(opened)) {
    await tasks.run(nodeId, { action: 'open', repository: logRepository(access), if_missing: 'create' }, operation)
  }

  // This throws if the services were removed while the node was working.
  deployed()

  const hasMoved = before.location !== undefined && (!isAt(before.location, access) || password !== before.password)
  const change: SettingsChange = { directory, request, before, password, method, opened, hasMoved }
  await records.update(name, recordUpdateFor(change, clock))
  if (hasMoved && before.log) await records.updateLog(name, { chain: undefined })

  return reportChange(change, artifacts, notes)
}

/** Most services of a project never have data, so they get a repository at their first backup. */
function defersRepository(
  { deployment, hasData }: DataDirectory,
  request: ConfigureRequest,
  before: BackupRecord,
): boolean {
  return !request.isDefault && deployment.project !== undefined && !hasData && isFirstRepository(request, before)
}

/** Whether the directory has no repository yet, and the user has not supplied the key of an existing one. */
function isFirstRepository(request: ConfigureRequest, before: BackupRecord): boolean {
  return !before.location && request.key_secret === undefined
}

/** Decides what the node does if it finds no repository at the destination. */
function actionIfMissing(
  access: RepositoryAccess,
  request: ConfigureRequest,
  before: BackupRecord,
): TaskOf<'open'>['if_missing'] {
  // An empty mount point looks like a new destination, so only the record can tell them apart.
  const knownLocations = [before.location ?? [], before.earlierKeys ?? []].flat()
  const shouldExist = knownLocations.some((location) => isAt(location, access)) || request.key_secret !== undefined
  if (shouldExist && !request.new_repository) return 'fail'

  return request.dry_run ? 'ignore' : 'create'
}

/** @throws if the user asked for continuous backups of a database that has a log, but allows no physical backup */
function requireContinuousSupport(
  directory: DataDirectory,
  { chosen }: ConfigureRequest,
  { reason }: BackupMethod,
  artifacts: BackupMakerNeeds['artifacts'],
): void {
  if (chosen.continuous && reason !== undefined && engineIn(directory, artifacts)?.log)
    throw new Error(`${directory.name} cannot be backed up continuously: ${reason}. Fix that, or omit --continuous`)
}

/** Returns the fields to store. Those that are undefined are cleared. */
function recordUpdateFor(change: SettingsChange, clock: Clock): Partial<BackupRecord> {
  const { request, before, password, method, opened, hasMoved } = change
  const { settings, chosen, is_from_file: isFromFile = false, isDefault = false } = request
  const update: Partial<BackupRecord> = {
    ...opened,
    password,
    settings,
    chosen,
    method,
    isScheduled: true,
    pausedFor: undefined,
    isFromFile,
    isDefault,
    isPending: false,
    isDeclined: undefined,
    load: settings.load ?? before.load,
    warning: undefined,
  }

  const hasSameTimes =
    before.settings?.cron === settings.cron && before.settings?.['time-zone'] === settings['time-zone']
  if (!before.isScheduled || !hasSameTimes) {
    update.sinceMs = clock.wallMs()
    update.attemptedMs = undefined
    update.failure = undefined
  }

  if (hasMoved) {
    update.sinceMs = clock.wallMs()
    update.failure = undefined
    update.verification = undefined
    if (isDefault || isFromFile) update.attemptedMs = undefined
    Object.assign(update, withEarlierKeys(before))
  }

  if (isFirstRepository(request, before) && opened?.inherited?.length) update.hasUnrestored = true
  return update
}

/** Adds what the user should know about the new settings to `notes`, and returns the main message. */
function reportChange(change: SettingsChange, artifacts: BackupMakerNeeds['artifacts'], notes: string[]): string {
  const { directory, request, before, method, opened, hasMoved } = change
  const { name, deployment } = directory
  const { settings } = request

  if (hasMoved && before.backups.length > 0)
    notes.push(`The backups at ${before.settings?.to} stay there, but are no longer listed or pruned`)
  const disowned = opened?.disowned ?? before.disowned
  if (opened?.inherited?.some((id) => !disowned?.includes(id))) notes.push(earlierBackupsText(name))

  const packed = artifacts.get(deployment.artifact)
  const format = formatOf(directory, { settings, method }, artifacts)
  const folder = format === 'dump' ? undefined : databaseFolderOf(packed)
  if (folder !== undefined) return `Warning: ${databaseFolderText(name, folder)}`

  notes.push(...sameNodeNotes(directory, settings))
  notes.push(...leftOutOf(directory, packed, format, settings).map((text) => `Warning: ${text}`))
  notes.push(...omissionsOf(name, packed, format))
  notes.push(...methodNotes(change, artifacts))
  if (!opened) return `${name} will be backed up to ${settings.to} once it has data`

  if (isFirstRepository(request, before) && !request.isDefault)
    notes.push(`Without its key, no backup can be restored. Save it outside the cluster: p2p backups key ${name}`)
  return `${name} is backed up to ${settings.to} ${methodText(format, settings)}`
}

/** Says where the requested kind of backup is unavailable, or does not suit the data. */
function methodNotes(
  { directory, request, method }: SettingsChange,
  artifacts: BackupMakerNeeds['artifacts'],
): string[] {
  const { name, hasData } = directory
  const { continuous, live, files, dump } = request.chosen
  const notes: string[] = []

  if (method.reason !== undefined) notes.push(`Warning: ${fallbackText(name, method)}`)
  if (directory.deployment.bucket) notes.push(intervalText(name))
  else if (continuous && hasData && !engineIn(directory, artifacts)?.log)
    notes.push(`${name} is not PostgreSQL, so it is backed up on the schedule only, not continuously`)
  if (directory.deployment.bucket && (files || dump !== undefined))
    notes.push(`${name} is a bucket, so --files and --dump do not apply to it`)
  if (live && engineIn(directory, artifacts))
    notes.push('Warning: a live backup of the files of a database may not be usable. Remove "live", or use --no-live')
  return notes
}

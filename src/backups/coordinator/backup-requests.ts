import { toHex } from '../../base/binary/bytes.ts'
import { scheduleProblem } from '../../base/text/cron.ts'
import { DeployError } from '../../base/errors.ts'
import { requireConfirmed } from '../../base/cluster/recovery.ts'
import { isServiceName } from '../../base/services/service-name.ts'
import {
  type BackupOperation,
  backupSettingsProblem,
  type ChosenBackups,
  type DefaultChange,
  type DefaultSettings,
  type ServiceBackups,
} from '../contract/service-backups.ts'
import { BACKUP_DEFAULTS } from '../contract/backup-defaults.ts'
import { overrideSettings } from '../contract/shared-backups.ts'
import { backupCommand } from '../plan/backup-advice.ts'
import { chosenOf } from '../plan/backup-settings.ts'
import { separateDataText } from './backup-maker.ts'
import type { Step, StepContext, StepResult } from '../../deploy/coordinator/operations/operation.ts'
import { engineIn, holdsVolumes, isSplitDatabase, noBackups, refusal } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import { awaitsRestore, type BackupRecord, mayBeForeign } from './backup-records.ts'
import type { ConfigureRequest } from './configure-backups.ts'
import { LOG_SUFFIX } from './log-periods.ts'
import type { BackupParts } from './backup-parts.ts'
import type { TaskContext } from './backup-work.ts'

const POINT_BYTES = 4

type SetRequest = Parameters<ServiceBackups['set']>[1]
type ScanRequest = Parameters<ServiceBackups['scan']>[1]
type Started = Awaited<ReturnType<ServiceBackups['startAll']>>

/** Checks the requests of users and deploys, and starts their operations. */
export function backupRequests(parts: BackupParts, open: (name: string) => void) {
  const { needs, facts, records, operations, continuous, defaults } = parts

  /** A command changes the settings that it names, and a file names all that differ from the default. */
  async function set(name: string, request: SetRequest, by: string): Promise<BackupOperation> {
    const record = records.all.get(name)
    const current = record?.isScheduled ? record : undefined
    const earlier = current && !request.is_from_file ? chosenOf(current) : {}
    requireValid(request.settings)

    const directory = facts.directory(name)
    const { project } = directory.deployment
    const ofProject = [...facts.directories().values()].filter((each) => project && each.deployment.project === project)
    requireLog(request.settings, [directory, ...ofProject])

    return configure(directory, { ...request, chosen: overrideSettings(earlier, request.settings) }, current, by)
  }

  async function applyDefault(name: string, by: string): Promise<BackupOperation> {
    return configure(facts.directory(name), { chosen: {} }, undefined, by)
  }

  function configure(
    directory: DataDirectory,
    request: Omit<ConfigureRequest, 'settings'>,
    current: BackupRecord | undefined,
    by: string,
  ): Promise<BackupOperation> {
    const { name } = directory
    const settings = defaults.complete(directory, request.chosen, current)
    if (!settings) {
      const fix = `Set one with p2p backups default --to DESTINATION, or run: ${backupCommand(directory, 'DESTINATION')}`
      throw refusal(name, `The cluster has no default destination. ${fix}`)
    }

    requireValid(settings)
    if (directory.hasData && isSplitDatabase(directory, needs.artifacts))
      throw refusal(name, separateDataText(directory))

    const isDefault = Object.keys(request.chosen).length === 0
    const change = { ...request, settings, isDefault, ...(isDefault && { is_from_file: false }) }
    return operations.start(name, { type: 'set', change }, by)
  }

  async function unset(name: string, by: string, isDeclined?: true): Promise<void> {
    facts.configured(name)
    requireConfirmed(needs.recovery, 'Backups cannot be changed')
    await records.update(name, {
      isScheduled: false,
      isFromFile: false,
      isDefault: false,
      isDeclined,
      pausedFor: undefined,
    })
    await continuous.end(facts.directories().get(name))
    needs.log.info('Service backups are no longer scheduled', { service: name, by })
  }

  async function changeAll(
    { names, set: wanted }: Parameters<ServiceBackups['changeAll']>[0],
    by: string,
  ): Promise<Started> {
    for (const name of names) void (wanted ? facts.directory(name) : facts.configured(name))
    if (wanted)
      requireLog(
        wanted.settings,
        names.map((name) => facts.directory(name)),
      )
    if (wanted) return { operations: await startEach(names, (name) => set(name, wanted, by)) }
    for (const name of names) await unset(name, by)
    return { operations: [] }
  }

  async function run(name: string, by: string, point?: string): Promise<BackupOperation> {
    facts.requireRunnable(name)
    open(name)
    return operations.start(name, { type: 'backup', point }, by)
  }

  async function verify(name: string, by: string): Promise<BackupOperation> {
    facts.newest(name)
    return operations.start(name, { type: 'verify' }, by)
  }

  async function startAll({ names, action }: Parameters<ServiceBackups['startAll']>[0], by: string): Promise<Started> {
    for (const name of names) void (action === 'run' ? facts.requireRunnable(name) : facts.newest(name))
    const point = action === 'run' && names.length > 1 ? toHex(needs.random.bytes(POINT_BYTES)) : undefined
    const start = (name: string) => (action === 'run' ? run(name, by, point) : verify(name, by))
    const ordered = names.toSorted((a, b) => facts.bucketsLast(a, b))
    const started = await startEach(ordered, start)

    // Clients expect the order of their request.
    started.sort((a, b) => names.indexOf(a.name) - names.indexOf(b.name))
    return { operations: started, restore_point: point }
  }

  async function scan(name: string, { node }: ScanRequest, by: string): Promise<BackupOperation> {
    if (!facts.configured(name).location && !facts.isPending(name)) throw noBackups(name)
    open(name)
    const nodeId = node ?? facts.reachableNode(facts.directories().get(name))
    return operations.start(name, { type: 'scan', nodeId }, by)
  }

  function getDefault(): ReturnType<ServiceBackups['getDefault']> {
    const unscheduled = [...facts.directories().values()].flatMap((directory) => {
      const database = engineIn(directory, needs.artifacts)
      return database && !facts.record(directory.name)?.isScheduled
        ? { name: directory.name, database: database.name }
        : []
    })
    const volumes = [...facts.directories().values()]
      .filter(
        (each) => each.deployment.bucket ?? (holdsVolumes(each, needs.artifacts) && !engineIn(each, needs.artifacts)),
      )
      .flatMap(({ name, deployment }) => (facts.record(name)?.isScheduled || deployment.callsOnly ? [] : name))
    return {
      settings: defaults.settings,
      ...(defaults.isAutomatic && { is_automatic: true as const }),
      unscheduled,
      ...(volumes.length > 0 && { unscheduled_volumes: volumes }),
      notes: [],
    }
  }

  async function setDefault(change: DefaultChange | undefined, by: string): ReturnType<ServiceBackups['setDefault']> {
    requireConfirmed(needs.recovery, 'Backups cannot be changed')
    const settings = change && (overrideSettings(defaults.settings ?? {}, change) as DefaultSettings)
    if (settings && settings.to === undefined)
      throw new DeployError(
        'P2P_DEPLOY_INVALID',
        'The destination is missing. Add --to with node:NAME, a directory or a restic URL',
      )
    if (settings) requireValid(settings)

    const notes = settings ? await defaults.check(settings) : []
    await defaults.save(settings)
    needs.log.info('The default for the backups of new databases changed', { to: settings?.to, by })
    return { ...getDefault(), notes }
  }

  /** Ends the schedules of the directories that only this service uses. Call it before the service is removed, so that none can outlive it. */
  async function release(service: string, isPruned: boolean): Promise<void> {
    for (const directory of facts.directories().values()) {
      const { name, services, deployment } = directory
      const record = records.all.get(name)
      if (!record || services.some((user) => user !== service)) continue
      const inherited = record.backups.map(({ id }) => id)
      const isPaused = isPruned && (record.isScheduled || record.pausedFor === deployment.project)
      const rest = isPaused ? { pausedFor: deployment.project } : { pausedFor: undefined, isFromFile: false }
      const { project } = deployment
      const held = awaitsRestore(record) ? [] : (directory.plan.data ?? []).filter(({ isLost }) => !isLost)
      const places = held.map(({ nodeId, installation }) => ({ nodeId, installation }))
      const leftBy = { project, ids: inherited.filter((id) => !mayBeForeign(record, id, project)), places }
      await records.update(name, { isScheduled: false, inherited, leftBy, continuedFrom: undefined, ...rest })
      await continuous.end(directory)
    }
  }

  /** Applies the settings of a project's file. */
  async function schedule(
    { directory: name, settings, chosen }: Step<'schedule'>,
    context: StepContext<'schedule'>,
  ): Promise<StepResult> {
    const { by, subject: project } = context.operation()
    if (facts.directories().get(name)?.deployment.project !== project)
      return { state: 'skipped', message: `Warning: ${name} has no backups yet, because it is not deployed` }
    if (settings === 'none') {
      await unset(name, by, true)
      return { state: 'succeeded', message: `${name} is no longer backed up` }
    }
    if (settings === 'resumed') {
      await records.update(name, { isScheduled: true, pausedFor: undefined })
      return { state: 'succeeded', message: `${name} is backed up to ${facts.record(name)?.settings?.to} again` }
    }
    // Nobody has asked for these backups, so a destination that is down must not fail the deploy.
    if (
      chosen &&
      Object.keys(chosen).length === 0 &&
      (facts.isPending(name) || defaults.offerFor(facts.directory(name)))
    ) {
      await defaults.adopt(facts.directory(name))
      return {
        state: 'succeeded',
        message: `${name} will be backed up to ${facts.record(name)?.settings?.to}, by default`,
      }
    }
    const started = await set(name, { settings: chosen ?? settings, is_from_file: true }, by)
    const status = await context.waitFor(operations.ended(started))
    return { state: status.state === 'failed' ? 'failed' : 'succeeded', message: status.message, notes: status.notes }
  }

  /** Makes the physical backups without which a project's next release command could not be undone. @returns warnings */
  async function beginPeriods(project: string, context: TaskContext): Promise<string[]> {
    const warnings: string[] = []
    for (const directory of facts.directories().values()) {
      const { name, deployment } = directory
      if (deployment.project !== project || !continuous.needsPhysicalBackup(directory)) continue
      context.report(`waiting for a backup of ${name}, so that the release command can be undone`)
      if (operations.running(name) === 0) await run(name, context.operation().by)
      await context.waitFor(operations.settled(name))
      if (continuous.needsPhysicalBackup(directory))
        warnings.push(
          `Warning: the release command cannot be undone, because ${name} could not be backed up. See: p2p backups ${name}`,
        )
    }
    return warnings
  }

  /** @throws {DeployError} if the settings are continuous, but none of the directories can have a log */
  function requireLog({ continuous }: ChosenBackups, directories: readonly DataDirectory[]): void {
    const fits = (directory: DataDirectory): boolean =>
      engineIn(directory, needs.artifacts)?.log !== undefined && isServiceName(directory.name + LOG_SUFFIX)
    if (!continuous || directories.some(fits)) return
    const { name } = directories[0] as DataDirectory
    throw refusal(
      name,
      `Only PostgreSQL can be backed up continuously, and ${name} is not recognised as that. Omit --continuous, and use --cron for frequent backups`,
    )
  }

  return {
    set,
    applyDefault,
    unset,
    changeAll,
    run,
    verify,
    startAll,
    scan,
    getDefault,
    setDefault,
    release,
    schedule,
    beginPeriods,
  }
}

/** A refusal leaves the later directories untouched. */
async function startEach(
  names: readonly string[],
  start: (name: string) => Promise<BackupOperation>,
): Promise<Started['operations']> {
  const started = []
  for (const name of names) started.push({ ...(await start(name)), name })
  return started
}

function requireValid(settings: ChosenBackups): void {
  const { cron = BACKUP_DEFAULTS.cron, 'time-zone': zone = BACKUP_DEFAULTS['time-zone'] } = settings
  const problem = backupSettingsProblem(settings) ?? scheduleProblem(cron, zone)
  if (problem !== undefined) throw new DeployError('P2P_DEPLOY_INVALID', `Invalid backup settings: ${problem}`)
}

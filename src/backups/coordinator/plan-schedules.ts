import { isDeepStrictEqual } from 'node:util'
import { settingsOfDirectory } from '../contract/shared-backups.ts'
import type { ProjectRequest } from '../../deploy/contract/project.ts'
import type { ServicePlan } from '../../deploy/plan/index.ts'
import type { BackupRecord } from './backup-records.ts'
import type { ClusterBackups } from './cluster-backups.ts'
import { chosenOf } from '../plan/backup-settings.ts'
import { type DataDirectory, dataDirectories } from '../../deploy/coordinator/data-directories.ts'
import type { Step } from '../../deploy/coordinator/operations/operation.ts'
import type { LastStep, ProjectPart } from '../../deploy/coordinator/projects/project-features.ts'

interface ScheduleChange extends Pick<Step<'schedule'>, 'directory' | 'settings' | 'chosen'> {
  /** Set if the file's keys are the same, and only the default adds something. */
  isFromDefault?: true
}

type Backups = Pick<ClusterBackups, 'record' | 'defaults'>

/**
 * Compares a file's backup settings with the cluster's. A schedule that was set by hand stays unless the file replaces it. Only an admin may
 * change one, so for anyone else the schedule of a pruned service resumes as it was when the service returns.
 * @param plans the project's services, as they would be after the deploy
 * @param before the services whose directories need not wait for a rollout
 */
export function planSchedules(
  request: ProjectRequest,
  plans: readonly ServicePlan[],
  before: readonly ServicePlan[],
  backups: Backups,
): ProjectPart {
  const { project, rights, push, isAgent } = request
  const isAllowed = rights === 'admin' || push?.setsBackups
  const directories = dataDirectories(plans)
  const existing = dataDirectories(before)
  const changes: ScheduleChange[] = []
  const denied: string[] = []
  const withoutDestination: string[] = []

  for (const directory of directories.values()) {
    const { name } = directory
    const change = changeOf(directory, request, backups, existing)
    if (change === 'no-destination') {
      withoutDestination.push(name)
      continue
    }

    const isDenied = change !== undefined && !change.isFromDefault && !isAllowed
    if (isDenied) denied.push(name)
    if (change && !isDenied) changes.push(change)
    else if (isPaused(backups.record(name), project)) changes.push({ directory: name, settings: 'resumed' })
  }

  const shown = changes.map(({ directory: name, settings, isFromDefault }) => ({
    name,
    settings: settings === 'none' ? undefined : settings === 'resumed' ? backups.record(name)?.settings : settings,
    ...(isFromDefault && { isFromDefault }),
  }))

  // After a disaster, the rollouts wait for a restore, which needs the new destination.
  const last = changes.map(
    ({ isFromDefault: _isFromDefault, ...change }): LastStep => ({
      step: { action: 'schedule', title: `Schedule the backups of ${change.directory}`, ...change },
      waitsFor: existing.has(change.directory) ? [] : (directories.get(change.directory)?.services ?? []),
    }),
  )

  const warning = `the backup settings of ${denied.join(', ')} are NOT applied, because only an admin may change them. ${push && !isAgent ? `Ask one to run: p2p repos approve ${project}` : 'Deploy this file once as an admin'}`
  const message = `The backups of ${withoutDestination.join(', ')} have no destination. Add "to" under "backup", or give the cluster one: p2p backups default --to DESTINATION`
  return {
    last,
    plan: { backups: shown },
    warnings: denied.length > 0 ? [warning] : [],
    refusals: withoutDestination.length > 0 ? [{ code: 'P2P_DEPLOY_REFUSED', message }] : [],
  }
}

/** Returns what a request changes in the schedule of one directory, if anything. */
function changeOf(
  directory: DataDirectory,
  { project, services }: ProjectRequest,
  backups: Backups,
  existing: ReadonlyMap<string, DataDirectory>,
): ScheduleChange | 'no-destination' | undefined {
  const { name } = directory
  const record = backups.record(name)
  const current = record?.isScheduled || isPaused(record, project) ? record : undefined
  const listed = services.filter(({ service }) => directory.services.includes(service))
  const ended: ScheduleChange = { directory: name, settings: 'none' }

  const isDeclined = listed.length > 0 && listed.every(({ backup }) => backup === false)
  if (isDeclined) return current?.isDefault || current?.isFromFile ? ended : undefined

  const written = settingsOfDirectory(name, listed)
  // A rollback, for example, says nothing about backups.
  if (!written && listed.every(({ backup }) => backup === undefined)) return undefined
  if (!written && !current?.isFromFile) {
    // A rollout gives new data its schedule.
    const offered = existing.has(name) ? backups.defaults.offerFor(directory) : undefined
    return offered && { directory: name, settings: offered, chosen: {}, isFromDefault: true }
  }

  const chosen = written ?? {}
  const settings = backups.defaults.complete(directory, chosen, current)
  if (!written && (!settings || !backups.defaults.covers(directory))) return ended
  if (!settings) return 'no-destination'

  const change = { directory: name, settings, chosen }
  if (!current || !isDeepStrictEqual(chosen, chosenOf(current))) return change
  return isDeepStrictEqual(settings, current.settings) ? undefined : { ...change, isFromDefault: true }
}

function isPaused(record: BackupRecord | undefined, project: string): boolean {
  return record?.pausedFor === project && !record.isScheduled
}

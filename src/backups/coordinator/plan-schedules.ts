import { isDeepStrictEqual } from 'node:util'
import { settingsOfDirectory } from '../contract/shared-backups.ts'
import type { ProjectRequest } from '../../deploy/contract/project.ts'
import type { ServicePlan } from '../../deploy/plan/index.ts'
import type { BackupRecord } from './backup-records.ts'
import { dataDirectories } from '../../deploy/coordinator/data-directories.ts'
import type { Step } from '../../deploy/coordinator/operations/operation.ts'
import type { LastStep, ProjectPart } from '../../deploy/coordinator/projects/project-features.ts'

interface ScheduleChange extends Pick<Step<'schedule'>, 'directory' | 'settings'> {
  /** The services whose rollouts must end first, because they create the directory. */
  waitsFor: readonly string[]
}

/**
 * Compares a file's backup settings with the cluster's. A schedule that was set by hand stays unless the file replaces it. Only an admin may
 * change one, so for anyone else the schedule of a pruned service resumes as it was when the service returns.
 * @param plans the project's services, as they would be after the deploy
 * @param before the services whose directories need not wait for a rollout
 */
export function planSchedules(
  { project, services, rights, push, isAgent }: ProjectRequest,
  plans: readonly ServicePlan[],
  before: readonly ServicePlan[],
  recordOf: (directory: string) => BackupRecord | undefined,
): ProjectPart {
  const changes = [] as ScheduleChange[]
  const denied = [] as string[]
  const isAllowed = rights === 'admin' || push?.setsBackups
  const existing = dataDirectories(before)
  for (const { name: directory, services: users } of dataDirectories(plans).values()) {
    const listed = services.filter(({ service }) => users.includes(service))
    const record = recordOf(directory)
    const isPaused = record?.pausedFor === project && !record.isScheduled
    const current = record?.isScheduled || isPaused ? record : undefined
    const wanted = settingsOfDirectory(directory, listed)
    const isDescribed = listed.some(({ backup }) => backup !== undefined)
    const isDeclined = current?.isDefault && listed.length > 0 && listed.every(({ backup }) => backup === false)
    const differs = wanted
      ? !isDeepStrictEqual(wanted, current?.settings)
      : isDeclined || (isDescribed && current?.isFromFile)
    // After a disaster, the rollouts wait for a restore, which needs the new destination.
    const waitsFor = existing.has(directory) ? [] : users
    if (differs && isAllowed) changes.push({ directory, waitsFor, settings: wanted ?? 'none' })
    else if (isPaused) changes.push({ directory, waitsFor, settings: 'resumed' })
    if (differs && !isAllowed) denied.push(directory)
  }
  const warning = `the backup settings of ${denied.join(', ')} are NOT applied, because only an admin may change them. ${push && !isAgent ? `Ask one to run: p2p repos approve ${project}` : 'Deploy this file once as an admin'}`
  const backups = changes.map(({ directory: name, settings }) => ({
    name,
    settings: settings === 'none' ? undefined : settings === 'resumed' ? recordOf(name)?.settings : settings,
  }))
  const last = changes.map(
    ({ directory, settings, waitsFor }): LastStep => ({
      step: { action: 'schedule', title: `Schedule the backups of ${directory}`, directory, settings },
      waitsFor,
    }),
  )
  return { last, plan: { backups }, warnings: denied.length > 0 ? [warning] : [] }
}

/* Turns the settings that a user has chosen into those of a schedule. Each key changes only its own setting. See ADR 114. */
import type { BackupSettings, ChosenBackups } from '../contract/service-backups.ts'
import { withoutUndefined } from '../../base/json/without-undefined.ts'
import { overrideSettings } from '../contract/shared-backups.ts'
import type { DataKind } from './backup-advice.ts'

/** What is known of a directory's schedule. */
export interface Scheduled {
  settings?: BackupSettings | undefined
  chosen?: ChosenBackups | undefined
  isDefault?: boolean | undefined
}

/** Returns the settings that a user has named. A leader of 3.20 stores only those, or only the default. */
export function chosenOf({ chosen, settings, isDefault }: Scheduled): ChosenBackups {
  return chosen ?? (isDefault ? {} : { ...settings })
}

/**
 * Fills in the settings that nobody has chosen. A schedule keeps what an earlier default gave it, because another
 * destination would leave its backups behind, and another `keep` might delete them.
 * @param current the directory's schedule, if it has one
 * @returns undefined if there is no destination
 */
export function completeSettings(
  data: DataKind,
  chosen: ChosenBackups,
  clusterDefault: ChosenBackups = {},
  current?: Scheduled,
): BackupSettings | undefined {
  const earlier = current ? chosenOf(current) : {}
  const sourceOf = (key: keyof ChosenBackups): ChosenBackups =>
    current?.settings && earlier[key] === undefined ? current.settings : clusterDefault
  const inherited = {
    to: sourceOf('to').to,
    credentials: sourceOf('to').credentials,
    cron: sourceOf('cron').cron,
    'time-zone': sourceOf('time-zone')['time-zone'],
    keep: sourceOf('keep').keep,
  }

  const { to, ...rest } = overrideSettings(inherited, chosen)
  return to === undefined ? undefined : withMethod(data, { to, ...rest })
}

/** Adds the kind of backup that suits the data, unless the settings name another. */
function withMethod({ kind, hasLog }: DataKind, settings: BackupSettings): BackupSettings {
  const { dump, files, live, logical, continuous, verify = 'read' } = settings
  if (kind === 'bucket' || dump !== undefined) return settings
  if (kind === 'database')
    return hasLog && !files && !live && !logical ? { ...settings, continuous: continuous ?? true } : settings

  // An application's temporary server may not become healthy without a network, which would raise an alert that nobody
  // asked for. Its backups are therefore verified only by reading them.
  const ofFiles = { ...settings, live: live ?? (files ? undefined : true), verify }
  // A project's keys for its databases also reach its other data.
  return withoutUndefined({ ...ofFiles, continuous: undefined, logical: undefined })
}

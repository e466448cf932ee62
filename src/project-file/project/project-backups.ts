import { z } from 'zod'
import { backupSettingsProblem, CHOSEN_BACKUPS, type ChosenBackups } from '../../backups/contract/service-backups.ts'
import { withoutUndefined } from '../../base/json/without-undefined.ts'
import { overrideSettings } from '../../backups/contract/shared-backups.ts'

/** The `backup` of a whole project. */
export const PROJECT_BACKUP = CHOSEN_BACKUPS.omit({ dump: true, load: true })
/** The `backup` of one service, which overrides the project's key by key. */
export const SERVICE_BACKUP_KEYS = z.union([z.literal(false), CHOSEN_BACKUPS])

/** Combines a service's settings with its project's. Secrets are named as in `secrets`. @returns a string if they are invalid */
export function resolveBackup(
  project: string,
  shared: z.infer<typeof PROJECT_BACKUP> | undefined,
  own: z.infer<typeof SERVICE_BACKUP_KEYS> | undefined,
): ChosenBackups | false | string | undefined {
  if (own === false) return false
  if (!shared && !own) return undefined

  const { credentials: secret, ...merged } = overrideSettings(shared ?? {}, own ?? {})
  const inCluster = secret?.includes('/') ? secret.replace(/^\//, '') : secret && `${project}/${secret}`
  const settings = withoutUndefined({ ...merged, credentials: inCluster })
  return backupSettingsProblem(settings) ?? settings
}

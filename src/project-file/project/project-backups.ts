import { z } from 'zod'
import { BACKUP_SETTINGS, type BackupSettings, backupSettingsProblem } from '../../backups/contract/service-backups.ts'

/** The `backup` of a whole project. */
export const PROJECT_BACKUP = BACKUP_SETTINGS.omit({ dump: true, load: true })
/** The `backup` of one service, which overrides the project's key by key. */
export const SERVICE_BACKUP_KEYS = z.union([z.literal(false), BACKUP_SETTINGS.partial()])

/** Combines a service's settings with its project's. Secrets are named as in `secrets`. @returns a string if they are invalid */
export function resolveBackup(
  project: string,
  shared: z.infer<typeof PROJECT_BACKUP> | undefined,
  own: z.infer<typeof SERVICE_BACKUP_KEYS> | undefined,
): BackupSettings | false | string | undefined {
  if (own === false) return false
  if (!shared && !own) return undefined
  const { live, files, logical, continuous, credentials, ...rest } = shared ?? {}
  const choosesMethod = own?.dump !== undefined || own?.logical === true || own?.continuous === true
  const inherited = {
    ...rest,
    ...(!choosesMethod && { live, files }),
    ...(!choosesMethod && !own?.live && !own?.files && { logical, continuous }),
    ...(own?.to === undefined && { credentials }),
  }
  const { to, credentials: secret, ...merged } = { ...inherited, ...own }
  if (to === undefined) return 'it needs "to", here or for the whole project'
  const inCluster = secret?.includes('/') ? secret.replace(/^\//, '') : secret && `${project}/${secret}`
  const settings = JSON.parse(JSON.stringify({ to, ...merged, credentials: inCluster })) as BackupSettings
  return backupSettingsProblem(settings) ?? settings
}

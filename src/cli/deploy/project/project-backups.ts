import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import { codeOf, ERROR_CODES } from '../../../base/errors.ts'
import {
  BACKUP_SETTINGS,
  type BackupSettings,
  backupSettingsProblem,
  type ServiceBackupStatus,
} from '../../../data/contract/service-backups.ts'
import type { CliContext } from '../../context.ts'
import { plain } from '../../output/style.ts'
import { backupDirectories } from '../../session/backup-directories.ts'
import type { Session } from '../../session/connect.ts'
import { followBackup } from '../../session/follow/follow-backup.ts'
import type { Member } from './project.ts'

/** The `backup` of a whole project. */
export const PROJECT_BACKUP = BACKUP_SETTINGS.omit({ dump: true, load: true })
/** The `backup` of one service, which overrides the project's key by key. */
export const SERVICE_BACKUP_KEYS = z.union([z.literal(false), BACKUP_SETTINGS.partial()])

/** Combines a service's settings with its project's. Secrets are named as in `secrets`. @returns a string if they are invalid */
export function resolveBackup(
  project: string,
  shared: z.infer<typeof PROJECT_BACKUP> | undefined,
  own: z.infer<typeof SERVICE_BACKUP_KEYS> | undefined,
): BackupSettings | string | undefined {
  if (own === false || (!shared && !own)) return undefined
  const { live, files, credentials, ...rest } = shared ?? {}
  const inherited = {
    ...rest,
    ...(own?.dump === undefined && { live, files }),
    ...(own?.to === undefined && { credentials }),
  }
  const { to, credentials: secret, ...merged } = { ...inherited, ...own }
  if (to === undefined) return 'it needs "to", here or for the whole project'
  const inCluster = secret?.includes('/') ? secret.replace(/^\//, '') : secret && `${project}/${secret}`
  const settings = JSON.parse(JSON.stringify({ to, ...merged, credentials: inCluster })) as BackupSettings
  return backupSettingsProblem(settings) ?? settings
}

export interface BackupChange {
  name: string
  /** Absent if the file no longer has the settings that it once set. */
  settings: BackupSettings | undefined
  isDeployed: boolean
}

/** Compares a file's backup settings with the cluster's. A schedule that was set by hand stays unless the file replaces it. */
export async function backupChanges(session: Session, members: readonly Member[]): Promise<BackupChange[]> {
  const directories = await backupDirectories(session)
  const changes = members
    .filter(({ name, backup }) => backup && !directories.some(({ services }) => services.includes(name)))
    .map(({ name, backup }): BackupChange => ({ name, settings: backup, isDeployed: false }))
  for (const directory of directories) {
    const users = members.filter(({ name }) => directory.services.includes(name))
    const settings = settingsFor(directory, users)
    const isSame = settings ? isDeepStrictEqual(settings, directory.settings) : !directory.is_from_file
    if (users.length > 0 && !isSame) changes.push({ name: directory.name, settings, isDeployed: true })
  }
  return changes
}

/** A shared directory follows its owner, or else the first service with settings. Only the owner's dump command applies to it. */
function settingsFor({ name }: ServiceBackupStatus, users: readonly Member[]): BackupSettings | undefined {
  const owned = users.find((user) => user.name === name)?.backup
  const other = users.find(({ backup }) => backup)?.backup
  if (owned || !other) return owned
  const { dump: _dump, load: _load, ...files } = other
  return files
}

export function backupChangeText({ name, settings }: BackupChange): string {
  return `${plain(name)}: backup ${settings ? plain(JSON.stringify(settings)) : 'is no longer scheduled'}\n`
}

/** Applies a file's backup settings after its deploy. A deploy token may not, and must still be able to deploy. @returns the exit code */
export async function applyBackups(cli: CliContext, session: Session, members: readonly Member[]): Promise<number> {
  const changes = await backupChanges(session, members)
  let exitCode = 0
  for (const { name, settings, isDeployed } of changes) {
    const params = { name }
    try {
      if (!isDeployed) cli.stderr.write(`Warning: ${plain(name)} has no backups yet. Deploy again when it is running\n`)
      else if (!settings) await session.call('DELETE /api/backups/{name}', { params })
      else {
        const started = await session.call('PUT /api/backups/{name}', {
          params,
          body: { settings, is_from_file: true },
        })
        if ((await followBackup(cli, session, name, started)).state === 'failed') exitCode = 1
      }
    } catch (error) {
      const code = codeOf(error)
      if (code === undefined || ERROR_CODES[code].http !== 403) throw error
      const names = plain(changes.map((change) => change.name).join(', '))
      cli.stderr.write(
        `Warning: the backup settings of ${names} were NOT applied, because only an admin may change them. Deploy this file once as an admin\n`,
      )
      break
    }
  }
  return exitCode
}

import { isDeepStrictEqual } from 'node:util'
import { CliError, codeOf, ERROR_CODES } from '../../base/errors.ts'
import type { BackupSettings, ChosenBackups } from '../../backups/contract/service-backups.ts'
import { settingsOfDirectory } from '../../backups/contract/shared-backups.ts'
import type { CliContext } from '../../client/context.ts'
import type { ProjectFileService } from '../../project-file/project/project.ts'
import { plain } from '../../client/terminal/style.ts'
import { backupDirectories } from '../../client/session/backup-directories.ts'
import type { Session } from '../../client/session/connect.ts'
import { followBackup } from '../../client/session/follow/follow-backup.ts'

/* A coordinator of 3.3 or 3.4 does not apply the backup settings of a project's file itself. */

interface BackupChange {
  name: string
  /** Absent if the file no longer has the settings that it once set. */
  settings: BackupSettings | undefined
  isDeployed: boolean
}

/** Compares a file's backup settings with the cluster's. A schedule that was set by hand stays unless the file replaces it. */
export async function backupChanges(session: Session, members: readonly ProjectFileService[]): Promise<BackupChange[]> {
  const directories = await backupDirectories(session)
  const changes = members
    .filter(({ name, backup }) => backup && !directories.some(({ services }) => services.includes(name)))
    .map(
      ({ name, backup }): BackupChange => ({ name, settings: withDestination(backup || undefined), isDeployed: false }),
    )
  for (const directory of directories) {
    const users = members.filter(({ name }) => directory.services.includes(name))
    const chosen = settingsOfDirectory(
      directory.name,
      users.map(({ name: service, backup }) => ({ service, backup })),
    )
    const settings = withDestination(chosen)
    const isSame = settings ? isDeepStrictEqual(settings, directory.settings) : !directory.is_from_file
    if (users.length > 0 && !isSame) changes.push({ name: directory.name, settings, isDeployed: true })
  }
  return changes
}

/** These coordinators have no default destination. */
function withDestination(chosen: ChosenBackups | undefined): BackupSettings | undefined {
  if (!chosen) return undefined
  if (chosen.to !== undefined) return { ...chosen, to: chosen.to }
  throw new CliError(
    'P2P_CLI_USAGE',
    'The coordinator runs an earlier release, so "backup" needs "to". Add it, or run p2p upgrade',
  )
}

/** Applies a file's backup settings after its deploy. A deploy token may not, and must still be able to deploy. @returns the exit code */
export async function applyBackups(
  cli: CliContext,
  session: Session,
  members: readonly ProjectFileService[],
): Promise<number> {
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

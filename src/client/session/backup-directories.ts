import { DeployError } from '../../base/errors.ts'
import type { ServiceBackupStatus } from '../../backups/contract/service-backups.ts'
import { earlierBackupsText } from '../../backups/contract/backup-progress.ts'
import type { DataRisk } from '../../machines/contract/data-safety.ts'
import { dataNamed, riskLines } from '../../machines/contract/data-risks.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../terminal/style.ts'
import type { Session } from './connect.ts'
import { followBackup } from './follow/follow-backup.ts'

/** Lists all data directories with the state of their backups. */
export async function backupDirectories(session: Session): Promise<ServiceBackupStatus[]> {
  return (await session.call('GET /api/backups')).directories
}

/** Returns the data directories of a service or, if no service has that name, of a project. */
export async function findDirectories(session: Session, name: string): Promise<ServiceBackupStatus[]> {
  const all = await backupDirectories(session)
  const ofService = all.filter((each) => each.services.includes(name) || each.name === name)
  const found = ofService.length > 0 ? ofService : all.filter(({ project }) => project === name)
  if (found.length > 0) return found
  throw new DeployError(
    'P2P_DEPLOY_UNKNOWN_SERVICE',
    `No service or project is named ${name}. List them with: p2p services`,
  )
}

/**
 * After the first deploy of a service or volume, reports the default backups that it has begun, and the data without backups. Never rejects, because the deploy has succeeded.
 */
export async function reportNewBackups(cli: CliContext, session: Session, name: string): Promise<void> {
  const directories = await findDirectories(session, name).catch(() => [])
  for (const {
    name: each,
    is_default: isDefault,
    operations,
    last_good: good,
    has_unrestored: hasUnrestored,
  } of directories) {
    const opening = operations.find(({ kind }) => kind === 'set')
    if (isDefault && opening && (opening.state !== 'succeeded' || !good))
      await followBackup(cli, session, each, opening).catch(() => {})
    else if (isDefault && hasUnrestored) cli.stderr.write(`${earlierBackupsText(plain(each))}\n`)
  }
  await printRisks(cli, session, name, ['no-backup'])
}

/** Prints some risks of the data of a project or service, or of all data. Never rejects, because they only add to a result. */
export async function printRisks(
  cli: CliContext,
  session: Session,
  name: string | undefined,
  causes: readonly DataRisk['cause'][],
): Promise<void> {
  const { data } = await session.call('GET /api/data-safety').catch(() => ({ data: [] }))
  for (const line of riskLines(name === undefined ? data : dataNamed(data, name), causes))
    cli.stderr.write(`${plain(line)}\n`)
}

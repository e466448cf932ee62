import { CliError, codeOf, DeployError } from '../../base/errors.ts'
import type { ServiceBackupStatus } from '../../data/contract/service-backups.ts'
import type { CliContext } from '../context.ts'
import { plain } from '../output/style.ts'
import type { Session } from './connect.ts'

/** Lists all data directories with the state of their backups. */
export async function backupDirectories(session: Session): Promise<ServiceBackupStatus[]> {
  const { directories } = await session.call('GET /api/backups').catch((error: unknown) => {
    if (codeOf(error) !== 'P2P_HTTP_NOT_FOUND') throw error
    throw new CliError(
      'P2P_CLI_USAGE',
      'The coordinator runs an earlier release, which has no service backups. Run p2p upgrade first',
    )
  })
  return directories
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
 * Mentions data without backups after the first deploy of a service or project. Never rejects, because the deploy has succeeded.
 * @param withVolumes the services that mount volumes, which count even while they are empty
 */
export async function mentionMissingBackups(
  cli: CliContext,
  session: Session,
  name: string,
  withVolumes: readonly string[] = [],
): Promise<void> {
  const directories = await findDirectories(session, name).catch(() => [])
  const covered = new Set(directories.flatMap(({ settings, services }) => (settings ? services : [])))
  const isMissing = ({ settings, has_data: hasData, services }: ServiceBackupStatus): boolean =>
    !settings && (hasData || services.some((service) => withVolumes.includes(service) && !covered.has(service)))
  const missing = directories.filter(isMissing).map((each) => each.name)
  if (missing.length === 0) return
  for (const subject of covered.size === 0 ? [plain(name)] : missing.map(plain))
    cli.stderr.write(
      `The data of ${subject} is not backed up. To change that: p2p backups set ${subject} --to DESTINATION\n`,
    )
}

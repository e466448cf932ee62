import type { ServiceBackupStatus } from './service-backups.ts'

/**
 * Names the data of a service or project that has no backups.
 * @param withVolumes the services that mount volumes, which count even while they are empty
 */
export function missingBackupLines(
  directories: readonly ServiceBackupStatus[],
  name: string,
  withVolumes: readonly string[],
): string[] {
  const covered = new Set(directories.flatMap(({ settings, services }) => (settings ? services : [])))
  // A service's own directory stays empty if its volumes are in another one.
  const expectsData = ({ name: directory, services }: ServiceBackupStatus): boolean =>
    services.some((service) => withVolumes.includes(service) && (service !== directory || !covered.has(service)))
  const missing = directories
    .filter((each) => !each.settings && (each.has_data || each.format !== 'files' || expectsData(each)))
    .map((each) => each.name)
  if (missing.length === 0) return []

  const subjects = covered.size === 0 ? [name] : missing
  return subjects.map(
    (subject) => `The data of ${subject} is not backed up. To change that: p2p backups set ${subject} --to DESTINATION`,
  )
}

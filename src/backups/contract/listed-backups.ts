import type { ServiceBackup } from './service-backups.ts'

const INTERIM_LISTED_MAX = 6

/** Leaves out a bucket's older interim backups, of which it may have hundreds. A restore to a time finds those by itself. @param backups newest first */
export function listedBackups<Backup extends Pick<ServiceBackup, 'is_interim'>>(backups: readonly Backup[]): Backup[] {
  let interim = 0
  return backups.filter((backup) => !backup.is_interim || ++interim <= INTERIM_LISTED_MAX)
}

import type { BackupFormat, BackupSettings } from '../contract/service-backups.ts'
import type { DatabaseEngine, PackedService } from '../../databases/engines/engine.ts'
import {
  engineOf,
  holdsDatabase,
  isDatabasePath,
  unmountedDataPath,
  volumesBesideDatabase,
} from '../../databases/engines/recognition.ts'
import { engineOfFormat, physicalBackupsOf } from '../../databases/engines/engines.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import type { BackupRecord } from './backup-records.ts'
import { interimText, intervalText } from './interim-policy.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'

/** Returns the folder of the node in which a database's container keeps its files. No backup can restore those. */
export function databaseFolderOf(service: PackedService | undefined): string | undefined {
  const { mounts = {}, volumes = {} } = service?.manifest.container ?? {}
  if (!service || Object.keys(volumes).some((path) => isDatabasePath(service, path))) return undefined
  return Object.entries(mounts).find(([path, source]) => source.startsWith('/') && isDatabasePath(service, path))?.[1]
}

export function databaseFolderText(name: string, folder: string): string {
  return `${name} keeps its database in ${folder}, a folder of the node, which is not backed up. Move the files into a volume, or back that folder up by other means`
}

/** Some images of databases declare no VOLUME, and every start creates a new container. */
export function unmountedDataWarnings({ job, env }: Deployment, service: PackedService | undefined): string[] {
  const path = service && !job ? unmountedDataPath(service, env) : undefined
  return path === undefined
    ? []
    : [
        `its database is in ${path}, which is on no volume, so every restart loses the data. Mount a volume there, or a tmpfs if that is intended`,
      ]
}

/** Says how a directory could be backed up in a better way. */
export function adviceFor(name: string, format: BackupFormat, record: BackupRecord): string | undefined {
  const { method, settings, interim } = record
  if (format === 'objects') return undefined
  if (!settings?.live) return method?.reason === undefined ? undefined : fallbackText(name, method)

  if (interim?.obstacle !== undefined) return intervalText(name, interim.obstacle)
  return `${interimText(name, settings)}. ${liveBackupText(name)}`
}

/** Says what the default backup of a volume cannot promise. */
export function liveBackupText(name: string): string {
  return `${name} is copied while its services run, so files that change meanwhile may be inconsistent. That suits uploads and SQLite. The services stop for the backup if it finds another database that it recognises. To stop them for every backup, run: p2p backups set ${name} --no-live`
}

/** Says that the last backup has copied a running database, and how to get a consistent one. */
export function unstoppedText(
  name: string,
  { database, cause }: NonNullable<BackupRecord['unstopped']>,
): { text: string; fix: string } {
  const text = `The last backup of ${name} may be inconsistent, because it copied files of ${database} while they were in use`
  const command = `p2p backups set ${name} --no-live`
  const fix =
    cause === 'no-room'
      ? `A brief stop needs a snapshot, and so free disk space of twice the size of ${name}. Free up space on its node, or let its services stop for as long as a backup takes: ${command}`
      : `Its services stop briefly for each backup once you deploy a new version of them. To allow that now, run: ${command}`
  return { text, fix }
}

export function fallbackText(name: string, { kind, reason }: NonNullable<BackupRecord['method']>): string {
  return kind === 'files'
    ? `${name} is stopped for each backup, because its database could not be dumped. ${reason}. Fix that, and run p2p backups set again`
    : `${name} is backed up as a dump instead of a physical backup, because ${reason}`
}

/** Says what a directory's service can write but its backups do not hold, or may hold only in part. */
export function leftOutOf(
  { name, deployment }: DataDirectory,
  service: PackedService | undefined,
  format: BackupFormat,
  { dump = '' }: BackupSettings,
): string[] {
  const isDatabaseDump = format !== 'files' && format !== 'dump' && service && engineOf(service)
  const volumes = Object.entries(isDatabaseDump ? volumesBesideDatabase(service) : {}).flatMap(([path, volume]) =>
    (deployment.volumes?.[volume]?.directory ?? deployment.service) === name ? path : [],
  )
  return [
    ...deployment.granted.write.map((path) => `${path} is a folder of the node, and is not in the backups of ${name}`),
    ...volumes.map(
      (path) =>
        `The volume at ${path} is not in the backups of ${name}, and a restore leaves it as it is. To include it, use --files`,
    ),
    ...(/\bsqlite3\b.*\.dump\b/.test(dump)
      ? [
          `The SQLite dump of ${name} lacks user_version, and fails while the app writes. Omit --dump and --load to copy its files`,
        ]
      : []),
  ]
}

/** Says what a database's own tools never read, and a restore therefore takes away. A program's files beside PGDATA outlast a physical backup. */
export function omissionsOf(name: string, service: PackedService | undefined, format: BackupFormat): string[] {
  const database = engineOfFormat(format)
  const isPhysical = physicalBackupsOf(format) !== undefined
  if (database === undefined || !service || (isPhysical && !service.manifest.container)) return []
  const paths = Object.keys(service.manifest.container?.volumes ?? {}).filter((path) => isDatabasePath(service, path))
  const place = paths.join(' and ') || 'its data directory'
  const { omits } = database.dumps
  const lacking = isPhysical
    ? `files in ${place} outside PGDATA`
    : `${omits ? `${omits} and ` : ''}other files in ${place}`
  return [`A backup leaves out ${lacking}. After a restore of ${name}, those are only in the previous data`]
}

/** Says how a restored database differs from the original. */
export function differencesOf(
  { name, deployment }: DataDirectory,
  service: PackedService | undefined,
  format: BackupFormat,
  isOtherService: boolean,
): string[] {
  const database = engineOfFormat(format)
  const keeps = isOtherService ? database?.dumps.accounts?.keptByOthers : undefined
  const hasSeeds = database?.dumps.keepsSeeds && (isOtherService || !service?.manifest.container)
  const isOwn = !isOtherService && service && holdsDatabase(name, service, { ...deployment, name: deployment.service })
  return [
    ...(isOwn && !deployment.database ? passwordNotes(name, engineOf(service), format) : []),
    ...(keeps === undefined ? [] : [`${name} keeps ${keeps}`]),
    ...(hasSeeds ? [`Collections that the init scripts of ${name} create exist even if the backup lacks them`] : []),
    ...omissionsOf(name, service, format),
  ]
}

/** A database keeps its accounts with its data, so a password that has been changed since the backup would lock its user out. */
function passwordNotes(name: string, database: DatabaseEngine | undefined, format: BackupFormat): string[] {
  const current = database?.dumps.accounts?.current
  if (current === undefined || format === 'dump') return []
  const except = format === 'files' ? '' : `, except for ${current}`
  return [
    `The passwords in ${name} return to those in the backup${except}. If you have changed one since, change it again`,
  ]
}

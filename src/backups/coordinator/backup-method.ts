import { type BackupFormat, type BackupSettings, unloggedNotes } from '../contract/service-backups.ts'
import { engineOfFormat, physicalBackupsOf } from '../../databases/engines/engines.ts'
import type { BackupWork } from './backup-work.ts'
import type { BackupRecord } from './backup-records.ts'
import { formatOf } from './data-directories.ts'
import type { DataDirectory } from '../../deploy/coordinator/data-directories.ts'
import type { BackupMakerNeeds } from './backup-maker-needs.ts'

/** How a database is read, and why if that is not the best way. */
export type BackupMethod = NonNullable<BackupRecord['method']>

/** Tries the database's own tools, so that they do not fail for the first time at night. */
export async function chooseMethod(
  needs: BackupMakerNeeds,
  directory: DataDirectory,
  settings: BackupSettings,
  operation: BackupWork,
): Promise<BackupMethod> {
  const { tasks, artifacts } = needs
  const { name, deployment, nodes } = directory
  const wanted = { kind: settings.logical ? 'logical' : 'physical' } as const
  const format = formatOf(directory, { settings }, artifacts)
  const nodeId = needs.facts.reachableNode(directory)
  if (engineOfFormat(format) === undefined || !nodes.includes(nodeId)) return wanted
  const { trial: check = {} } = await needs.facts.withService(nodeId, deployment.service, operation.signal, () =>
    tasks.run(nodeId, { action: 'try', service: deployment.service }, operation),
  )
  const { no_dump: noDump, no_copy: noPhysical, is_unknown: isUnknown } = check
  if (isUnknown) {
    operation.status.notes.push(`Warning: ${name} did not respond, so its backups may fail. ${noDump}`)
    return wanted
  }
  const reason = noDump ?? (physicalBackupsOf(format) ? noPhysical : undefined)
  if (reason === undefined && physicalBackupsOf(format))
    operation.status.notes.push(...unloggedNotes(name, check).map((text) => `Warning: ${text}`))
  if (reason === undefined) return wanted
  return { kind: noDump === undefined ? 'logical' : 'files', reason }
}

/** Completes the sentence "NAME is backed up to DESTINATION". */
export function methodText(format: BackupFormat, { live, continuous }: BackupSettings): string {
  const physical = physicalBackupsOf(format)
  if (physical)
    return `as a physical backup of ${physical.title}${continuous ? ' and its write-ahead log' : ''}, without downtime`
  if (format === 'objects') return 'object by object, without downtime'
  if (format === 'dump') return 'with your dump command'
  if (format !== 'files') return `as a dump of ${engineOfFormat(format)?.dumps.title}, without downtime`
  return live
    ? 'as files, while it runs'
    : 'as files. It is stopped while they are read; to avoid that, use --live or --dump'
}

import { access, constants } from 'node:fs/promises'
import { sep } from 'node:path'
import { messageOf } from '../../../base/errors.ts'
import { runChild } from '../../../platform/os/index.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { resticProblem } from '../../../backups/contract/service-backups.ts'
import { type DoctorFinding, ok, problem, skippedFinding, warning } from './finding.ts'

/** Checks the folders and the credentials file that scheduled backups need. Buckets are not contacted. */
export function checkBackup({ backup }: NodeConfig): Promise<DoctorFinding[]> {
  const file = backup?.credentials.file
  const folders = (backup?.places ?? []).flatMap((place) => (place.kind === 'folder' ? [place.path] : []))
  // The trailing separator makes the check fail if the path is a file.
  const checks = folders.map((path) =>
    check(
      'Backup directory',
      path + sep,
      constants.W_OK,
      "mount or create it, and make it writable by the node's user",
    ),
  )
  if (file !== undefined)
    checks.push(check('Backup credentials', file, constants.R_OK, 'correct backup.credentials_file'))
  return Promise.all(checks)
}

/** Checks for the restic that backups of service data need. A node whose services have no backups can do without it. */
export async function checkRestic(): Promise<DoctorFinding> {
  const name = 'Service backups'
  const { stdout } = await runChild('restic', ['version']).catch(() => ({ stdout: '' }))
  if (stdout === '') return skippedFinding(name, 'restic is not installed; p2p backups needs it: apt install restic')
  const tooOld = resticProblem(stdout)
  return tooOld === undefined ? ok(name, stdout.split(' ', 2).join(' ')) : warning(name, tooOld, 'upgrade restic')
}

function check(name: string, path: string, mode: number, remedy: string): Promise<DoctorFinding> {
  return access(path, mode).then(
    () => ok(name, `${path} is accessible`),
    (error: unknown) => problem(name, messageOf(error), remedy),
  )
}

import { access, constants } from 'node:fs/promises'
import { sep } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import type { NodeConfig } from '../../config/index.ts'
import { type Finding, ok, problem } from './finding.ts'

/** Checks the folders and the credentials file that scheduled backups need. Buckets are not contacted. */
export function checkBackup({ backup }: NodeConfig): Promise<Finding[]> {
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

function check(name: string, path: string, mode: number, remedy: string): Promise<Finding> {
  return access(path, mode).then(
    () => ok(name, `${path} is accessible`),
    (error: unknown) => problem(name, messageOf(error), remedy),
  )
}

import type { ApiResult } from '../../api/types.ts'
import type { CliContext } from '../context.ts'
import { plain } from './style.ts'

type Revision = ApiResult<'GET /api/projects/{project}/revisions'>['revisions'][number]

/** Offers the restore that undoes a revision's release command, if there is one. */
export function offerUndoRelease(cli: CliContext, revision: Revision | undefined): void {
  if (!revision?.undo_release) return
  const commands = revision.undo_release.map((command) => `  ${plain(command)}\n`).join('')
  cli.stderr.write(
    `To undo the release command of revision ${revision.number}, and lose every later change of the database:\n${commands}`,
  )
}

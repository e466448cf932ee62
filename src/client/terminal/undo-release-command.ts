import type { ApiResult, ApiOperation } from '../../api/types.ts'
import type { CliContext } from '../context.ts'
import type { Session } from '../session/connect.ts'
import { plain } from './style.ts'

type Revision = ApiResult<'GET /api/projects/{project}/revisions'>['revisions'][number]

/** Offers the restore that undoes the release command of a revision or of one service's change, if there is one. */
export function offerUndoReleaseCommand(cli: CliContext, change: Revision | ApiOperation | undefined): void {
  if (!change?.undo_release) return
  const commands = change.undo_release.map((command) => `  ${plain(command)}\n`).join('')
  const name = 'number' in change ? `revision ${change.number}` : plain(`${change.service} (operation ${change.id})`)
  cli.stderr.write(`To undo the release command of ${name}, and lose every later change of the database:\n${commands}`)
}

/** Offers to undo the latest release command that ran outside a project's deploy, as for `p2p env set`. */
export async function offerUndoServiceReleaseCommand(
  cli: CliContext,
  session: Session,
  name: string,
  generation?: number,
): Promise<void> {
  const { operations } = await session.call('GET /api/operations')
  const isMeant = ({ subject, service, steps: [first] }: ApiOperation): boolean =>
    [subject, service].includes(name) && (generation === undefined || first?.rollout?.generation === generation)
  offerUndoReleaseCommand(
    cli,
    operations.find((operation) => operation.undo_release && isMeant(operation)),
  )
}

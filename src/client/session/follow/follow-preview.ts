import type { ApiPreview } from '../../../api/types.ts'
import type { CliContext } from '../../context.ts'
import { unlessInterrupted } from '../../interruption.ts'
import type { Session } from '../connect.ts'
import { watchUntil } from './watch-until.ts'

/**
 * Polls a preview until it is gone or `isEnough` returns true.
 * @param runsAs the name of its project
 */
export async function followPreview(
  cli: CliContext,
  session: Session,
  runsAs: string,
  isEnough: (preview: ApiPreview) => boolean,
): Promise<ApiPreview | 'gone' | 'interrupted'> {
  const last = await unlessInterrupted(cli, (signal) =>
    watchUntil(cli, session, 'GET /api/previews', {
      signal,
      isEnough: ({ previews }) => previews.every((preview) => preview.runs_as !== runsAs || isEnough(preview)),
    }),
  )
  if (last) return last.previews.find((preview) => preview.runs_as === runsAs) ?? 'gone'
  cli.stderr.write('That continues in the background. Check progress: p2p previews\n')
  return 'interrupted'
}

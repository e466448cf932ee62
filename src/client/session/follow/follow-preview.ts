import type { ApiPreview } from '../../../api/types.ts'
import type { CliContext } from '../../context.ts'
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
  const interruption = cli.interruption()
  const { signal } = interruption
  try {
    const last = await watchUntil(cli, session, 'GET /api/previews', {
      signal,
      isEnough: ({ previews }) => previews.every((preview) => preview.runs_as !== runsAs || isEnough(preview)),
    })
    return last.previews.find((preview) => preview.runs_as === runsAs) ?? 'gone'
  } catch (error) {
    if (!signal.aborted) throw error
    cli.stderr.write('That continues in the background. Check progress: p2p previews\n')
    return 'interrupted'
  } finally {
    interruption.dispose()
  }
}

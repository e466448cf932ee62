import type { ApiResult, ApiPreview } from '../../../api/types.ts'
import { CliError, codeOf } from '../../../base/errors.ts'
import type { CliContext } from '../../context.ts'
import type { Session } from '../connect.ts'
import { watchUntil } from './watch-until.ts'

/** Lists the previews. @throws {CliError} P2P_DEPLOY_REFUSED if the coordinator predates them */
export function requirePreviews(session: Session): Promise<ApiResult<'GET /api/previews'>> {
  return session.call('GET /api/previews').catch((error: unknown) => {
    if (codeOf(error) !== 'P2P_HTTP_NOT_FOUND') throw error
    const message = 'The coordinator runs an earlier release, which does not support previews. Run p2p upgrade first'
    throw new CliError('P2P_DEPLOY_REFUSED', message, {}, { cause: error })
  })
}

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

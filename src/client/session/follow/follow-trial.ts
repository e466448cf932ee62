import type { ApiResult } from '../../../api/types.ts'
import type { CliContext } from '../../context.ts'
import { plain } from '../../terminal/style.ts'
import type { Session } from '../connect.ts'

const POLL_MS = 2_000

type Trial = ApiResult<'GET /api/projects/{project}/revisions/{revision}/trial'>

/**
 * Waits while the coordinator suspects a revision that has just been deployed. The coordinator limits that time.
 * @returns its last known state, or undefined if the coordinator cannot say
 */
export async function followTrial(
  cli: CliContext,
  session: Session,
  params: { project: string; revision: string },
): Promise<Trial | undefined> {
  const interruption = cli.interruption()
  const { signal } = interruption
  let trial: Trial | undefined
  let hasExplained = false

  try {
    for (;;) {
      trial = await session.call('GET /api/projects/{project}/revisions/{revision}/trial', { params, signal })
      if (!trial.is_undecided) return trial

      if (trial.suspicion !== undefined && !hasExplained) {
        cli.stderr.write(`${plain(trial.suspicion)}. Waiting to see whether that continues\n`)
        hasExplained = true
      }
      await cli.pause(POLL_MS, signal)
    }
  } catch {
    // The deploy itself has succeeded, and a suspicion that could not be cleared stands.
    return trial
  } finally {
    interruption.dispose()
  }
}

/** Says what the trial has found, unless it has found nothing. */
export function trialFailureText(trial: Trial | undefined, project: string): string | undefined {
  if (trial?.failed_trial) {
    const { title, detail, remedy } = trial.failed_trial
    return `Revision ${trial.revision} failed its trial: ${title}. ${detail} ${remedy}`
  }

  if (trial?.suspicion === undefined) return undefined
  return `Revision ${trial.revision} is live, but may be broken. ${trial.suspicion}. Find the cause: p2p why ${project}`
}

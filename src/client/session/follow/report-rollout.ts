import { withVersion } from '../../../deploy/contract/deployment.ts'
import type { ApiRollout } from '../../../api/types.ts'
import type { CliContext } from '../../context.ts'
import { type OutputFormat, show } from '../../terminal/show.ts'
import { plain } from '../../terminal/style.ts'
import { offerUndoServiceReleaseCommand } from '../../terminal/undo-release-command.ts'
import type { Session } from '../connect.ts'
import { followRollout, followHint } from './follow-rollout.ts'

/**
 * Follows a rollout until it finishes. With `--detach`, prints the command for following the rollout instead. JSON and YAML output contain the
 * rollout's last known state.
 * @returns the exit code
 */
export async function reportRollout(
  cli: CliContext,
  session: Session,
  started: ApiRollout,
  flags: { detach?: boolean; output: OutputFormat },
): Promise<number> {
  if (flags.detach) {
    cli.stderr.write(
      `Rolling out ${plain(withVersion(started.service, started.to_version))}. ${followHint(started.service)}\n`,
    )
    await show(cli, flags.output, started, () => '')
    return 0
  }
  const { rollout, exitCode } = await followRollout(cli, session, started)
  if (exitCode === 1 && rollout.release)
    await offerUndoServiceReleaseCommand(cli, session, rollout.service, rollout.generation)
  await show(cli, flags.output, rollout, () => '')
  return exitCode
}

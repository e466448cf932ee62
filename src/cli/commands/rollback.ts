import { Argument, type Command } from '@commander-js/extra-typings'
import { codeOf } from '../../base/errors.ts'
import { confirm } from '../confirm.ts'
import { startChange } from '../deploy/change-service.ts'
import type { CliContext } from '../context.ts'
import { type ActionWrapper, type FlagsOf, wholeNumber, withChange } from '../options.ts'
import { rollbackText } from '../output/plan-text.ts'
import { styler } from '../output/style.ts'
import type { Session } from '../session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  rollbackCommand(command).action(wrap(rollback))
}

const rollbackCommand = (command: Command) =>
  withChange(command)
    .argument('<service>')
    .addArgument(
      new Argument('[generation]', 'generation from "p2p history" (default: the last successful one)').argParser(
        wholeNumber(1, Number.MAX_SAFE_INTEGER),
      ),
    )
    .option('--force', "roll back even if a container's volume would be left unused")
    .option('-y, --yes', 'restore earlier secrets and permissions without asking')
    .addHelpText('after', '\nExamples:\n  p2p rollback shop\n  p2p history shop && p2p rollback shop 4\n')

/** `p2p rollback SERVICE [GENERATION]` */
async function rollback(
  cli: CliContext,
  service: string,
  generation: number | undefined,
  flags: FlagsOf<typeof rollbackCommand>,
): Promise<number> {
  const { force } = flags
  const send = async (session: Session) => {
    const params = { service }
    const query = { ...(generation && { generation: String(generation) }), ...(force && { force: 'true' as const }) }
    const preview = await session
      .call('GET /api/deployments/{service}/rollback', { params, query })
      .catch(unlessMissing)
    cli.stderr.write(preview ? rollbackText(preview, styler(cli.stderr, cli.environment)) : NO_PREVIEW)
    if (preview?.refusals.length === 0 && preview.restored.length > 0 && cli.input.isTTY && !flags.yes)
      await confirm(cli, 'Roll back anyway?', '--yes')
    // A refused rollback is sent too, so that the coordinator audits the attempt and words the error.
    const body = { generation, force, fingerprint: preview?.fingerprint }
    return session.call('POST /api/deployments/{service}/rollback', { params, body })
  }
  return startChange(cli, service, { send }, flags)
}

const NO_PREVIEW =
  'warning: the coordinator cannot preview a rollback, which may restore earlier secrets and permissions. Check the result with p2p history\n'

/** Coordinators before 3.1.0 have no preview. */
function unlessMissing(error: unknown): undefined {
  if (codeOf(error) !== 'P2P_HTTP_METHOD_NOT_ALLOWED') throw error
}

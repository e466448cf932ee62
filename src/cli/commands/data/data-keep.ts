import type { Command } from '@commander-js/extra-typings'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withChange } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { WRITTEN_DATA_CALL_MS_MAX } from '../../../runtime/contract/written-data.ts'

export function registerKeep(command: Command, wrap: ActionWrapper): void {
  keepCommand(command).action(wrap(keepData))
}

const keepCommand = (command: Command) =>
  withChange(
    command
      .command('keep')
      .argument('<service>')
      .description('Move the databases and uploads that a service has written into volumes, and restart it'),
  )
    .option('--from <id>', 'take these files from p2p data, and set aside those that cannot be merged with them')
    .option(
      '--into <volume>',
      'with --from: replace the content of this volume with a database that was beside the code',
    )
    .option('--dry-run', 'say what would be kept, and change nothing')
    .option('-y, --yes', 'do not ask for confirmation')

/** `p2p data keep SERVICE` */
async function keepData(cli: CliContext, service: string, flags: FlagsOf<typeof keepCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const request = {
    params: { service },
    body: { from: flags.from, into: flags.into },
    timeoutMs: WRITTEN_DATA_CALL_MS_MAX,
  }
  const preview = await session.call('POST /api/deployments/{service}/data/keep/plan', request)

  const { notes, warnings } = preview
  const text = [...notes, ...warnings.map((warning) => `Warning: ${warning}`)]
    .map((line) => `${plain(line)}\n`)
    .join('')
  if (flags.dryRun) {
    await show(cli, flags.output, preview, () => text)
    return 0
  }

  cli.stderr.write(text)
  // Scripts have always run this command without a question.
  if (warnings.length > 0 && cli.input.isTTY && !flags.yes) await confirm(cli, 'Continue?')

  const started = await session.call('POST /api/deployments/{service}/data/keep', request)
  return reportOperation(cli, session, started, flags)
}

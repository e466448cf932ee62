import type { Command } from '@commander-js/extra-typings'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withChange } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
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
  ).option('--from <id>', 'take these files from p2p data, and set aside the ones in use')

/** `p2p data keep SERVICE` */
async function keepData(cli: CliContext, service: string, flags: FlagsOf<typeof keepCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const started = await session.call('POST /api/deployments/{service}/data/keep', {
    params: { service },
    body: { from: flags.from },
    timeoutMs: WRITTEN_DATA_CALL_MS_MAX,
  })
  return reportOperation(cli, session, started, flags)
}

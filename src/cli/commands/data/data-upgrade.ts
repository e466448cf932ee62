import type { Command } from '@commander-js/extra-typings'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'

export function registerUpgrade(command: Command, wrap: ActionWrapper): void {
  upgradeCommand(command).action(wrap(upgrade))
}

const upgradeCommand = (command: Command) =>
  subcommand(command, 'upgrade', 'Convert PostgreSQL to the major version that a refused deploy named')
    .arguments('<service> <bundle>')
    .option('-y, --yes', 'stop the service without asking')

/** `p2p data upgrade SERVICE BUNDLE` */
async function upgrade(
  cli: CliContext,
  service: string,
  artifact: string,
  flags: FlagsOf<typeof upgradeCommand>,
): Promise<number> {
  const session = await connect(cli, flags)
  if (!flags.yes)
    await confirm(
      cli,
      `${plain(service)} is stopped while its data is dumped and loaded. The old data is kept. Continue?`,
    )
  const started = await session.call('POST /api/data/upgrades', { body: { service, artifact } })
  return reportOperation(cli, session, started, { output: 'table' })
}

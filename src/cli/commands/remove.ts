import type { Command } from '@commander-js/extra-typings'
import { confirm } from '../confirm.ts'
import type { CliContext } from '../context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../options.ts'
import { plain } from '../output/style.ts'
import { connect } from '../session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  removeCommand(command).action(wrap(remove))
}

const removeCommand = (command: Command) =>
  withConnection(command.argument('<service>')).option('-y, --yes', 'skip the confirmation prompt')

/** `p2p remove SERVICE` */
async function remove(cli: CliContext, service: string, flags: FlagsOf<typeof removeCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { data } = await session.call('GET /api/deployments/{service}', { params: { service } })
  const stays = data ? `. Its data stays on ${data.node_ids.map(plain).join(', ')}` : ''
  if (!flags.yes)
    await confirm(cli, `${service} will be stopped on all nodes and its history deleted${stays}. Continue?`, '--yes')
  await session.call('DELETE /api/deployments/{service}', { params: { service } })
  cli.stderr.write(`Removed: ${service}${stays}\n`)
}

import type { Command } from '@commander-js/extra-typings'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  undrainCommand(command).action(wrap(undrain))
}

const undrainCommand = (command: Command) => withConnection(command.argument('<node>'))

/** `p2p undrain NODE` */
async function undrain(cli: CliContext, node: string, flags: FlagsOf<typeof undrainCommand>): Promise<void> {
  const session = await connect(cli, flags)
  await session.call('POST /api/nodes/{id}/undrain', { params: { id: node } })
  cli.stderr.write(`Services may be placed on ${plain(node)} again\n`)
}

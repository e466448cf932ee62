import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { parseDuration } from '../../../config/duration.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, collect, type FlagsOf, subcommand } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'

export function registerReboot(command: Command, wrap: ActionWrapper): void {
  rebootCommand(command).action(wrap(reboot))
}

const rebootCommand = (command: Command) =>
  subcommand(command, 'reboot [nodes...]', 'Reboot machines over SSH, one at a time')
    .option('--all', 'reboot every machine')
    .option(
      '--ssh <node=destination>',
      "how ssh reaches a node's machine (repeatable; default: as in p2p setup, or root at its address)",
      collect,
    )
    .option('--update-docker', 'install the pending update of Docker on each drained machine before it reboots')
    .option('--timeout <duration>', 'how long a machine and its services may take to return', '10m')
    .option('--dry-run', 'check the machines and show what would pause')
    .option('-y, --yes', 'skip the confirmation prompt')
    .addHelpText(
      'after',
      `
Services without data move away first. Those with data pause until their machine is back.
The next machine is rebooted only when the cluster has recovered.

Examples:
  p2p nodes reboot --all
  p2p nodes reboot web-2 --ssh web-2=ubuntu@203.0.113.2
`,
    )

/** `p2p nodes reboot NODE… | --all` */
async function reboot(cli: CliContext, names: string[], flags: FlagsOf<typeof rebootCommand>): Promise<number> {
  const { rebootMachines } = await import('../../../machines/client/reboot/reboot.ts')
  if (cli.platform === 'win32')
    throw usageError('p2p nodes reboot needs the ssh of Linux or macOS. On Windows, run it in WSL')
  if (names.length > 0 === (flags.all === true)) throw usageError('Either name the nodes to reboot, or add --all')
  const timeoutMs = parseDuration(flags.timeout)
  if (!timeoutMs) throw usageError(`Invalid --timeout "${plain(flags.timeout)}": expected a duration such as 10m`)
  const destinations = (flags.ssh ?? []).map((text) => {
    const [, nodeId = '', destination = ''] = /^([^=]+)=(.*)$/.exec(text) ?? []
    if (destination === '') throw usageError(`Invalid --ssh "${plain(text)}": expected NODE=USER@HOST`)
    return [nodeId, destination] as const
  })
  const request = { ...flags, names, timeoutMs, destinations: new Map(destinations) }
  return rebootMachines(cli, await connect(cli, flags), request)
}

import type { Command } from '@commander-js/extra-typings'
import { loadConfig } from '../../../config/index.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type FlagsOf, withUnlock } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { chooseUnlock } from '../../unlock.ts'

export const recoverCommand = (command: Command) =>
  withUnlock(
    command
      .command('recover')
      .description('Make a stopped coordinator the only one, after the quorum is lost for good')
      .requiredOption('--config <file>', 'config file of the surviving coordinator'),
  )
    .option('-y, --yes', 'skip the confirmation prompt')
    .addHelpText(
      'after',
      `
Make sure that the other coordinators stay off, stop the surviving node, and run this on
its machine as the node's user. A voter cannot recover the cluster: if no coordinator is
left, use p2p setup --restore.

On a machine that p2p setup made, run these as root, and then setup with --replace:
  systemctl stop p2p
  runuser -u p2p -- p2p coordinators recover --config /etc/p2p-core/node.yaml
  systemctl start p2p
  p2p login --credential-file /var/lib/p2p-core/state/operator.json
  p2p recovery confirm
`,
    )

/** `p2p coordinators recover` */
export async function recoverCoordinator(cli: CliContext, flags: FlagsOf<typeof recoverCommand>): Promise<void> {
  const config = loadConfig({
    file: flags.config,
    environment: cli.environment,
    workingDirectory: cli.workingDirectory,
  })
  if (!flags.yes) {
    const question = `Make ${config.nodeId} the only coordinator? Changes that had not reached it are lost, and the other coordinators are revoked.`
    await confirm(cli, question)
  }
  const unlock = await chooseUnlock(cli, flags, config.storagePath)
  const tools = (await cli.loadNodeRunner()).createStorageTools()
  const { removed } = await tools.recoverCoordinator(config, unlock)
  const others = removed.length > 0 ? ` Removed: ${plain(removed.join(', '))}.` : ''
  cli.stderr.write(
    `${config.nodeId} is now the only coordinator.${others}\nStart the node, sign in with its operator credential, then review and confirm its state with: p2p recovery\n`,
  )
}

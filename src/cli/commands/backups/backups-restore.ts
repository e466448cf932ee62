import type { Command } from '@commander-js/extra-typings'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand } from '../../../client/options.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { findDirectories } from '../../../client/session/backup-directories.ts'
import { connect } from '../../../client/session/connect.ts'
import { followBackup } from '../../../client/session/follow/follow-backup.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { parseExactTime } from '../../../client/session/parse-time.ts'
import { comparisonText, notTakenBack } from '../../../deploy/contract/text/plan-text.ts'

export function registerRestore(command: Command, wrap: ActionWrapper): void {
  restoreCommand(command).action(wrap(restore))
}

const restoreCommand = (command: Command) =>
  subcommand(command, 'restore', 'Replace the data of a service or project with a backup, by default the newest')
    .arguments('<name> [id]')
    .option(
      '--at <time>',
      'for buckets and continuous backups: how long ago, such as 10m, or a time such as 2026-01-02T03:04:05Z',
    )
    .option('--node <id>', 'node to run the service on afterwards, if its own is lost')
    .option('--into <name>', 'another service or project that receives the data, such as a staging environment')
    .option('--without-isolation', "let the temporary server that loads a dump keep the service's grants and uses")
    .option('-y, --yes', 'skip the confirmation prompt')

type RestoreFlags = FlagsOf<typeof restoreCommand>

/** `p2p backups restore NAME [ID]` */
async function restore(cli: CliContext, name: string, id: string | undefined, flags: RestoreFlags): Promise<number> {
  const at = flags.at === undefined ? undefined : parseExactTime('--at', flags.at, cli.wallMs())
  const session = await connect(cli, flags)
  const { node, into } = flags
  const targets = into === undefined ? [] : await findDirectories(session, into)
  // The repository may have newer backups than a restored coordinator knows of.
  for (const source of await findDirectories(session, name)) {
    if (!source.last_good && !source.is_default && !(source.has_data && source.settings)) continue
    const target = targets.find((each) => each.restore_node === undefined)
    const body = { node: node ?? (source.restore_node === undefined ? undefined : target?.node_id) }
    const scan = await session.call('POST /api/backups/{name}/scan', { params: { name: source.name }, body })
    if ((await followBackup(cli, session, source.name, scan)).state === 'failed') return 1
  }
  const request = { name, id, at, into, node, without_isolation: flags.withoutIsolation }
  const plan = await session.call('POST /api/restores/plan', { body: request })

  cli.stderr.write(comparisonText(plan.comparison, styler(cli.stderr, cli.environment)))
  for (const line of notTakenBack(plan.consequences, plan.comparison)) cli.stderr.write(`${plain(line)}\n`)
  const stopped = `${plain(plan.services.join(', '))} ${plan.services.length === 1 ? 'is' : 'are'}`
  if (!flags.yes) await confirm(cli, `${stopped} stopped meanwhile, and the current data is kept. Continue?`)

  const started = await session.call('POST /api/restores', { body: { ...request, backups: plan.backups } })
  return reportOperation(cli, session, started, { output: 'table' })
}

import type { Command } from '@commander-js/extra-typings'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withChange } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { comparisonLines, takenBack } from '../../../deploy/contract/comparison-text.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  migrateCommand(command).action(wrap(migrate))
}

const migrateCommand = (command: Command) =>
  withChange(command.argument('<project>'))
    .option('--all', 'run every release command, also those that have already run')
    .option('-y, --yes', 'do not ask before older code migrates newer data')
    .addHelpText(
      'after',
      `
A restored or imported database may lack the latest migrations. This runs them with the code that is running.

Examples:
  p2p migrate shop
`,
    )

/** `p2p migrate PROJECT` */
async function migrate(cli: CliContext, project: string, flags: FlagsOf<typeof migrateCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const query = flags.all ? { all: 'true' as const } : {}
  const request = { params: { project }, query, timeoutMs: PREPARATION_MS_MAX }

  const { comparison = [] } = await session.call('GET /api/projects/{project}/migrate', request)
  for (const line of comparisonLines(comparison, styler(cli.stderr, cli.environment))) cli.stderr.write(`${line}\n`)
  if (takenBack(comparison).length > 0 && !flags.yes) await confirm(cli, 'Migrate anyway?')

  const { operation } = await session.call('POST /api/projects/{project}/migrate', request)
  if (operation) return reportOperation(cli, session, operation, flags)

  const reason = flags.all ? 'has no release command' : 'lacks no release command. To run them anyway, use --all'
  cli.stderr.write(`${plain(project)} ${reason}\n`)
  return 0
}

import { Argument, type Command } from '@commander-js/extra-typings'
import { CliError } from '../../base/errors.ts'
import type { CliContext } from '../context.ts'
import { type ActionWrapper, type FlagsOf, wholeNumber, withConnection, withOutput } from '../options.ts'
import { actorName } from '../output/actor-name.ts'
import { relativeTime } from '../../base/relative-time.ts'
import { ROLLOUT_STYLES } from '../output/rollout-text.ts'
import { show, showRows, table } from '../output/show.ts'
import { plain } from '../output/style.ts'
import { TEXT_WIDTH_MIN } from '../output/table.ts'
import { connect } from '../session/connect.ts'
import { followOperation } from '../session/follow/follow-operation.ts'
import { INTERRUPTED } from '../session/follow/follow-rollout.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  operationsCommand(command).action(wrap(operations))
}

const operationsCommand = (command: Command) =>
  withOutput(withConnection(command))
    .addArgument(
      new Argument('[id]', 'show the steps of this operation').argParser(wholeNumber(1, Number.MAX_SAFE_INTEGER)),
    )
    .option('-f, --follow', 'follow the operation until it finishes, and exit with 1 if it fails')
    .addHelpText(
      'after',
      `
An operation is a change with several steps, such as the deploy of a project or a drain.
The coordinator runs it, so it continues if you interrupt the command that started it.

Examples:
  p2p operations
  p2p operations 12 --follow
`,
    )

/** `p2p operations [ID]` */
async function operations(
  cli: CliContext,
  id: number | undefined,
  flags: FlagsOf<typeof operationsCommand>,
): Promise<number> {
  if (id === undefined && flags.follow) throw new CliError('P2P_CLI_USAGE', '--follow needs an ID from p2p operations')
  const session = await connect(cli, flags)
  if (id === undefined) {
    await showRows(
      cli,
      flags.output,
      (await session.call('GET /api/operations')).operations,
      [
        { title: 'ID', value: (row) => row.id, align: 'right' },
        { title: 'OPERATION', value: ({ kind, subject }) => `${kind} ${subject}` },
        { title: 'STATE', value: ({ state }) => state, style: ({ state }) => ROLLOUT_STYLES[state] },
        { title: 'WHEN', value: (row) => relativeTime(row.at_ms, cli.wallMs()) },
        { title: 'BY', value: ({ by }) => actorName(by), widthMin: TEXT_WIDTH_MIN },
        { title: 'RESULT', value: ({ message }) => message, widthMin: TEXT_WIDTH_MIN },
      ],
      'No operation has run yet',
    )
    return 0
  }
  const found = await session.call('GET /api/operations/{id}', { params: { id: String(id) } })
  const operation = flags.follow ? await followOperation(cli, session, found) : found
  if (!operation) return INTERRUPTED
  const steps = (): string =>
    table(cli, operation.steps, [
      { title: 'STEP', value: ({ title }) => title },
      { title: 'STATE', value: ({ state }) => state },
      { title: 'MESSAGE', value: ({ message }) => message, widthMin: TEXT_WIDTH_MIN },
    ])
  await show(cli, flags.output, operation, () => (flags.follow ? '' : steps()))
  if (operation.message !== undefined) cli.stderr.write(`${plain(operation.message)}\n`)
  return flags.follow && operation.state === 'failed' ? 1 : 0
}

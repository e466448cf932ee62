import { Argument, type Command } from '@commander-js/extra-typings'
import type { ApiOperation } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  type FlagsOf,
  subcommand,
  wholeNumber,
  withOutput,
  withReport,
} from '../../../client/options.ts'
import { actorName } from '../../../base/text/actor-name.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { ROLLOUT_STYLES } from '../../../deploy/contract/text/rollout-text.ts'
import { show, showRows, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { TEXT_WIDTH_MIN } from '../../../client/terminal/table.ts'
import { offerUndoReleaseCommand } from '../../../client/terminal/undo-release-command.ts'
import { connect } from '../../../client/session/connect.ts'
import { followOperation } from '../../../client/session/follow/follow-operation.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  operationsCommand(command).action(wrap(operations))
  cancelCommand(command).action(wrap(cancel))
}

const operationsCommand = (command: Command) =>
  withReport(command)
    .addArgument(
      new Argument('[id]', 'show the steps of this operation').argParser(wholeNumber(1, Number.MAX_SAFE_INTEGER)),
    )
    .option('-f, --follow', 'follow the operation until it finishes, and exit with 1 if it fails')
    .addHelpText(
      'after',
      `
Every change of a project or a service is an operation, and so is a drain. The coordinator runs
it, so it continues if you interrupt the command that started it. A project has one at a time.

Examples:
  p2p operations
  p2p operations 12 --follow
  p2p operations cancel 12
`,
    )

/** `p2p operations [ID]` */
async function operations(
  cli: CliContext,
  id: number | undefined,
  flags: FlagsOf<typeof operationsCommand>,
): Promise<number> {
  if (id === undefined && flags.follow) throw usageError('--follow needs an ID from p2p operations')
  const session = await connect(cli, flags)
  if (id === undefined) {
    await showRows(
      cli,
      flags.output,
      (await session.call('GET /api/operations')).operations,
      [
        { title: 'ID', value: (row) => row.id, align: 'right' },
        { title: 'OPERATION', value: ({ kind, subject, service = subject }) => `${kind} ${service}` },
        { title: 'STATE', value: stateText, style: ({ state }) => ROLLOUT_STYLES[state] },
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
  if (operation.state === 'succeeded') offerUndoReleaseCommand(cli, operation)
  return flags.follow && operation.state === 'failed' ? 1 : 0
}

function stateText({ state, cancelled_by: cancelledBy }: ApiOperation): string {
  if (cancelledBy === undefined) return state
  return state === 'running' ? 'cancelling' : 'cancelled'
}

const cancelCommand = (command: Command) =>
  withOutput(subcommand(command, 'cancel', 'Cancel an operation, and undo what it has changed'))
    .addArgument(new Argument('<id>', 'the ID from p2p operations').argParser(wholeNumber(1, Number.MAX_SAFE_INTEGER)))
    .option('--force', 'if undoing it is stuck: end it, and leave the services and their data as they are')
    .option('-y, --yes', 'do not ask before --force')
    .addHelpText(
      'after',
      `
Waits until the changes are undone, and then says what runs.
Exit codes: 0 cancelled, 1 it had already ended or something could not be undone, 130 interrupted.
`,
    )

/** `p2p operations cancel ID` */
async function cancel(cli: CliContext, id: number, flags: FlagsOf<typeof cancelCommand>): Promise<number> {
  const { force, yes } = flags
  if (force && !yes && cli.input.isTTY)
    await confirm(cli, `Operation ${id} will stop where it is, which may leave a restore half done. Continue?`)
  const session = await connect(cli, flags)
  const params = { id: String(id) }
  const before = await session.call('GET /api/operations/{id}', { params })
  const started = await session.call('POST /api/operations/{id}/cancel', { params, body: { force } })
  if (started.state === 'running')
    cli.stderr.write(
      before.is_undoing && !force
        ? `Operation ${id} is already being undone. To end it as it is, add --force\n`
        : `Cancelling operation ${id} (${plain(`${started.kind} ${started.service ?? started.subject}`)})\n`,
    )
  const ended = await followOperation(cli, session, started, { isQuiet: true })
  if (!ended) return INTERRUPTED
  await show(cli, flags.output, ended, () => '')
  const wasTooLate = before.state !== 'running' || ended.state === 'succeeded'
  cli.stderr.write(
    `${wasTooLate ? `Operation ${id} had already ended (${stateText(ended)}): ` : ''}${plain(ended.message ?? '')}\n`,
  )
  if (wasTooLate) return ended.cancelled_by === undefined ? 1 : 0
  return !force && ended.steps.some((step) => step.is_undo && step.state === 'failed') ? 1 : 0
}

import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { BACKUP_DEFAULTS } from '../../../backups/contract/backup-defaults.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { facts, show } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { printRisks } from '../../../client/session/backup-directories.ts'
import { connect } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'

export function registerDefault(command: Command, wrap: ActionWrapper): void {
  defaultCommand(command).action(wrap(run))
}

/** Adds the flags that `p2p backups set` and `p2p backups default` share. */
export const withSchedule = <Args extends unknown[], Opts extends Record<string, unknown>>(
  command: Command<Args, Opts>,
) =>
  command
    .option('--to <destination>', "node:NAME, a directory on the service's node, or a restic URL")
    .option('--credentials <secret>', "secret with the destination's credentials, as NAME=VALUE lines")
    .option('--cron <schedule>', 'when to back up (default: "0 3 * * *")')
    .option('--time-zone <name>', 'time zone of the schedule (default: UTC)')
    .option('--keep <policy>', 'a number of backups, or periods (default: 7d,4w,6m)')

export function scheduleOf({ to, cron, timeZone, keep, credentials }: Omit<DefaultFlags, 'clear' | 'output'>) {
  return { to, cron, 'time-zone': timeZone, keep: /^\d+$/.test(keep ?? '') ? Number(keep) : keep, credentials }
}

const defaultCommand = (command: Command) =>
  withSchedule(withOutput(subcommand(command, 'default', 'Show or set how data is backed up by default'))).option(
    '--clear',
    'give new data no backups; existing schedules stay',
  )

type DefaultFlags = FlagsOf<typeof defaultCommand>

/** `p2p backups default` */
async function run(cli: CliContext, flags: DefaultFlags): Promise<void> {
  const isSet = (flags.to ?? flags.credentials ?? flags.cron ?? flags.timeZone ?? flags.keep) !== undefined
  if (isSet && flags.clear)
    throw usageError('--clear removes the default, so it takes no settings. Use one or the other')
  const body = isSet ? { settings: scheduleOf(flags) } : undefined
  const session = await connect(cli, flags)
  const result = await (body
    ? session.call('PUT /api/default-backups', { body, timeoutMs: PREPARATION_MS_MAX })
    : session.call(flags.clear ? 'DELETE /api/default-backups' : 'GET /api/default-backups'))
  const { settings, notes } = result
  const shown = settings && { ...BACKUP_DEFAULTS, ...settings }
  await show(cli, flags.output, result, () =>
    shown
      ? facts(cli, [
          ['Destination', plain(shown.to)],
          ['Credentials', shown.credentials && plain(shown.credentials)],
          ['Schedule', plain(`${shown.cron} (${shown['time-zone']}); PostgreSQL also continuously`)],
          ['Keep', String(shown.keep)],
        ])
      : 'New databases get no backups. To change that: p2p backups default --to DESTINATION\n',
  )
  for (const note of notes) cli.stderr.write(`${plain(note)}\n`)
  await printRisks(cli, session, undefined, ['no-backup'])
}

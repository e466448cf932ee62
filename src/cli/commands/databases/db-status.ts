import type { Command } from '@commander-js/extra-typings'
import type { ApiDeploymentStatus } from '../../../api/types.ts'
import { codeOf, messageOf, usageError } from '../../../base/errors.ts'
import { type SnakeCased, toCamelCase } from '../../../base/json/field-names.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withOutput } from '../../../client/options.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { findDatabaseServer } from '../../../client/session/find-database.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { type DatabaseActivity, SESSION_ID } from '../../../databases/contract/activity.ts'
import { activityText } from '../../output/activity-text.ts'
import { copiesText } from './db-copies.ts'
import { databaseCommand } from './database-command.ts'

/** The state of the copies matters most while the primary does not respond. */
const ACTIVITY_MS_MAX = 10_000

interface Reading {
  activity?: SnakeCased<DatabaseActivity>
  activity_unavailable?: string
}

/** Adds the subcommands of `p2p db` that show what a database is doing, and end a session. */
export function registerStatus(command: Command, wrap: ActionWrapper): void {
  statusCommand(command).action(wrap(status))
  killCommand(command).action(wrap(kill))
}

const statusCommand = (command: Command) =>
  withOutput(
    databaseCommand(
      command,
      'status',
      "Show the copies, and PostgreSQL's locks, sessions, costliest queries and largest tables",
    ),
  )
    .option('--all', 'list up to 200 sessions')
    .option('--values', "show the values in the sessions' statements (operators only)")

const killCommand = (command: Command) =>
  databaseCommand(command, 'kill', 'End sessions of PostgreSQL, which rolls their transactions back')
    .argument('<sessions...>', 'IDs from p2p db status')
    .option('-y, --yes', 'end them without asking')

/** `p2p db status NAME` */
async function status(cli: CliContext, name: string, flags: FlagsOf<typeof statusCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const server = await findDatabaseServer(session, name)
  const { service } = server.deployment
  const { replication } = server
  const reading = await readActivity(session, server, flags.values === true)

  await show(cli, flags.output, { service, ...replication, ...reading }, () => {
    const activity = reading.activity
      ? activityText(cli, service, toCamelCase(reading.activity), flags.all === true)
      : `${plain(reading.activity_unavailable ?? '')}\n`
    return replication ? `${copiesText(cli, replication)}\n${activity}` : activity
  })
}

async function readActivity(session: Session, server: ApiDeploymentStatus, showsValues: boolean): Promise<Reading> {
  const { service } = server.deployment
  const signal = AbortSignal.timeout(ACTIVITY_MS_MAX)
  const request = { params: { service }, query: { values: showsValues ? 'true' : 'false' }, signal } as const

  try {
    return { activity: await session.call('GET /api/databases/{service}/activity', request) }
  } catch (error) {
    if (showsValues && codeOf(error) === 'P2P_RPC_ACCESS_DENIED') throw error

    const reason = signal.aborted ? `${service} did not respond in time` : messageOf(error)
    return { activity_unavailable: server.has_activity ? `The sessions are unknown. ${reason}` : reason }
  }
}

/** `p2p db kill NAME SESSION...` */
async function kill(cli: CliContext, name: string, ids: string[], flags: FlagsOf<typeof killCommand>): Promise<void> {
  const invalid = ids.find((id) => !SESSION_ID.safeParse(id).success)
  if (invalid !== undefined)
    throw usageError(
      plain(`${invalid} is not a session's ID, such as 4711-9f3a1c. To list them: p2p db status ${name}`),
    )

  const session = await connect(cli, flags)
  const { service } = (await findDatabaseServer(session, name)).deployment
  if (!flags.yes && cli.input.isTTY)
    await confirm(cli, `This disconnects ${ids.join(', ')}, and rolls uncommitted changes back. Continue?`)

  for (const id of ids) {
    const params = { service, session: id }
    const result = await session.call('DELETE /api/databases/{service}/sessions/{session}', { params })
    cli.output.write(
      result.was_open ? `Ended session ${id}\n` : `${plain(service)} has no session ${id}. It may have ended already\n`,
    )
  }
}

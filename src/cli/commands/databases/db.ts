import type { Command } from '@commander-js/extra-typings'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, countOption, type FlagsOf } from '../../../client/options.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { findDatabase } from '../../../client/session/find-database.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { exportToFile, openImportFile } from '../data/transfer-files.ts'
import { attachment, followCommand, type StreamOptions } from '../services/follow-command.ts'
import { registerCopies } from './db-copies.ts'
import { registerStatus } from './db-status.ts'
import { databaseCommand } from './database-command.ts'

/** The usual port may belong to a server on the user's machine. */
const LOCAL_PORT_OFFSET = 10_000

export function register(command: Command, wrap: ActionWrapper): void {
  command.addHelpText(
    'after',
    `
These commands are for services with the key "database" in p2p.yaml. "status" and "kill" also work for other PostgreSQL servers.

Examples:
  p2p db shell shop-db
  p2p db shell shop-db -- -c 'SELECT count(*) FROM orders'
  p2p db import shop-db latest.dump
  p2p db export shop-db shop.sql.gz
  p2p db rotate shop-db
  p2p db url shop-db
  p2p db status shop-db
  p2p db kill shop-db 4711-9f3a1c
  p2p db switchover shop-db --to worker-2
`,
  )
  shellCommand(command).action(wrap(shell))
  importCommand(command).action(wrap(importDump))
  exportCommand(command).action(wrap(exportDump))
  rotateCommand(command).action(wrap(rotate))
  reindexCommand(command).action(wrap(reindex))
  urlCommand(command).action(wrap(url))
  registerStatus(command, wrap)
  registerCopies(command, wrap)
}

const shellCommand = (command: Command) =>
  databaseCommand(command, 'shell', "Open the database's own client, signed in as the apps are")
    .argument('[arguments...]', 'for the client, after --')
    .option('--admin', "sign in as the server's admin")

const importCommand = (command: Command) =>
  databaseCommand(command, 'import', 'Replace the contents of the database with a dump, and keep the previous ones')
    .argument('[file]', 'a dump, which may be gzipped, or - for standard input', '-')
    .option('-y, --yes', 'replace existing data without asking')

const exportCommand = (command: Command) =>
  databaseCommand(command, 'export', 'Save the database as plain SQL or as an RDB file, while it runs')
    .argument('[file]', 'gzipped if it ends in .gz, or - for standard output', '-')
    .option('--database <name>', 'another database of the same server, such as one that an import has kept')

const rotateCommand = (command: Command) =>
  databaseCommand(command, 'rotate', 'Change the password of the apps, and restart them').option(
    '-y, --yes',
    'restart the apps without asking',
  )

const reindexCommand = (command: Command) =>
  databaseCommand(command, 'reindex', "Rebuild PostgreSQL's text indexes after its C library or ICU has changed")

const urlCommand = (command: Command) =>
  databaseCommand(command, 'url', 'Print the URL, with its password, to use with p2p forward').addOption(
    countOption('--port <number>', 'the forwarded port (default: the usual port plus 10000)', 1, 65_535),
  )

/** `p2p db shell NAME` @returns the exit code of the client */
async function shell(
  cli: CliContext,
  name: string,
  args: string[],
  flags: FlagsOf<typeof shellCommand>,
): Promise<number> {
  const session = await connect(cli, flags)
  const { service } = await findDatabase(session, name)
  const terminal = cli.input.isTTY === true && cli.output.isTTY === true
  const attach = attachment(cli, { terminal, interactive: true })
  const body = { args, is_admin: flags.admin, attach }
  return followCommand(cli, session, service, attach, (options) =>
    session.call('POST /api/databases/{service}/shell', { ...options, params: { service }, body }),
  )
}

const WRITES_DURING_IMPORT =
  'Whatever apps write during the import goes to the previous data, and is missing afterwards. To avoid that, stop them first with p2p stop'

/** `p2p db import NAME FILE` */
async function importDump(
  cli: CliContext,
  name: string,
  path: string,
  flags: FlagsOf<typeof importCommand>,
): Promise<number> {
  using file = await openImportFile(cli, path, 'Make a dump that is one file')
  const session = await connect(cli, flags)
  const { service, project } = await findDatabase(session, name)
  if (await holdsTasks(session, service, project))
    cli.stderr.write(`${plain(service)} keeps its tasks, which will run on the imported data. See: p2p tasks\n`)

  const params = { service }
  let replace = flags.yes === true
  if (!replace && cli.input.isTTY && !(await session.call('GET /api/databases/{service}', { params })).is_empty) {
    const change = `The dump replaces the data of ${plain(service)}. The previous data is kept`
    await confirm(cli, `${change}. ${WRITES_DURING_IMPORT}. Continue?`)
    replace = true
  } else if (replace) cli.stderr.write(`${WRITES_DURING_IMPORT}\n`)

  const send = (options: StreamOptions) =>
    session.call('POST /api/databases/{service}/import', { ...options, params, body: { replace } })
  const exitCode = await followCommand(cli, session, service, { input: true }, send, { input: file.input })
  return exitCode === 0 || exitCode === 130 ? exitCode : 1
}

/** `p2p db export NAME FILE` */
async function exportDump(
  cli: CliContext,
  name: string,
  path: string,
  flags: FlagsOf<typeof exportCommand>,
): Promise<number> {
  const session = await connect(cli, flags)
  const { service, project } = await findDatabase(session, name)
  if (flags.database === undefined && (await holdsTasks(session, service, project)))
    cli.stderr.write(`An export of ${plain(service)} does not include its tasks. A backup does\n`)

  const request = { params: { service }, body: { database: flags.database } }
  const send = (options: StreamOptions) =>
    session.call('POST /api/databases/{service}/export', { ...options, ...request })
  return exportToFile(cli, service, path, async (onOutput) => {
    const exitCode = await followCommand(cli, session, service, undefined, send, { onOutput })
    return { exitCode, isComplete: exitCode === 0 }
  })
}

async function holdsTasks(session: Session, service: string, project: string | undefined): Promise<boolean> {
  if (project === undefined) return false

  const { tasks } = await session.call('GET /api/projects/{project}', { params: { project } })
  return tasks === service
}

/** `p2p db rotate NAME` */
async function rotate(cli: CliContext, name: string, flags: FlagsOf<typeof rotateCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const { service } = await findDatabase(session, name)
  if (!flags.yes && cli.input.isTTY)
    await confirm(cli, `The apps of ${plain(service)} restart, and other clients need the new password. Continue?`)
  const started = await session.call('POST /api/databases/{service}/rotate', { params: { service } })
  return reportOperation(cli, session, started, { output: 'table' })
}

/** `p2p db reindex NAME` */
async function reindex(cli: CliContext, name: string, flags: FlagsOf<typeof reindexCommand>): Promise<number> {
  const session = await connect(cli, flags)
  const { service } = await findDatabase(session, name)
  return followCommand(cli, session, service, undefined, (options) =>
    session.call('POST /api/databases/{service}/reindex', { ...options, params: { service } }),
  )
}

/** `p2p db url NAME` */
async function url(cli: CliContext, name: string, flags: FlagsOf<typeof urlCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { service, database } = await findDatabase(session, name)
  // The engines load most of a node, which would double the start time of every other subcommand.
  const { serverOf } = await import('../../../databases/engines/engines.ts')
  const port = flags.port ?? serverOf(database.kind).url.port + LOCAL_PORT_OFFSET
  const found = await session.call('POST /api/databases/{service}/url', { params: { service }, body: { port } })
  cli.output.write(`${plain(found.url)}\n`)
  cli.stderr.write(`It works while this runs: p2p forward ${plain(found.target)} --port ${port}\n`)
}

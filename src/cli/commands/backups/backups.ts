import { type Command, Option } from '@commander-js/extra-typings'
import { formatBytes } from '../../../base/binary/bytes.ts'
import type { ApiResult } from '../../../api/types.ts'
import { DeployError, usageError } from '../../../base/errors.ts'
import type { BackupOperation, ChosenBackups, ServiceBackupStatus } from '../../../backups/contract/service-backups.ts'
import { listedBackups } from '../../../backups/contract/listed-backups.ts'
import { periodsText } from '../../../backups/contract/backup-progress.ts'
import type { CliContext } from '../../../client/context.ts'
import {
  type ActionWrapper,
  type FlagsOf,
  subcommand,
  type withConnection,
  withOutput,
  withReport,
} from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { facts, show, showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { backupDirectories, findDirectories, printRisks } from '../../../client/session/backup-directories.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { followBackup } from '../../../client/session/follow/follow-backup.ts'
import { applyDefaultBackups, readDataSafety } from '../../../client/session/protect-data.ts'
import { registerDefault, scheduleOf, withSchedule } from './backups-default.ts'
import { registerRestore } from './backups-restore.ts'

/** Without any of these, `p2p backups set` applies the default. */
const SETTING_FLAGS = [
  'to',
  'credentials',
  'cron',
  'timeZone',
  'keep',
  'dump',
  'load',
  'continuous',
  'logical',
  'files',
  'live',
  'verify',
  'keySecret',
  'newRepository',
] as const
const SHOWN_RISKS = ['no-backup', 'backup-beside-data'] as const

export function register(command: Command, wrap: ActionWrapper): void {
  listCommand(command).action(wrap(list))
  registerDefault(command, wrap)
  setCommand(command).action(wrap(set))
  named(command, 'unset', 'End the schedule, and keep the backups and their key').action(wrap(unset))
  runCommand(command).action(wrap(startNow('run')))
  startCommand(command, 'verify', 'Restore the newest backup into a temporary server').action(wrap(startNow('verify')))
  registerRestore(command, wrap)
  keyCommand(command).action(wrap(key))
  command.addHelpText(
    'after',
    `
Without a name, lists all data with its last good backup. With one, lists its backups.
A name is a service or a project. These are backups of the data of services; for the
coordinator's own state, see "p2p storage". The nodes need restic 0.14 or later.

Examples:
  p2p backups default --to node:office
  p2p backups set postgres
  p2p backups set postgres --keep 30d
  p2p backups set shop --to s3:https://s3.example.com/backups --credentials backups/s3
  p2p backups run postgres
  p2p backups restore postgres --node worker-2
  p2p backups restore postgres --at 10m
`,
  )
}

const listCommand = (command: Command) =>
  withReport(command.argument('[name]'))
    .option('--scan', 'read the list from the repository first')
    .option('--deleted', 'list those of a deleted project with the same name instead')
const named = (command: Command, name: string, description: string) =>
  subcommand(command, name, description).argument('<name>')
const startCommand = (command: Command, name: string, description: string) =>
  withOutput(named(command, name, description))
const runCommand = (command: Command) => startCommand(command, 'run', 'Make a backup now, and wait for it')
const keyCommand = (command: Command) =>
  withOutput(named(command, 'key', 'Print the repository and its password, for restic'))
const setCommand = (command: Command) =>
  withSchedule(named(command, 'set', 'Change the backup settings that you name; without any, return to the default'))
    .option('--dump <command>', 'shell command that prints the data')
    .option('--load <command>', 'shell command that reads what --dump printed')
    .option('--continuous', "also store PostgreSQL's write-ahead log, for restores to any time (default)")
    .option('--no-continuous', 'back PostgreSQL up only on the schedule')
    .option('--logical', 'dump PostgreSQL instead of making a physical backup')
    .option('--no-logical', 'return to physical backups')
    .option('--files', 'stop a database and copy its files instead of using its own tools')
    .option('--no-files', "return to the database's own tools")
    .option('--live', 'copy the files without stopping the service (default, except for databases)')
    .option('--no-live', 'stop the service while its files are copied')
    .addOption(
      new Option(
        '--verify <depth>',
        'whether test restores start a temporary server (default: start for databases)',
      ).choices(['start', 'read'] as const),
    )
    .option('--key-secret <secret>', 'secret with the password of a repository that already exists')
    .option('--new-repository', 'start again if the repository at this destination is lost')

/** `p2p backups [NAME]` */
async function list(cli: CliContext, name: string | undefined, flags: FlagsOf<typeof listCommand>): Promise<number> {
  if (name === undefined && (flags.scan || flags.deleted))
    throw usageError(`${flags.scan ? '--scan' : '--deleted'} needs the name of a service or project`)
  const session = await connect(cli, flags)
  const ago = (time: string): string => relativeTime(Date.parse(time), cli.wallMs())
  if (name === undefined) {
    const rows = (await backupDirectories(session)).filter(
      (row) => row.has_data || row.is_default || (row.settings && !row.project),
    )
    await showRows(
      cli,
      flags.output,
      rows,
      [
        { title: 'NAME', value: (row) => row.name },
        { title: 'LAST BACKUP', value: (row) => (row.last_good ? ago(row.last_good.time) : 'none') },
        {
          title: 'VERIFIED',
          value: ({ verification: test }) => (test ? `${test.is_good ? '' : 'failed '}${ago(test.time)}` : 'none'),
        },
        { title: 'STATE', value: stateText },
        { title: 'NEXT', value: (row) => (row.next_run === undefined ? '' : ago(row.next_run)) },
        { title: 'FORMAT', value: (row) => row.format },
        { title: 'TO', value: (row) => row.settings?.to ?? '' },
      ],
      'No service has data',
    )
    for (const row of rows) printNotes(cli, row)
    await printRisks(cli, session, name, SHOWN_RISKS)
    return 0
  }
  const rows = []
  for (const { name: each, settings, last_good: good } of await findDirectories(session, name)) {
    const params = { name: each }
    if (flags.scan && (settings || good)) {
      const scan = await session.call('POST /api/backups/{name}/scan', { params, body: {} })
      if ((await followBackup(cli, session, each, scan)).state === 'failed') return 1
    }
    const details = await session.call('GET /api/backups/{name}', { params })
    const { failure, warning } = details
    const backups = details.backups.filter((backup) => backup.is_of_deleted_project === flags.deleted)
    if (!flags.deleted && backups.length < details.backups.length)
      cli.stderr.write(`A deleted project has left backups too: p2p backups ${plain(each)} --deleted\n`)
    printNotes(cli, details)
    for (const [reason, unusable] of Map.groupBy(backups, (backup) => backup.unusable)) {
      const ids = unusable.map(({ id }) => id).join(', ')
      if (reason !== undefined) cli.stderr.write(`${ids} can be restored only with --into: ${plain(reason)}\n`)
    }
    const listed = flags.output === 'table' ? listedBackups(backups) : backups
    if (listed.length < backups.length)
      cli.stderr.write(`${plain(each)} has ${backups.length - listed.length} more interim backups, which --at uses\n`)
    rows.push(...listed.map((backup) => ({ ...backup, name: each })))
    if (failure)
      cli.stderr.write(`The last backup of ${plain(each)} failed ${ago(failure.time)}. ${plain(failure.reason)}\n`)
    else if (warning !== undefined) cli.stderr.write(`Warning: ${plain(warning)}\n`)
  }
  const isGroup = new Set(rows.map((row) => row.name)).size > 1
  await showRows(
    cli,
    flags.output,
    rows.sort((a, b) => b.time.localeCompare(a.time)),
    [
      { title: 'ID', value: (row) => (isGroup && row.node_id === undefined ? (row.restore_point ?? row.id) : row.id) },
      { title: 'NAME', value: (row) => (row.node_id === undefined ? row.name : `${row.name} on ${row.node_id}`) },
      { title: 'TIME', value: (row) => `${row.time.slice(0, 19)}Z` },
      { title: 'AGE', value: (row) => ago(row.time) },
      { title: 'FORMAT', value: (row) => (row.parent === undefined ? row.format : 'changes') },
      { title: 'SIZE', value: (row) => (row.size_bytes === undefined ? '' : formatBytes(row.size_bytes)) },
    ],
    `${plain(name)} has no backups`,
  )
  await printRisks(cli, session, name, SHOWN_RISKS)
  return 0
}

function printNotes(cli: CliContext, status: ServiceBackupStatus): void {
  const { name, left_out: leftOut = [], log_problem: problem, advice, recoverable, cover } = status
  const lines = [
    ...leftOut.map((text) => `Warning: ${text}`),
    problem && `Warning: the continuous backup of ${name} is incomplete. ${problem}`,
    status.is_unavailable && `Warning: the backups of ${name} at ${status.settings?.to ?? cover?.to} are unavailable`,
    advice,
    status.format === 'objects' &&
      status.settings &&
      recoverable &&
      !advice &&
      `Changes to ${name} are backed up every 5 minutes`,
    recoverable && `${name} can be restored to any time from ${periodsText(recoverable)}`,
  ]
  for (const line of lines) if (line) cli.stderr.write(`${plain(line)}\n`)
}

function stateText({
  services,
  settings,
  failure,
  late_since: late,
  warning,
  log_problem: problem,
  is_unavailable: isUnavailable,
  operations,
}: ServiceBackupStatus): string {
  if (operations.some(({ state }) => state === 'running')) return 'busy'
  if (services.length === 0) return 'removed'
  if (!settings) return 'not scheduled'
  if (isUnavailable && !failure) return 'unavailable'
  return failure ? 'failed' : late ? 'late' : (warning ?? problem) ? 'warning' : 'scheduled'
}

/** `p2p backups set NAME` */
async function set(cli: CliContext, name: string, flags: FlagsOf<typeof setCommand>): Promise<number> {
  if (SETTING_FLAGS.every((flag) => flags[flag] === undefined)) return setDefault(cli, await connect(cli, flags), name)

  const { dump, load, files, live, verify, keySecret } = flags
  const settings: ChosenBackups = {
    ...scheduleOf(flags),
    dump,
    load,
    files,
    live,
    logical: flags.logical,
    continuous: flags.continuous,
    verify,
  }
  const session = await connect(cli, flags)
  let directories = await findDirectories(session, name)
  // These settings describe one directory, so the service's empty ones are left alone.
  if (dump !== undefined || keySecret !== undefined)
    directories = [onlyDirectory(directories, name, dump === undefined ? '--key-secret' : '--dump')]
  const body = { settings, key_secret: keySecret, new_repository: flags.newRepository }
  // The settings apply to all directories or to none.
  for (const { name: each } of directories.length > 1 ? directories : []) {
    const params = { name: each }
    const check = await session.call('PUT /api/backups/{name}', { params, body: { ...body, dry_run: true } })
    if ((await followBackup(cli, session, each, check, { showsSuccess: false })).state !== 'failed') continue
    cli.stderr.write(`The backup settings of ${plain(name)} were not changed\n`)
    return 1
  }
  const names = directories.map((each) => each.name)
  const started = await session.call('PUT /api/backups', { body: { names, set: body } })
  const results = await followAll(cli, session, started)
  const failed = results.filter(({ state }) => state === 'failed').map((each) => each.name)
  if (failed.length > 0) {
    if (failed.length < results.length)
      cli.stderr.write(`The settings do not apply to ${plain(failed.join(', '))}. Run the command again\n`)
    return 1
  }
  const [next] = await findDirectories(session, directories[0]?.name ?? name)
  const when =
    next?.next_run === undefined ? '' : `The next backup is ${relativeTime(Date.parse(next.next_run), cli.wallMs())}. `
  if (next?.project === name)
    cli.stderr.write('Run this again after you add a volume or a service, or set "backup" in the project\'s file\n')
  if (next?.settings?.continuous)
    cli.stderr.write('The log is stored from the first physical backup on, which starts by itself\n')
  cli.stderr.write(`${when}To make one now: p2p backups run ${plain(name)}\n`)
  return 0
}

/** `p2p backups set NAME` without settings */
async function setDefault(cli: CliContext, session: Session, name: string): Promise<number> {
  const all = await readDataSafety(session)
  const directories = await findDirectories(session, name)
  // Most services of a project have no data.
  const withData = directories.filter((each) => all.some((data) => data.name === each.name))
  const chosen = withData.length > 0 ? withData : directories

  let exitCode = 0
  for (const each of chosen) if (!(await applyDefaultBackups(cli, session, each.name))) exitCode = 1
  return exitCode
}

function onlyDirectory(directories: ServiceBackupStatus[], name: string, flag: string): ServiceBackupStatus {
  // On a new cluster, a directory that has a repository may still be empty.
  const used = flag === '--key-secret' ? [] : directories.filter((each) => each.has_data)
  const choices = used.length > 0 ? used : directories
  const found = choices.length === 1 ? choices[0] : choices.find((each) => each.name === name)
  if (found) return found
  throw usageError(
    `${flag} applies to one service or volume. Name one of: ${choices.map((each) => each.name).join(', ')}`,
  )
}

/** `p2p backups unset NAME` */
async function unset(cli: CliContext, name: string, flags: FlagsOf<typeof withConnection>): Promise<void> {
  const session = await connect(cli, flags)
  const names = (await select(session, name, ({ settings }) => settings)).map((each) => each.name)
  await session.call('PUT /api/backups', { body: { names } })
  cli.stderr.write(`${plain(name)} is no longer backed up. Its backups and their key are kept\n`)
}

/** `p2p backups run NAME` and `p2p backups verify NAME` */
function startNow(action: 'run' | 'verify') {
  return async (cli: CliContext, name: string, flags: FlagsOf<typeof runCommand>): Promise<number> => {
    const session = await connect(cli, flags)
    const directories = await select(session, name, (each) => (action === 'run' ? each.settings : each.last_good))
    const names = directories.map((each) => each.name)
    const started = await session.call('POST /api/backups', { body: { names, action } })
    const results = await followAll(cli, session, started)
    await show(cli, flags.output, results, () => '')
    const states = results.map(({ state }) => state)
    if (!states.includes('succeeded') || states.includes('failed')) return 1
    const point = started.restore_point
    if (point !== undefined)
      cli.stderr.write(`To return to this restore point: p2p backups restore ${plain(name)} ${point}\n`)
    return 0
  }
}

/** `p2p backups key NAME`. The JSON is one key, or a list of keys if the name stands for several directories. */
async function key(cli: CliContext, name: string, flags: FlagsOf<typeof keyCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const directories = await select(
    session,
    name,
    (each) => each.last_good ?? each.is_default ?? (each.has_data && each.settings),
  )
  const keys = await Promise.all(
    directories.map(async ({ name: each }) => ({
      name: each,
      ...(await session.call('POST /api/backups/{name}/key', { params: { name: each } })),
    })),
  )
  await show(cli, flags.output, keys.length === 1 ? keys[0] : keys, () =>
    keys
      .flatMap((one) => [
        one,
        ...(one.earlier ?? []).map((old) => ({
          ...old,
          name: `${one.name} (earlier destination)`,
          log_repository: undefined,
        })),
      ])
      .map((one) =>
        facts(cli, [
          ['Name', plain(one.name)],
          ['Node', one.node],
          ['Repository', plain(one.repository)],
          ['Log repository', one.log_repository],
          ['Password', plain(one.password)],
        ]),
      )
      .join('\n'),
  )
}

/** Returns the directories that a command applies to. A single one is returned in any case, so that the coordinator explains what it lacks. */
async function select(
  session: Session,
  name: string,
  applies: (status: ServiceBackupStatus) => unknown,
): Promise<ServiceBackupStatus[]> {
  const directories = await findDirectories(session, name)
  const selected = directories.length === 1 ? directories : directories.filter(applies)
  if (selected.length > 0) return selected
  throw new DeployError(
    'P2P_DEPLOY_REFUSED',
    `${name} has no backups. For the command that sets them up, run: p2p data check ${name}`,
  )
}

/** Follows the operations that one request has started. */
async function followAll(
  cli: CliContext,
  session: Session,
  { operations }: ApiResult<'POST /api/backups'>,
): Promise<(BackupOperation & { name: string })[]> {
  const results = []
  for (const { name, ...operation } of operations)
    results.push({ name, ...(await followBackup(cli, session, name, operation)) })
  return results
}

import { setTimeout as pause } from 'node:timers/promises'
import type { Command } from '@commander-js/extra-typings'
import type { ApiDeploymentStatus } from '../../../api/types.ts'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { CliError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import type { ActionWrapper, FlagsOf } from '../../../client/options.ts'
import { facts, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { findDatabase } from '../../../client/session/find-database.ts'
import { confirm } from '../../../client/confirm.ts'
import { databaseCommand } from './database-command.ts'

type Copies = NonNullable<ApiDeploymentStatus['replication']>

const POLL_MS = 250
const CHANGE_MS_MAX = 120_000

/** Adds the subcommands of `p2p db` that concern its copies. */
export function registerCopies(command: Command, wrap: ActionWrapper): void {
  switchoverCommand(command).action(wrap(switchover))
  failoverCommand(command).action(wrap(failover))
  rebuildCommand(command).action(wrap(rebuild))
}

const switchoverCommand = (command: Command) =>
  databaseCommand(command, 'switchover', 'Make a standby the primary, while requests wait')
    .option('--to <node>', 'the node of that standby')
    .option('-y, --yes', 'close the open connections without asking')

const failoverCommand = (command: Command) =>
  databaseCommand(command, 'failover', 'Promote a standby now, because the primary is down')
    .option('--accept-loss', 'even if that standby may lack confirmed commits')
    .option('-y, --yes', 'accept the loss without asking again')

const rebuildCommand = (command: Command) =>
  databaseCommand(command, 'rebuild', "Set a damaged standby's data aside, and clone the primary again").argument(
    '<node>',
    'the node of the standby',
  )

/** `p2p db switchover NAME` */
async function switchover(cli: CliContext, name: string, flags: FlagsOf<typeof switchoverCommand>): Promise<void> {
  const { session, service, copies } = await open(cli, name, flags)
  if (copies.switchover_warning) cli.stderr.write(`Warning: ${plain(copies.switchover_warning)}\n`)
  if (!flags.yes && cli.input.isTTY)
    await confirm(
      cli,
      `The open connections to ${plain(service)} are closed, and new ones wait for a moment. Continue?`,
    )
  await session.call('POST /api/databases/{service}/switchover', { params: { service }, body: { to: flags.to } })
  await followChange(cli, session, service, copies, flags.to)
}

/** `p2p db failover NAME` */
async function failover(cli: CliContext, name: string, flags: FlagsOf<typeof failoverCommand>): Promise<void> {
  const { session, service, copies } = await open(cli, name, flags)
  if (flags.acceptLoss && !flags.yes && cli.input.isTTY)
    await confirm(
      cli,
      `${plain(service)} may lose confirmed commits. Make sure that its unreachable machines are off. Continue?`,
    )
  await session.call('POST /api/databases/{service}/failover', {
    params: { service },
    body: { accept_loss: flags.acceptLoss },
  })
  await followChange(cli, session, service, copies)
}

/** `p2p db rebuild NAME NODE` */
async function rebuild(
  cli: CliContext,
  name: string,
  node: string,
  flags: FlagsOf<typeof rebuildCommand>,
): Promise<void> {
  const { session, service, copies } = await open(cli, name, flags)
  const isOffline = copies.copies.some(({ node_id: nodeId, state }) => nodeId === node && state === 'offline')
  await session.call('POST /api/databases/{service}/rebuild', { params: { service }, body: { node_id: node } })
  cli.output.write(
    `${plain(`${node} will set its data aside and clone the primary${isOffline ? ' once it is online again' : ''}. To follow that, run: p2p db status ${service}`)}\n`,
  )
}

async function open(
  cli: CliContext,
  name: string,
  flags: FlagsOf<typeof rebuildCommand>,
): Promise<{ session: Session; service: string; copies: Copies }> {
  const session = await connect(cli, flags)
  const { service } = await findDatabase(session, name)
  return { session, service, copies: await copiesOf(session, service) }
}

async function copiesOf(session: Session, service: string): Promise<Copies> {
  const { replication } = await session.call('GET /api/deployments/{service}', { params: { service } })
  if (replication) return replication
  throw new CliError('P2P_DEPLOY_REFUSED', `${service} is no longer a database`)
}

/** Waits for the new primary and its standbys, but not for a clone. */
async function followChange(
  cli: CliContext,
  session: Session,
  service: string,
  before: Copies,
  wanted?: string,
): Promise<void> {
  const isPending = ({ change, problem, copies }: Copies): boolean =>
    change !== undefined ||
    copies[0]?.state !== 'serving' ||
    (problem?.kind === 'changing' && copies.every(({ state }) => state !== 'cloning'))
  const endMs = performance.now() + CHANGE_MS_MAX
  let now = await copiesOf(session, service)
  while (isPending(now) && performance.now() < endMs) now = await pause(POLL_MS).then(() => copiesOf(session, service))
  cli.output.write(copiesText(cli, now))
  const { node_id: primary, state } = now.copies[0] ?? {}
  if (state !== 'serving' || primary === before.copies[0]?.node_id || primary !== (wanted ?? primary))
    throw new CliError(
      'P2P_DEPLOY_REFUSED',
      plain(`The primary of ${service} has not changed as requested. For the cause, run: p2p why ${service}`),
    )
}

export function copiesText(
  cli: CliContext,
  {
    copies,
    failures_tolerated: tolerated,
    problem,
    last_change: last,
    may_lose: mayLose,
    switchover_warning: warning,
  }: Copies,
): string {
  const rows = table(cli, copies, [
    { title: 'NODE', value: (copy) => copy.node_id },
    { title: 'ROLE', value: (copy) => copy.role },
    {
      title: 'LAG',
      value: ({ lag_bytes: bytes, lag_ms: ms }) => (bytes === undefined ? '' : `${formatBytes(bytes)}, ${ms} ms`),
    },
    {
      title: 'STATE',
      value: (copy) => (copy.state === 'serving' && copy.problem ? `serving, but ${copy.problem}` : copy.state),
    },
  ])
  const summary = facts(cli, [
    ['Failures tolerated', tolerated],
    ['Because', problem?.text ?? (copies.length === 1 ? 'It has one copy' : undefined)],
    ['To fix it', problem?.remedy],
    ['A failover can lose', mayLose],
    ['Note', warning],
    [
      `Last ${last?.kind === 'forced' ? 'forced failover' : last?.kind}`,
      last && `from ${last.from} to ${last.to}, at ${new Date(last.at_ms).toISOString().slice(0, 19)}Z`,
    ],
  ])
  return `${rows}\n${summary}`
}

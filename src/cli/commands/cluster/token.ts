import { type Command, Option } from '@commander-js/extra-typings'
import { JOIN_TOKEN } from '../../../base/services/bounds.ts'
import { usageError } from '../../../base/errors.ts'
import {
  addressForOthers,
  addressHint,
  installCommand,
  joinCommand,
  powerShellJoinCommand,
} from '../../../base/cluster/join-command.ts'
import { plural } from '../../../base/text/plural.ts'
import { parseDuration } from '../../../config/duration.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, countOption, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { show, showRows } from '../../../client/terminal/show.ts'
import { connect } from '../../../client/session/connect.ts'

const LOOPBACK_ONLY =
  'The coordinator listens only on loopback, so other machines cannot join. Change its bind_address to allow them\n'

export function register(command: Command, wrap: ActionWrapper): void {
  createTokenCommand(command).action(wrap(createToken))
  listTokensCommand(command).action(wrap(listTokens))
  revokeTokenCommand(command).action(wrap(revokeToken))
}

const createTokenCommand = (command: Command) =>
  withOutput(subcommand(command, 'create', 'Create a join token (shown only once)'))
    .addOption(
      countOption('--uses <count>', 'number of nodes that can join with the token', 1, JOIN_TOKEN.usesMax).default(1),
    )
    .option('--ttl <duration>', 'token lifetime, such as 10m or 24h', '10m')
    .addOption(
      new Option('--role <role>', 'role of the joining node').choices(['worker', 'coordinator']).default('worker'),
    )

/** `p2p token create` */
async function createToken(cli: CliContext, flags: FlagsOf<typeof createTokenCommand>): Promise<void> {
  const ttlMs = parseDuration(flags.ttl)
  if (ttlMs === undefined || ttlMs < JOIN_TOKEN.ttlSMin * 1_000 || ttlMs > JOIN_TOKEN.ttlSMax * 1_000)
    throw usageError(`Invalid --ttl "${flags.ttl}": expected a duration from 1m to ${JOIN_TOKEN.ttlSMax / 86_400}d`)
  const session = await connect(cli, flags)
  const body = { role: flags.role, uses: flags.uses, ttl_s: ttlMs / 1_000 }
  const created = await session.call('POST /api/tokens', { body })
  const {
    token,
    facts,
    key_pins: pins,
    install_obstacle: blocker,
    addresses = [],
    public_addresses: found = [],
  } = created
  await show(cli, flags.output, { token, facts }, () => `${token}\n`)
  const { uses_left: uses, expires_at_ms: endMs } = facts
  const { host: reached } = new URL(session.url)
  const forOthers = addressForOthers(reached, [...found, ...addresses])
  const address = forOthers ?? reached
  const hint = addressHint(address, created)
  const onBareMachine = pins
    ? `To install P2P Core as a system service on a new machine and join:
  ${installCommand(address, pins, token)}
`
    : blocker && `${blocker}\n`
  const coordinators = [address, ...(created.standby_addresses ?? [])].join()
  const inPowerShell =
    cli.platform === 'win32' ? `In PowerShell:\n  ${powerShellJoinCommand(coordinators, flags.role, token)}\n` : ''
  cli.stderr.write(`Valid for ${plural(uses, 'node')}; expires ${relativeTime(endMs, cli.wallMs())}.
${hint === undefined ? '' : `${hint}\n`}${onBareMachine ?? ''}If p2p is already installed:
  ${joinCommand(coordinators, flags.role, token)}
${inPowerShell}${forOthers === undefined ? LOOPBACK_ONLY : ''}`)
}

const listTokensCommand = (command: Command) => withOutput(subcommand(command, 'list', 'List valid join tokens'))

/** `p2p token list` */
async function listTokens(cli: CliContext, flags: FlagsOf<typeof listTokensCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { tokens } = await session.call('GET /api/tokens')
  await showRows(
    cli,
    flags.output,
    tokens,
    [
      { title: 'TOKEN', value: (token) => token.token_id },
      { title: 'ROLE', value: (token) => token.role },
      { title: 'USES LEFT', value: (token) => token.uses_left, align: 'right' },
      { title: 'CREATED', value: (token) => relativeTime(token.created_at_ms, cli.wallMs()) },
      { title: 'EXPIRES', value: (token) => relativeTime(token.expires_at_ms, cli.wallMs()) },
    ],
    'No join tokens',
  )
}

const revokeTokenCommand = (command: Command) => subcommand(command, 'revoke <id>', 'Revoke a join token')

/** `p2p token revoke ID` */
async function revokeToken(cli: CliContext, id: string, flags: FlagsOf<typeof revokeTokenCommand>): Promise<void> {
  const session = await connect(cli, flags)
  await session.call('DELETE /api/tokens/{id}', { params: { id } })
  cli.stderr.write(`Revoked: ${id}\n`)
}

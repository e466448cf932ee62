import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { parseDuration } from '../../../config/duration.ts'
import { COMMAND_SECONDS_MAX } from '../../../base/services/bounds.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { DEVELOPMENT_PROFILE, nameInDevelopment } from '../../develop/development-name.ts'
import { attachment, followCommand } from './follow-command.ts'

type ExecFlags = FlagsOf<typeof execCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  execCommand(command).action(wrap(exec))
}

const execCommand = (command: Command) =>
  withConnection(command.arguments('<service> [command...]'))
    .usage('<service> [options] -- <command…>')
    .option(
      '--script <file>',
      'run this TypeScript or Python file as the service, with the words after -- as its arguments',
    )
    .option('--node <id>', 'node to run on (default: a node where the service is healthy)')
    .option('--timeout <duration>', 'kill the command after this long (default: 1h)')
    .option('-i, --interactive', 'forward keyboard input (piped or redirected input is always forwarded)')
    .option('-t, --terminal', 'allocate a terminal, for shells and tools such as psql')
    .addHelpText(
      'after',
      `
The command is recorded in the audit log. For variables and pipes, use a shell: -- sh -c '…'.
p2p exec exits with the command's exit code.

A script gets the service's packages, variables and databases. It can call the project's
private methods, queue tasks and publish events:
  import { events, proxy } from 'p2p-core/script'
  from layers.script import events, proxy, run_async

Examples:
  p2p exec shop -- node migrate.js
  p2p exec postgres -- sh -c 'pg_dump -h "$PGDATA" orders' > orders.sql
  p2p exec postgres -- sh -c 'psql -h "$PGDATA" orders' < orders.sql
  p2p exec -t shop -- sh
  p2p exec shop-billing --script scripts/refund.ts -- 1042
`,
    )

/** `p2p exec SERVICE -- COMMAND` @returns the exit code of the command */
async function exec(cli: CliContext, typed: string, words: string[], flags: ExecFlags): Promise<number> {
  if (flags.script === undefined && words.length === 0)
    throw usageError(`No command given. Run p2p exec ${typed} -- COMMAND, or p2p exec ${typed} --script FILE`)
  if (flags.script !== undefined && flags.terminal)
    throw usageError('A script cannot have a terminal. To answer its prompts, use --interactive')

  const timeoutMs = flags.timeout === undefined ? undefined : parseDuration(flags.timeout)
  const isInRange = timeoutMs !== undefined && timeoutMs >= 1_000 && timeoutMs <= COMMAND_SECONDS_MAX * 1_000
  if (flags.timeout !== undefined && !isInRange) {
    throw usageError(`Invalid --timeout "${flags.timeout}": expected a duration from 1s to 24h`)
  }
  if (flags.terminal && (!cli.input.isTTY || !cli.input.setRawMode)) {
    throw usageError('--terminal requires stdin to be a terminal. Omit --terminal to pipe input to the command')
  }
  const session = await connect(cli, flags)
  const service = flags.profile === DEVELOPMENT_PROFILE ? await nameInDevelopment(session, typed) : typed
  // Only a script needs the parser of p2p.yaml.
  const script =
    flags.script === undefined
      ? undefined
      : await (await import('./script-file.ts')).readScript(cli, flags.script, service)
  const attach = attachment(cli, flags)
  const body = {
    command: script ? [script.path, ...words] : words,
    script,
    attach,
    ...(flags.node !== undefined && { node: flags.node }),
    ...(timeoutMs !== undefined && { timeout_seconds: Math.ceil(timeoutMs / 1_000) }),
  }
  return followCommand(cli, session, service, attach, (options) =>
    session.call('POST /services/{name}/exec', { ...options, params: { name: service }, body }),
  )
}

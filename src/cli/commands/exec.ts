import type { Command } from '@commander-js/extra-typings'
import type { CallOptions } from '../../api/types.ts'
import { CliError } from '../../base/errors.ts'
import { parseDuration } from '../../config/index.ts'
import {
  COMMAND_SECONDS_MAX,
  COMMAND_SIGNALS,
  type CommandEvent,
  type ServiceCommand,
} from '../../deploy/contract/service-command.ts'
import type { CliContext, Output } from '../context.ts'
import { type ActionWrapper, type FlagsOf, withConnection } from '../options.ts'
import { connect, type Session } from '../session/connect.ts'
import { hasInput, isTooOld, type RemoteCommand, sendInput, sendSignal } from './command-input.ts'

/** Idle timeout. The node sends a heartbeat every few seconds while the command runs. */
const IDLE_MS_MAX = 60_000
/** Size to use if the terminal reports no size, or 0 as it does under `script` and `ssh -tt`. */
const TERMINAL = { columns: 80, rows: 24 }

type ExecFlags = FlagsOf<typeof execCommand>

export function register(command: Command, wrap: ActionWrapper): void {
  execCommand(command).action(wrap(exec))
}

const execCommand = (command: Command) =>
  withConnection(command.arguments('<service> <command...>'))
    .usage('<service> [options] -- <command…>')
    .option('--node <id>', 'node to run on (default: a node where the service is healthy)')
    .option('--timeout <duration>', 'kill the command after this long (default: 1h)')
    .option('-i, --interactive', 'forward keyboard input (piped or redirected input is always forwarded)')
    .option('-t, --terminal', 'allocate a terminal, for shells and tools such as psql')
    .addHelpText(
      'after',
      `
The command is recorded in the audit log. For variables and pipes, use a shell: -- sh -c '…'.
p2p exec exits with the command's exit code.

Examples:
  p2p exec shop -- node migrate.js
  p2p exec postgres -- sh -c 'pg_dump -h "$PGDATA" orders' > orders.sql
  p2p exec postgres -- sh -c 'psql -h "$PGDATA" orders' < orders.sql
  p2p exec -t shop -- sh
`,
    )

/** `p2p exec SERVICE -- COMMAND` @returns the exit code of the command */
async function exec(cli: CliContext, service: string, command: string[], flags: ExecFlags): Promise<number> {
  const timeoutMs = flags.timeout === undefined ? undefined : parseDuration(flags.timeout)
  const isInRange = timeoutMs !== undefined && timeoutMs >= 1_000 && timeoutMs <= COMMAND_SECONDS_MAX * 1_000
  if (flags.timeout !== undefined && !isInRange) {
    throw new CliError('P2P_CLI_USAGE', `Invalid --timeout "${flags.timeout}": expected a duration from 1s to 24h`)
  }
  if (flags.terminal && (!cli.input.isTTY || !cli.input.setRawMode)) {
    throw new CliError(
      'P2P_CLI_USAGE',
      '--terminal requires stdin to be a terminal. Omit --terminal to pipe input to the command',
    )
  }
  const session = await connect(cli, flags)
  const body = {
    command,
    ...(flags.node !== undefined && { node: flags.node }),
    ...(timeoutMs !== undefined && { timeout_seconds: Math.ceil(timeoutMs / 1_000) }),
  }
  const attach = attachment(cli, flags)
  try {
    return await run(cli, session, service, { ...body, attach })
  } catch (error) {
    if (!isTooOld(error)) throw error
    if (flags.terminal || flags.interactive || (attach.input && (await hasInput(cli)))) {
      const message = `Cannot forward input: an older release is installed on the node running ${service} or on the node you connected to. Upgrade that node with p2p upgrade`
      throw new CliError('P2P_CLI_USAGE', message)
    }
    return run(cli, session, service, body)
  }
}

/**
 * Chooses which input to attach to the command. Keyboard input is forwarded only if a flag asks for it, because the terminal may be
 * unattended.
 */
function attachment(cli: CliContext, { interactive, terminal }: ExecFlags): NonNullable<ServiceCommand['attach']> {
  if (!terminal) return { input: interactive === true || !cli.input.isTTY }
  const { columns, rows } = cli.output
  const type = cli.environment.TERM || 'xterm'
  return { input: true, terminal: { columns: columns || TERMINAL.columns, rows: rows || TERMINAL.rows, type } }
}

async function run(
  cli: CliContext,
  session: Session,
  service: string,
  body: CallOptions<'POST /services/{name}/exec'>['body'],
): Promise<number> {
  const interruption = cli.interruption()
  const leaving = new AbortController()
  const sending = new AbortController()
  let exitCode: number | undefined
  let remote: RemoteCommand | undefined
  let failure: unknown
  const fail = (error: unknown): void => {
    // Input errors are expected once the command has exited.
    if (exitCode !== undefined || sending.signal.aborted) return
    failure = error
    leaving.abort(error)
  }
  const onInterruption = (): void => {
    const name = COMMAND_SIGNALS.find((each) => String(interruption.signal.reason).includes(each)) ?? 'SIGTERM'
    if (remote) sendSignal(session, remote, name).catch(fail)
    else leaving.abort(interruption.signal.reason)
  }
  interruption.signal.addEventListener('abort', onInterruption, { once: true })
  const onLine = async (line: string): Promise<void> => {
    const update = JSON.parse(line) as CommandEvent
    if (update.run !== undefined && update.node !== undefined) {
      remote = { service, run: update.run, node: update.node }
      if (body.attach?.terminal) cli.input.setRawMode?.(true)
      if (body.attach?.input) sendInput(cli, session, remote, sending.signal).catch(fail)
    }
    if (update.stdout !== undefined) await writeOutput(cli.output, update.stdout)
    if (update.stderr !== undefined) await writeOutput(cli.stderr, update.stderr)
    exitCode = update.exit_code ?? exitCode
  }
  try {
    await session.call('POST /services/{name}/exec', {
      params: { name: service },
      body,
      headers: { accept: 'application/x-ndjson, application/json, application/problem+json' },
      timeoutMs: IDLE_MS_MAX,
      signal: leaving.signal,
      onLine,
    })
  } catch (error) {
    if (failure !== undefined) throw failure
    if (interruption.signal.aborted) return 130
    throw error
  } finally {
    sending.abort()
    if (body.attach?.terminal) cli.input.setRawMode?.(false)
    interruption.signal.removeEventListener('abort', onInterruption)
    interruption.dispose()
  }
  if (exitCode !== undefined) return exitCode
  throw new CliError(
    'P2P_CLI_UNREACHABLE',
    `The node did not report the command's exit code. Check the logs: p2p logs ${service}`,
  )
}

/** Writes decoded output, and waits for the stream to drain if the reader is slow. */
async function writeOutput(output: Output, base64: string): Promise<void> {
  const hasRoom = output.write(Buffer.from(base64, 'base64'))
  if (hasRoom === false && output.once) await new Promise<void>((resolve) => output.once?.('drain', resolve))
}

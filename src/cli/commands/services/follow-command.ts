import { CliError } from '../../../base/errors.ts'
import type { CommandEvent, ServiceCommand } from '../../../deploy/contract/service-command.ts'
import { COMMAND_SIGNALS } from '../../../base/services/bounds.ts'
import type { CliContext, Input, Output } from '../../../client/context.ts'
import type { Session } from '../../../client/session/connect.ts'
import { type RemoteCommand, sendInput, sendSignal } from './command-input.ts'

/** Idle timeout. The node sends a heartbeat every few seconds while the command runs. */
const IDLE_MS_MAX = 60_000
/** Size to use if the terminal reports no size, or 0 as it does under `script` and `ssh -tt`. */
const TERMINAL = { columns: 80, rows: 24 }

export interface StreamOptions {
  headers: Record<string, string>
  timeoutMs: number
  signal: AbortSignal
  onLine: (line: string) => Promise<void>
}

/** What a command is connected to, if that is not this process. */
interface CommandStreams {
  input?: Input | undefined
  onOutput?: ((bytes: Uint8Array) => Promise<void>) | undefined
  stderr?: Output
  /** Makes an interruption close the connection, instead of sending a signal and waiting for the exit. */
  leavesAtOnce?: true
}

/**
 * Chooses which input to attach to the command. Keyboard input is forwarded only if a flag asks for it, because the terminal may be
 * unattended.
 */
export function attachment(
  cli: CliContext,
  { interactive, terminal }: { interactive?: boolean; terminal?: boolean },
): NonNullable<ServiceCommand['attach']> {
  if (!terminal) return { input: interactive === true || !cli.input.isTTY }
  const { columns, rows } = cli.output
  const type = cli.environment.TERM || 'xterm'
  return { input: true, terminal: { columns: columns || TERMINAL.columns, rows: rows || TERMINAL.rows, type } }
}

/** Sends a request that starts a command on a node, and connects that to this process's input and output. @returns its exit code */
export async function followCommand(
  cli: CliContext,
  session: Session,
  service: string,
  attach: ServiceCommand['attach'],
  send: (options: StreamOptions) => Promise<unknown>,
  streams: CommandStreams = {},
): Promise<number> {
  const { input = cli.input, onOutput = (bytes) => writeOutput(cli.output, bytes), stderr = cli.stderr } = streams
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
    if (remote && !streams.leavesAtOnce) sendSignal(session, remote, name).catch(fail)
    else leaving.abort(interruption.signal.reason)
  }
  interruption.signal.addEventListener('abort', onInterruption, { once: true })
  const onLine = async (line: string): Promise<void> => {
    const update = JSON.parse(line) as CommandEvent
    if (update.run !== undefined && update.node !== undefined) {
      remote = { service, run: update.run, node: update.node }
      if (attach?.terminal) cli.input.setRawMode?.(true)
      if (attach?.input) sendInput({ input, pause: cli.pause }, session, remote, sending.signal).catch(fail)
    }
    if (update.stdout !== undefined) await onOutput(Buffer.from(update.stdout, 'base64'))
    if (update.stderr !== undefined) await writeOutput(stderr, Buffer.from(update.stderr, 'base64'))
    exitCode = update.exit_code ?? exitCode
  }
  try {
    await send({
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
    if (attach?.terminal) cli.input.setRawMode?.(false)
    interruption.signal.removeEventListener('abort', onInterruption)
    interruption.dispose()
  }
  if (exitCode !== undefined) return exitCode
  throw new CliError(
    'P2P_CLI_UNREACHABLE',
    `The node did not report the command's exit code. Check the logs: p2p logs ${service}`,
  )
}

/** Writes output, and waits for the stream to drain if the reader is slow. */
export async function writeOutput(output: Output, bytes: Uint8Array): Promise<void> {
  const hasRoom = output.write(bytes)
  if (hasRoom === false && output.once) await new Promise<void>((resolve) => output.once?.('drain', resolve))
}

import type { Terminal } from '@xterm/xterm'
import type { CommandEvent } from '../../../../src/deploy/contract/service-command.ts'
import { ApiError, call, messageOf } from '../../api/http.ts'

export interface ConsoleTarget {
  service: string
  /** Runs the database's own client instead of a shell. */
  isClient: boolean
  /** A line for the shell, or empty for an interactive one. */
  line: string
}

const SHELL = 'command -v bash >/dev/null && exec bash; exec sh'
const HOURS_MAX = 8
/** The node sends a heartbeat every few seconds. */
const IDLE_MS_MAX = 60_000
const PART_BYTES_MAX = 64 * 1_024
const WAITING_BYTES_MAX = 4 * 1_024 * 1_024
/** Keeps a key that is held down within the rate limit for input. */
const INPUT_EVERY_MS = 50

/**
 * Connects a terminal to a new command, through the routes of `p2p exec`. Aborting kills the command.
 * @returns its exit code
 */
export async function runCommand(
  terminal: Terminal,
  { service, isClient, line }: ConsoleTarget,
  leaving: AbortSignal,
): Promise<number> {
  const ending = new AbortController()
  const signal = AbortSignal.any([leaving, ending.signal])
  const started = Promise.withResolvers<{ run: string; node: string }>()
  let exitCode: number | undefined
  let idle: ReturnType<typeof setTimeout> | undefined
  const onLine = async (text: string): Promise<void> => {
    clearTimeout(idle)
    const { run, node, stdout, stderr, exit_code: code } = JSON.parse(text) as CommandEvent
    if (run !== undefined && node !== undefined) started.resolve({ run, node })
    // Waiting until it is drawn slows down a command that prints without end.
    const output = atob(stdout ?? '') + atob(stderr ?? '').replaceAll('\n', '\r\n')
    if (output)
      await new Promise<void>((resolve) =>
        terminal.write(
          Uint8Array.from(output, (each) => each.charCodeAt(0)),
          resolve,
        ),
      )
    exitCode = code ?? exitCode
    idle = setTimeout(() => ending.abort(new Error('The node stopped responding')), IDLE_MS_MAX)
  }
  forwardInput(terminal, service, started.promise, signal).catch((error: unknown) => {
    // The command has exited, and its exit code is on its way.
    if (!(error instanceof ApiError && error.code === 'P2P_SERVICE_NOT_FOUND')) ending.abort(error)
  })
  const attach = { input: true, terminal: { columns: terminal.cols, rows: terminal.rows, type: 'xterm-256color' } }
  const body = { attach, command: ['sh', '-c', line || SHELL], timeout_seconds: HOURS_MAX * 3_600 }
  let cause = 'Your session or rights may have changed, or a node has restarted'
  try {
    await (isClient
      ? call('POST /api/databases/{service}/shell', { params: { service }, body: { attach }, signal, onLine })
      : call('POST /services/{name}/exec', { params: { name: service }, body, signal, onLine }))
  } catch (error) {
    if (ending.signal.aborted) cause = messageOf(ending.signal.reason).replace(/\.$/, '')
    else if (error instanceof ApiError) throw error
  } finally {
    clearTimeout(idle)
    ending.abort()
  }
  if (exitCode !== undefined) return exitCode
  throw new Error(`The connection closed, which stops the command. ${cause}. Check how far it got, and connect again.`)
}

/** Sends what the user types in order, including what was typed before the command started. */
async function forwardInput(
  terminal: Terminal,
  name: string,
  started: Promise<{ run: string; node: string }>,
  signal: AbortSignal,
): Promise<void> {
  let waiting = new Uint8Array()
  let typed = Promise.withResolvers<void>()
  const listener = terminal.onData((text) => {
    const added = new TextEncoder().encode(text)
    const all = new Uint8Array(waiting.length + added.length)
    all.set(waiting)
    all.set(added, waiting.length)
    waiting = all
    typed.resolve()
  })
  signal.addEventListener('abort', () => listener.dispose())
  const { run, node } = await started
  for (let offset = 0; !signal.aborted; ) {
    if (waiting.length === 0) await (typed = Promise.withResolvers()).promise
    if (waiting.length > WAITING_BYTES_MAX) throw new Error('The input is larger than 4 MiB: send it with p2p exec')
    const pause = new Promise((resolve) => setTimeout(resolve, INPUT_EVERY_MS))
    const taken = await call('PUT /services/{name}/exec/{run}', {
      params: { name, run },
      query: { node, offset: String(offset) },
      bytes: waiting.subarray(0, PART_BYTES_MAX),
      signal,
    })
    if (taken.is_closed) return listener.dispose()
    waiting = waiting.subarray(taken.offset - offset)
    offset = taken.offset
    await pause
  }
}

import { constants } from 'node:os'
import type { Readable } from 'node:stream'
import type { Clock } from '../../base/time.ts'
import type { ServiceHost } from '../../runtime/index.ts'
import type { Random } from '../../base/random.ts'
import type { CommandEvent, ServiceCommand } from '../contract/service-command.ts'
import type { RunningCommands } from './running-command.ts'
import { inTerminal } from './terminal-command.ts'

/** Interval between heartbeats while the command produces no output. */
const HEARTBEAT_MS = 10_000
/** Maximum number of output chunks buffered before backpressure is applied to the command. */
const PARTS_MAX = 16

export interface CommandNeeds {
  clock: Clock
  random: Random
  host: Pick<ServiceHost, 'runCommand'>
  running: RunningCommands
}

/** Runs a command in a service's environment and streams its output. The command is killed on timeout or when the client disconnects. */
export async function* commandOutput(
  { clock, random, host, running }: CommandNeeds,
  service: string,
  { command, timeout_seconds: seconds, attach, script }: ServiceCommand,
  gone: AbortSignal,
): AsyncGenerator<CommandEvent> {
  const { env, words } = attach?.terminal ? inTerminal(command, attach.terminal) : { env: {}, words: command }
  const parts: CommandEvent[] = []
  let streams: Readable[] = []
  let update = Promise.withResolvers<void>()
  const emit = (part?: CommandEvent): void => {
    if (part) parts.push(part)
    if (parts.length >= PARTS_MAX) for (const stream of streams) stream.pause()
    update.resolve()
  }
  const state = { hasEnded: false, isLate: false }
  const ending = new AbortController()
  const onGone = (): void => ending.abort(gone.reason)
  gone.addEventListener('abort', onGone, { once: true })
  const late = (): void => {
    state.isLate = true
    emit({
      stderr: Buffer.from(`p2p: timed out after ${seconds} s; raise the limit with --timeout\n`).toString('base64'),
    })
    ending.abort(new Error('the command timed out'))
  }
  const limit = clock.after(seconds * 1_000, late)
  const takeOutput = (stdout: Readable, stderr: Readable): void => {
    streams = [stdout, stderr]
    stdout.on('data', (chunk: Buffer) => emit({ stdout: chunk.toString('base64') }))
    stderr.on('data', (chunk: Buffer) => emit({ stderr: chunk.toString('base64') }))
  }
  const id = attach && Buffer.from(random.bytes(16)).toString('hex')
  const attached = id === undefined ? undefined : running.add(id, attach?.input === true)
  if (id !== undefined) emit({ run: id })
  const [program = '', ...args] = words
  const terminal = attach?.terminal && { ...attach.terminal, command }
  const request = { command: program, args, env, terminal, script, signal: ending.signal, takeOutput }
  const run = host
    .runCommand(service, {
      ...request,
      ...(attached && { takeSignals: attached.takeSignals }),
      ...(attach?.input && { takeInput: attached?.takeInput }),
    })
    .finally(() => {
      state.hasEnded = true
      emit()
    })
  run.catch(() => {})
  try {
    while (!state.hasEnded || parts.length > 0) {
      const part = parts.shift()
      if (part) {
        yield part
        if (parts.length === 0) for (const stream of streams) stream.resume()
        continue
      }
      update = Promise.withResolvers()
      const heartbeat = clock.after(HEARTBEAT_MS, () => emit({}))
      await update.promise
      heartbeat.cancel()
    }
    const { code, signal } = await run.catch((error: unknown) => {
      if (state.isLate) return { code: null, signal: 'SIGKILL' } as const
      throw error
    })
    yield { exit_code: code ?? 128 + constants.signals[signal ?? 'SIGKILL'] }
  } finally {
    limit.cancel()
    gone.removeEventListener('abort', onGone)
    ending.abort(new Error('the client disconnected'))
    if (id !== undefined) running.remove(id)
  }
}

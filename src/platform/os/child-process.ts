/*
 * Every asynchronous child process starts here. Node.js reports the failures of a child, its pipes and its IPC channel
 * as `error` events, and any one of them that has no listener would crash this process.
 */
import {
  type ChildProcess,
  execFile,
  type ExecFileException,
  type ExecFileOptions,
  spawn,
  type SpawnOptions,
  type StdioOptions,
} from 'node:child_process'
import type { Socket } from 'node:net'
import { PassThrough, type Readable, type Writable } from 'node:stream'
import { turnToStart } from './start-turn.ts'

/** How a process exited: either with a code, or by a signal. */
export interface ChildExit {
  code: number | null
  signal: NodeJS.Signals | null
}

/** A child process. Every member is safe to use even if the process has exited or could not be started. */
export interface Child {
  /** Undefined if the process could not be started, in which case `exited` rejects with the reason. */
  readonly pid?: number | undefined
  readonly stdin: Writable | null
  readonly stdout: Readable | null
  readonly stderr: Readable | null
  /** The pipes, by file descriptor. */
  readonly stdio: readonly (Readable | Writable | null | undefined)[]
  /**
   * Resolves when the process has exited. Rejects with the system's error if it could not be started, and with an
   * AbortError as soon as the option `signal` aborts it.
   */
  readonly exited: Promise<ChildExit>
  /** Like `exited`, but also waits for the end of the output, which the process's own children may keep open. */
  readonly closed: Promise<ChildExit>
  isRunning(): boolean
  /** @returns whether the signal was sent */
  kill(signal?: NodeJS.Signals): boolean
  /** Sends an IPC message. If the channel has closed, the message is dropped and `onError` is called. */
  send(message: object, onError?: (error: Error) => void): void
  /** Subscribes to IPC messages, which are not validated. */
  onMessage(listener: (message: unknown) => void): void
  /** Closes the IPC channel. */
  disconnect(): void
  /** Lets this process exit while the child is running and its input is open. */
  unref(): void
  /** Makes this process wait for the child again. */
  ref(): void
}

/** Tells the compiler that a standard stream is not null if the option `stdio` asks for a pipe. */
interface Pipes<Stdio> {
  readonly stdin: Stdio extends 'pipe' | { 0: 'pipe' } ? Writable : unknown
  readonly stdout: Stdio extends 'pipe' | { 1: 'pipe' } ? Readable : unknown
  readonly stderr: Stdio extends 'pipe' | { 2: 'pipe' } ? Readable : unknown
}

/**
 * Starts a process, like `spawn`. The error of a pipe reaches only those who listen for it, because the exit usually
 * explains it better.
 * @throws {TypeError} if an argument is invalid. Every failure of the system rejects {@link Child.exited} instead.
 */
export function startChild<const Stdio extends StdioOptions = 'pipe'>(
  command: string,
  args: readonly string[],
  options?: Omit<SpawnOptions, 'stdio'> & { stdio?: Stdio },
): Child & Pipes<Stdio>
export function startChild(command: string, args: readonly string[], options: SpawnOptions = {}): Child {
  const exited = Promise.withResolvers<ChildExit>()
  const closed = Promise.withResolvers<ChildExit>()
  const fail = (error: Error): void => {
    exited.reject(error)
    closed.reject(error)
  }
  // Most callers wait for only one of the two, and the other must not become an unhandled rejection.
  void Promise.allSettled([exited.promise, closed.promise])

  const child = trySpawn(() => spawn(command, args, options), fail)
  child?.once('exit', (code, signal) => exited.resolve({ code, signal }))
  child?.once('close', (code, signal) => closed.resolve({ code, signal }))
  child?.on('error', (error) => {
    // Any other error only means that a signal could not be sent, or that the IPC channel was already closed.
    if (child.pid === undefined || error.name === 'AbortError') fail(error)
  })

  // After some failures, such as EMFILE, Node.js creates neither the pipes nor the IPC methods, despite its types.
  const stdio = child?.stdio ?? endedPipes(options.stdio)
  ignoreErrors(stdio)

  return {
    pid: child?.pid,
    stdin: stdio[0] ?? null,
    stdout: stdio[1] ?? null,
    stderr: stdio[2] ?? null,
    stdio,
    exited: exited.promise,
    closed: closed.promise,
    isRunning: () => child?.pid !== undefined && child.exitCode === null && child.signalCode === null,
    kill: (signal) => child?.kill(signal) ?? false,
    send(message, onError) {
      if (child?.pid === undefined) return
      child.send(message, (error) => {
        if (error) onError?.(error)
      })
    },
    onMessage: (listener) => void child?.on('message', listener),
    disconnect: () => child?.disconnect?.(),
    unref() {
      const input = child?.stdin as Socket | null | undefined
      child?.unref()
      input?.unref()
    },
    ref: () => child?.ref(),
  }
}

interface RunOptions extends Omit<ExecFileOptions, 'encoding'> {
  /** The whole standard input, which the process need not read. Without it, the input stays open. */
  input?: string
}

type RunError = Error & Pick<ExecFileException, 'code' | 'killed' | 'signal'>

interface ChildOutput {
  stdout: string
  stderr: string
}

/**
 * Runs a process to its end and collects its output, like `execFile`.
 * @returns with an `error` unless the exit code is 0. Its `code` is the exit code, or a name such as ENOENT.
 * @throws {TypeError} if an argument is invalid
 */
export async function tryChild(
  command: string,
  args: readonly string[],
  { input, ...options }: RunOptions = {},
): Promise<ChildOutput & { error: RunError | null }> {
  await turnToStart()
  return new Promise((resolve) => {
    const finish = (error: RunError | null, stdout = '', stderr = ''): void => resolve({ error, stdout, stderr })

    const child = trySpawn(() => execFile(command, args, options, finish), finish)
    ignoreErrors(child?.stdio ?? [])
    if (input !== undefined) child?.stdin?.end(input)
  })
}

/**
 * Runs a process that must succeed.
 * @throws the error of {@link tryChild}, with `stdout` and `stderr` added
 */
export async function runChild(command: string, args: readonly string[], options?: RunOptions): Promise<ChildOutput> {
  const { error, ...output } = await tryChild(command, args, options)
  if (error) throw Object.assign(error, output)
  return output
}

/** Node.js emits some failures to start, such as ENOENT, but throws others, such as E2BIG. Those go to `onError`. */
function trySpawn(start: () => ChildProcess, onError: (error: Error) => void): ChildProcess | undefined {
  try {
    const child = start()
    // Until Node.js has emitted the failure, it would pass a signal on without having a process ID to send it to.
    if (child.pid === undefined) child.kill = () => false
    return child
  } catch (error) {
    const failure = error as NodeJS.ErrnoException
    if (failure.syscall !== 'spawn') throw error
    onError(failure)
    return undefined
  }
}

/** Returns substitutes for the pipes of a process that never started. They have no output and accept no input. */
function endedPipes(stdio: StdioOptions = 'pipe'): (PassThrough | null)[] {
  const kinds = typeof stdio === 'string' ? [stdio, stdio, stdio] : stdio
  return kinds.map((kind) => {
    const isPipe = kind === 'pipe' || kind === 'overlapped'
    return isPipe ? new PassThrough().end().resume() : null
  })
}

function ignoreErrors(pipes: Child['stdio']): void {
  for (const pipe of pipes) pipe?.on('error', () => {})
}

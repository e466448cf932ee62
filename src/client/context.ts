import type { PushVariables } from '../pushes/contract/repository.ts'
import type { NodeRunner } from './node-runner.ts'

/** An output stream: a terminal or a pipe. */
export interface Output {
  write(text: string | Uint8Array): unknown
  readonly isTTY?: boolean
  readonly columns?: number
  readonly rows?: number
  /** Emits `drain` when the stream can accept more data after `write` returned false. */
  once?(event: 'drain', listener: () => void): unknown
}

/** An input stream: a terminal or a pipe. */
export interface Input extends NodeJS.ReadableStream {
  readonly isTTY?: boolean
  setRawMode?(isRaw: boolean): unknown
}

/** Lets a command detect that it should stop. `signal` aborts on the first termination signal, or when the parent process exits. */
export interface Interruption {
  readonly signal: AbortSignal
  dispose(): void
}

/** Everything a command needs apart from files and sockets. Injected so that tests can run commands in-process. */
export interface CliContext {
  /** Command-line arguments, without the executable name. */
  readonly argv: readonly string[]
  readonly environment: Readonly<Record<string, string | undefined>>
  /** Replaces `P2P_TOKEN` for a caller that must keep its token out of the environment. */
  readonly token?: string
  /** Set by `p2p mcp`: the variable that an error about the token names, and the fix that replaces the advice for scripts. */
  readonly tokenSource?: { variable: string; fix: string }
  /** Set for the deploy of a push. */
  readonly pushVariables?: PushVariables
  readonly workingDirectory: string
  /** Set by `p2p mcp`: the real path of the only folder from which a deploy may take files. */
  readonly root?: string
  /** Set by `p2p mcp --no-test-sandbox`. Otherwise, a project's `test` is confined to `root`. */
  readonly trustsTests?: boolean
  /** The user's home directory. */
  readonly homeDirectory: string
  readonly platform: NodeJS.Platform
  readonly input: Input
  /** Standard output: data only. */
  readonly output: Output
  /** Standard error: progress, warnings, errors and prompts. */
  readonly stderr: Output
  /** Milliseconds since the Unix epoch. */
  wallMs(): number
  /** Sleeps, and rejects if the signal is aborted. */
  readonly pause: (durationMs: number, signal: AbortSignal) => Promise<void>
  interruption(): Interruption
  /** Sends an IPC message to the parent process. Undefined if there is no IPC channel. */
  readonly sendToParent: ((message: object) => void) | undefined
  /** Loads the node runtime, which only some commands need. */
  loadNodeRunner(): Promise<NodeRunner>
  /** Returns the credential file of the coordinator that is installed on this machine, if there is one. */
  machineCredentialFile?(): Promise<string | undefined>
  /** Lazily loads a large module. */
  load: <T>(part: () => Promise<T>) => Promise<T>
}

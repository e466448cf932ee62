import type { NodeRunner } from './node-runner.ts'

/** A stream that text is written to: a terminal or a pipe. */
export interface Output {
  write(text: string | Uint8Array): unknown
  readonly isTTY?: boolean
  readonly columns?: number
  readonly rows?: number
  /** Tells once that there is room again, after `write` has answered false. */
  once?(event: 'drain', listener: () => void): unknown
}

/** A stream that input is read from: a terminal or a pipe. */
export interface Input extends NodeJS.ReadableStream {
  readonly isTTY?: boolean
  setRawMode?(isRaw: boolean): unknown
}

/** Asks a running node to stop: aborted by the first signal of the system, or when the parent process is gone. */
export interface Interruption {
  readonly signal: AbortSignal
  dispose(): void
}

/** Everything a command uses besides files and sockets. It is passed in, so that tests run commands in their own process. */
export interface CliHost {
  /** Arguments after the program's name. */
  readonly argv: readonly string[]
  readonly environment: Readonly<Record<string, string | undefined>>
  readonly workingDirectory: string
  /** The user's home directory. */
  readonly homeDirectory: string
  readonly platform: NodeJS.Platform
  readonly input: Input
  /** Standard output: data only. */
  readonly output: Output
  /** Standard error: progress, warnings, errors and prompts for people. */
  readonly talk: Output
  /** Milliseconds since the Unix epoch. */
  wallMs(): number
  /** Waits; rejects when the signal is aborted. */
  readonly pause: (durationMs: number, signal: AbortSignal) => Promise<void>
  interruption(): Interruption
  /** Tells the process that started this one; undefined when it opened no channel. */
  readonly sendToParent: ((message: object) => void) | undefined
  /** The node itself: loaded only by the commands that need it. */
  loadContext(): Promise<NodeRunner>
  /** Loads a large part of the program. */
  load: <T>(part: () => Promise<T>) => Promise<T>
}

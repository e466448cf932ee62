/* What passes between a task's queue and the process that runs one attempt of it. Users' values travel as JSON text. */
import type { Call } from '../../rpc/index.ts'

/** The size limit of a result, a step's value and a signal's data. */
export const VALUE_BYTES_MAX = 1024 ** 2
export const PROGRESS_BYTES_MAX = 4 * 1024
/** Each attempt gets its task's parameters and history in one message, so these limit their sum. */
export const TASK_BYTES_MAX = 7.5 * 1024 ** 2
export const STEPS_MAX = 10_000
export const STEP_NAME_CHARACTERS_MAX = 128
/** The longest delay, sleep or pause between attempts. */
export const DELAY_MS_MAX = 366 * 24 * 60 * 60 * 1_000
export const RETRY_LIMITS = { attempts: 1_000, entries: 100 } as const

export interface TaskError {
  name: string
  message: string
  /** One of our error codes, or the reason of a `ServiceError`. */
  code?: string | undefined
  stack?: string[] | undefined
  /** Only for the replay of a failed step: the message without those of its causes, and `details.reason` of a failed call. */
  ownMessage?: string | undefined
  reason?: string | undefined
}

/** An entry of a task's history. `wait` is the end of a `waitFor`, and `attempt` is one that failed or was interrupted. */
export interface TaskEntry {
  kind: 'step' | 'sleep' | 'wait' | 'signal' | 'attempt'
  name: string
  /** In Unix milliseconds. */
  startedMs: number
  endedMs: number
  value?: string | undefined
  error?: TaskError | undefined
  isTimedOut?: boolean | undefined
  /** Set for an attempt that ended through no fault of the task. */
  isInterrupted?: boolean | undefined
  node?: string | undefined
}

/** A sleep or a `waitFor` that has begun. */
export interface TaskWait {
  /** The name that its history entry will have. */
  name: string
  /** Absent for a sleep. */
  signal?: string | undefined
  sinceMs: number
  untilMs?: number | undefined
}

export interface AttemptStart {
  task: string
  attempt: number
  params: string
  history: readonly TaskEntry[]
  waits: readonly TaskWait[]
  /** The time on the queue's clock, which decides whether a wait is over. */
  nowMs: number
  /** Set if another project can write to the task's store. Its history is then not trusted. */
  isForeign?: boolean | undefined
}

export type AttemptEnd =
  /** `resultError` says why the result was not kept. */
  | { type: 'succeeded'; result?: string | undefined; resultError?: string | undefined }
  /** `callerMessage` is what a direct caller would have been told. */
  | { type: 'failed'; error: TaskError; callerMessage: string; isPermanent?: boolean | undefined }
  | { type: 'suspended'; waits: TaskWait[] }
  | { type: 'interrupted'; reason: string }
  /** Its process has exited unexpectedly, while it was running `taskCount` tasks. */
  | { type: 'crashed'; reason: string; taskCount: number }
  /** It has not begun. */
  | { type: 'returned' }

/** How a running attempt reports to its queue. */
export interface AttemptLink {
  /** Resolves when the entry is durable. Rejects if the queue no longer wants this attempt. */
  save(entry: TaskEntry): Promise<void>
  progress: (value: string) => Promise<void>
  /** Called when the method's `timeoutMs` has passed, although the handler goes on. */
  timedOut(): void
}

/** `abort` aborts the attempt's signal. `hand-over` lets it go on until its next step. */
export type AttemptInterruption = 'abort' | 'hand-over'

export interface Attempt {
  /** The method's current name, as `service/method`. */
  method: string
  start: AttemptStart
  /** With the ID of the span that the node reports for it, if any. */
  call: Call & { ownSpanId?: string | undefined }
  link: AttemptLink
}

/** Runs attempts in one instance of a service. */
export interface AttemptHost {
  /** Resolves only when the handler no longer runs. Never rejects. */
  run(attempt: Attempt): Promise<AttemptEnd>
  interrupt(task: string, interruption: AttemptInterruption): void
}

/** Returns the size that a JSON text adds to a message, where it is a string. */
export function bytesInMessage(text: string): number {
  return text.length < 1_024 ? text.length * 2 : Buffer.byteLength(JSON.stringify(text))
}

/** Returns the size that an entry adds to its task. */
export function bytesOfEntry({ name, value = '', error }: TaskEntry): number {
  return 100 + name.length * 3 + bytesInMessage(value) + (error ? JSON.stringify(error).length : 0)
}

import type { ReceivedOrAbsent } from './json-types.ts'
import type { CallOptions } from './service-proxy.ts'

/** What a task is doing. `dead` means that it has failed too often, and waits for a user to retry or drop it. */
export type TaskState = 'waiting' | 'running' | 'sleeping' | 'succeeded' | 'dead' | 'cancelled'

/** How a method's tasks are retried. The count starts again whenever a task saves a step. */
export interface RetryPolicy {
  /** How often a task is tried before it is dead-lettered. Default: 15, or one more than `delaysMs` has entries. */
  attempts?: number
  /** The pause before each retry. The last one repeats. Default: from 1 second to 10 minutes, doubling each time. */
  delaysMs?: readonly number[]
  /** The reasons of the `ServiceError`s that dead-letter a task at once, such as `CARD_DECLINED`. */
  except?: readonly string[]
}

/** The argument of a step's function. */
export interface TaskStep {
  /** The same each time this step of this task runs, and different for every other. Use it as an idempotency key. */
  readonly id: string
}

/**
 * The task that a handler is running. After a sleep, a failure or a deploy, the handler runs again from its start with the newest code, and
 * each saved step returns its saved value. Everything that has an effect therefore belongs in a step.
 */
export interface Task {
  /** @throws if the method was called directly */
  readonly id: string
  /** 1, plus the number of attempts that have failed. It is 0 if the method was called directly. */
  readonly attempt: number
  /** Runs `work` and saves its value as JSON, unless a value is already saved under this name. */
  step<Value>(name: string, work: (step: TaskStep) => Value): Promise<ReceivedOrAbsent<Awaited<Value>>>
  /** Pauses the task. It holds no process meanwhile. */
  sleep(name: string, durationMs: number): Promise<void>
  /** Pauses the task until it gets a signal with this name, and returns the signal's data. Returns undefined at the timeout. */
  // oxlint-disable-next-line typescript/no-explicit-any -- only the sender knows the data
  waitFor<Data = any>(name: string, options?: { timeoutMs?: number }): Promise<Data | undefined>
  /** Sets the JSON value that `tasks.get` and the dashboard show as the task's progress. It does nothing in a direct call. */
  progress(value: unknown): void
}

/** A task as `tasks.get` returns it. */
export interface TaskInfo {
  task: string
  /** As `service/method`. */
  method: string
  state: TaskState
  /** The number of attempts that have failed. */
  attempts: number
  /** Why it has failed last, is waiting or was cancelled. Empty if there is nothing to say. */
  reason: string
  progress?: unknown
  result?: unknown
  /** The names of the signals that it is waiting for. */
  waitsFor?: string[]
}

/** Reads and controls the tasks of the service's project. Each takes the ID that `later` has returned. */
export interface TaskClient {
  get(task: string): Promise<TaskInfo>
  /** Waits until the task has finished. Rejects with P2P_TASK_FAILED if it is dead or cancelled. */
  // oxlint-disable-next-line typescript/no-explicit-any -- an ID does not tell the method
  result<Result = any>(task: string, options?: Pick<CallOptions, 'timeoutMs' | 'signal'>): Promise<Result>
  /** Resolves once the signal is stored. It is kept until the task waits for it. */
  signal(task: string, name: string, data?: unknown): Promise<void>
  /** Aborts a running attempt, and starts no further step or attempt. @returns false if the task had already finished */
  cancel(task: string): Promise<boolean>
}

import type { TaskRecords } from './task-records.ts'

/** A request to a queue. Those that arrive during a commit share the next one. */
export interface Command<Result = unknown> {
  /** The tasks that it reads or changes. */
  ids?: readonly string[] | undefined
  /** About how much it writes. */
  bytes?: number
  /** Set if nothing waits for it urgently, so that it can share its commit with many others. */
  canWait?: boolean
  /** Loads anything else that it needs. A failure closes the queue. */
  read?: (records: TaskRecords) => Promise<void>
  /** Its result is passed on once the changes are durable. It may throw only before its first change. */
  apply(records: TaskRecords, nowMs: number): Result
}

export type Submit = <Result>(command: Command<Result>) => Promise<Result>

import type { Subject } from '../base/cluster/identity.ts'
import type { TaskState } from './contract/task-list.ts'

/** A call that is stored and retried until it succeeds. */
export interface TaskRequest {
  /** The method to call, as `service/method`. */
  method: string
  /** The parameters, as a JSON value. */
  params: unknown
  /** The service that queued the task. */
  service: string
  subject?: Subject | undefined
  /** Trace ID shared by all attempts. */
  traceId: string
  /** Length of the chain of calls and events that caused this task. */
  hops: number
}

/** A task as shown to users. Omits the parameters, which may contain secrets. */
export interface TaskFacts {
  id: number
  state: TaskState
  method: string
  /** Number of attempts that ran and failed. */
  attempts: number
  /** Time at which the task was queued, in Unix milliseconds. */
  addedMs: number
  /** Time of the next attempt, in Unix milliseconds. */
  dueMs: number
  /** Why the last attempt failed; empty if no attempt has failed. */
  reason: string
}

/** Selects tasks. An absent field matches every task. */
export interface TaskFilter {
  id?: number | undefined
  state?: TaskState | undefined
  /** `service/method`, or `service` for all of its methods. */
  method?: string | undefined
}

/** Statistics on a node's tasks for one target service. */
export interface QueueStats {
  service: string
  waiting: number
  deadLettered: number
  /** Waiting tasks that are due or have already failed. Excludes tasks that are merely scheduled for later. */
  backlog: number
  /** How long the most overdue task has been due; 0 if no task is due. */
  overdueMs: number
}

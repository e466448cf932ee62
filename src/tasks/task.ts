import type { Subject } from '../base/cluster/identity.ts'
import type { TaskState } from './contract/task-list.ts'

/** A call that is stored and retried until it succeeds. */
export interface TaskRequest {
  /** The method to call, as `service/method`. */
  method: string
  /** The parameters, as a JSON value. */
  params: unknown
  /** The service that makes the call: the one that queued the task or, for an event, the subscriber itself. */
  service: string
  /** Set if the publisher of an event has queued the task. */
  publisher?: string | undefined
  /** Whether `service` and the method belong to one project. The node that runs the task may know neither. */
  isToSibling?: boolean | undefined
  /** The `ProjectScope.id` of the task's origin, and that of the method, as far as they were known. */
  projectId?: string | undefined
  targetId?: string | undefined
  subject?: Subject | undefined
  /** Trace ID shared by all attempts. */
  traceId: string
  /** The span that queued the task, if it was recorded. */
  parentSpanId?: string | undefined
  /** Length of the chain of calls and events that caused this task. */
  hops: number
}

/** Returns the service whose project a task belongs to. */
export function originOf({ publisher, service }: TaskRequest): string {
  return publisher ?? service
}

/** A task on its way into a store. Only one that moves from another store has a history. */
export interface NewTask
  extends Pick<TaskFacts, 'addedMs' | 'dueMs'>,
    Partial<Pick<TaskFacts, 'state' | 'attempts' | 'reason'>> {
  request: TaskRequest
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

/** Selects the tasks that one of `origins` has queued, or that are for one of `targets`. If both are absent, it selects all. */
export interface TaskSelection {
  origins?: readonly string[] | undefined
  targets?: readonly string[] | undefined
}

/** The number of a store's tasks that one service has queued. */
export interface OriginCount {
  service: string
  count: number
}

/** Statistics on a store's tasks for one target service. */
export interface QueueStats {
  service: string
  waiting: number
  deadLettered: number
  /** Waiting tasks that are due or have already failed. Excludes tasks that are merely scheduled for later. */
  backlog: number
  /** How long the most overdue task has been due; 0 if no task is due. */
  overdueMs: number
}

/* What the leader can find and change among all tasks. It checks no rights and masks nothing. */
import type { TaskStateName } from './task-filters.ts'
import type { ChangedTasks, ListedTask, TaskAction, TaskPage, TimelineEntry, UnknownStore } from './task-schemas.ts'

/** Selects tasks. An absent field matches every task. */
export interface TaskFilter {
  /** A task's ID, or the option `id` with which it was queued. */
  task?: string | undefined
  states: readonly TaskStateName[]
  /** `service/method`, or `service` for all of its methods. */
  method?: string | undefined
  tenant?: string | undefined
  /** Only the tasks that one of these services has queued, or that are for one of them. */
  services?: readonly string[] | undefined
  /** Only the tasks that are for one of these services. */
  targets?: readonly string[] | undefined
}

export type TaskChange = Exclude<TaskAction, 'signal'>

/** A listed task, with what decides who may see which part of it. */
export interface TaskSummary extends ListedTask {
  /** The service that queued it, or published its event. Unknown on a node of 3.20. */
  origin?: string | undefined
  isEvent: boolean
  /** Whether its handler has run, so that `reason` may be what that has thrown. */
  hasRun: boolean
  /** Its place in the order of arrival. */
  seq: number
}

/** All that is stored of a task. Users' values are JSON text. */
export interface TaskRecord {
  summary: TaskSummary
  key?: string | undefined
  traceId?: string | undefined
  params?: string | undefined
  result?: string | undefined
  progress?: string | undefined
  timeline: (Omit<TimelineEntry, 'value'> & { value?: string | undefined })[]
  /** Those that its state allows. */
  actions: TaskAction[]
  notes: string[]
}

export interface TaskSearch {
  filter: TaskFilter
  /** Only the stores of this node. */
  nodeId?: string | undefined
}

/** The task, or else the stores that may have it. */
export type TaskLookup = { record: TaskRecord } | { unknown: UnknownStore[] }

export interface TaskAdmin {
  list(
    search: TaskSearch,
    page: { limit: number; cursor?: string | undefined },
  ): Promise<Omit<TaskPage, 'tasks'> & { tasks: TaskSummary[] }>
  find(id: string, services: TaskFilter['services']): Promise<TaskLookup>
  changeAll(change: TaskChange, search: TaskSearch): Promise<ChangedTasks>
  /** @throws {RpcError} if the task's state does not allow it */
  change(change: TaskChange, task: TaskSummary): Promise<void>
  /** @throws {RpcError} P2P_TASK_FINISHED, P2P_TASK_INVALID */
  signal(task: TaskSummary, name: string, data: unknown): Promise<void>
}

import type { OriginCount, QueueStats, TaskFacts, TaskFilter, TaskSelection } from './task.ts'

/** Maximum number of tasks that {@link TaskStore.read} returns. */
export const READ_MAX = 100
/** It also ends once its tasks have this size. */
export const READ_BYTES = 1024 ** 2

/** A task as a store takes it. */
export interface TaskRow extends Omit<TaskFacts, 'id'> {
  /** See `originOf`. */
  origin: string
  /** The JSON of its `TaskRequest`. */
  text: string
}

export interface StoredTask extends TaskFacts {
  /** Returns the JSON of its `TaskRequest`. @throws {Error} if that is damaged */
  text: () => string
}

/** A page of the task list: dead-lettered tasks first, then newest first within each state. */
export interface TaskPage {
  limit: number
  /** The last task of the previous page. */
  after?: Pick<TaskFacts, 'state' | 'id'> | undefined
}

/** The counts cover all matching tasks, not just this page. Pass `next`, if present, as `after` to get the next page. */
export interface ListedTasks {
  tasks: TaskFacts[]
  waiting: number
  aside: number
  next?: TaskPage['after']
}

export interface DueQuery {
  nowMs: number
  limit: number
  /** Maximum number of concurrent tasks per method, including those in `running`. */
  limitPerMethod: number
  /** The method of each running task, by task ID. */
  running: ReadonlyMap<number, string>
  paused: readonly string[]
}

export interface DueTasks<Task = StoredTask> {
  tasks: Task[]
  /** When the next task becomes due. */
  nextMs: number | undefined
  /** All methods with waiting tasks. */
  methods: string[]
}

export type TaskUpdate = Pick<TaskFacts, 'id' | 'method' | 'state' | 'attempts' | 'dueMs' | 'reason'>

export interface StoreStats {
  /** Services with the most dead-lettered tasks come first, and ties are broken by the largest backlog. */
  queues: QueueStats[]
  /** Empty for a database, whose tasks all come from one project. */
  origins: OriginCount[]
}

/**
 * Where tasks wait: on a node's disk, or in a project's PostgreSQL. One queue uses a store at a time. A change is durable when its promise
 * resolves, and every method throws a `StorageError` if it fails.
 */
export interface TaskStore {
  /** Whether there may be tasks. Unlike the other methods, it creates nothing. */
  exists(): Promise<boolean>
  /** Adds tasks atomically. Calls must not overlap. @returns their IDs */
  add(rows: readonly TaskRow[]): Promise<number[]>
  /** Takes the tasks to start, each method's most overdue first. The cost does not depend on the number of tasks. */
  claim(query: DueQuery): Promise<DueTasks>
  /** Returns a claimed task that has not run. */
  release(task: Pick<TaskFacts, 'id' | 'method' | 'dueMs'>): Promise<void>
  /** Records a failed attempt. */
  fail(update: TaskUpdate): Promise<void>
  /** Deletes tasks that have succeeded or moved. */
  remove(tasks: readonly Pick<TaskFacts, 'id' | 'method'>[]): Promise<void>
  /** Makes tasks due immediately and resets their attempt count. @returns their number */
  retry(filter: TaskFilter, nowMs: number): Promise<number>
  /** @returns the number of tasks */
  drop(filter: TaskFilter): Promise<number>
  list(filter: TaskFilter, page: TaskPage): Promise<ListedTasks>
  /** Returns whole tasks in the order of their IDs. The result is empty only at the end. */
  read(selection: TaskSelection, afterId: number): Promise<StoredTask[]>
  /** @param limit the most rows of each list */
  stats(nowMs: number, limit: number): Promise<StoreStats>
  close(): Promise<void>
}

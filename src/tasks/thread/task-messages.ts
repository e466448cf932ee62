import type { TaskFacts, TaskFilter, TaskSelection } from '../task.ts'
import type { DueQuery, DueTasks, ListedTasks, StoreStats, TaskPage, TaskRow, TaskUpdate } from '../task-store.ts'

interface Sealed {
  /** The encrypted `TaskRequest`. */
  sealed: Uint8Array
}

export type SealedTask = TaskFacts & Sealed

/** The requests that the task table accepts, and their responses. `TaskStore` describes most of them. */
export type TaskCalls = {
  open: { request: { path: string; bytesMax: number }; answer: null }
  /** @returns the ID of the first task; the rest are consecutive */
  add: { request: { tasks: (Omit<TaskRow, 'text'> & Sealed)[] }; answer: { firstId: number } }
  due: { request: DueQuery; answer: DueTasks<SealedTask> }
  failed: { request: TaskUpdate; answer: null }
  ended: { request: { ids: readonly number[] }; answer: null }
  retry: { request: { filter: TaskFilter; nowMs: number }; answer: { changed: number } }
  drop: { request: { filter: TaskFilter }; answer: { changed: number } }
  list: { request: TaskPage & { filter: TaskFilter }; answer: ListedTasks }
  read: { request: { selection: TaskSelection; afterId: number }; answer: SealedTask[] }
  /** Records the origins of some tasks. @returns the next tasks that lack one */
  label: { request: { labels: readonly { id: number; origin: string }[] }; answer: SealedTask[] }
  stats: { request: { nowMs: number; limit: number }; answer: StoreStats }
  close: { request: null; answer: null }
}

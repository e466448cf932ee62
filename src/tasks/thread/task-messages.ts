import type { EarlierTask } from '../store/earlier-task.ts'
import type { SqlValue, TaskChanges } from '../store/task-store.ts'

/** The requests that the task table accepts, and their responses. `TaskStore` describes them. */
export type TaskCalls = {
  /** `key` has 32 bytes, and encrypts the tasks. `earlierPath` is set if there is a file of a release up to 3.20. */
  open: { request: { path: string; key: Uint8Array; earlierPath?: string | undefined }; answer: null }
  query: { request: { sql: string; values: readonly SqlValue[] }; answer: unknown[] }
  write: { request: TaskChanges; answer: null }
  /** Returns the first of the tasks in the earlier file. */
  earlier: { request: null; answer: (Omit<EarlierTask, 'id'> & { id: number })[] }
  removeEarlier: { request: { lastId: number }; answer: null }
  close: { request: null; answer: null }
}

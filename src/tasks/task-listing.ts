import { messageOf } from '../base/errors.ts'
import type { TaskList, TaskState } from './contract/task-list.ts'
import type { TaskFacts, TaskFilter } from './task.ts'
import type { TaskQueue } from './task-queue.ts'
import type { ListedTasks } from './task-store.ts'

/** `STATE:NUMBER` of the last task of a page, and `:DATABASE` if it was in one. */
export const CURSOR = /^(aside|waiting):(\d{1,15})(?::([\w-]{1,63}))?$/

/** One of a node's stores. `database` is undefined for its own disk. */
export interface ListedQueue {
  database: string | undefined
  /** @throws {StorageError} P2P_STORAGE_UNAVAILABLE */
  open: () => Pick<TaskQueue, 'list'>
}

interface Position extends Pick<TaskFacts, 'state' | 'id'> {
  database: string | undefined
}

interface ListRequest {
  nodeId: string
  filter: TaskFilter
  limit: number
  cursor: string | undefined
}

/** Returns one page of the tasks in all of a node's stores: dead-lettered tasks first, and within each state the highest numbers first. */
export async function listTasks(queues: readonly ListedQueue[], request: ListRequest): Promise<TaskList> {
  const { nodeId, filter, limit, cursor } = request
  const after = positionOf(cursor)
  const found: (TaskFacts & Position)[] = []
  const databases: NonNullable<TaskList['databases']> = []
  const counts = { waiting: 0, aside: 0 }
  let hasMore = false

  for (const { database, open } of queues) {
    let listed: ListedTasks
    try {
      // Stores number their tasks separately, so a store that comes later may have the cursor's own number.
      const isLater = after && (database ?? '') > (after.database ?? '')
      listed = await open().list(filter, { limit, after: after && { ...after, id: after.id + (isLater ? 1 : 0) } })
    } catch (error) {
      if (database === undefined) throw error
      databases.push({ service: database, unknown: messageOf(error) })
      continue
    }

    const { tasks, waiting, aside, next } = listed
    found.push(...tasks.map((task) => ({ ...task, database })))
    counts.waiting += waiting
    counts.aside += aside
    hasMore ||= next !== undefined
    if (database !== undefined) databases.push({ service: database, waiting, aside })
  }

  const page = found.sort(compare).slice(0, limit)
  const last = hasMore || found.length > limit ? page.at(-1) : undefined
  return {
    ...counts,
    ...(last && { next_cursor: [last.state, last.id, last.database].filter((part) => part !== undefined).join(':') }),
    ...(databases.length > 0 && { databases }),
    tasks: page.map(({ id, database, addedMs, dueMs, ...task }) => ({
      task: `${database ?? nodeId}:${id}`,
      ...task,
      ...(database !== undefined && { database }),
      added_at_ms: addedMs,
      next_at_ms: dueMs,
    })),
  }
}

function positionOf(cursor: string | undefined): Position | undefined {
  const [, state, id, database] = CURSOR.exec(cursor ?? '') ?? []
  return state === undefined ? undefined : { state: state as TaskState, id: Number(id), database }
}

function compare(a: Position, b: Position): number {
  if (a.state !== b.state) return a.state === 'aside' ? -1 : 1
  if (a.id !== b.id) return b.id - a.id
  return (a.database ?? '') < (b.database ?? '') ? -1 : 1
}

/* The order and the pages of a list of tasks from several stores: dead tasks first, and then the newest first. */
import { messageOf } from '../base/errors.ts'
import type { TaskFilter, TaskSummary } from './contract/task-admin.ts'
import type { TaskList, TaskStates } from './contract/task-list.ts'
import { TASK_STATES, TASK_CURSOR } from './contract/task-filters.ts'
import type { NodeQueues } from './node-queues.ts'
import { noTasks } from './queue/task-counts.ts'
import type { TaskQueue } from './queue/task-queue.ts'
import { findTasks, type FoundTask, type ListPosition, statesOf } from './queue/task-search.ts'
import { digestOf } from './task.ts'

interface Position extends ListPosition {
  /** Orders the tasks that have the same number in different stores. */
  store: string
}

interface ListRequest {
  filter: TaskFilter
  limit: number
  cursor: string | undefined
  /** Whether the caller may read the logs of all services. Any other gets neither their errors nor their tenants. */
  readsLogs: boolean
}

/** Returns one page of the tasks in all of a node's stores. */
export async function listTasks(queues: NodeQueues, request: ListRequest): Promise<TaskList> {
  const { filter, limit, cursor, readsLogs } = request
  const after = positionOf(cursor)
  const found: (FoundTask & Position)[] = []
  const databases: NonNullable<TaskList['databases']> = []
  const total = statesOf(noTasks(), 0)

  for (const database of [undefined, ...queues.databases().map(({ service }) => service)]) {
    try {
      const queue = await queues.existing(database)
      if (!queue) continue

      const store = database ?? ''
      const { tasks, counts } = await findAfter(queue, filter, { limit: limit + 1, after, store })

      found.push(...tasks.map((each) => ({ ...each, store, isDead: each.state === 'dead', seq: each.task.seq })))
      for (const state of TASK_STATES) total[state] += counts[state]
      if (database !== undefined) databases.push({ service: database, ...unfinishedOf(counts, filter) })
    } catch (error) {
      if (database === undefined) throw error
      databases.push({ service: database, unknown: messageOf(error) })
    }
  }

  const page = found.sort(compare).slice(0, limit)
  const last = found.length > limit ? page.at(-1) : undefined
  return {
    ...unfinishedOf(total, filter),
    states: total,
    ...(last && { next_cursor: cursorOf(last) }),
    ...(databases.length > 0 && { databases }),
    tasks: page.map((each) => listedOf(each, readsLogs)),
  }
}

/** Returns the tasks of one store that come after a position. */
export function findAfter(
  queue: TaskQueue,
  filter: TaskFilter,
  { limit, after, store }: { limit: number; after: Position | undefined; store: string },
): ReturnType<typeof findTasks> {
  // Stores number their tasks separately, so a store that comes later may have the position's own number.
  const isLater = after !== undefined && store > after.store
  return findTasks(queue, filter, { limit, after: after && { ...after, seq: after.seq + (isLater ? 1 : 0) } })
}

function listedOf({ task, state, reason, store }: FoundTask & Position, readsLogs: boolean): TaskList['tasks'][number] {
  const { id, method, request, status, dueMs } = task
  const isHidden = !readsLogs && reason !== '' && reason === status.reason
  return {
    task: id,
    ...(store !== '' && { database: store }),
    state: state === 'dead' ? 'aside' : state,
    method,
    attempts: status.attempts ?? 0,
    added_at_ms: status.addedMs,
    next_at_ms: dueMs,
    reason: isHidden ? `An attempt has failed. For details, run: p2p tasks show ${id}` : reason,
    tenant: readsLogs ? request?.subject?.tenant : undefined,
  }
}

function unfinishedOf(counts: TaskStates, { states }: TaskFilter): Pick<TaskList, 'waiting' | 'aside'> {
  const count = (state: keyof TaskStates): number => (states.includes(state) ? counts[state] : 0)
  return { waiting: count('waiting') + count('running') + count('sleeping'), aside: count('dead') }
}

export function positionOf(cursor: string | undefined): Position | undefined {
  const [, state, seq, store = ''] = TASK_CURSOR.exec(cursor ?? '') ?? []
  return state === undefined ? undefined : { isDead: state === 'aside', seq: Number(seq), store }
}

/** Returns a task's position in a list of the whole cluster. */
export function positionOfTask(task: TaskSummary): Position {
  return { isDead: task.state === 'dead', seq: task.seq, store: storeKeyOf(task) }
}

/** It is a digest, so that a cursor does not name the database of another project. */
export function storeKeyOf({ node_id: nodeId, database }: Pick<TaskSummary, 'node_id' | 'database'>): string {
  return digestOf(database ?? nodeId).slice(0, 12)
}

export function cursorOf({ isDead, seq, store }: Position): string {
  return `${isDead ? 'aside' : 'waiting'}:${seq}${store === '' ? '' : `:${store}`}`
}

export function compare(a: Position, b: Position): number {
  if (a.isDead !== b.isDead) return a.isDead ? -1 : 1
  if (a.seq !== b.seq) return b.seq - a.seq
  return a.store === b.store ? 0 : a.store < b.store ? -1 : 1
}

import { messageOf } from '../base/errors.ts'
import { storedValue } from '../service/index.ts'
import { TASK_STATES, type TaskList, type TaskStates } from './contract/task-list.ts'
import type { NodeQueues } from './node-queues.ts'
import { noTasks } from './queue/task-counts.ts'
import { findTasks, type FoundTask, type ListPosition, statesOf, type TaskFilter } from './queue/task-search.ts'

/** The position of the last task of a page. It begins with `aside` if that task is dead. */
export const CURSOR = /^(aside|waiting):(\d{1,15})(?::([\w-]{1,63}))?$/

interface Position extends ListPosition {
  database: string | undefined
}

interface ListRequest {
  filter: TaskFilter
  limit: number
  cursor: string | undefined
}

/** Returns one page of the tasks in all of a node's stores: dead tasks first, and then the newest first. */
export async function listTasks(queues: NodeQueues, { filter, limit, cursor }: ListRequest): Promise<TaskList> {
  const after = positionOf(cursor)
  const found: (FoundTask & Position)[] = []
  const databases: NonNullable<TaskList['databases']> = []
  const total = statesOf(noTasks(), 0)

  for (const database of [undefined, ...queues.databases().map(({ service }) => service)]) {
    try {
      const queue = await queues.existing(database)
      if (!queue) continue

      // Stores number their tasks separately, so a store that comes later may have the cursor's own number.
      const isLater = after && (database ?? '') > (after.database ?? '')
      const page = { limit: limit + 1, after: after && { ...after, seq: after.seq + (isLater ? 1 : 0) } }
      const { tasks, counts } = await findTasks(queue, filter, page)

      found.push(...tasks.map((each) => ({ ...each, database, isDead: each.state === 'dead', seq: each.task.seq })))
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
    tasks: page.map(listedOf),
  }
}

function listedOf({ task, state, reason, database }: FoundTask & Position): TaskList['tasks'][number] {
  const { id, method, request, status, dueMs } = task
  return {
    task: id,
    ...(database !== undefined && { database }),
    state: state === 'dead' ? 'aside' : state,
    method,
    attempts: status.attempts ?? 0,
    added_at_ms: status.addedMs,
    next_at_ms: dueMs,
    reason,
    tenant: request?.subject?.tenant,
    progress: storedValue(status.progress),
  }
}

function unfinishedOf(counts: TaskStates, { states }: TaskFilter): Pick<TaskList, 'waiting' | 'aside'> {
  const count = (state: keyof TaskStates): number => (states.includes(state) ? counts[state] : 0)
  return { waiting: count('waiting') + count('running') + count('sleeping'), aside: count('dead') }
}

function positionOf(cursor: string | undefined): Position | undefined {
  const [, state, seq, database] = CURSOR.exec(cursor ?? '') ?? []
  return state === undefined ? undefined : { isDead: state === 'aside', seq: Number(seq), database }
}

function cursorOf({ isDead, seq, database }: Position): string {
  return `${isDead ? 'aside' : 'waiting'}:${seq}${database === undefined ? '' : `:${database}`}`
}

function compare(a: Position, b: Position): number {
  if (a.isDead !== b.isDead) return a.isDead ? -1 : 1
  if (a.seq !== b.seq) return b.seq - a.seq
  return (a.database ?? '') < (b.database ?? '') ? -1 : 1
}

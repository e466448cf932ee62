import { StorageError } from '../../base/errors.ts'
import { serviceOf } from '../../service/index.ts'
import { inBatches, readContents, selectTasks } from '../store/task-rows.ts'
import { isFinished, type NewTask, type QueuedTask, type TaskRequest } from '../task.ts'
import type { TaskQueue } from './task-queue.ts'

const PAGE = 200

/** Selects the tasks that one of `origins` has queued, or that are for one of `targets`. If both are absent, it selects all. */
export interface MovedTasks {
  origins?: readonly string[] | undefined
  targets?: readonly string[] | undefined
}

export interface TaskMover {
  /** Returns the request with which a task leaves, or undefined if it stays. */
  requestOf(task: QueuedTask): TaskRequest | undefined
  /** Resolves once the other store has them. */
  send(tasks: NewTask[]): Promise<void>
}

/**
 * Passes tasks to another store, oldest first, and deletes them here. If the node exits in between, both stores have them. A task that is
 * running stays, and so do those that wait for its key.
 * @returns their number
 */
export function moveTasks(
  queue: TaskQueue,
  selection: MovedTasks,
  mover: TaskMover,
  signal: AbortSignal,
): Promise<number> {
  const stayingKeys = new Set<string>()

  return removeInBatches(queue, selection, { signal, isMove: true }, async (tasks) => {
    const [unheard] = queue.runners.unheard
    if (unheard !== undefined)
      throw new StorageError('P2P_STORAGE_UNAVAILABLE', `${unheard} has not said which tasks it is running`)
    for (const { key } of queue.attempts.all()) stayingKeys.add(key)

    const ids = tasks.map(({ id }) => id)
    const contents = await readContents(queue.store, ids)
    const moving = tasks.flatMap((task): NewTask | [] => {
      const { id, seq, state, status, key, dueMs } = task
      const { params, result, history } = contents.get(id) ?? {}
      const mustStay = queue.attempts.has(id) || (key !== '' && !isFinished(state) && stayingKeys.has(key))
      const request = mustStay ? undefined : mover.requestOf(task)
      if (request && params !== undefined && history)
        return { id, request, params, addedMs: status.addedMs, dueMs, past: { seq, state, status, result, history } }

      if (!isFinished(state)) stayingKeys.add(key)
      return []
    })

    if (moving.length > 0) await mover.send(moving)
    return tasks.filter((task) => moving.some(({ id }) => id === task.id))
  })
}

/** Deletes tasks, and aborts their attempts. @returns their number */
export function eraseTasks(
  queue: TaskQueue,
  selection: MovedTasks,
  isObsolete: (task: QueuedTask) => boolean,
  signal: AbortSignal,
): Promise<number> {
  return removeInBatches(queue, selection, { signal, isMove: false }, async (tasks) => tasks.filter(isObsolete))
}

async function removeInBatches(
  queue: TaskQueue,
  { origins, targets }: MovedTasks,
  { signal, isMove }: { signal: AbortSignal; isMove: boolean },
  take: (tasks: QueuedTask[]) => Promise<QueuedTask[]>,
): Promise<number> {
  const { store, counts } = queue
  const methods = counts
    .groups()
    .flatMap(({ method }) => ((!origins && !targets) || targets?.includes(serviceOf(method)) ? method : []))
  const isSelected = `(origin ${store.isIn('$2')} OR method ${store.isIn('$3')})`

  let count = 0
  for (let afterSeq = -1; ; ) {
    const page = await selectTasks(
      (sql, values) => store.search(sql, values),
      `seq > $1 AND ${isSelected} ORDER BY seq LIMIT ${PAGE}`,
      [afterSeq, origins ?? [], methods],
    )

    for (const batch of inBatches(page, ({ bytes }) => bytes)) {
      signal.throwIfAborted()
      const ids = batch.map(({ id }) => id)
      count += await queue.removeAfter(async (records) => {
        await records.load(ids)
        return take(ids.flatMap((id) => records.get(id) ?? []))
      }, isMove)
    }
    if (page.length < PAGE) return count
    afterSeq = page.at(-1)?.seq ?? Infinity
  }
}

import { codeOf, messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { ProjectScope } from '../../base/services/scope.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import type { PublishedEvent } from '../../service/index.ts'
import { isFinal } from '../new-tasks.ts'
import { digestOf, keyColumn, type NewTask } from '../task.ts'
import { contentOf, type RowContent, type RowSource } from './outbox-entry.ts'
import type { OutboxRow, OutboxTable } from './outbox-table.ts'

export interface ForwardNeeds {
  log: Logger
  /** Stores all of the tasks in the project's queue, or none. One whose ID is there already is that task. */
  store: (tasks: NewTask[]) => Promise<unknown>
  /** Gives an event to the subscribers. @param queued the methods that have it as a task */
  deliver(event: PublishedEvent, scope: ProjectScope, queued: readonly string[]): void
}

interface Item extends RowContent {
  seq: string
}

/**
 * Moves rows from an outbox to the project's queue. It can be interrupted anywhere, because a row always gives the same task IDs.
 * @throws the first failure that is worth a retry, after all other rows have been handled
 */
export async function forwardRows(
  needs: ForwardNeeds,
  table: OutboxTable,
  rows: readonly OutboxRow[],
  source: RowSource,
): Promise<void> {
  const refused: { seq: string; reason: string }[] = []
  const refuse = (seq: string, error: unknown): void => void refused.push({ seq, reason: cutReason(messageOf(error)) })

  const items: Item[] = []
  for (const row of rows) {
    try {
      items.push({ seq: row.seq, ...contentOf(row, source) })
    } catch (error) {
      refuse(row.seq, error)
    }
  }

  const stored = new Set<Item>()
  const storeGroup = async (group: readonly Item[]): Promise<void> => {
    const isTogether = group.length > 1 && !isNamed(group[0]?.tasks[0]) && (await storeTogether(needs, group))
    for (const item of group) {
      try {
        if (!isTogether) await storeCommitted(needs, item.tasks)
        stored.add(item)
      } catch (error) {
        if (!isFinal(error)) throw error
        refuse(item.seq, error)
      }
    }
  }
  const outcomes = await Promise.allSettled(Map.groupBy(items, groupOf).values().map(storeGroup))

  // A subscriber gets an event at most once, so the row must be gone first.
  const done = items.filter((item) => stored.has(item))
  if (done.length > 0) await table.remove(done.map(({ seq }) => seq))
  for (const { event, tasks } of done) {
    const queued = tasks.map(({ request }) => request.method)
    if (event) needs.deliver(event, source.scope, queued)
  }

  for (const [reason, same] of Map.groupBy(refused, (each) => each.reason)) {
    const seqs = same.map(({ seq }) => seq)
    await table.refuse(seqs, reason)
    needs.log.error('Refused a task or an event of a transaction. Its row stays in the table p2p.outbox', {
      reason,
      count: seqs.length,
      seq: seqs[0],
    })
  }

  for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
}

/** The rows of a group are stored in order. Groups are stored at the same time, so that they share a commit and do not hold each other up. */
function groupOf({ tasks }: Item): string {
  const [first] = tasks
  return first && isNamed(first)
    ? keyColumn(first.request) || first.id
    : tasks.map(({ request }) => request.method).join()
}

/** Such a task is stored alone, because it may conflict with the one before it. */
function isNamed(task: NewTask | undefined): boolean {
  return (task?.request.name ?? task?.request.key) !== undefined
}

/** @returns false if the queue has refused one of them */
async function storeTogether({ store }: ForwardNeeds, group: readonly Item[]): Promise<boolean> {
  const tasks = group.flatMap((item) => item.tasks)
  try {
    if (tasks.length > 0) await store(tasks)
    return true
  } catch (error) {
    if (isFinal(error)) return false
    throw error
  }
}

/** Stores the tasks of one row. */
export async function storeCommitted({ store }: Pick<ForwardNeeds, 'store'>, tasks: NewTask[]): Promise<void> {
  const [first] = tasks
  if (!first) return

  try {
    await store(tasks)
  } catch (error) {
    if (codeOf(error) !== 'P2P_TASK_CONFLICT') throw error
    await store([deadCopyOf(first)])
  }
}

/** The transaction has committed, so its code can no longer get an error. A dead task raises an alert, and can be retried or dropped. */
function deadCopyOf(task: NewTask): NewTask {
  const { id, request, params, addedMs } = task
  const reason = `A transaction queued it with the id "${request.name}", which task ${id} has with other parameters or for another tenant. Retry it to run it anyway`
  return {
    ...task,
    id: `${id}-${digestOf(params, request.subject?.tenant).slice(0, 12)}`,
    request: { ...request, name: undefined },
    dueMs: addedMs,
    past: { seq: 0, state: 'dead', status: { addedMs, reason }, history: [] },
  }
}

/* Converts between tasks and rows. Users can edit a project's database, so what is read is validated. */
import { tryParseJson } from '../../base/json/parse-json.ts'
import { HISTORY_ENTRY, type TaskEntry } from '../../service/index.ts'
import { TASK_REQUEST, TASK_STATUS } from '../task-schemas.ts'
import type { QueuedTask } from '../task.ts'
import type { SqlValue, TaskRow, TaskStore, TaskUpdate } from './task-store.ts'

/** The parameters of a task up to this size are kept in memory while it waits for an instance. */
export const SMALL_TASK_BYTES = 4_096

const COLUMNS = `id, seq, method, origin, tenant, name, key, state, turn, due, bytes, request, status,
  CASE WHEN bytes <= ${SMALL_TASK_BYTES} THEN params END AS params,
  (SELECT 1 FROM history WHERE task = id LIMIT 1) AS has_history`

/** The large parts of a task. */
export interface TaskContent {
  /** Undefined if they are damaged. */
  params: string | undefined
  result: string | undefined
  /** In the order in which it was saved. Undefined if it is damaged. */
  history: TaskEntry[] | undefined
}

type SelectedRow = Omit<TaskRow, 'result'> & { has_history: 1 | null }

type Query = <Row>(sql: string, values?: readonly SqlValue[]) => Promise<Row[]>

/** @param rest the SQL after `WHERE` */
export async function selectTasks(query: Query, rest: string, values: readonly SqlValue[]): Promise<QueuedTask[]> {
  const rows = await query<SelectedRow>(`SELECT ${COLUMNS} FROM tasks WHERE ${rest}`, values)
  return rows.map(taskOf)
}

/** It names each column, because rest and spread syntax would take most of the time of reading a backlog. */
function taskOf(row: SelectedRow): QueuedTask {
  const { id, seq, method, origin, tenant, name, key, state, turn, bytes } = row
  const request = TASK_REQUEST.safeParse(tryParseJson(row.request ?? '')).data
  if (request) request.method = method

  return {
    id,
    seq,
    method,
    origin,
    tenant,
    name,
    key,
    state,
    turn,
    bytes,
    request,
    status: TASK_STATUS.safeParse(tryParseJson(row.status ?? '')).data ?? { addedMs: 0 },
    dueMs: row.due,
    hasHistory: row.has_history !== null,
    params: row.params ?? undefined,
    result: undefined,
  }
}

/** Returns the content of each task that exists. */
export async function readContents(store: TaskStore, ids: readonly string[]): Promise<Map<string, TaskContent>> {
  const rows = await store.read<Pick<TaskRow, 'id' | 'params' | 'result'>>(
    `SELECT id, params, result FROM tasks WHERE id ${store.isIn('$1')}`,
    [ids],
  )
  const entries = await store.read<{ task: string; seq: number; entry: string | null }>(
    `SELECT task, seq, entry FROM history WHERE task ${store.isIn('$1')}`,
    [ids],
  )

  const byTask = Map.groupBy(
    entries.sort((a, b) => a.seq - b.seq),
    ({ task }) => task,
  )
  return new Map(
    rows.map(({ id, params, result }) => {
      const history = (byTask.get(id) ?? []).map(({ entry }) => HISTORY_ENTRY.safeParse(tryParseJson(entry ?? '')).data)
      const isWhole = history.every((entry) => entry !== undefined)
      return [id, { params: params ?? undefined, result: result ?? undefined, history: isWhole ? history : undefined }]
    }),
  )
}

/** Splits tasks into batches of about this size. A larger task is alone in its batch. */
export function inBatches<Item>(
  items: readonly Item[],
  bytesOf: (item: Item) => number,
  bytesMax = 1024 ** 2,
): Item[][] {
  const batches: Item[][] = []
  let bytes = Infinity
  for (const item of items) {
    const size = bytesOf(item)
    if (bytes + size > bytesMax) {
      batches.push([])
      bytes = 0
    }
    batches.at(-1)?.push(item)
    bytes += size
  }
  return batches
}

export function updateOf({ id, state, turn, dueMs, bytes, status, result }: QueuedTask): TaskUpdate {
  return { id, state, turn, due: dueMs, bytes, status: JSON.stringify(status), result: result ?? null }
}

export function rowOf(task: QueuedTask): TaskRow {
  const { seq, method, origin, tenant, name, key, request, params } = task
  const row = updateOf(task)
  return Object.assign(row, {
    seq,
    method,
    origin,
    tenant,
    name,
    key,
    request: JSON.stringify(request),
    params: params ?? null,
  })
}

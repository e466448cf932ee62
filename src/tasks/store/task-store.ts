import type { NewTask, StoredState } from '../task.ts'

/** A row of the table `tasks`. docs/internals/tasks.md describes the columns. */
export interface TaskRow {
  id: string
  seq: number
  method: string
  origin: string
  tenant: string
  name: string
  key: string
  state: StoredState
  turn: number
  due: number
  bytes: number
  request: string | null
  params: string | null
  status: string | null
  result: string | null
}

export type TaskUpdate = Pick<TaskRow, 'id' | 'state' | 'turn' | 'due' | 'bytes' | 'status' | 'result'>

/** A row of the table `history`. One that exists is left as it is. */
export interface HistoryRow {
  task: string
  name: string
  seq: number
  entry: string
}

export interface TaskChanges {
  added: TaskRow[]
  updated: TaskUpdate[]
  history: HistoryRow[]
  /** Their history is deleted too. */
  deleted: string[]
  /** The queue's own record, as JSON. */
  queue: string[]
}

export type SqlValue = string | number | readonly string[]

/** Some of the tasks that an earlier release has stored. */
export interface EarlierTasks {
  tasks: NewTask[]
  /** Deletes them, once they are in the queue. */
  remove(): Promise<void>
}

/**
 * The tables of one queue, in SQLite or PostgreSQL. It has no logic of its own, and both run the same queries. Every method throws a
 * `StorageError` if it fails.
 */
export interface TaskStore {
  /** Resolves with the reason if the store can no longer be used. */
  readonly closed: Promise<string>
  /** Runs a query that finds its rows through an index, in order with the writes. Its parameters are `$1`, `$2` and so on. */
  read<Row>(sql: string, values?: readonly SqlValue[]): Promise<Row[]>
  /** Runs a query that may read the whole table, without holding up the writes where that is possible. */
  search<Row>(sql: string, values?: readonly SqlValue[]): Promise<Row[]>
  /** Returns the SQL for "is one of the list in this parameter". */
  isIn(parameter: string): string
  /** Returns the SQL for a table with the list in this parameter, whose column is `value`. */
  rowsOf(parameter: string, table: string): string
  /** Writes everything in one durable commit. */
  write(changes: TaskChanges): Promise<void>
  /** Returns undefined when none is left. */
  earlierTasks(): Promise<EarlierTasks | undefined>
  close(): Promise<void>
}

export const IS_UNFINISHED = "state IN ('scheduled', 'retrying', 'blocked', 'ready', 'sleeping')"
export const HOLDS_KEY = "key <> '' AND state IN ('scheduled', 'retrying', 'ready', 'sleeping')"
export const IS_TIMED = "state IN ('scheduled', 'retrying', 'sleeping')"
export const IS_EXPIRING = "state IN ('succeeded', 'cancelled')"

/** @param types the names of two column types in the store's dialect */
export function schemaOf({ number, content }: { number: string; content: string }): string {
  return `
    CREATE TABLE IF NOT EXISTS tasks (
      id TEXT PRIMARY KEY, seq ${number}, method TEXT, origin TEXT, tenant TEXT, name TEXT, key TEXT, state TEXT,
      turn ${number}, due ${number}, bytes ${number}, request ${content}, status ${content}, result ${content}, params ${content}
    );
    CREATE INDEX IF NOT EXISTS tasks_order ON tasks (seq);
    CREATE INDEX IF NOT EXISTS tasks_ready ON tasks (method, turn, seq) WHERE state = 'ready';
    CREATE INDEX IF NOT EXISTS tasks_timed ON tasks (due) WHERE ${IS_TIMED};
    CREATE INDEX IF NOT EXISTS tasks_blocked ON tasks (key, seq) WHERE state = 'blocked';
    CREATE INDEX IF NOT EXISTS tasks_key ON tasks (key) WHERE ${HOLDS_KEY};
    CREATE INDEX IF NOT EXISTS tasks_expiring ON tasks (due) WHERE ${IS_EXPIRING} AND name = '';
    CREATE INDEX IF NOT EXISTS tasks_expiring_named ON tasks (due) WHERE ${IS_EXPIRING} AND name <> '';
    CREATE TABLE IF NOT EXISTS history (task TEXT, name TEXT, seq ${number}, entry ${content}, PRIMARY KEY (task, name));
    CREATE TABLE IF NOT EXISTS queue (id INTEGER PRIMARY KEY, record TEXT);`
}

import type { DatabaseSync, StatementSync } from 'node:sqlite'
import {
  cachedStatements,
  DATABASE_BUSY_MS,
  inTransaction,
  prepareDatabase,
  useSchema,
} from '../../base/services/prepare-database.ts'
import { schemaOf } from '../store/task-store.ts'
import { seal, unseal } from './sealed-text.ts'
import type { TaskCalls } from './task-messages.ts'

const EARLIER_BATCH = { count: 500, bytes: 1024 ** 2 }

const SETTINGS = `
  PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -4096; PRAGMA wal_autocheckpoint = 1000;
  PRAGMA journal_size_limit = 4194304;`

/** Node.js 24 prints a warning when SQLite is loaded, so importing `p2p-core/testing` must not load it. */
function openFile(path: string): DatabaseSync {
  return new (process.getBuiltinModule('node:sqlite').DatabaseSync)(path, { timeout: DATABASE_BUSY_MS })
}

/** The SQLite tables of a node's tasks. Every BLOB in them is encrypted text. */
export class TaskTable {
  readonly #db: DatabaseSync
  readonly #statement: (sql: string) => StatementSync
  readonly #key: Uint8Array
  readonly #earlierPath: string | undefined

  /** @throws any SQLite error */
  constructor({ path, key, earlierPath }: TaskCalls['open']['request']) {
    this.#db = prepareDatabase(openFile(path), (db) => {
      db.exec(SETTINGS)
      useSchema(db, 1, `${schemaOf({ number: 'INTEGER', content: 'BLOB' })} PRAGMA user_version = 1;`)
    })
    this.#statement = cachedStatements(this.#db)
    this.#key = key
    this.#earlierPath = earlierPath
  }

  query({ sql, values }: TaskCalls['query']['request']): TaskCalls['query']['answer'] {
    const parameters = values.map((value, index) => [
      `$${index + 1}`,
      typeof value === 'object' ? JSON.stringify(value) : value,
    ])
    const rows: Record<string, unknown>[] = this.#statement(sql).all(Object.fromEntries(parameters) as never)

    for (const row of rows)
      for (const [column, value] of Object.entries(row))
        if (value instanceof Uint8Array) row[column] = unseal(value, this.#key)
    return rows
  }

  write({ added, updated, history, deleted, queue }: TaskCalls['write']['request']): null {
    const sealed = (text: string | null): Uint8Array | null => (text === null ? null : seal(text, this.#key))
    const insert = this.#statement(`INSERT INTO tasks VALUES (
      :id, :seq, :method, :origin, :tenant, :name, :key, :state, :turn, :due, :bytes, :request, :status, :result, :params)`)
    const update = this.#statement(
      'UPDATE tasks SET state = :state, turn = :turn, due = :due, bytes = :bytes, status = :status, result = :result WHERE id = :id',
    )
    const append = this.#statement('INSERT OR IGNORE INTO history VALUES (:task, :name, :seq, :entry)')

    inTransaction(this.#db, () => {
      for (const { request, params, status, result, ...row } of added)
        insert.run({
          ...row,
          request: sealed(request),
          params: sealed(params),
          status: sealed(status),
          result: sealed(result),
        })
      for (const row of updated) update.run({ ...row, status: sealed(row.status), result: sealed(row.result) })
      for (const row of history) append.run({ ...row, entry: sealed(row.entry) })
      for (const id of deleted) {
        this.#statement('DELETE FROM tasks WHERE id = ?').run(id)
        this.#statement('DELETE FROM history WHERE task = ?').run(id)
      }
      for (const record of queue) this.#statement('INSERT OR REPLACE INTO queue VALUES (1, ?)').run(record)
    })
    return null
  }

  earlier(): TaskCalls['earlier']['answer'] {
    if (this.#earlierPath === undefined) return []

    using db = openFile(this.#earlierPath)
    if (!db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'tasks'").get()) return []

    const tasks: TaskCalls['earlier']['answer'] = []
    const select = db.prepare(
      'SELECT id, state, method, attempts, reason, added AS addedMs, due AS dueMs, sealed FROM tasks ORDER BY id',
    )
    let bytes = 0
    for (const { state, sealed, ...row } of select.iterate()) {
      const request = unseal(sealed as Uint8Array, this.#key)
      tasks.push({ ...row, isDead: state === 'aside', request } as (typeof tasks)[number])
      bytes += request?.length ?? 0
      if (tasks.length >= EARLIER_BATCH.count || bytes >= EARLIER_BATCH.bytes) break
    }
    return tasks
  }

  /** The file stays, so that 3.20 would not use the same numbers again after a downgrade. */
  removeEarlier({ lastId }: TaskCalls['removeEarlier']['request']): null {
    using db = openFile(this.#earlierPath as string)
    db.prepare('DELETE FROM tasks WHERE id <= ?').run(lastId)
    if (!db.prepare('SELECT 1 FROM tasks').get()) db.exec('VACUUM')
    return null
  }

  close(): void {
    this.#db.close()
  }
}

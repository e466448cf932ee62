import { DatabaseSync } from 'node:sqlite'
import { DATABASE_BUSY_MS, inTransaction, prepareDatabase } from '../../base/services/prepare-database.ts'
import type { TaskState } from '../contract/task-list.ts'
import type { OriginCount, QueueStats, TaskFacts, TaskFilter } from '../task.ts'
import { READ_BYTES, READ_MAX } from '../task-store.ts'
import { addOrigins, createTable } from './schema-steps.ts'
import type { SealedTask, TaskCalls } from './task-messages.ts'

const WHOLE_TASK = 'id, state, method, attempts, added AS addedMs, due AS dueMs, reason, sealed'
const SERVICE_OF_METHOD = "substr(method, 1, instr(method || '/', '/') - 1)"
const PAGE_BYTES = 4_096

/** The SQLite table of a node's tasks. */
export class TaskTable {
  readonly #db: DatabaseSync
  #hasOrigins = false

  /** @throws any SQLite error */
  constructor({ path, bytesMax }: TaskCalls['open']['request']) {
    this.#db = prepareDatabase(new DatabaseSync(path, { timeout: DATABASE_BUSY_MS }), (db) => {
      db.exec(`
        PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -1024; PRAGMA wal_autocheckpoint = 500;
        PRAGMA journal_size_limit = 4194304;
      `)
      createTable(db)
      db.exec(`PRAGMA max_page_count = ${Math.floor(bytesMax / PAGE_BYTES)}`)
    })
  }

  add({ tasks }: TaskCalls['add']['request']): TaskCalls['add']['answer'] {
    this.#requireOrigins()
    const insert = this.#db.prepare(
      'INSERT INTO tasks (state, method, origin, attempts, added, due, reason, sealed) VALUES (?, ?, ?, ?, ?, ?, ?, ?)',
    )
    const [first] = inTransaction(this.#db, () =>
      tasks.map(({ state, method, origin, attempts, addedMs, dueMs, reason, sealed }) =>
        insert.run(state, method, origin, attempts, Math.round(addedMs), Math.round(dueMs), reason, sealed),
      ),
    )
    return { firstId: Number(first?.lastInsertRowid ?? 0) }
  }

  read({ selection: { origins, targets }, afterId }: TaskCalls['read']['request']): TaskCalls['read']['answer'] {
    this.#requireOrigins()
    const selected = this.#db.prepare(`
      SELECT ${WHOLE_TASK} FROM tasks WHERE id > ? AND (
        ? OR +origin IN (SELECT value FROM json_each(?)) OR ${SERVICE_OF_METHOD} IN (SELECT value FROM json_each(?))
      ) ORDER BY id LIMIT ${READ_MAX}`)
    const isAll = Number(!origins && !targets)
    return firstBytes(selected.iterate(afterId, isAll, JSON.stringify(origins ?? []), JSON.stringify(targets ?? [])))
  }

  label({ labels }: TaskCalls['label']['request']): TaskCalls['label']['answer'] {
    this.#requireOrigins()
    const update = this.#db.prepare('UPDATE tasks SET origin = ? WHERE id = ?')
    if (labels.length > 0) inTransaction(this.#db, () => labels.map(({ id, origin }) => update.run(origin, id)))

    return firstBytes(
      this.#db.prepare(`SELECT ${WHOLE_TASK} FROM tasks WHERE origin IS NULL LIMIT ${READ_MAX}`).iterate(),
    )
  }

  /** This is not done on opening, because stored tasks must still run when the disk is full. */
  #requireOrigins(): void {
    if (this.#hasOrigins) return

    addOrigins(this.#db)
    this.#hasOrigins = true
  }

  due({ nowMs, limit, limitPerMethod, running, paused }: TaskCalls['due']['request']): TaskCalls['due']['answer'] {
    const methods = this.#waitingMethods()
    const skipped = new Set(paused)
    const head = this.#db.prepare(
      "SELECT id, due FROM tasks WHERE state = 'waiting' AND method = ? ORDER BY due, id LIMIT ?",
    )
    const candidates = methods
      .filter((method) => !skipped.has(method))
      .flatMap((method) => {
        const free = limitPerMethod - [...running.values()].filter((other) => other === method).length
        const first = head.all(method, limitPerMethod) as { id: number; due: number }[]
        return first.filter(({ id }) => !running.has(id)).slice(0, Math.max(0, free))
      })
      .sort((a, b) => a.due - b.due || a.id - b.id)
    const read = this.#db.prepare(`SELECT ${WHOLE_TASK} FROM tasks WHERE id = ?`)
    const tasks = candidates
      .filter(({ due }) => due <= Math.round(nowMs))
      .slice(0, limit)
      .map(({ id }) => read.get(id) as unknown as SealedTask)
    return { tasks, nextMs: candidates.find(({ due }) => due > Math.round(nowMs))?.due, methods }
  }

  /** Uses one index lookup per method, whereas SELECT DISTINCT would scan every task. */
  #waitingMethods(): string[] {
    const rows = this.#db
      .prepare(`
        WITH RECURSIVE methods(name) AS (
          SELECT min(method) FROM tasks WHERE state = 'waiting'
          UNION ALL
          SELECT (SELECT min(method) FROM tasks WHERE state = 'waiting' AND method > name) FROM methods WHERE name IS NOT NULL
        ) SELECT name FROM methods WHERE name IS NOT NULL`)
      .all() as { name: string }[]
    return rows.map(({ name }) => name)
  }

  failed({ id, state, attempts, dueMs, reason }: TaskCalls['failed']['request']): null {
    this.#db
      .prepare('UPDATE tasks SET state = ?, attempts = ?, due = ?, reason = ? WHERE id = ?')
      .run(state, attempts, Math.round(dueMs), reason, id)
    return null
  }

  ended({ ids }: TaskCalls['ended']['request']): null {
    this.#db.prepare(`DELETE FROM tasks WHERE id IN (${marks(ids)})`).run(...ids)
    return null
  }

  retry({ filter, nowMs }: TaskCalls['retry']['request']): TaskCalls['retry']['answer'] {
    const { changes } = this.#db
      .prepare(`UPDATE tasks SET state = 'waiting', attempts = 0, due = :now WHERE ${whereClause(filter)}`)
      .run({ ...queryParameters(filter), now: Math.round(nowMs) })
    return { changed: Number(changes) }
  }

  drop({ filter }: TaskCalls['drop']['request']): TaskCalls['drop']['answer'] {
    return {
      changed: Number(
        this.#db.prepare(`DELETE FROM tasks WHERE ${whereClause(filter)}`).run(queryParameters(filter)).changes,
      ),
    }
  }

  list({
    filter,
    limit,
    after = { state: 'aside', id: Number.MAX_SAFE_INTEGER },
  }: TaskCalls['list']['request']): TaskCalls['list']['answer'] {
    const tasks = this.#db
      .prepare(`
        SELECT id, state, method, attempts, added AS addedMs, due AS dueMs, reason FROM tasks WHERE id IN (
          SELECT id FROM tasks WHERE ${whereClause(filter)} AND state >= :afterState AND (state > :afterState OR +id < :afterId)
          ORDER BY state, id DESC LIMIT :limit
        ) ORDER BY state, id DESC`)
      .all({
        ...queryParameters(filter),
        afterState: after.state,
        afterId: after.id,
        limit: limit + 1,
      }) as unknown as TaskFacts[]
    const counts = this.#db
      .prepare(`SELECT state, count(*) AS count FROM tasks WHERE ${whereClause(filter)} GROUP BY state`)
      .all(queryParameters(filter)) as { state: TaskState; count: number }[]
    const count = (state: TaskState): number => counts.find((row) => row.state === state)?.count ?? 0
    const last = tasks.length > limit ? tasks[limit - 1] : undefined
    return {
      tasks: tasks.slice(0, limit),
      waiting: count('waiting'),
      aside: count('aside'),
      ...(last && { next: { state: last.state, id: last.id } }),
    }
  }

  stats({ nowMs, limit }: TaskCalls['stats']['request']): TaskCalls['stats']['answer'] {
    const queues = this.#db
      .prepare(`
        SELECT ${SERVICE_OF_METHOD} AS service,
          sum(iif(state = 'waiting', count, 0)) AS waiting, sum(iif(state = 'aside', count, 0)) AS deadLettered,
          sum(iif(state = 'waiting', late, 0)) AS backlog, max(0, max(iif(state = 'waiting', :now - first, 0))) AS overdueMs
        FROM (
          SELECT state, method, count(*) AS count, sum(due <= :now OR attempts > 0) AS late, min(due) AS first
          FROM tasks GROUP BY state, method
        ) GROUP BY service ORDER BY deadLettered DESC, backlog DESC, service LIMIT :limit`)
      .all({ now: Math.round(nowMs), limit }) as unknown as QueueStats[]

    const byOrigin = this.#hasOrigins
      ? "SELECT coalesce(origin, '') AS service, count(*) AS count FROM tasks GROUP BY origin ORDER BY count DESC LIMIT ?"
      : "SELECT '' AS service, count(*) AS count FROM tasks HAVING count > 0 LIMIT ?"
    return { queues, origins: this.#db.prepare(byOrigin).all(limit) as unknown as OriginCount[] }
  }

  close(): void {
    this.#db.close()
  }
}

function firstBytes(rows: Iterable<unknown>): SealedTask[] {
  const tasks: SealedTask[] = []
  let bytes = 0
  for (const task of rows as Iterable<SealedTask>) {
    tasks.push(task)
    bytes += task.sealed.length
    if (bytes >= READ_BYTES) break
  }
  return tasks
}

function marks(values: readonly unknown[]): string {
  return values.map(() => '?').join()
}

/** Returns the SQL condition for a filter. {@link queryParameters} returns its parameters. */
function whereClause({ id, state, method }: TaskFilter): string {
  return [
    'TRUE',
    ...(id === undefined ? [] : ['id = :id']),
    ...(state === undefined ? [] : ['state = :state']),
    ...(method === undefined ? [] : ["instr(method || '/', :method || '/') = 1"]),
  ].join(' AND ')
}

function queryParameters({ id, state, method }: TaskFilter): Record<string, string | number> {
  return {
    ...(id !== undefined && { id }),
    ...(state !== undefined && { state }),
    ...(method !== undefined && { method }),
  }
}

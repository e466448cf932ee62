import type { EarlierTasks, SqlValue, TaskChanges, TaskStore } from '../store/task-store.ts'
import type { TaskConnection } from './connection.ts'
import { readPgBossTasks } from './pg-boss-tasks.ts'

const CHANGING = 'state text, turn float8, due float8, bytes float8, status text, result text'

/** The statements for each kind of change, given its parameter. An upsert updates, because it always finds its row through the index. */
const WRITES: Record<keyof TaskChanges, (rows: string) => string[]> = {
  added: (rows) => [`INSERT INTO tasks SELECT * FROM json_populate_recordset(NULL::tasks, ${rows})`],
  updated: (rows) => [
    `INSERT INTO tasks (id, state, turn, due, bytes, status, result)
    SELECT * FROM json_to_recordset(${rows}) AS row(id text, ${CHANGING})
    ON CONFLICT (id) DO UPDATE SET (state, turn, due, bytes, status, result) =
      (excluded.state, excluded.turn, excluded.due, excluded.bytes, excluded.status, excluded.result)`,
  ],
  history: (rows) => [
    `INSERT INTO history SELECT * FROM json_populate_recordset(NULL::history, ${rows}) ON CONFLICT DO NOTHING`,
  ],
  deleted: (ids) => {
    const isListed = `= ANY(ARRAY(SELECT json_array_elements_text(${ids})))`
    return [`DELETE FROM tasks WHERE id ${isListed}`, `DELETE FROM history WHERE task ${isListed}`]
  },
  queue: (records) => [
    `INSERT INTO queue VALUES (1, ${records}::json ->> 0) ON CONFLICT (id) DO UPDATE SET record = excluded.record`,
  ],
}
const KINDS = Object.keys(WRITES) as (keyof TaskChanges)[]

type Links = Record<'main' | 'searching', TaskConnection>

/** Keeps tasks in PostgreSQL. It lasts as long as its connections. */
export class PostgresStore implements TaskStore {
  readonly closed: Promise<string>
  readonly #links: Links
  readonly #owner: { service: string; project: string }
  /** The statement for each combination of changes. */
  readonly #statements = new Map<string, string>()

  constructor(links: Links, owner: { service: string; project: string }) {
    this.#links = links
    this.#owner = owner
    this.closed = Promise.race([links.main.closed, links.searching.closed])
  }

  read<Row>(sql: string, values: readonly SqlValue[] = []): Promise<Row[]> {
    return this.#links.main.prepared(sql, values)
  }

  search<Row>(sql: string, values?: readonly SqlValue[]): Promise<Row[]> {
    return this.#links.searching.query(sql, values)
  }

  isIn(parameter: string): string {
    return `= ANY(${parameter})`
  }

  rowsOf(parameter: string, table: string): string {
    return `unnest(${parameter}::text[]) AS ${table}(value)`
  }

  /** One statement is one round trip and one commit. */
  async write(changes: TaskChanges): Promise<void> {
    const kinds = KINDS.filter((kind) => changes[kind].length > 0)
    const sql = this.#statements.get(kinds.join()) ?? statementOf(kinds)
    this.#statements.set(kinds.join(), sql)

    const values = kinds.map((kind) => JSON.stringify(changes[kind]))
    await this.#links.main.prepared(sql, values)
  }

  earlierTasks(): Promise<EarlierTasks | undefined> {
    return readPgBossTasks(this.#links.searching, this.#owner)
  }

  /** It does not wait for statements, because a primary that has lost its standbys would never finish them. */
  async close(): Promise<void> {
    this.#links.main.close()
    this.#links.searching.close()
  }
}

function statementOf(kinds: readonly (keyof TaskChanges)[]): string {
  const [last = '', ...others] = kinds.flatMap((kind, index) => WRITES[kind](`$${index + 1}`))
  return others.length === 0
    ? last
    : `WITH ${others.map((sql, index) => `part${index} AS (${sql})`).join(', ')} ${last}`
}

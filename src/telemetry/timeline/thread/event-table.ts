import { DatabaseSync, type SQLInputValue } from 'node:sqlite'
import {
  DATABASE_BUSY_MS,
  inTransaction,
  numberFrom,
  prepareDatabase,
} from '../../../base/services/prepare-database.ts'
import {
  EVENT_KINDS,
  type NewTimelineEvent,
  type TimelineEvent,
  type TimelineFilter,
  type TimelinePosition,
} from '../../contract/timeline.ts'
import type { CallsOf } from '../../logs/thread/messages.ts'
import { applySchemaSteps, type EventRow } from './schema-steps.ts'
import { ProjectIndex } from '../../../base/services/project-index.ts'
import { excessEvents } from '../excess-events.ts'

/** Maximum number of events per kind, so that a flood of one kind cannot evict other kinds. Each kind takes up to about 12 MB. */
const EVENTS_PER_KIND_MAX = 20_000
/** Maximum number of keys (such as `member/worker-1`) whose last state is stored. */
const STATES_MAX = 20_000
/** Excess events are deleted once per this many commits. */
const TRIM_EVERY = 64

export type EventCalls = CallsOf<typeof EventTable>

interface EventCommit {
  events: NewTimelineEvent[]
  states: [key: string, state: string][]
  /** Each service's project. */
  projects?: ReadonlyMap<string, string> | undefined
}

interface EventQuery {
  filter: TimelineFilter
  limit: number
}

/** The timeline database. Data is durable when `commit` returns. */
export class EventTable {
  readonly #db: DatabaseSync
  #commits = 0

  /** @throws SQLite errors */
  constructor({ path }: { path: string }) {
    this.#db = prepareDatabase(new DatabaseSync(path, { timeout: DATABASE_BUSY_MS }), (db) => {
      // With exclusive access, SQLite needs no disk space for a shared-memory file.
      db.exec(`
        PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -1024;
        PRAGMA wal_autocheckpoint = 500; PRAGMA journal_size_limit = 4194304; PRAGMA temp_store = MEMORY;
      `)
      applySchemaSteps(db)
    })
  }

  contents(): { latest: number; states: EventCommit['states'] } {
    const states = this.#db.prepare('SELECT key, state FROM states ORDER BY used').all() as {
      key: string
      state: string
    }[]
    return { latest: this.#latest(), states: states.map(({ key, state }) => [key, state]) }
  }

  /** Stores the events and states atomically. */
  commit({ events, states, projects = new Map() }: EventCommit): { latest: number } {
    return inTransaction(this.#db, () => {
      const insert = this.#db.prepare(
        'INSERT INTO events (time, kind, severity, node, service, title, detail, trace, type, cause) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)',
      )
      for (const event of events) insert.run(...valuesOf(event))
      const latest = this.#latest()
      const remember = this.#db.prepare('INSERT OR REPLACE INTO states VALUES (?, ?, ?)')
      for (const [key, state] of states) remember.run(key, state, latest)
      if (this.#commits++ % TRIM_EVERY === 0) this.#trim(new ProjectIndex(projects))
      return { latest }
    })
  }

  query({ filter, limit, before }: EventQuery & { before: TimelinePosition | undefined }) {
    const { sql, values } = conditionsOf(filter)
    if (before) {
      sql.push('(time, id) < (?, ?)')
      values.push(before.timeMs, before.id)
    }
    const rows = this.#db
      .prepare(`SELECT * FROM events ${whereOf(sql)} ORDER BY time DESC, id DESC LIMIT ?`)
      .all(...values, limit) as unknown as EventRow[]
    return { events: rows.map(eventOf), latest: this.#latest() }
  }

  /** Returns the events after an ID, in the order of storage. `end` is the ID of the last event scanned, whether or not it matched. */
  after({ filter, after, limit }: EventQuery & { after: number }): { events: TimelineEvent[]; end: number } {
    const { sql, values } = conditionsOf(filter)
    const latest = this.#latest()
    const rows = this.#db
      .prepare(`SELECT * FROM events ${whereOf([...sql, 'id > ?'])} ORDER BY id LIMIT ?`)
      .all(...values, after, limit) as unknown as EventRow[]
    const last = rows.at(-1)?.id ?? latest
    return { events: rows.map(eventOf), end: rows.length < limit ? Math.max(latest, last) : last }
  }

  close(): void {
    this.#db.close()
  }

  #trim(projects: ProjectIndex): void {
    const count = this.#db.prepare('SELECT count(*) AS events FROM events WHERE kind = ?')
    const list = this.#db.prepare('SELECT id, service FROM events WHERE kind = ? ORDER BY id')
    const remove = this.#db.prepare('DELETE FROM events WHERE id = ?')
    for (const kind of EVENT_KINDS) {
      const excess = (count.get(kind) as { events: number }).events - EVENTS_PER_KIND_MAX
      if (excess <= 0) continue
      const rows = list.all(kind) as Pick<EventRow, 'id' | 'service'>[]
      for (const { id } of excessEvents(rows, excess, ({ service }) => service, projects)) remove.run(id)
    }
    this.#db
      .prepare('DELETE FROM states WHERE used < (SELECT used FROM states ORDER BY used DESC LIMIT 1 OFFSET ?)')
      .run(STATES_MAX)
  }

  /** Returns the highest event ID assigned so far. IDs are never reused, even if the newest event was deleted. */
  #latest(): number {
    return numberFrom(this.#db, "SELECT coalesce(max(seq), 0) FROM sqlite_sequence WHERE name = 'events'")
  }
}

function valuesOf(event: NewTimelineEvent): SQLInputValue[] {
  const { timeMs, kind, severity, nodeId, service, title, detail, traceId, type, cause } = event
  const optional = [nodeId, service].map((value) => value ?? '')
  return [Math.round(timeMs), kind, severity, ...optional, title, detail ?? '', traceId ?? '', type, cause ?? '']
}

function eventOf(row: EventRow): TimelineEvent {
  const { id, time, kind, severity, node, service, title, detail, trace, type, cause } = row
  return {
    id,
    timeMs: time,
    type,
    kind,
    severity,
    title,
    ...(node !== '' && { nodeId: node }),
    ...(service !== '' && { service }),
    ...(detail !== '' && { detail }),
    ...(trace !== '' && { traceId: trace }),
    ...(cause !== '' && { cause }),
  }
}

function conditionsOf({ nodeId, service, within, startsMs, kinds, sinceMs, untilMs }: TimelineFilter): {
  sql: string[]
  values: SQLInputValue[]
} {
  const conditions = { sql: [] as string[], values: [] as SQLInputValue[] }
  const add = (sql: string, ...values: SQLInputValue[]): void => {
    conditions.sql.push(sql)
    conditions.values.push(...values)
  }
  if (nodeId !== undefined) add('node = ?', nodeId)
  if (service !== undefined) add('service = ?', service)
  if (within) add("(service IN (SELECT value FROM json_each(?)) OR type GLOB 'node-*')", JSON.stringify(within))
  if (startsMs)
    add(
      'NOT EXISTS (SELECT 1 FROM json_each(?) AS s WHERE s.value > time AND s.key = service)',
      JSON.stringify(startsMs),
    )
  if (kinds) add(`kind IN (${kinds.map(() => '?').join()})`, ...kinds)
  if (sinceMs !== undefined) add('time >= ?', sinceMs)
  if (untilMs !== undefined) add('time <= ?', untilMs)
  return conditions
}

function whereOf(conditions: readonly string[]): string {
  return conditions.length > 0 ? `WHERE ${conditions.join(' AND ')}` : ''
}

import { DatabaseSync, type SQLInputValue } from 'node:sqlite'
import type { NodeId } from '../../../base/cluster/identity.ts'
import {
  DATABASE_BUSY_MS,
  inTransaction,
  numberFrom,
  prepareDatabase,
} from '../../../base/services/prepare-database.ts'
import { MINUTE_MS } from '../../../base/time.ts'
import {
  type LogFilter,
  type LogPage,
  type LogPageRequest,
  type LogSources,
  LOG_TOTAL_MAX,
  traceLineKindOf,
} from '../../contract/log-line.ts'
import { LOG_LEVELS } from '../../../base/logging/log.ts'
import { wordsMatcher } from '../../../base/logging/log-search.ts'
import { fieldOfHost, INDEXED_TRACE_CHARACTERS, trigramQuery } from '../search-words.ts'
import { failureOf } from './failure.ts'
import type { CallsOf, LineRow } from './messages.ts'
import {
  IS_TRACE_LINE,
  SERIOUS_RANK,
  SERVICE_LOG_OF_LINE,
  SERVICE_OF_LINE,
  WORDS_SCHEMA,
  WORDS_VERSION,
} from './schema.ts'

/** Number of lines that one indexing step adds to the index or checks for removal. Queries wait for the current step to finish. */
const STEP_LINES = 500
/** A page of lines must fit into one message between nodes (8 MiB) and into a reader's memory. */
const PAGE_CHARACTERS_MAX = 4 * 1_024 * 1_024
/**
 * Maximum number of logger names per response. The names appear in a drop-down list and are supplied by other nodes, so their number must be
 * limited.
 */
const SOURCES_MAX = 2_000
const COLUMNS = [
  'l.id AS id',
  'n.name AS node',
  ...['seq', 'time', 'received', 'clock_offset', 'level', 'logger', 'message', 'fields', 'trace'].map(
    (name) => `l.${name} AS ${name}`,
  ),
].join()

/** SQL conditions on the `lines` table (aliased as `l`), with their parameter values. */
interface Conditions {
  sql: string[]
  values: SQLInputValue[]
}

export type ReaderCalls = CallsOf<typeof LineReader>

interface ReaderFiles {
  /** The database of log lines, which the writer thread creates. */
  path: string
  wordsPath: string
  /** Whether no other thread has the file open. This is the case when the disk is too full for writing. */
  isAlone: boolean
}

type Order = 'ASC' | 'DESC'

type Index = 'lines_serious' | 'lines_of_services' | undefined

/** A subset of the matching lines. */
interface Part {
  /** The caller reads no more than `max` lines. */
  inOrder(max: number): Iterable<StoredLine>
  /** Counts the lines, up to `max`. */
  count(max: number): number
}

interface StoredLine {
  id: number
  node: NodeId
  seq: number
  time: number
  received: number
  clock_offset: number
  level: number
  logger: string
  message: string
  fields: string
  trace: string
}

/**
 * Runs log queries alongside the writer thread and maintains the word index. Searches also scan the lines that are not yet indexed, so results
 * are always complete.
 */
export class LineReader {
  readonly #files: ReaderFiles
  #db: DatabaseSync
  /** Whether searches run without an index because the disk has no space for it. */
  #isWithoutIndex = false
  /** The search of the current query, which SQL calls as `has_words`. */
  #hasWords = wordsMatcher(undefined)

  constructor(files: ReaderFiles) {
    this.#files = files
    this.#db = this.#open()
  }

  query({ filter, page }: { filter: LogFilter; page: LogPageRequest }): Omit<LogPage, 'lines'> & { rows: LineRow[] } {
    const latest = numberFrom(this.#db, 'SELECT coalesce(max(id), 0) FROM store.lines')
    const index = this.#indexFor(filter)
    const conditions = this.#conditions(filter, index)
    if (!conditions) return { rows: [], total: 0, latest }
    if (page.before !== undefined) add(conditions, 'l.id < ?', page.before)
    const { offset = 0, limit } = page
    const rows: LineRow[] = []
    let characters = 0
    let total = 0
    for (const part of this.#parts(filter, index, conditions, page.isOldestFirst ? 'ASC' : 'DESC')) {
      let passed = 0
      for (const line of part.inOrder(offset + limit + 1)) {
        if (rows.length >= limit || characters >= PAGE_CHARACTERS_MAX) {
          passed = part.count(LOG_TOTAL_MAX - total)
          break
        }
        passed++
        if (total + passed <= offset) continue
        characters += line.message.length + line.fields.length
        rows.push(rowOf(line))
      }
      total += passed
      if (total >= LOG_TOTAL_MAX && rows.length >= limit) break
    }
    return { rows, total: Math.min(total, LOG_TOTAL_MAX), latest }
  }

  /** Returns the lines after a cursor, oldest first. `end` is the cursor of the last line scanned, whether or not that line matched the filter. */
  after({ filter, after, limit }: { filter: LogFilter; after: number; limit: number }): {
    rows: LineRow[]
    end: number
  } {
    const latest = numberFrom(this.#db, 'SELECT coalesce(max(id), 0) FROM store.lines')
    const conditions = this.#conditions(filter)
    if (!conditions) return { rows: [], end: Math.max(after, latest) }
    add(conditions, 'l.id > ?', after)
    add(conditions, 'l.id <= ?', latest)
    const rows: LineRow[] = []
    let characters = 0
    for (const line of this.#lines(conditions, 'ASC')) {
      rows.push(rowOf(line))
      characters += line.message.length + line.fields.length
      if (rows.length >= limit || characters >= PAGE_CHARACTERS_MAX) return { rows, end: line.id }
    }
    return { rows, end: Math.max(after, latest) }
  }

  sources({ nodeId }: { nodeId: NodeId | undefined }): LogSources {
    const nodes = this.#db.prepare('SELECT name FROM store.nodes WHERE lines > 0 ORDER BY name').all() as {
      name: NodeId
    }[]
    const loggers = this.#db
      .prepare(
        'SELECT DISTINCT l.name AS name FROM store.loggers l JOIN store.nodes n ON n.id = l.node WHERE n.name = coalesce(?, n.name) ORDER BY 1 LIMIT ?',
      )
      .all(nodeId ?? null, SOURCES_MAX) as { name: string }[]
    const names = loggers.map(({ name }) => name).filter((name) => traceLineKindOf(name) === undefined)
    return { nodes: nodes.map(({ name }) => name), loggers: names }
  }

  /** Indexes the next lines, or removes index entries for deleted lines. @returns whether it did any work */
  index(): boolean {
    if (this.#isWithoutIndex) {
      this.#db.close()
      this.#db = this.#open()
      if (this.#isWithoutIndex) return false
    }
    return this.#addWords() || this.#removeWords()
  }

  close(): void {
    this.#db.close()
  }

  #open(): DatabaseSync {
    this.#isWithoutIndex = false
    try {
      return this.#openWith(this.#files.wordsPath)
    } catch (error) {
      if (failureOf(error).kind === 'damaged') throw error
      this.#isWithoutIndex = true
      return this.#openWith(':memory:')
    }
  }

  #openWith(wordsPath: string): DatabaseSync {
    return prepareDatabase(new DatabaseSync(wordsPath, { timeout: DATABASE_BUSY_MS }), (db) => {
      db.exec(
        'PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; PRAGMA cache_size = -8192; PRAGMA temp_store = MEMORY;',
      )
      if (numberFrom(db, 'PRAGMA user_version') !== WORDS_VERSION) db.exec(`BEGIN; ${WORDS_SCHEMA} COMMIT`)
      // With exclusive access, SQLite needs no disk space for a shared-memory file.
      if (this.#files.isAlone) db.exec('PRAGMA locking_mode = EXCLUSIVE')
      db.prepare('ATTACH ? AS store').run(this.#files.path)
      db.function('has_words', (message, fields) => Number(this.#hasWords(message as string, fields as string)))
      resetForeignIndex(db)
    })
  }

  #addWords(): boolean {
    const indexed = numberFrom(this.#db, 'SELECT indexed FROM progress')
    const { last } = this.#db
      .prepare(`SELECT max(id) AS last FROM (SELECT id FROM store.lines WHERE id > ? ORDER BY id LIMIT ${STEP_LINES})`)
      .get(indexed) as { last: number | null }
    if (last === null) return false
    this.#transaction(() => {
      const { changes } = this.#db
        .prepare(
          `INSERT INTO words (rowid, message, fields, trace)
          SELECT id, message, fields, substr(trace, -${INDEXED_TRACE_CHARACTERS}) FROM store.lines WHERE id > ? AND id <= ?`,
        )
        .run(indexed, last)
      this.#db.prepare('UPDATE progress SET indexed = ?, words = words + ?').run(last, changes)
    })
    return true
  }

  /** Removes one chunk of index entries that belong to deleted lines. Does nothing unless such entries make up more than a tenth of the index. */
  #removeWords(): boolean {
    const words = numberFrom(this.#db, 'SELECT words FROM progress')
    // At this point every line has been indexed.
    const lines = numberFrom(this.#db, 'SELECT coalesce(sum(lines), 0) FROM store.nodes')
    if (words - lines <= Math.max(STEP_LINES, words / 10)) return false
    const from = numberFrom(this.#db, 'SELECT purged FROM progress')
    const rows = this.#db
      .prepare(
        'SELECT d.id AS id, l.id IS NULL AS isGone FROM words_docsize d LEFT JOIN store.lines l ON l.id = d.id WHERE d.id > ? ORDER BY d.id LIMIT ?',
      )
      .all(from, STEP_LINES) as { id: number; isGone: number }[]
    this.#transaction(() => {
      const remove = this.#db.prepare('DELETE FROM words WHERE rowid = ?')
      const gone = rows.filter(({ isGone }) => isGone)
      for (const { id } of gone) remove.run(id)
      const next = rows.length < STEP_LINES ? 0 : (rows.at(-1)?.id ?? 0)
      this.#db.prepare('UPDATE progress SET purged = ?, words = words - ?').run(next, gone.length)
    })
    return true
  }

  /** Chooses the index, because the query planner does not know how rare warnings and errors are, or how little a service may log. */
  #indexFor(filter: LogFilter): Index {
    const { level, nodeId, service, kind } = filter
    if (trigramQuery(filter) !== undefined) return undefined
    if (level !== undefined && LOG_LEVELS.indexOf(level) >= SERIOUS_RANK)
      return nodeId === undefined ? 'lines_serious' : undefined
    if (service === undefined || kind !== undefined) return undefined

    const isBuilt = numberFrom(this.#db, "SELECT count(*) FROM store.sqlite_schema WHERE name = 'lines_of_services'")
    return isBuilt ? 'lines_of_services' : undefined
  }

  /**
   * Splits the matching lines into parts. A word search has two parts: the newest lines, which are not indexed yet, and the indexed lines.
   */
  #parts(filter: LogFilter, index: Index, conditions: Conditions, order: Order): Part[] {
    const query = trigramQuery(filter)
    if (query === undefined) {
      const from = `store.lines l ${index ? `INDEXED BY ${index}` : ''}`
      const part = this.#part({ from, order: `l.id ${order}`, ...conditions })
      if (index !== 'lines_of_services') return [part]

      // The lines of several services must be sorted. With a limit, SQLite reads only that many of each service.
      const first = `l.id IN (SELECT l.id FROM ${from} WHERE ${conditions.sql.join(' AND ')} ORDER BY l.id ${order} LIMIT ?)`
      return [{ ...part, inOrder: (max) => this.#lines({ sql: [first], values: [...conditions.values, max] }, order) }]
    }
    const indexed = numberFrom(this.#db, 'SELECT indexed FROM progress')
    const found = {
      from: 'words w CROSS JOIN store.lines l ON l.id = w.rowid',
      order: `w.rowid ${order}`,
      sql: ['w.words MATCH ?', ...conditions.sql],
      values: [query, ...conditions.values],
    }
    const fresh = {
      from: 'store.lines l',
      order: `l.id ${order}`,
      sql: ['l.id > ?', ...conditions.sql],
      values: [indexed, ...conditions.values],
    }
    const parts = [this.#part(fresh), this.#part(found)]
    return order === 'DESC' ? parts : parts.toReversed()
  }

  #part({ from, order, sql, values }: Conditions & { from: string; order: string }): Part {
    const where = sql.length > 0 ? `WHERE ${sql.join(' AND ')}` : ''
    return {
      inOrder: () =>
        this.#select(`${from} CROSS JOIN store.nodes n ON n.id = l.node ${where} ORDER BY ${order}`, values),
      count: (max) => {
        const counted = `SELECT count(*) AS lines FROM (SELECT 1 FROM ${from} ${where} LIMIT ?)`
        return (this.#db.prepare(counted).get(...values, max) as { lines: number }).lines
      },
    }
  }

  #lines({ sql, values }: Conditions, order: Order): IteratorObject<StoredLine> {
    const where = sql.length > 0 ? `WHERE ${sql.join(' AND ')}` : ''
    return this.#select(
      `store.lines l CROSS JOIN store.nodes n ON n.id = l.node ${where} ORDER BY l.id ${order}`,
      values,
    )
  }

  #select(from: string, values: readonly SQLInputValue[]): IteratorObject<StoredLine> {
    const rows: unknown = this.#db.prepare(`SELECT ${COLUMNS} FROM ${from}`).iterate(...values)
    return rows as IteratorObject<StoredLine>
  }

  /** Builds the SQL conditions of the current query. @returns undefined if nothing can match */
  #conditions(filter: LogFilter, index?: Index): Conditions | undefined {
    const conditions: Conditions = { sql: [], values: [] }
    const { nodeId, level, logger, service, host, traceId, sinceMs, untilMs } = filter
    if (nodeId !== undefined) {
      const node = this.#db.prepare('SELECT id FROM store.nodes WHERE name = ?').get(nodeId) as
        | { id: number }
        | undefined
      if (!node) return undefined
      add(conditions, 'l.node = ?', node.id)
    }
    if (filter.kind === undefined) conditions.sql.push(`NOT ${IS_TRACE_LINE}`)
    else add(conditions, 'l.logger GLOB ?', `*.$${filter.kind}`)
    const rank = level === undefined ? 0 : LOG_LEVELS.indexOf(level)
    // Repeat the partial index's condition literally, so that the query planner can use the index.
    if (rank >= SERIOUS_RANK) conditions.sql.push(`l.level >= ${SERIOUS_RANK}`)
    if (rank > 0) add(conditions, 'l.level >= ?', rank)
    if (logger !== undefined) add(conditions, 'instr(lower(l.logger), lower(?)) > 0', logger)
    if (service !== undefined) {
      // The plus keeps SQLite from using the index of services by itself, which would make it sort all their lines.
      const column = `${index === 'lines_of_services' ? '' : '+'}${SERVICE_LOG_OF_LINE}`
      add(conditions, `${column} IN (SELECT value FROM json_each(?))`, JSON.stringify(service.split(',')))
    }
    if (filter.within)
      add(conditions, `${SERVICE_OF_LINE} IN (SELECT value FROM json_each(?))`, JSON.stringify(filter.within))
    if (filter.startsMs) {
      const laterStart = `SELECT 1 FROM json_each(?) AS s WHERE s.value > l.time AND s.key = ${SERVICE_OF_LINE}`
      add(conditions, `NOT EXISTS (${laterStart})`, JSON.stringify(filter.startsMs))
    }
    if (host !== undefined) add(conditions, 'instr(l.fields, ?) > 0', fieldOfHost(host))
    if (traceId !== undefined) add(conditions, 'l.trace = ?', traceId)
    if (sinceMs !== undefined) {
      add(conditions, 'l.time >= ?', sinceMs)
      add(
        conditions,
        'l.id >= (SELECT min(first) FROM store.minutes WHERE minute >= ?)',
        Math.floor(sinceMs / MINUTE_MS),
      )
    }
    if (untilMs !== undefined) {
      add(conditions, 'l.time <= ?', untilMs)
      add(
        conditions,
        'l.id <= (SELECT max(last) FROM store.minutes WHERE minute <= ?)',
        Math.floor(untilMs / MINUTE_MS),
      )
    }
    this.#hasWords = wordsMatcher(filter.search)
    if (filter.search) conditions.sql.push('has_words(l.message, l.fields)')
    return conditions
  }

  #transaction(work: () => void): void {
    // An immediate transaction would also block the writer thread.
    inTransaction(this.#db, work, 'DEFERRED')
  }
}

/** Resets the index if it refers to lines that were never stored. Such an index must belong to a different database file. */
function resetForeignIndex(db: DatabaseSync): void {
  const latest = numberFrom(db, 'SELECT coalesce(max(used), 0) FROM store.epochs')
  if (numberFrom(db, 'SELECT indexed FROM progress') <= latest) return
  db.exec(
    "BEGIN; INSERT INTO words(words) VALUES ('delete-all'); UPDATE progress SET indexed = 0, purged = 0, words = 0; COMMIT",
  )
}

function add({ sql, values }: Conditions, condition: string, value: SQLInputValue): void {
  sql.push(condition)
  values.push(value)
}

function rowOf(line: StoredLine): LineRow {
  const { id, node, seq, time, received, clock_offset: offset, level, logger, message, fields, trace } = line
  return [id, node, seq, time, received, offset, level, logger, message, fields, trace]
}

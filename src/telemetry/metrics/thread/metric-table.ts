import { closeSync, existsSync, mkdirSync, openSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { DATABASE_BUSY_MS, inTransaction, prepareDatabase, useSchema } from '../../../base/services/prepare-database.ts'
import type { PersistedRing } from '../metric-history.ts'
import type { CallsOf } from '../../logs/thread/messages.ts'

/** What a history measures: machines, service calls, service resource usage or host requests. */
export type MetricSubject = 'nodes' | 'services' | 'usage' | 'hosts'

/** Rows in columnar form, which is much cheaper to copy between threads than one object per row. */
export interface MetricColumns {
  names: string[]
  /** Start of each row's period, in Unix milliseconds. */
  timesMs: Float64Array
  /** The values of all rows, one row after another. Every row has the same number of values. */
  values: Float32Array
}

export type MetricCalls = CallsOf<typeof MetricTable>

interface TableKey {
  subject: MetricSubject
  ring: PersistedRing
}

const SCHEMA_VERSION = 1
const TABLES = [
  'nodes_hours',
  'nodes_minutes',
  'services_hours',
  'services_minutes',
  'usage_hours',
  'usage_minutes',
  'hosts_hours',
  'hosts_minutes',
] as const

/**
 * Rows are appended at the end of each table and deleted from the start, so pages stay full. Times are Unix seconds, and `samples` holds
 * 32-bit floats in field order. Missing tables are added on opening, so a new table needs no new schema version.
 */
const TABLES_SCHEMA = TABLES.map(
  (table) =>
    `CREATE TABLE IF NOT EXISTS ${table} (time INTEGER NOT NULL, name TEXT NOT NULL, samples BLOB NOT NULL, PRIMARY KEY (time, name)) STRICT, WITHOUT ROWID;`,
).join('\n')

/**
 * Approximate limit on the number of rows per response, so that the event loop can process a response in a millisecond or two. The rows of one
 * period are never split between responses.
 */
const ROWS_MAX = 1_000
const BYTES_PER_VALUE = Float32Array.BYTES_PER_ELEMENT

/** Separator between names. A name can never contain it. */
const SEPARATOR = '\n'

/** All rows of one period: the names joined by {@link SEPARATOR}, and the samples in hexadecimal. */
interface PeriodRow {
  time: number
  names: string
  samples: string
}

/** The metrics database. It is synced to disk only at checkpoints, so a power cut can lose the last few minutes of data. */
export class MetricTable {
  readonly #db: DatabaseSync

  /** If `isDamaged` is set, the existing file is moved aside first. @throws SQLite errors */
  constructor({ directory, isDamaged }: { directory: string; isDamaged: boolean }) {
    mkdirSync(directory, { recursive: true, mode: 0o700 })
    const path = join(directory, 'metrics.db')
    if (isDamaged) quarantine(path)
    // Create the file here to set its mode. SQLite's auxiliary files inherit that mode.
    closeSync(openSync(path, 'a', 0o600))
    this.#db = prepareDatabase(new DatabaseSync(path, { timeout: DATABASE_BUSY_MS }), (db) => {
      db.exec(`
        PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA cache_size = -1024;
        PRAGMA journal_size_limit = 4194304;
      `)
      useSchema(db, SCHEMA_VERSION, `${TABLES_SCHEMA} PRAGMA user_version = ${SCHEMA_VERSION};`)
      db.exec(TABLES_SCHEMA)
    })
  }

  /**
   * Returns complete periods from `fromMs` onwards, oldest first; an empty result marks the end. Also deletes rows dated in the future, which
   * were written while the clock was ahead.
   */
  read({ subject, ring, fromMs, nowMs }: TableKey & { fromMs: number; nowMs: number }): MetricColumns {
    const table = tableOf(subject, ring)
    this.#db.prepare(`DELETE FROM ${table} WHERE time > ?`).run(secondsOf(nowMs))
    const names: string[] = []
    const timesMs: number[] = []
    const samples: Buffer[] = []
    // Reading concatenated text costs a third as much as reading one BLOB per row. Both columns are concatenated in key order, so the names
    // and the samples correspond by position.
    const periods = this.#db
      .prepare(
        `SELECT time, group_concat(name, char(10)) AS names, group_concat(hex(samples), '') AS samples FROM ${table} WHERE time >= ? GROUP BY time`,
      )
      .iterate(secondsOf(fromMs)) as Iterable<unknown> as Iterable<PeriodRow>
    for (const period of periods) {
      samples.push(Buffer.from(period.samples, 'hex'))
      for (const name of period.names.split(SEPARATOR)) {
        names.push(name)
        timesMs.push(period.time * 1_000)
      }
      if (names.length >= ROWS_MAX) break
    }
    const values = new Uint8Array(Buffer.concat(samples))
    return { names, timesMs: Float64Array.from(timesMs), values: new Float32Array(values.buffer) }
  }

  /** Upserts rows by name and time, and deletes rows that start before `keepFromMs`. */
  write({ subject, ring, rows, keepFromMs }: TableKey & { rows: MetricColumns; keepFromMs: number }): void {
    inTransaction(this.#db, () => {
      this.#insert(subject, ring, rows)
      this.#db.prepare(`DELETE FROM ${tableOf(subject, ring)} WHERE time < ?`).run(secondsOf(keepFromMs))
    })
  }

  /** Deletes the rows with the given names, or without names all rows of the subject. */
  clear({ subject, names }: { subject: MetricSubject; names: string[] | undefined }): void {
    inTransaction(this.#db, () => {
      for (const ring of ['hours', 'minutes'] as const) {
        const table = tableOf(subject, ring)
        if (names) for (const name of names) this.#db.prepare(`DELETE FROM ${table} WHERE name = ?`).run(name)
        else this.#db.exec(`DELETE FROM ${table}`)
      }
    })
  }

  close(): void {
    this.#db.close()
  }

  #insert(subject: MetricSubject, ring: PersistedRing, { names, timesMs, values }: MetricColumns): void {
    const insert = this.#db.prepare(`INSERT OR REPLACE INTO ${tableOf(subject, ring)} VALUES (?, ?, ?)`)
    const rowBytes = (values.length / names.length) * BYTES_PER_VALUE
    names.forEach((name, index) => {
      const samples = new Uint8Array(values.buffer, values.byteOffset + index * rowBytes, rowBytes)
      insert.run(secondsOf(timesMs[index] as number), name, samples)
    })
  }
}

function tableOf(subject: MetricSubject, ring: PersistedRing): (typeof TABLES)[number] {
  return `${subject}_${ring}`
}

function secondsOf(timeMs: number): number {
  return Math.floor(timeMs / 1_000)
}

/** Renames a damaged file so that a new one can be created. */
function quarantine(path: string): void {
  for (const suffix of ['', '-wal', '-shm']) {
    if (existsSync(path + suffix)) renameSync(path + suffix, `${path}.damaged${suffix}`)
  }
}

import type { ProjectScope } from '../../base/services/scope.ts'

/** A task or an event that a committed transaction has written. The app can write anything here. */
export interface OutboxRow {
  /** Its position in the order of writing. */
  seq: string
  /** The project that it was written for. */
  project: string
  /** The identity of the database in which it was written. */
  database: string
  /** An `OutboxEntry`, as JSON. */
  entry: string
  /** As JSON. Null if the row is too large. */
  params: string | null
}

export interface OutboxBatch {
  rows: OutboxRow[]
  hasMore: boolean
}

/** A connection to the outbox in an app's database. Every method throws a `StorageError`. */
export interface OutboxTable {
  /** See `DATABASE_IDENTITY`. */
  readonly identity: string
  readonly closed: Promise<unknown>
  exists(): Promise<boolean>
  /** Creates what is missing, and gives the SQL function the project's current names. */
  install(scope: ProjectScope): Promise<void>
  /** Returns the oldest rows that have not been refused. */
  read(): Promise<OutboxBatch>
  remove(seqs: readonly string[]): Promise<void>
  /** Keeps rows, with the reason why they cannot run. */
  refuse(seqs: readonly string[], reason: string): Promise<void>
  /** Whether someone is dropping, renaming or copying the database, which fails while anyone else is connected. */
  isInTheWay(): Promise<boolean>
  close(): void
}

/** Its values are the project, the entry, the parameters and the transaction's ID. Some drivers quote an error's line, so they have their own. */
export const INSERT_ROW = `INSERT INTO p2p.outbox (project, entry, params)
  SELECT $1::text, $2::text, $3::text WHERE txid_current()::text = $4::text RETURNING true`

/** The subset of a `node:sqlite` database that is used here. */
interface Database {
  readonly isTransaction: boolean
  exec(sql: string): void
  prepare(sql: string): { get(): unknown }
  close(): void
}

/** SQLite busy timeout. SQLite's own maintenance or another connection may briefly hold an exclusive lock on the file. */
export const DATABASE_BUSY_MS = 5_000

/** Initialises an open database. Closes it on failure, so that it does not stay locked. Rethrows any error from `prepare`. */
export function prepareDatabase<Opened extends Database>(db: Opened, prepare: (db: Opened) => void): Opened {
  try {
    prepare(db)
    return db
  } catch (error) {
    db.close()
    throw error
  }
}

/** Commits what `work` has written, or rolls it back and rethrows. `DEFERRED` locks only the files that are written to. */
export function inTransaction<Result>(
  db: Database,
  work: () => Result,
  mode: 'IMMEDIATE' | 'DEFERRED' = 'IMMEDIATE',
): Result {
  db.exec(`BEGIN ${mode}`)
  try {
    const result = work()
    db.exec('COMMIT')
    return result
  } catch (error) {
    // After some failures, SQLite has already rolled back.
    if (db.isTransaction) db.exec('ROLLBACK')
    throw error
  }
}

/** Returns a function that prepares each statement only once. Use it only for a fixed set of SQL texts. */
export function cachedStatements<Statement>(db: { prepare(sql: string): Statement }): (sql: string) => Statement {
  const statements = new Map<string, Statement>()
  return (sql) => {
    const statement = statements.get(sql) ?? db.prepare(sql)
    statements.set(sql, statement)
    return statement
  }
}

/** The first column of the only row. */
export function numberFrom(db: Database, sql: string): number {
  return Object.values(db.prepare(sql).get() as Record<string, number>)[0] as number
}

/** Creates the tables in a new database. @throws {Error} if an existing database has a different schema version */
export function useSchema(db: Database, version: number, schema: string): void {
  if (numberFrom(db, 'PRAGMA user_version') === 0) db.exec(`BEGIN; ${schema} COMMIT`)
  if (numberFrom(db, 'PRAGMA user_version') !== version) {
    throw new Error(`file is not a database of version ${version}`)
  }
}

import type { DatabaseSync } from 'node:sqlite'
import { useSchema } from '../../base/services/prepare-database.ts'

/*
 * The migrations of the task database, which run in its thread. `user_version` stays 1, because 3.20 opens no other version. Stored tasks must
 * still run when the disk is full, so only step 1 is required for opening the file.
 */

const FIRST_SCHEMA = `
CREATE TABLE tasks (
  id INTEGER PRIMARY KEY AUTOINCREMENT, state TEXT NOT NULL, method TEXT NOT NULL, attempts INTEGER NOT NULL,
  added INTEGER NOT NULL, due INTEGER NOT NULL, reason TEXT NOT NULL, sealed BLOB NOT NULL
) STRICT;
CREATE INDEX tasks_due ON tasks (state, due);
PRAGMA user_version = 1;
`

/** Steps 1 and 2. */
export function createTable(db: DatabaseSync): void {
  useSchema(db, 1, FIRST_SCHEMA)
  try {
    db.exec('CREATE INDEX IF NOT EXISTS tasks_method ON tasks (state, method, due, id, attempts)')
  } catch {
    // Queries are merely slower without the index, and the node tries to create it again at the next start.
  }
}

/** Step 3. Existing tasks have their origin only in their encrypted part, so `TaskDisk`, which has the key, fills the column. */
export function addOrigins(db: DatabaseSync): void {
  const column = db.prepare("SELECT 1 FROM pragma_table_info('tasks') WHERE name = 'origin'").get()
  if (!column) db.exec('ALTER TABLE tasks ADD COLUMN origin TEXT')
  db.exec('CREATE INDEX IF NOT EXISTS tasks_origin ON tasks (origin)')
}

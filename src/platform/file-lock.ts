import { closeSync, openSync } from 'node:fs'
import { systemCode } from '../base/system/system-errors.ts'

/** SQLITE_BUSY: "another connection holds a conflicting lock" (sqlite.org/rescode.html#busy). */
const SQLITE_BUSY = 5

/**
 * Takes an exclusive lock on the file at `path`, creating it if necessary (mode 0600). The file is only a lock: it stays empty and is never
 * deleted.
 * Node.js has no file locking API, so this uses its built-in SQLite. An exclusive transaction on an empty database holds an operating system
 * lock on the file (fcntl on POSIX, LockFileEx on Windows). The kernel releases that lock however the process exits, so a lock can never be
 * stale. SQLite also makes callers within one process exclude each other, which fcntl alone does not. Unlike a lock based on a socket name,
 * this one works across network namespaces and containers that share the volume, and another user cannot take it without write access to the
 * file.
 * Nothing else in the process may open this file, because closing any descriptor for it would release the lock (POSIX fcntl).
 * @returns an idempotent function that releases it, or undefined if another process or another caller in this process holds the lock
 * @throws a Node.js system error if the file cannot be created, or a node:sqlite error if it cannot be locked
 */
export async function acquireFileLock(path: string): Promise<(() => Promise<void>) | undefined> {
  // Loaded only here, because most commands never lock a file.
  const { DatabaseSync } = await import('node:sqlite')
  createPrivately(path)
  const database = new DatabaseSync(path, { timeout: 0 })
  try {
    // An on-disk journal needs free space, but a node must be able to start on a full disk.
    database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE')
  } catch (error) {
    database.close()
    if (error instanceof Error && 'errcode' in error && error.errcode === SQLITE_BUSY) return undefined
    throw error
  }
  return async () => {
    if (database.isOpen) database.close()
  }
}

/** Creates the file if it is missing. An existing file is not opened, because closing it again would release the lock. */
function createPrivately(path: string): void {
  try {
    closeSync(openSync(path, 'wx', 0o600))
  } catch (error) {
    if (systemCode(error) !== 'EEXIST') throw error
  }
}

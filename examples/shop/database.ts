import type { ServiceRuntime } from 'p2p-core/service'
import pg from 'pg'

// The pool lasts as long as the process, because tests start a service many times.
export const db = new pg.Pool({ connectionString: process.env['DATABASE_URL'], allowExitOnIdle: true })

/** @param tables statements that create the service's tables, if they are missing */
export async function openDatabase({ logger, signal }: ServiceRuntime, tables: string): Promise<void> {
  // Idle connections break in a failover. The pool replaces them, but an error without a listener would crash the service.
  const warn = ({ message }: Error): void => logger.warning('Lost a database connection', { reason: message })
  db.on('error', warn)
  signal.addEventListener('abort', () => db.off('error', warn))

  // The lock lets several instances start at once.
  await db.query(`SELECT pg_advisory_xact_lock(1); ${tables}`)
}

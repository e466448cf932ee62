import type { ServiceRuntime } from 'p2p-core/service'
import pg from 'pg'

export const db = new pg.Pool({ connectionString: process.env['DATABASE_URL'] })

/** @param tables statements that create the service's tables, if they are missing */
export async function openDatabase({ logger }: ServiceRuntime, tables: string): Promise<void> {
  // Idle connections break in a failover. The pool replaces them, but an error without a listener would crash the service.
  db.on('error', ({ message }) => logger.warning('Lost a database connection', { reason: message }))

  // The lock lets several instances start at once.
  await db.query(`SELECT pg_advisory_xact_lock(1); ${tables}`)
}

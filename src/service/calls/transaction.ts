/* Writes a task or an event through the app's own database connection. python/layers/_transaction.py does the same for Python. */
import { messageOf, RpcError } from '../../base/errors.ts'

/** Built-in method that checks a task or an event, and returns the statement that stores it in a transaction. */
export const JOIN_TRANSACTION = 'system/join_transaction'

/** SQL that names a connection's database without needing any table. No two servers start in the same microsecond. */
export const DATABASE_IDENTITY = `to_char(pg_postmaster_start_time() AT TIME ZONE 'UTC', 'YYYYMMDDHH24MISSUS') || ' ' || current_database()`

const PROBE = `SELECT txid_current()::text AS transaction, ${DATABASE_IDENTITY} AS database`

/** The result of {@link JOIN_TRANSACTION}. The statement returns a row only in the transaction that it was made for. */
export interface JoinedTransaction {
  /** Absent for an event. */
  task?: string | undefined
  statement: string
  values: string[]
}

type Query = (text: string, values: string[]) => Promise<readonly object[]>

/** What the supported libraries' objects have. */
interface LibraryObject {
  /** pg */
  query?: (text: string, values: string[]) => Promise<{ rows: object[] }>
  /** Postgres.js */
  unsafe?: Query
  /** Drizzle */
  session?: { client?: unknown }
  /** Knex */
  isTransaction?: boolean
  client?: { acquireConnection?: () => Promise<unknown> }
}

/**
 * @param failure begins each error's message
 * @param join calls {@link JOIN_TRANSACTION} with what the connection has reported
 * @returns the task's ID
 * @throws {RpcError} P2P_TASK_TRANSACTION_INVALID, the node's refusal, or the driver's own error if the write fails
 */
export async function writeInTransaction(
  transaction: unknown,
  failure: string,
  join: (connection: object) => Promise<unknown>,
): Promise<string | undefined> {
  const query = queryOf(transaction, failure)
  const [connection = {}] = await query(PROBE, []).catch((cause: unknown) => {
    throw invalid(failure, `the transaction cannot be used: ${messageOf(cause)}`, cause)
  })

  const { task, statement, values } = (await join({ ...connection })) as JoinedTransaction
  const rows = await query(statement, values)
  if (rows.length === 0) throw notInTransaction(failure)
  return task
}

/** It goes down to the driver, because query builders put a statement's values in their errors and logs. */
function queryOf(transaction: unknown, failure: string): Query {
  const object = Object(transaction) as LibraryObject
  const { query, unsafe, session, client } = object
  if (session?.client) return queryOf(session.client, failure)
  if (typeof unsafe === 'function') return async (text, values) => unsafe.call(object, text, values)

  if (typeof client?.acquireConnection === 'function') {
    if (!object.isTransaction) throw notInTransaction(failure)
    return async (text, values) => queryOf(await client.acquireConnection?.(), failure)(text, values)
  }

  if (typeof query === 'function') return async (text, values) => (await query.call(object, text, values)).rows

  const fix = 'Pass a client of pg, or the transaction that Drizzle, Knex or Postgres.js gives to your callback'
  throw invalid(failure, `"transaction" is not a PostgreSQL connection of a supported library. ${fix}`)
}

function notInTransaction(failure: string): RpcError {
  const fix = 'Pass the connection that has run BEGIN, and await this call before you commit'
  return invalid(failure, `"transaction" is a pool, or a connection without an open transaction. ${fix}`)
}

function invalid(failure: string, reason: string, cause?: unknown): RpcError {
  return new RpcError('P2P_TASK_TRANSACTION_INVALID', `${failure}: ${reason}`, {}, cause ? { cause } : undefined)
}

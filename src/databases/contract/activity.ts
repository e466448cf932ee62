import { z } from 'zod'
import type { Internal } from '../../base/json/field-names.ts'
import { describe, SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import type { DatabaseWrites } from './writes.ts'

export const ACTIVITY_CALL_MS_MAX = 20_000
export const SESSIONS_MAX = 200
/** Why a reading failed. Apps that sign in as the admin can take its reserved connections too. */
export const NO_FREE_CONNECTION = "Every connection is in use, including the admin's, so their holders are unknown"

/** The process ID and a digest of the start time, so that a later session with the same process ID has another ID. */
export const SESSION_ID = z
  .string()
  .regex(/^\d{1,10}-[0-9a-f]{6}$/, 'must be the ID of a session as p2p db status shows it, such as 4711-9f3a1c')

const SESSION = z.object({
  id: SESSION_ID,
  pid: z.int(),
  kind: describe(z.string(), "`client backend`, or one of the server's own processes, such as `autovacuum worker`"),
  service: describe(z.string().optional(), 'The service that opened it, if its application name shows that'),
  application: describe(z.string().optional(), 'Without `values`, only the name of a known tool, such as `psql`'),
  user: z.string().optional(),
  database: z.string().optional(),
  state: describe(z.string(), 'Such as `active`, `idle` or `idle in transaction`'),
  state_ms: describe(z.number(), 'How long its statement has run, or how long it has been idle'),
  lock_ms: describe(
    z.number().optional(),
    'How long it has waited for a lock. Before PostgreSQL 14, the age of its statement',
  ),
  transaction_ms: z.number().optional(),
  connected_ms: z.number().optional(),
  changes_schema: describe(z.boolean().optional(), 'It holds or awaits a stronger table lock than writing rows needs'),
  wait: describe(z.string().optional(), 'What its statement waits for, such as `Lock:relation` or `IO:DataFileRead`'),
  blocked_by: describe(z.array(z.int()), 'The process IDs directly ahead of it. 0 is a prepared transaction'),
  query: describe(z.string().optional(), 'The current or last statement. Without `values`, idle sessions have none'),
  can_end: describe(z.boolean(), 'False for replication and system processes'),
})

const LOCK = z.object({
  holder: describe(SESSION.optional(), 'It waits for nobody itself. Absent for a prepared transaction'),
  kind: z.enum(['table', 'row', 'advisory', 'other']),
  table: z.string().optional(),
  waiting: describe(z.array(SESSION_ID), 'The sessions behind the holder, directly or not, longest wait first'),
  waiting_ms: describe(z.number(), 'The longest wait'),
})

const CONNECTIONS = z.object({
  used: z.int(),
  allowed: describe(z.int(), '`max_connections`, less those that are reserved for the admin'),
  holders: describe(
    z.array(
      SESSION.pick({ service: true, application: true, user: true }).extend({
        count: z.int(),
        active: z.int(),
        idle_in_transaction: z.int(),
      }),
    ),
    'Largest first',
  ),
})

const QUERY_COST = z.object({
  id: z.string(),
  query: describe(z.string(), 'Never has values'),
  calls: describe(z.number(), 'Since the statistics were reset. A statement counts once it has finished'),
  total_ms: z.number(),
  recent_calls: describe(z.number().optional(), 'Within `recent_span_ms`'),
  recent_ms: z.number().optional(),
})

const TABLE_SIZE = z.object({
  name: z.string(),
  total_bytes: describe(z.number(), 'With its indexes'),
  index_bytes: z.number(),
  rows: describe(z.number(), 'An estimate'),
  sequential_scans: z.number(),
})

export const DATABASE_ACTIVITY = z
  .object({
    version: describe(z.string(), 'Such as `17.5`'),
    database: describe(z.string(), "The apps' database within the server, whose tables are named"),
    connections: CONNECTIONS,
    sessions: describe(z.array(SESSION), `At most ${SESSIONS_MAX}: holders of locks first, and idle ones last`),
    locks: describe(
      z.array(LOCK),
      'Locks that sessions wait for, longest queue first, and then exclusive locks of tables that nobody waits for',
    ),
    queries: describe(z.array(QUERY_COST).optional(), 'Costliest first: by `recent_ms`, and then by `total_ms`'),
    recent_span_ms: describe(z.number().optional(), 'Absent unless the queries were also read in the last 5 minutes'),
    queries_unavailable: describe(z.string().optional(), 'Why `queries` is absent, and the fix'),
    tables: describe(z.array(TABLE_SIZE).optional(), 'Largest first'),
    tables_unavailable: z.string().optional(),
    invalid_indexes: describe(z.array(z.string()).optional(), 'Left by interrupted builds. Read with `tables`'),
  })
  .register(SCHEMA_DOCS, { id: 'DatabaseActivity' })

/** Whether to disconnect a session, or only to cancel its statement. */
export const END_TARGET = z.enum(['session', 'statement'])
export const ENDED_SESSION = z.object({ was_open: describe(z.boolean(), 'False if it had already ended') })

export type EndTarget = z.infer<typeof END_TARGET>
export type DatabaseActivity = Internal<typeof DATABASE_ACTIVITY>
export type ActivitySession = Internal<typeof SESSION>
export type ActivityLock = Internal<typeof LOCK>

/** What to read besides the version, connections, sessions and locks. */
export interface ActivityParts {
  queries?: boolean
  tables?: boolean
  /** Leaves the sessions' statements and application names as they are. Only for users who may read the data. */
  values?: boolean
}

/** Reads what PostgreSQL servers are doing, with or without the key `database`. Only the leader has it. */
export interface DatabaseActivities {
  /** Whether the service is a database whose activity can be read. */
  supports(service: string): boolean
  /**
   * Asks the primary. Callers who ask at the same time share one reading.
   * @throws {DeployError} P2P_DEPLOY_INVALID unless it is supported; P2P_DEPLOY_REFUSED if it does not respond
   */
  read(service: string, parts?: ActivityParts): Promise<DatabaseActivity>
  /** Asks the primary what has been written. @throws like {@link read} */
  writes(service: string): Promise<DatabaseWrites>
  /**
   * Disconnects a session, which rolls its transaction back.
   * @returns false if it had already ended
   * @throws {DeployError} P2P_DEPLOY_REFUSED for a replication or system process
   */
  endSession(service: string, id: string, target?: EndTarget): Promise<boolean>
}

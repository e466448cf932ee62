import { setImmediate as nextTurn } from 'node:timers/promises'
import { z } from 'zod'
import { type Internal, toCamelCase } from '../../../base/json/field-names.ts'
import {
  type ActivitySession,
  DATABASE_ACTIVITY,
  type DatabaseActivity,
  SESSION_ID,
  SESSIONS_MAX,
} from '../../contract/activity.ts'
import type { ActivityRequest, ServerActivity } from '../engine.ts'
import { script } from '../script.ts'
import { CONNECTION } from './dump.ts'
import { type LockingSession, lockQueues } from './lock-queues.ts'
import { redactQuery } from './redact-query.ts'
import { readWrites } from './writes.ts'

const HOLDERS_MAX = 20
/** Redacting this many of the longest statements takes a few milliseconds. */
const SESSIONS_PER_TURN = 10
/** An app can put anything into its application name, such as the current user's address. */
const KNOWN_TOOLS = /^(?:p2p|psql|pgbench|pg_dump|pg_dumpall|pg_restore|PostgreSQL JDBC Driver)$/
const RELEASE_COMMAND = /^release [0-9a-f]{1,32}$/

const SETTINGS = script('postgres/scripts/activity.sh')
const SQL = {
  sessions: script('postgres/scripts/activity-sessions.sql'),
  tables: script('postgres/scripts/activity-tables.sql'),
  queries: script('postgres/scripts/activity-queries.sql'),
  end: script('postgres/scripts/activity-end.sql'),
}

const { shape } = DATABASE_ACTIVITY
const SERVER = shape.connections.extend({
  version: z.string(),
  database: z.string(),
  sessions: z.array(
    shape.sessions.element.extend({
      lock_type: z.string().optional(),
      lock_ms: z.number(),
      wanted_table: z.string().optional(),
      exclusive_table: z.string().optional(),
    }),
  ),
})
const OUTPUT = z.object({
  server: SERVER,
  tables: shape.tables,
  invalid_indexes: shape.invalid_indexes,
  queries: shape.queries,
})

type Server = Internal<typeof SERVER>

export const POSTGRES_ACTIVITY: ServerActivity = {
  client: {
    managed: `${SETTINGS}as_admin sql`,
    recognised: `${CONNECTION}${SETTINGS}PGDATABASE=\${own_database:-postgres} psql -XqAtw -v ON_ERROR_STOP=1`,
  },

  readWrites,

  async read(run, request) {
    const output = await run(statementsFor(request))
    const lines = output.split('\n')
    const valueOf = (name: string): string | undefined =>
      lines.find((line) => line.startsWith(`${name}=`))?.slice(name.length + 1)

    const { server, tables, invalidIndexes, queries } = parseOutput(valueOf)
    const locking = await sessionsOf(server, request)
    const activity: DatabaseActivity = {
      version: server.version,
      database: server.database,
      connections: { used: server.used, allowed: server.allowed, holders: holdersOf(server, request) },
      sessions: locking.map(({ session }) => session),
      locks: lockQueues(locking),
      // The server replaces most values itself, but not those in comments and utility statements.
      queries: queries?.map((cost) => ({ ...cost, query: redactQuery(cost.query) })),
      tables,
      invalidIndexes,
    }

    if (request.tables && !tables) activity.tablesUnavailable = 'The server could not measure its files in time'
    if (request.queries && !queries) activity.queriesUnavailable = whyNoQueries(valueOf('untracked'), request)
    return { activity, counters: valueOf('counters') }
  },

  async endSession(run, id, target) {
    const signal = target === 'statement' ? 'pg_cancel_backend' : 'pg_terminate_backend'
    const output = await run(`\\set id ${SESSION_ID.parse(id)}\n\\set signal ${signal}\n${SQL.end}`)
    if (output.includes('protected'))
      throw new Error(`${id} is a replication or system process. Only the session of a client can be ended`)
    return output.includes('ended')
  },
}

function statementsFor({ tables, queries, counters = '{}' }: ActivityRequest): string {
  // The sessions matter most, so they are returned even if a later part fails.
  const parts = [`\\set sessions_max ${SESSIONS_MAX}`, SQL.sessions, '\\set ON_ERROR_STOP off']
  if (tables) parts.push(SQL.tables)
  if (queries) parts.push(`\\set earlier '${counters.replace(/['\\]/g, '')}'`, SQL.queries)
  return parts.join('\n')
}

function parseOutput(valueOf: (name: string) => string | undefined): Internal<typeof OUTPUT> {
  try {
    const fields = Object.keys(OUTPUT.shape).map((name) => [name, JSON.parse(valueOf(name) ?? 'null') ?? undefined])
    return toCamelCase(OUTPUT.parse(Object.fromEntries(fields)))
  } catch {
    // The parser's message could quote a statement.
    throw new Error("The server's statistics have an unexpected format")
  }
}

async function sessionsOf(server: Server, request: ActivityRequest): Promise<LockingSession[]> {
  const all: LockingSession[] = []
  for (const { lockType, lockMs, wantedTable, exclusiveTable, ...raw } of server.sessions) {
    if (all.length % SESSIONS_PER_TURN === 0) await nextTurn()

    const query = request.values ? raw.query : queryWithoutValues(raw)
    const session = { ...raw, ...ownerOf(raw.application, request), query, ...(raw.blockedBy.length > 0 && { lockMs }) }
    all.push({ session, lockType, lockMs, wantedTable, exclusiveTable })
  }
  return all
}

/** In any other state, the last statement may be one that the server could not parse. */
function queryWithoutValues({ state, query }: ActivitySession): string | undefined {
  const isParsed = state === 'active' || state === 'idle in transaction'
  return isParsed && query !== undefined ? redactQuery(query) : undefined
}

/** A service's application name begins with its own name, unless the app has chosen another. */
function ownerOf(
  name: string | undefined,
  { clients, values }: ActivityRequest,
): Pick<ActivitySession, 'service' | 'application'> {
  const [first = '', ...rest] = name?.split(' ') ?? []
  const service = clients.includes(first) ? first : undefined
  const application = service === undefined ? name : rest.join(' ')
  if (!application) return { service, application: undefined }

  const isKnown = (service === undefined ? KNOWN_TOOLS : RELEASE_COMMAND).test(application)
  return { service, application: values || isKnown ? application : undefined }
}

/** Merges the holders that differ only in a hidden application name. */
function holdersOf(server: Server, request: ActivityRequest): Server['holders'] {
  const merged = new Map<string, Server['holders'][number]>()
  for (const holder of server.holders) {
    const owner = { ...ownerOf(holder.application, request), user: holder.user }
    const key = JSON.stringify(owner)
    const sum = merged.get(key) ?? { ...owner, count: 0, active: 0, idleInTransaction: 0 }

    sum.count += holder.count
    sum.active += holder.active
    sum.idleInTransaction += holder.idleInTransaction
    merged.set(key, sum)
  }
  return [...merged.values()].sort((a, b) => b.count - a.count).slice(0, HOLDERS_MAX)
}

function whyNoQueries(untracked: string | undefined, { isManaged }: ActivityRequest): string {
  if (untracked === undefined) return 'pg_stat_statements did not respond in time, or is older than PostgreSQL 13'

  const fix = isManaged
    ? 'Restart the database. If that does not help, add it to shared_preload_libraries in the settings, and run CREATE EXTENSION pg_stat_statements as the admin'
    : 'Start the server with -c shared_preload_libraries=pg_stat_statements, and run CREATE EXTENSION pg_stat_statements'
  return `pg_stat_statements is not enabled. ${fix}`
}

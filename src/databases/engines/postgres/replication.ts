import type { Client, ClientConfig } from 'pg'
import { messageOf } from '../../../base/errors.ts'
import {
  type ServerAccess,
  type ServerConnection,
  ServerRefusal,
  type ServerReplication,
  type ServerState,
} from '../replication.ts'
import { script } from '../script.ts'

const STATE = script('postgres/scripts/replica-state.sql')
const SLOTS = script('postgres/scripts/replica-slots.sql')
/** Planning these frequent queries takes much longer than running them. */
const PREPARED = new Map([
  [STATE, 'state'],
  [SLOTS, 'slots'],
])
/** The startup process waits for more only after it has replayed everything on its disk. */
const RECEIVED_WHEN_IDLE = `SELECT coalesce(pg_last_wal_receive_lsn() - '0/0', 0)::float8 FROM pg_stat_activity
  WHERE backend_type = 'startup' AND wait_event IN ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval')
  AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')`
const OLDEST_OFFSET = `SELECT min(('x' || substr(name, 9, 8))::bit(32)::bigint * 4294967296 + ('x' || substr(name, 17))::bit(32)::bigint * size)::float8
  FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'`
/** Only an unlogged relation has an `_init` file, so the other databases need no connection. */
const SURVEY = `SELECT datname AS name, pg_database_size(oid)::float8 AS size,
  (SELECT string_agg(file, ' ' ORDER BY file) FROM pg_ls_dir('base/' || oid, true, false) AS file WHERE file ~ '_init$') AS files
  FROM pg_database WHERE datallowconn`
const UNLOGGED_TABLES = `SELECT replace(oid::regclass::text, 'public.', '') AS name FROM pg_class WHERE relpersistence = 'u' AND relkind = 'r' ORDER BY 1`
const OPTIONS =
  '-c log_statement=none -c log_min_duration_statement=-1 -c statement_timeout=0 -c default_transaction_isolation=read\\ committed -c plan_cache_mode=force_generic_plan -c search_path=pg_catalog'
/** A wrong password, a missing or closed database, and too many connections. */
const REFUSALS = /^(28...|3D000|55000|53300)$/

const RESERVED =
  /^(synchronous_standby_names|primary_conninfo|primary_slot_name|hot_standby|promote_trigger_file|restore_command|recovery_(target.*|min_apply_delay))$/
const OFF = /^(off?|f(alse)?|no?|0)$/
/** Two standbys, a clone, a backup and the node itself. */
const SENDERS_MIN = 8

export const POSTGRES_REPLICATION: ServerReplication = {
  oldestMajor: 13,
  settingRules: [
    {
      name: /^synchronous_commit$/,
      allows: ['on or remote_apply', (value) => /^(on|true|yes|1|remote_apply)$/.test(value)],
    },
    { name: /^(fsync|full_page_writes)$/, allows: ['on', (value) => !OFF.test(value)] },
    {
      name: /^max_(wal_senders|replication_slots)$/,
      allows: [`at least ${SENDERS_MIN}`, (value) => Number(value) >= SENDERS_MIN],
    },
    { name: /^max_slot_wal_keep_size$/, allows: ['a limited size', (value) => !value.startsWith('-')] },
    { name: /^wal_level$/, allows: ['replica or logical', (value) => value !== 'minimal'] },
    { name: RESERVED },
  ],
  async connect(access): Promise<ServerConnection> {
    const client = await open(access)
    const value = async <T>(text: string, ...values: unknown[]): Promise<T | undefined> =>
      (await client.query<[T]>({ name: PREPARED.get(text), text, values, rowMode: 'array' })).rows[0]?.[0]
    /** The unlogged tables, by the name and files of their database. */
    const known = new Map<string, string[]>()
    const unloggedIn = async (database: string): Promise<string[]> => {
      const other = await open(access, { database })
      const { rows } = await other.query<{ name: string }>(UNLOGGED_TABLES).finally(() => other.end())
      return rows.map(({ name }) => name)
    }
    return {
      inspect: async () => (await value<ServerState>(STATE)) as ServerState,
      async survey() {
        const { rows } = await client.query<{ name: string; size: number | null; files: string | null }>(SURVEY)
        const unloggedTables: string[] = []
        const affected = rows.filter(({ files }) => files !== null)
        for (const { name, files } of affected) {
          const tables = known.get(`${name} ${files}`) ?? (await unloggedIn(name))
          known.set(`${name} ${files}`, tables)
          unloggedTables.push(...tables.map((table) => (affected.length > 1 ? `${name}.${table}` : table)))
        }
        return { dataBytes: rows.reduce((sum, { size }) => sum + (size ?? 0), 0), unloggedTables }
      },
      oldestOffset: async () => (await value<number>(OLDEST_OFFSET)) ?? 0,
      promote: async () => void (await value('SELECT pg_promote()')),
      checkpoint: async () => void (await value('CHECKPOINT')),
      setSynchronous: async (isOn) => void (await access.call('set_synchronous', isOn ? 'on' : 'off')),
      keepLogFor: async (names) => void (await value(SLOTS, names)),
      async finalPosition() {
        const received = await value<number>(RECEIVED_WHEN_IDLE)
        if (received === undefined) return undefined
        // No SQL function gives a standby's timeline. This position is the greater of the replayed one and that received on the same timeline.
        const sender = await open(access, { replication: 'database' })
        const { rows } = await sender
          .query<{ timeline: string; xlogpos: string }>('IDENTIFY_SYSTEM')
          .finally(() => sender.end())
        const [high = 0, low = 0] = rows[0]?.xlogpos.split('/').map((digits) => Number.parseInt(digits, 16)) ?? []
        const offset = high * 2 ** 32 + low
        const replayed = await value<number>("SELECT (pg_last_wal_replay_lsn() - '0/0')::float8")
        return offset >= received ? { timeline: Number(rows[0]?.timeline), offset, replayed } : undefined
      },
    }
  },
}

async function open(
  { port, env, password, signal }: ServerAccess,
  more: ClientConfig & { replication?: string } = {},
): Promise<Client> {
  const { Client, DatabaseError } = await import('pg')
  signal.throwIfAborted()
  const login = {
    host: '127.0.0.1',
    port,
    user: env['POSTGRES_USER'] || 'postgres',
    password,
    database: 'postgres',
    ssl: false,
  }
  const client = new Client({ ...login, application_name: 'p2p', options: OPTIONS, ...more })
  const close = (): void => {
    void client.end()
    client.connection.stream.destroy()
  }
  signal.addEventListener('abort', close)
  client.on('error', () => {}).once('end', () => signal.removeEventListener('abort', close))
  await client.connect().catch((error: unknown) => {
    throw error instanceof DatabaseError && REFUSALS.test(error.code ?? '')
      ? new ServerRefusal(messageOf(error))
      : error
  })
  return client
}

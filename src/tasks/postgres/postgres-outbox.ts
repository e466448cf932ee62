import { DATABASE_IDENTITY, TASK_BYTES_MAX } from '../../service/index.ts'
import type { OutboxRow, OutboxTable } from '../outbox/outbox-table.ts'
import { TaskConnection, type TaskServer } from './connection.ts'
import { CREATE_OUTBOX, createQueueTask, QUEUE_TASK, queueTaskBody } from './outbox-schema.ts'

const BATCH_ROWS_MAX = 256
/** A batch ends with the row that reaches this size. */
const BATCH_BYTES = 256 * 1024
const ENTRY_CHARACTERS_MAX = 16 * 1024

/** The table is usually empty, so the planner would otherwise read all of a backlog for each batch. */
const SETTINGS = 'SET search_path = pg_catalog; SET enable_seqscan = off; SET enable_bitmapscan = off'

const READ = `
  SELECT seq::text, left(project, 128) AS project, left(database, 128) AS database, left(entry, ${ENTRY_CHARACTERS_MAX}) AS entry,
    CASE WHEN bytes <= ${TASK_BYTES_MAX} THEN params END AS params, total > ${BATCH_BYTES} AS is_last
  FROM (
    SELECT *, octet_length(params) AS bytes, sum(octet_length(params)) OVER (ORDER BY seq) AS total
    FROM p2p.outbox WHERE refusal IS NULL ORDER BY seq LIMIT ${BATCH_ROWS_MAX}
  ) AS oldest WHERE total - bytes <= ${BATCH_BYTES} ORDER BY oldest.seq`

/** Such a statement locks the database, and then waits five seconds for other sessions to leave. */
const DATABASE_LOCKS = `
  SELECT FROM pg_locks WHERE locktype = 'object' AND classid = 'pg_database'::regclass AND mode IN ('AccessExclusiveLock', 'ShareLock')
    AND objid = (SELECT oid FROM pg_database WHERE datname = current_database())`

/** Connects to an app's database with the app's login. It creates nothing. */
export async function openPostgresOutbox(server: TaskServer, database: string): Promise<OutboxTable> {
  const connection = await TaskConnection.open(server, database)
  const valueOf = async (sql: string): Promise<string | null | undefined> =>
    (await connection.query<{ value: string | null }>(`SELECT ${sql} AS value`))[0]?.value
  const exists = async (): Promise<boolean> => Boolean(await valueOf("to_regclass('p2p.outbox')::text"))

  try {
    await connection.query(SETTINGS)
    return {
      identity: String(await valueOf(DATABASE_IDENTITY)),
      closed: connection.closed,
      exists,

      async install(scope) {
        const body = queueTaskBody(scope)
        const current = await valueOf(`(SELECT prosrc FROM pg_proc WHERE oid = to_regprocedure('${QUEUE_TASK}'))`)
        const hasTable = await exists()
        if (!hasTable || current !== body)
          await connection.query((hasTable ? '' : CREATE_OUTBOX) + createQueueTask(body))
      },

      async read() {
        const rows = await connection.prepared<OutboxRow & { is_last: boolean }>(READ, [])
        return { rows, hasMore: rows.length === BATCH_ROWS_MAX || rows.at(-1)?.is_last === true }
      },

      remove: async (seqs) => void (await connection.prepared('DELETE FROM p2p.outbox WHERE seq = ANY($1)', [seqs])),

      async refuse(seqs, reason) {
        // The reason may quote the row, and the database's encoding may lack its characters.
        const printable = reason.replaceAll(/[^ -~]/g, '?')
        await connection.query('UPDATE p2p.outbox SET refusal = $2 WHERE seq = ANY($1)', [seqs, printable])
      },

      isInTheWay: async () => (await connection.prepared(DATABASE_LOCKS, [])).length > 0,
      close: () => connection.close(),
    }
  } catch (error) {
    connection.close()
    throw error
  }
}

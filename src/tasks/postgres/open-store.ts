import { DatabaseError, escapeIdentifier } from 'pg'
import { schemaOf, type TaskStore } from '../store/task-store.ts'
import { TaskConnection, type TaskServer } from './connection.ts'
import { PostgresStore } from './postgres-store.ts'

/** The tasks have a database of their own, so that the app's migration tools, imports and exports do not see them. */
const TASK_DATABASE = 'p2p_tasks'
const NO_SUCH_DATABASE = '3D000'
const NOT_PERMITTED = '42501'

/** A queue grows much faster than autovacuum updates its statistics, so the planner would take it for empty and read all of it. */
const USE_INDEXES = `
  SET enable_seqscan = off; SET enable_bitmapscan = off; SET enable_sort = off; SET plan_cache_mode = force_generic_plan;`

/** Opens the tasks of a project, and creates their tables if they are missing. @throws {Error} with the reason */
export async function openPostgresStore(server: TaskServer, project: string, signal: AbortSignal): Promise<TaskStore> {
  const connections: TaskConnection[] = []
  const closeAll = (): void => connections.forEach((connection) => connection.close())
  const open = async (database = TASK_DATABASE): Promise<TaskConnection> => {
    const connection = await TaskConnection.open(server, database)
    connections.push(connection)
    signal.throwIfAborted()
    return connection
  }

  signal.addEventListener('abort', closeAll, { once: true })
  try {
    const main = await open().catch(async (error: unknown) => {
      if (!(error instanceof DatabaseError) || error.code !== NO_SUCH_DATABASE) throw error
      await createDatabase(await open('postgres'), server)
      return open()
    })
    const searching = await open()

    // With a schema for each project, data that is restored into another project does not run its tasks there.
    const schema = escapeIdentifier(`p_${project}`)
    await takeOver(main, project)
    await main.query(`SET search_path = ${schema}`)
    await createTables(main, schema)
    await main.query(USE_INDEXES)
    await searching.query(`SET search_path = ${schema}`)
    return new PostgresStore({ main, searching }, { service: server.service, project })
  } catch (error) {
    closeAll()
    throw error
  } finally {
    signal.removeEventListener('abort', closeAll)
  }
}

/** The server may still be running a write of the previous queue, which must not be committed after this one has read the tasks. */
async function takeOver(connection: TaskConnection, project: string): Promise<void> {
  const key = 'hashtext($1) & 2147483647'
  const isHolder = `locktype = 'advisory' AND granted AND objid = ${key} AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`
  await connection.query(`SELECT pg_terminate_backend(pid) FROM pg_locks WHERE ${isHolder}`, [project])
  await connection.query(`SELECT pg_advisory_lock(${key})`, [project])
}

/** Creating an index locks its table even if it exists, which would wait for a dump or a vacuum. */
async function createTables(connection: TaskConnection, schema: string): Promise<void> {
  const [found] = await connection.query<{ name: string | null }>("SELECT to_regclass('queue')::text AS name")
  if (found?.name) return

  const tables = schemaOf({ number: 'DOUBLE PRECISION', content: 'TEXT' }).replaceAll(/\bTEXT\b/g, 'TEXT COLLATE "C"')
  await connection.query(`CREATE SCHEMA IF NOT EXISTS ${schema}; ${tables}`)
}

async function createDatabase(connection: TaskConnection, { service }: TaskServer): Promise<void> {
  try {
    // The app may have changed the default template, or be connected to it.
    await connection.query(`CREATE DATABASE ${TASK_DATABASE} TEMPLATE template0 ENCODING 'UTF8'`)
  } catch (error) {
    const { cause } = error as Error
    if (!(cause instanceof DatabaseError) || cause.code !== NOT_PERMITTED) throw error

    const fix = `In p2p db shell ${service} --admin, run: CREATE DATABASE ${TASK_DATABASE} OWNER the owner of the app's database`
    throw new Error(`The app's login may not create the database ${TASK_DATABASE}. ${fix}`, { cause: error })
  } finally {
    connection.close()
  }
}

import { DatabaseError } from 'pg'
import { PgBoss } from 'pg-boss'
import { messageOf } from '../../base/errors.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Clock } from '../../base/time.ts'
import { TaskConnection, type TaskServer } from './connection.ts'
import { JOBS, TASK_DATABASE } from './job-table.ts'
import { ID_BLOCK, ID_SEQUENCE, PostgresStore } from './postgres-store.ts'

const NO_SUCH_DATABASE = '3D000'
const NOT_PERMITTED = '42501'
const DAY_S = 24 * 60 * 60

/** One node has the queue, so pg-boss needs no timers of its own. Its maintenance would also delete tasks that have waited for two weeks. */
const BOSS_OPTIONS = {
  supervise: false,
  schedule: false,
  registerInstance: false,
  bamIntervalSeconds: DAY_S,
  queueCacheIntervalSeconds: DAY_S,
} as const

/** Opens the tasks of a project, and creates their database if it is missing. @throws {Error} with the reason */
export async function openPostgresStore(
  { clock, log, server }: { clock: Clock; log: Logger; server: TaskServer },
  project: string,
  signal: AbortSignal,
): Promise<PostgresStore> {
  const connections: TaskConnection[] = []
  const closeAll = (): void => connections.forEach((connection) => connection.close())
  const open = async (database = TASK_DATABASE): Promise<TaskConnection> => {
    const connection = await TaskConnection.open(server, database)
    connections.push(connection)
    signal.throwIfAborted()
    return connection
  }

  let boss: PgBoss | undefined
  signal.addEventListener('abort', closeAll, { once: true })
  try {
    const running = await open().catch(async (error: unknown) => {
      if (!(error instanceof DatabaseError) || error.code !== NO_SUCH_DATABASE) throw error
      await createDatabase(await open('postgres'), server)
      return open()
    })

    boss = new PgBoss({ ...BOSS_OPTIONS, db: running })
    boss.on('error', (error) => log.debug('pg-boss reported an error', { reason: messageOf(error) }))
    await boss.start()
    await running.executeSql(`CREATE SEQUENCE IF NOT EXISTS ${ID_SEQUENCE} INCREMENT BY ${ID_BLOCK}`)
    // The node that ran these tasks is no longer the primary's, or has restarted.
    await running.executeSql(`UPDATE ${JOBS} SET state = 'retry' WHERE state = 'active'`)

    const queues = (await boss.getQueues()).map(({ name }) => name)
    const { own = [], others = [] } = Object.groupBy(queues, (name) =>
      name.startsWith(`${project}/`) ? 'own' : 'others',
    )
    await warnOfForeignTasks(log, running, others)

    const links = { running, adding: await open(), listing: await open() }
    return new PostgresStore({ clock, boss, links }, { project, queues: own })
  } catch (error) {
    closeAll()
    await boss?.stop({ graceful: false }).catch(() => {})
    throw error
  } finally {
    signal.removeEventListener('abort', closeAll)
  }
}

async function createDatabase(connection: TaskConnection, { service }: TaskServer): Promise<void> {
  try {
    // The app may have changed the default template, or be connected to it.
    await connection.executeSql(`CREATE DATABASE ${TASK_DATABASE} TEMPLATE template0 ENCODING 'UTF8'`)
  } catch (error) {
    const { cause } = error as Error
    if (!(cause instanceof DatabaseError) || cause.code !== NOT_PERMITTED) throw error

    const fix = `In p2p db shell ${service} --admin, run: CREATE DATABASE ${TASK_DATABASE} OWNER the owner of the app's database`
    throw new Error(`The app's login may not create the database ${TASK_DATABASE}. ${fix}`, { cause: error })
  } finally {
    connection.close()
  }
}

async function warnOfForeignTasks(log: Logger, connection: TaskConnection, queues: readonly string[]): Promise<void> {
  if (queues.length === 0) return

  const query = `SELECT split_part(name, '/', 1) AS project, count(*)::int AS tasks FROM ${JOBS} WHERE name = ANY($1) GROUP BY 1`
  const { rows } = await connection.executeSql<{ project: string; tasks: number }>(query, [queues])
  for (const row of rows) log.warning('The data was copied from another project, whose tasks do not run here', row)
}

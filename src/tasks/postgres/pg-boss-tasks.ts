/* Reads the tasks that 3.20 stored as jobs of pg-boss. Their schema stays, so that 3.20 would not use the same numbers again after a downgrade. */
import { tryParseJson } from '../../base/json/parse-json.ts'
import { taskFromEarlier } from '../store/earlier-task.ts'
import type { EarlierTasks } from '../store/task-store.ts'
import type { TaskConnection } from './connection.ts'

const BATCH = { count: 500, bytes: 1024 ** 2 }
/** A job's UUID ends in its task's number. */
const NUMBER_DIGITS = 12

interface Job {
  id: string
  /** `PROJECT/SERVICE/METHOD` */
  name: string
  state: string
  due: Date
  data: { added?: number; request?: string } | null
  output: { attempts?: number; reason?: string } | null
}

export async function readPgBossTasks(
  connection: TaskConnection,
  { service, project }: { service: string; project: string },
): Promise<EarlierTasks | undefined> {
  const [table] = await connection.query<{ name: string | null }>("SELECT to_regclass('pgboss.job')::text AS name")
  if (!table?.name) return undefined

  const first = `SELECT * FROM pgboss.job WHERE starts_with(name, $1) ORDER BY name, id LIMIT ${BATCH.count}`
  const bytesBefore =
    'sum(octet_length(data::text)) OVER (ORDER BY name, id ROWS UNBOUNDED PRECEDING EXCLUDE CURRENT ROW)'
  const jobs = await connection.query<Job>(
    `SELECT id, name, state, start_after AS due, data, output
    FROM (SELECT *, ${bytesBefore} AS bytes FROM (${first}) AS job) AS job WHERE coalesce(bytes, 0) < ${BATCH.bytes}`,
    [`${project}/`],
  )
  if (jobs.length === 0) return undefined

  const tasks = jobs.map(({ id, name, state, due, data, output }) =>
    taskFromEarlier({
      id: `${service}:${Number(id.slice(-NUMBER_DIGITS))}`,
      method: name.slice(project.length + 1),
      request: data?.request ?? null,
      isDead: state === 'failed',
      attempts: output?.attempts ?? 0,
      reason: (tryParseJson(output?.reason ?? '') as string | undefined) ?? '',
      addedMs: data?.added ?? 0,
      dueMs: due.getTime(),
    }),
  )
  const keys = [[...new Set(jobs.map(({ name }) => name))], jobs.map(({ id }) => id)]
  return {
    tasks,
    remove: async () =>
      void (await connection.query('DELETE FROM pgboss.job WHERE name = ANY($1) AND id = ANY($2)', keys)),
  }
}

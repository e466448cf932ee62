import type { PgBoss } from 'pg-boss'
import { StorageError } from '../../base/errors.ts'
import type { Clock } from '../../base/time.ts'
import { serviceOf } from '../../service/index.ts'
import type { QueueStats, TaskFacts, TaskFilter, TaskSelection } from '../task.ts'
import {
  type DueQuery,
  type DueTasks,
  type ListedTasks,
  READ_BYTES,
  READ_MAX,
  type StoredTask,
  type StoreStats,
  type TaskPage,
  type TaskRow,
  type TaskStore,
  type TaskUpdate,
} from '../task-store.ts'
import type { TaskConnection } from './connection.ts'
import {
  conditionOf,
  dataOf,
  factsOf,
  ID_MAX,
  IS_ASIDE,
  IS_WAITING,
  type Job,
  JOB_COLUMNS,
  jobIdOf,
  JOBS,
  jobStateOf,
  methodOf,
  outputOf,
  priorityOf,
  queueOf,
  secondOf,
  taskOf,
} from './job-table.ts'

export const ID_SEQUENCE = 'pgboss.p2p_task_number'
/** Number of IDs that one step of the sequence reserves. */
export const ID_BLOCK = 1_000
/** Maximum number of methods that have ever had a task. Each is a row, and is kept in memory. */
const METHODS_MAX = 4_096
/** The server's clock may be this far behind the node's, so that a task which seemed due is not. */
const CLOCK_GAP_MS = 5
/** A fetch that takes this long may have read the whole queue. */
const SLOW_FETCH_MS = 100
const ANALYSE_EVERY_MS_MIN = 10_000

/** Separate connections keep a slow count, or a write that waits for a standby, from holding up the rest. */
type Links = Record<'adding' | 'running' | 'listing', TaskConnection>

interface PostgresStoreNeeds {
  clock: Clock
  boss: PgBoss
  links: Links
}

type NumberedRow = TaskRow & { id: number }

/** Keeps a project's tasks in its PostgreSQL, as jobs of pg-boss. It lasts as long as its connections. */
export class PostgresStore implements TaskStore {
  /** Resolves with the reason when a connection is lost. */
  readonly closed: Promise<string>
  readonly #clock: Clock
  readonly #boss: PgBoss
  readonly #links: Links
  readonly #project: string
  /** For each queue, a time before which none of its tasks is due. Every change passes through here, so an idle queue needs no polling. */
  readonly #dueMs: Map<string, number>
  #nextId = 0
  #idsLeft = 0
  #nextAnalysisMs = 0

  constructor(
    { clock, boss, links }: PostgresStoreNeeds,
    { project, queues }: { project: string; queues: readonly string[] },
  ) {
    this.#clock = clock
    this.#boss = boss
    this.#links = links
    this.#project = project
    this.#dueMs = new Map(queues.map((name) => [name, 0]))
    this.closed = Promise.race(Object.values(links).map(({ closed }) => closed))
  }

  async exists(): Promise<boolean> {
    return true
  }

  async add(rows: readonly TaskRow[]): Promise<number[]> {
    const { adding } = this.#links
    const tasks: NumberedRow[] = []
    for (const row of rows) tasks.push({ ...row, id: await this.#newId() })

    const byQueue = Map.groupBy(tasks, ({ method }) => queueOf(this.#project, method))
    for (const name of byQueue.keys()) if (!this.#dueMs.has(name)) await this.#createQueue(name)

    const withHistory = tasks.filter(({ state, attempts }) => state === 'aside' || attempts > 0)
    const write = async (): Promise<void> => {
      for (const [name, own] of byQueue) await this.#insert(name, own)
      for (const task of withHistory) await this.#update(adding, task)
    }
    await (byQueue.size + withHistory.length > 1 ? inTransaction(adding, write) : write())

    for (const [name, own] of byQueue) for (const { dueMs } of own) this.#expect(name, dueMs)
    return tasks.map(({ id }) => id)
  }

  async claim({ nowMs, limit, limitPerMethod, running, paused }: DueQuery): Promise<DueTasks> {
    const runningByMethod = Map.groupBy(running.values(), (method) => method)
    const active = [...this.#dueMs].filter(([name]) => !paused.includes(methodOf(name)))
    const due = active.filter(([, dueMs]) => dueMs <= nowMs).sort(([, a], [, b]) => a - b)

    const tasks: StoredTask[] = []
    for (const [name] of due) {
      const runningCount = runningByMethod.get(methodOf(name))?.length ?? 0
      const batchSize = Math.min(limitPerMethod - runningCount, limit - tasks.length)
      if (batchSize > 0) tasks.push(...(await this.#fetch(name, batchSize, nowMs)))
    }

    // A queue that is still due has no free place, and the end of an attempt leads to the next claim.
    const later = active.map(([name]) => this.#dueMs.get(name) ?? Infinity).filter((dueMs) => dueMs > nowMs)
    const nextMs = Math.min(...later)
    const waiting = [...this.#dueMs].flatMap(([name, dueMs]) => (dueMs === Infinity ? [] : methodOf(name)))
    const methods = [...new Set([...waiting, ...runningByMethod.keys(), ...tasks.map(({ method }) => method)])]
    return { tasks, nextMs: nextMs === Infinity ? undefined : nextMs, methods }
  }

  async release({ id, method, dueMs }: Pick<TaskFacts, 'id' | 'method' | 'dueMs'>): Promise<void> {
    const name = queueOf(this.#project, method)
    const statement = `UPDATE ${JOBS} SET state = 'retry' WHERE name = $1 AND id = $2 AND state = 'active'`
    await this.#links.running.executeSql(statement, [name, jobIdOf(id)])
    this.#expect(name, dueMs)
  }

  async fail(update: TaskUpdate): Promise<void> {
    await this.#update(this.#links.running, update)
    this.#expect(queueOf(this.#project, update.method), update.dueMs)
  }

  async remove(tasks: readonly Pick<TaskFacts, 'id' | 'method'>[]): Promise<void> {
    for (const [method, own] of Map.groupBy(tasks, (task) => task.method)) {
      const ids = own.map(({ id }) => jobIdOf(id))
      await this.#boss.deleteJob(queueOf(this.#project, method), ids)
    }
  }

  async retry(filter: TaskFilter, nowMs: number): Promise<number> {
    const [condition, values] = conditionOf(filter, this.#dueMs.keys())
    const changed = await this.#countChanges(
      `UPDATE ${JOBS} SET
        state = CASE WHEN state = 'active' THEN state ELSE 'retry' END, output = output - 'attempts',
        start_after = $${values.push(new Date(nowMs))}, priority = $${values.push(priorityOf(nowMs))}
      WHERE ${condition}`,
      values,
    )

    for (const name of this.#dueMs.keys()) this.#expect(name, nowMs)
    return changed
  }

  drop(filter: TaskFilter): Promise<number> {
    const [condition, values] = conditionOf(filter, this.#dueMs.keys())
    return this.#countChanges(`DELETE FROM ${JOBS} WHERE ${condition}`, values)
  }

  async list(filter: TaskFilter, { limit, after = { state: 'aside', id: ID_MAX } }: TaskPage): Promise<ListedTasks> {
    const { listing } = this.#links
    const [condition, values] = conditionOf(filter, this.#dueMs.keys())
    const counting = `SELECT count(*)::int AS "all", count(*) FILTER (WHERE ${IS_ASIDE})::int AS aside FROM ${JOBS} WHERE ${condition}`
    const { rows: counts } = await listing.executeSql<{ all: number; aside: number }>(counting, values)
    const { all = 0, aside = 0 } = counts[0] ?? {}

    const isWaiting = `(NOT ${IS_ASIDE})`
    const inWaiting = `$${values.push(after.state === 'waiting')}`
    const isAfter = `(${isWaiting} > ${inWaiting} OR (${isWaiting} = ${inWaiting} AND id < $${values.push(jobIdOf(after.id))}))`
    const page = `SELECT * FROM ${JOBS} WHERE ${condition} AND ${isAfter} ORDER BY ${isWaiting}, id DESC LIMIT ${limit + 1}`
    const { rows } = await listing.executeSql<Job>(
      `SELECT ${JOB_COLUMNS}, data - 'request' AS data FROM (${page}) AS page ORDER BY ${isWaiting}, id DESC`,
      values,
    )

    const tasks = rows.slice(0, limit).map(factsOf)
    const last = rows.length > limit ? tasks.at(-1) : undefined
    return { tasks, waiting: all - aside, aside, ...(last && { next: { state: last.state, id: last.id } }) }
  }

  /** All its tasks come from its own project, so it ignores `origins`. */
  async read({ targets }: TaskSelection, afterId: number): Promise<StoredTask[]> {
    const names = [...this.#dueMs.keys()].filter((name) => targets?.includes(serviceOf(methodOf(name))) ?? true)
    const ofQueue = `SELECT * FROM ${JOBS} WHERE name = queue AND id > $2 ORDER BY id LIMIT ${READ_MAX}`
    const first = `SELECT job.* FROM unnest($1::text[]) AS queue, LATERAL (${ofQueue}) AS job ORDER BY id LIMIT ${READ_MAX}`
    const bytesBefore =
      "sum(octet_length(data ->> 'request')) OVER (ORDER BY id ROWS UNBOUNDED PRECEDING EXCLUDE CURRENT ROW)"
    const { rows } = await this.#links.listing.executeSql<Job>(
      `SELECT ${JOB_COLUMNS}, data FROM (SELECT *, ${bytesBefore} AS bytes FROM (${first}) AS job) AS job
      WHERE coalesce(bytes, 0) < ${READ_BYTES} ORDER BY id`,
      [names, jobIdOf(afterId)],
    )
    return rows.map(taskOf)
  }

  async stats(nowMs: number, limit: number): Promise<StoreStats> {
    const { rows: queues } = await this.#links.listing.executeSql<QueueStats>(
      `SELECT split_part(name, '/', 2) AS service,
        count(*) FILTER (WHERE NOT ${IS_ASIDE})::int AS waiting,
        count(*) FILTER (WHERE ${IS_ASIDE})::int AS "deadLettered",
        count(*) FILTER (WHERE NOT ${IS_ASIDE} AND (start_after <= $2 OR output ? 'attempts'))::int AS backlog,
        greatest(0, 1000 * extract(epoch FROM $2 - min(start_after) FILTER (WHERE NOT ${IS_ASIDE})))::float8 AS "overdueMs"
      FROM ${JOBS} WHERE name = ANY($1) GROUP BY 1 ORDER BY "deadLettered" DESC, backlog DESC, service LIMIT ${limit}`,
      [[...this.#dueMs.keys()], new Date(nowMs)],
    )
    return { queues, origins: [] }
  }

  /** It does not wait for statements, because a primary that has lost its standbys would never finish them. */
  async close(): Promise<void> {
    for (const connection of Object.values(this.#links)) connection.close()
    await this.#boss.stop({ graceful: false }).catch(() => {})
  }

  /** pg-boss skips a job whose ID is taken, which can happen only if someone has reset the sequence. */
  async #insert(name: string, tasks: readonly NumberedRow[]): Promise<void> {
    const ids = await this.#boss.insert(name, tasks.map(jobOf), { db: this.#links.adding, returnId: true })
    if (ids?.length === tasks.length) return

    const message = `A stored task has the number of a new one. Set the sequence ${ID_SEQUENCE} above the numbers in ${JOBS}`
    throw new StorageError('P2P_STORAGE_FAILED', message)
  }

  async #fetch(name: string, batchSize: number, nowMs: number): Promise<StoredTask[]> {
    // A task that is added meanwhile lowers this again.
    this.#dueMs.set(name, Infinity)
    try {
      const options = { batchSize, minPriority: priorityOf(nowMs), includeMetadata: true } as const
      const startedMs = this.#clock.nowMs()
      const jobs = await this.#boss.fetch(name, options)
      if (this.#clock.nowMs() - startedMs >= SLOW_FETCH_MS) this.#analyse()

      const tasks = jobs.map((job) => taskOf(job as Job))
      if (jobs.length === batchSize) this.#expect(name, nowMs)
      else this.#expect(name, Math.max(await this.#firstDueMs(name, nowMs), nowMs + CLOCK_GAP_MS))
      return tasks
    } catch (error) {
      // Some tasks may have been claimed, and only a new store takes them back.
      this.#links.running.close()
      throw error
    }
  }

  /** A queue can grow much faster than autovacuum updates its statistics, and the planner then takes it for empty. */
  #analyse(): void {
    const nowMs = this.#clock.nowMs()
    if (nowMs < this.#nextAnalysisMs) return

    this.#nextAnalysisMs = nowMs + ANALYSE_EVERY_MS_MIN
    this.#links.listing
      .executeSql(`ANALYZE (SKIP_LOCKED) ${JOBS} (name, state, priority, start_after, blocked)`)
      .catch(() => {})
  }

  /** Returns a time before which no task is due. Very many may be due in the same second, so it reads them only once that has begun. */
  async #firstDueMs(name: string, nowMs: number): Promise<number> {
    const waiting = `FROM ${JOBS} WHERE name = $1 AND ${IS_WAITING}`
    const earliest = `SELECT min(start_after) ${waiting} AND priority = head.priority`
    const { rows } = await this.#links.running.executeSql<{ priority: number; due: Date | null }>(
      `SELECT priority, CASE WHEN priority >= $2 THEN (${earliest}) END AS due
      FROM (SELECT priority ${waiting} ORDER BY priority DESC LIMIT 1) AS head`,
      [name, priorityOf(nowMs)],
    )

    const [head] = rows
    return head ? (head.due?.getTime() ?? secondOf(head.priority)) : Infinity
  }

  #expect(name: string, dueMs: number): void {
    this.#dueMs.set(name, Math.min(this.#dueMs.get(name) ?? Infinity, dueMs))
  }

  /** pg-boss's own retries cannot dead-letter a task at once, or keep an attempt that never ran from counting. */
  async #update(connection: TaskConnection, update: TaskUpdate): Promise<void> {
    const { id, method, state, dueMs } = update
    await connection.executeSql(
      `UPDATE ${JOBS} SET state = $3, start_after = $4, priority = $5, output = $6 WHERE name = $1 AND id = $2`,
      [
        queueOf(this.#project, method),
        jobIdOf(id),
        jobStateOf(state),
        new Date(dueMs),
        priorityOf(dueMs),
        outputOf(update),
      ],
    )
  }

  async #countChanges(statement: string, values: unknown[]): Promise<number> {
    const counted = `WITH changed AS (${statement} RETURNING 1) SELECT count(*)::int AS count FROM changed`
    const { rows } = await this.#links.listing.executeSql<{ count: number }>(counted, values)
    return rows[0]?.count ?? 0
  }

  async #createQueue(name: string): Promise<void> {
    if (this.#dueMs.size >= METHODS_MAX) {
      const message = `${this.#project} has queued tasks for ${METHODS_MAX} different methods, which is the limit. Check how it names them`
      throw new StorageError('P2P_STORAGE_FAILED', message)
    }
    await this.#boss.createQueue(name)
    this.#dueMs.set(name, Infinity)
  }

  async #newId(): Promise<number> {
    if (this.#idsLeft === 0) {
      const { rows } = await this.#links.adding.executeSql<{ first: string }>(
        `SELECT nextval('${ID_SEQUENCE}') AS first`,
      )
      this.#nextId = Number(rows[0]?.first)
      this.#idsLeft = ID_BLOCK
    }
    this.#idsLeft--
    return this.#nextId++
  }
}

function jobOf(task: NumberedRow): Parameters<PgBoss['insert']>[1][number] {
  const { id, dueMs } = task
  return { id: jobIdOf(id), data: dataOf(task), startAfter: new Date(dueMs), priority: priorityOf(dueMs) }
}

async function inTransaction(connection: TaskConnection, work: () => Promise<void>): Promise<void> {
  await connection.executeSql('BEGIN')
  try {
    await work()
    await connection.executeSql('COMMIT')
  } catch (error) {
    await connection.executeSql('ROLLBACK').catch(() => {})
    throw error
  }
}

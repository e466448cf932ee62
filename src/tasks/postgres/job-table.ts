import type { TaskState } from '../contract/task-list.ts'
import type { TaskFacts, TaskFilter } from '../task.ts'
import type { StoredTask, TaskRow } from '../task-store.ts'

/*
 * How a task is stored as a job of pg-boss. docs/internals/tasks.md has the format.
 * Texts are stored as JSON within JSON, because PostgreSQL's own JSON cannot hold every character.
 */

/** The tasks have a database of their own, so that the app's migration tools, imports and exports do not see them. */
export const TASK_DATABASE = 'p2p_tasks'
export const JOBS = 'pgboss.job'

/** The same condition as in the index from which pg-boss fetches. */
export const IS_WAITING = "state < 'active' AND NOT blocked"
export const IS_ASIDE = "state = 'failed'"

const ID_PREFIX = '00000000-0000-4000-8000-'
const ID_DIGITS = 12
export const ID_MAX = 10 ** ID_DIGITS - 1
/** The start of 2020, from which a priority of 32 bits lasts until 2088. */
const PRIORITY_EPOCH_S = 1_577_836_800

export interface JobData {
  added: number
  request: string
}

interface JobOutput {
  attempts?: number
  reason?: string
}

/** A job as pg-boss returns it, or as {@link JOB_COLUMNS} selects it. */
export interface Job {
  id: string
  name: string
  state: string
  startAfter: Date
  data: Partial<JobData> | null
  output: JobOutput | null
}

export const JOB_COLUMNS = 'id, name, state, start_after AS "startAfter", output'

/** A queue for each method lets a method pause alone. The project's name keeps a duplicate of the data in another project from running them. */
export function queueOf(project: string, method: string): string {
  return `${project}/${method}`
}

export function methodOf(queue: string): string {
  return queue.slice(queue.indexOf('/') + 1)
}

/** The UUIDs sort as the numbers do. */
export function jobIdOf(id: number): string {
  return ID_PREFIX + String(Math.min(id, ID_MAX)).padStart(ID_DIGITS, '0')
}

/** pg-boss fetches by priority. With the due time there, a fetch reads no task that is due later. */
export function priorityOf(dueMs: number): number {
  return PRIORITY_EPOCH_S - Math.floor(dueMs / 1_000)
}

/** Returns the start of the second that a priority stands for, in Unix milliseconds. */
export function secondOf(priority: number): number {
  return (PRIORITY_EPOCH_S - priority) * 1_000
}

export function dataOf({ addedMs, text }: TaskRow): JobData {
  return { added: Math.round(addedMs), request: text }
}

export function outputOf({ attempts, reason }: Pick<TaskFacts, 'attempts' | 'reason'>): JobOutput {
  return { attempts, reason: JSON.stringify(reason) }
}

export function jobStateOf(state: TaskState): string {
  return state === 'aside' ? 'failed' : 'retry'
}

export function factsOf({ id, name, state, startAfter, data, output }: Job): TaskFacts {
  return {
    id: Number(id.slice(ID_PREFIX.length)),
    state: state === 'failed' ? 'aside' : 'waiting',
    method: methodOf(name),
    attempts: output?.attempts ?? 0,
    addedMs: data?.added ?? 0,
    dueMs: startAfter.getTime(),
    reason: JSON.parse(output?.reason ?? '""') as string,
  }
}

export function taskOf(job: Job): StoredTask {
  return { ...factsOf(job), text: () => job.data?.request ?? '' }
}

/** Returns an SQL condition, and its parameters from `$1` on. @param queues all those of the project */
export function conditionOf(filter: TaskFilter, queues: Iterable<string>): [condition: string, values: unknown[]] {
  const { id, state, method } = filter
  const names = [...queues].filter((name) => method === undefined || `${methodOf(name)}/`.startsWith(`${method}/`))
  const parts = ['name = ANY($1)']
  const values: unknown[] = [names]

  if (state !== undefined) parts.push(state === 'aside' ? IS_ASIDE : `NOT ${IS_ASIDE}`)
  if (id !== undefined) parts.push(`id = $${values.push(jobIdOf(id))}`)
  return [parts.join(' AND '), values]
}

/* Finds a queue's tasks for users, and describes them. */
import { serviceOf, type TaskState } from '../../service/index.ts'
import type { TaskChange, TaskFilter } from '../contract/task-admin.ts'
import type { TaskStates } from '../contract/task-list.ts'
import { selectTasks } from '../store/task-rows.ts'
import type { SqlValue } from '../store/task-store.ts'
import { digestOf, STORED_STATES, type StoredState, type QueuedTask, tenantColumn } from '../task.ts'
import { CHANGES } from './change-task.ts'
import { noTasks, type StateCounts, type TaskGroup, totalOf } from './task-counts.ts'
import type { TaskQueue } from './task-queue.ts'

const CHANGE_BATCH = 250
const WAITING: readonly StoredState[] = ['scheduled', 'retrying', 'blocked', 'ready']

/** A position in a list, which has the dead tasks first, and then the newest first. */
export interface ListPosition {
  isDead: boolean
  seq: number
}

/** A task with what only its queue knows. */
export interface FoundTask {
  task: QueuedTask
  state: TaskState
  /** Why it has failed last, is waiting or was cancelled. */
  reason: string
  /** Where and since when it is running, or has run last. */
  node: string | undefined
  startedMs: number | undefined
}

export function foundTask(queue: TaskQueue, stored: QueuedTask): FoundTask {
  const attempt = queue.attempts.of(stored.id)
  const task = attempt?.task ?? stored
  const { state, status, method } = task
  const last = { task, reason: status.reason ?? '', node: status.node, startedMs: status.startedMs }

  if (attempt?.task) {
    const timedOut = attempt.isTimedOut ? 'Its timeout has passed, but its handler is still running' : last.reason
    const reason = status.isCancelled ? 'It was cancelled, but its handler is still running' : timedOut
    return { task, state: 'running', reason, node: attempt.link.nodeId, startedMs: attempt.startedMs }
  }
  if (state === 'blocked') return { ...last, state: 'waiting', reason: 'An earlier task with its key has not finished' }
  if (state === 'ready')
    return {
      ...last,
      state: 'waiting',
      reason: queue.runners.absenceOf(method) ?? (last.reason || 'Waiting for its turn'),
    }
  return { ...last, state: state === 'scheduled' || state === 'retrying' ? 'waiting' : state }
}

/** Returns up to `limit` tasks, and the number of tasks in each state that match the rest of the filter. */
export async function findTasks(
  queue: TaskQueue,
  filter: TaskFilter,
  { limit, after }: { limit: number; after?: ListPosition | undefined },
): Promise<{ tasks: FoundTask[]; counts: TaskStates }> {
  const counts = await countTasks(queue, filter)
  const present = filter.states.filter((state) => counts[state] > 0)
  const others = present.filter((state) => state !== 'dead')

  const wantsDead = present.includes('dead') && (after?.isDead ?? true)
  const dead = wantsDead
    ? await selectPage(queue, { ...filter, states: ['dead'] }, Math.min(limit, counts.dead), after?.seq)
    : []
  const restLimit = Math.min(
    limit - dead.length,
    others.reduce((sum, state) => sum + counts[state], 0),
  )
  const rest =
    restLimit > 0
      ? await selectPage(queue, { ...filter, states: others }, restLimit, after?.isDead ? undefined : after?.seq)
      : []
  return { tasks: [...dead, ...rest].map((task) => foundTask(queue, task)), counts }
}

/** Retries, cancels or drops the matching tasks. @returns how many have changed */
export async function changeTasks(queue: TaskQueue, change: TaskChange, filter: TaskFilter): Promise<number> {
  let count = 0
  for (let page = await selectPage(queue, filter, CHANGE_BATCH); page.length > 0; ) {
    const ids = page.map(({ id }) => id)
    count += await queue.submit({
      ids,
      apply(records, nowMs) {
        const tasks = ids.flatMap((id) => records.get(id) ?? [])
        const matching = tasks.filter((task) => filter.states.includes(foundTask(queue, task).state))
        return matching.filter((task) => CHANGES[change]({ records, attempts: queue.attempts, nowMs }, task)).length
      },
    })
    page = page.length < CHANGE_BATCH ? [] : await selectPage(queue, filter, CHANGE_BATCH, page.at(-1)?.seq)
  }
  return count
}

async function countTasks(queue: TaskQueue, filter: TaskFilter): Promise<TaskStates> {
  const counts = noTasks()
  if (filter.task === undefined && filter.tenant === undefined) {
    for (const group of queue.counts.groups())
      if (isInGroup(filter, group)) for (const state of STORED_STATES) counts[state] += group.counts[state]
  } else {
    const values: SqlValue[] = []
    const sql = `SELECT state, CAST(count(*) AS DOUBLE PRECISION) AS count FROM tasks WHERE ${conditionOf(queue, filter, values)} GROUP BY state`
    for (const { state, count } of await queue.store.search<{ state: StoredState; count: number }>(sql, values))
      counts[state] = count
  }

  const running = queue.attempts.all().filter(({ task }) => task && matches(filter, task))
  return statesOf(counts, running.length)
}

export function statesOf(counts: StateCounts, running: number): TaskStates {
  const { sleeping, succeeded, dead, cancelled } = counts
  return { waiting: Math.max(0, totalOf(counts, WAITING) - running), running, sleeping, succeeded, dead, cancelled }
}

function selectPage(queue: TaskQueue, filter: TaskFilter, limit: number, beforeSeq?: number): Promise<QueuedTask[]> {
  const { store, attempts } = queue
  const { states } = filter
  const values: SqlValue[] = []
  const parameter = (value: SqlValue): string => `$${values.push(value)}`

  const parts = [conditionOf(queue, filter, values)]
  const stored = states.flatMap((state) => (state === 'waiting' ? WAITING : state === 'running' ? [] : state))
  const isStored = `state ${store.isIn(parameter(stored))}`
  if (states.includes('running') === states.includes('waiting')) parts.push(isStored)
  else {
    const isRunning = `id ${store.isIn(parameter(attempts.all().flatMap(({ task }) => task?.id ?? [])))}`
    parts.push(states.includes('running') ? `(${isStored} OR ${isRunning})` : `${isStored} AND NOT ${isRunning}`)
  }
  if (beforeSeq !== undefined) parts.push(`seq < ${parameter(beforeSeq)}`)

  return selectTasks(
    (sql, given) => store.search(sql, given),
    `${parts.join(' AND ')} ORDER BY seq DESC LIMIT ${parameter(limit)}`,
    values,
  )
}

/** Returns the SQL for a filter apart from its states, and appends its parameters to `values`. */
function conditionOf({ store, counts }: TaskQueue, filter: TaskFilter, values: SqlValue[]): string {
  const { task, method, tenant, services, targets } = filter
  const parameter = (value: SqlValue): string => `$${values.push(value)}`
  const methods = [...new Set(counts.groups().map((group) => group.method))]
  const isOneOf = (column: string, names: readonly string[]): string => `${column} ${store.isIn(parameter(names))}`

  const parts = ['method IS NOT NULL']
  if (task !== undefined)
    parts.push(`(id = ${parameter(task.replaceAll('\0', ''))} OR name = ${parameter(digestOf(task))})`)
  if (tenant !== undefined) parts.push(`tenant = ${parameter(tenantColumn(tenant))}`)
  if (method !== undefined)
    parts.push(
      isOneOf(
        'method',
        methods.filter((name) => isOfMethod(method, name)),
      ),
    )
  const methodsOf = (names: readonly string[]): string[] => methods.filter((name) => names.includes(serviceOf(name)))
  if (services) parts.push(`(${isOneOf('origin', services)} OR ${isOneOf('method', methodsOf(services))})`)
  if (targets) parts.push(isOneOf('method', methodsOf(targets)))
  return parts.join(' AND ')
}

function matches(filter: TaskFilter, task: QueuedTask): boolean {
  const isNamed = filter.task === undefined || filter.task === task.id || filter.task === task.request?.name
  return (
    isNamed && (filter.tenant === undefined || tenantColumn(filter.tenant) === task.tenant) && isInGroup(filter, task)
  )
}

export function isInGroup(
  { method, services, targets }: Pick<TaskFilter, 'method' | 'services' | 'targets'>,
  group: Pick<TaskGroup, 'method' | 'origin'>,
): boolean {
  const target = serviceOf(group.method)
  const isOfServices = !services || services.includes(group.origin) || services.includes(target)
  const isOfTargets = !targets || targets.includes(target)
  return isOfServices && isOfTargets && (method === undefined || isOfMethod(method, group.method))
}

function isOfMethod(filter: string, method: string): boolean {
  return `${method}/`.startsWith(`${filter}/`)
}

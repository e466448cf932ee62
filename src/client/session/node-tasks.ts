import type { ApiClusterNode } from '../../api/types.ts'
import { messageOf } from '../../base/errors.ts'
import type { TaskList } from '../../node/index.ts'
import { plain } from '../terminal/style.ts'
import { callMethod } from './call-method.ts'
import type { Session } from './connect.ts'

const RESPONSE_MS_MAX = 10_000
const PAGE_MAX = 1_000

export interface TaskQuery {
  state?: TaskList['tasks'][number]['state'] | undefined
  /** `service` or `service/method`. */
  method?: string | undefined
  cursor?: string | undefined
  limit: number
  timeoutMs?: number
}

/** The tasks of one node, or the reason why they could not be listed. */
export type NodeTaskList = { node: string } & (TaskList | { unknown: string })

/** Returns why a node cannot be queried, or undefined if it can. */
export function absenceOf(status: ApiClusterNode['status']): string | undefined {
  return status === 'dead' ? 'node is dead' : status === 'left' ? 'node has left the cluster' : undefined
}

/** Reads up to `limit` tasks of a node, page by page. Never rejects. */
export async function readTasks(session: Session, node: string, query: TaskQuery): Promise<NodeTaskList> {
  const { state, method, limit, timeoutMs = RESPONSE_MS_MAX } = query
  const ask = async (params: object): Promise<TaskList> =>
    (await callMethod(session, { method: 'system/list_tasks', params, node, timeoutMs })) as TaskList
  const tasks: TaskList['tasks'] = []
  let { cursor } = query
  try {
    for (;;) {
      const page = await ask({ state, method, cursor, limit: Math.min(PAGE_MAX, limit - tasks.length) })
      tasks.push(...page.tasks)
      cursor = page.next_cursor
      if (cursor === undefined || tasks.length >= limit) return { node, ...page, tasks }
    }
  } catch (error) {
    return { node, unknown: messageOf(error) }
  }
}

/** Formats task counts, such as `3 waiting and 1 dead-lettered tasks`. */
export function countsText({ waiting, aside }: Pick<TaskList, 'waiting' | 'aside'>): string {
  const parts = [...(waiting > 0 ? [`${waiting} waiting`] : []), ...(aside > 0 ? [`${aside} dead-lettered`] : [])]
  return `${parts.join(' and ') || 'no'} ${waiting + aside === 1 ? 'task' : 'tasks'}`
}

/** Counts the tasks on a node's own disk. Those in a database stay with the database. */
export function diskCounts({ waiting, aside, databases = [] }: TaskList): Pick<TaskList, 'waiting' | 'aside'> {
  const inDatabases = (state: 'waiting' | 'aside'): number =>
    databases.reduce((sum, each) => sum + (each[state] ?? 0), 0)
  return { waiting: waiting - inDatabases('waiting'), aside: aside - inDatabases('aside') }
}

/** Describes the tasks on a node's disk in a sentence without a full stop. @returns undefined if the node is known to have none */
export function heldTasksText(held: NodeTaskList): string | undefined {
  const node = plain(held.node)
  if ('unknown' in held) return `Could not check ${node} for tasks (${plain(held.unknown)})`

  const counts = diskCounts(held)
  return counts.waiting + counts.aside === 0 ? undefined : `${node} holds ${countsText(counts)}`
}

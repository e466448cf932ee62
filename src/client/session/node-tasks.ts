import type { ApiClusterNode } from '../../api/types.ts'
import { codeOf, messageOf } from '../../base/errors.ts'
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
export type NodeTaskList = { node: string } & (
  | (TaskList & {
      /** Whether the node holds more tasks than it returned. This happens on older releases, which support neither filters nor pagination. */
      isPartial?: boolean
    })
  | { unknown: string }
)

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
    // If a node lacks this method, its release does not support tasks, so its list is empty.
    if (codeOf(error) === 'P2P_RPC_METHOD_NOT_FOUND') return { node, waiting: 0, aside: 0, tasks: [] }
    const unknown = (cause: unknown): NodeTaskList => ({ node, unknown: messageOf(cause) })
    if (codeOf(error) !== 'P2P_RPC_INVALID_PARAMS' || cursor !== undefined) return unknown(error)
    // A node that returns a cursor supports filters, so it has rejected their values.
    return ask({}).then(
      (list) => (list.next_cursor === undefined ? { node, ...filterLocally(list, query) } : unknown(error)),
      unknown,
    )
  }
}

/** Applies the filter in the CLI, for older nodes whose `system/list_tasks` takes no parameters and returns only the first 1,000 tasks. */
function filterLocally(list: TaskList, { state, method, limit }: TaskQuery): TaskList & { isPartial: boolean } {
  const found = list.tasks.filter(
    (task) =>
      (state === undefined || task.state === state) &&
      (method === undefined || `${task.method}/`.startsWith(`${method}/`)),
  )
  const count = (name: 'waiting' | 'aside'): number =>
    method === undefined && (state ?? name) === name ? list[name] : found.filter((task) => task.state === name).length
  return {
    waiting: count('waiting'),
    aside: count('aside'),
    tasks: found.slice(0, limit),
    isPartial: list.tasks.length < list.waiting + list.aside,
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

/* Counts the tasks on one node, for the commands that take a node out of the cluster. */
import { messageOf } from '../../base/errors.ts'
import type { TaskList } from '../../tasks/contract/task-list.ts'
import { plain } from '../terminal/style.ts'
import { callMethod } from './call-method.ts'
import type { Session } from './connect.ts'

const RESPONSE_MS_MAX = 10_000

/** The tasks of one node, or the reason why they could not be counted. */
export type NodeTaskList = { node: string } & (TaskList | { unknown: string })

/** Asks the node itself, so it works in any release. Never rejects. */
export async function countTasks(session: Session, node: string, timeoutMs = RESPONSE_MS_MAX): Promise<NodeTaskList> {
  try {
    const list = await callMethod(session, { method: 'system/list_tasks', params: { limit: 1 }, node, timeoutMs })
    return { node, ...(list as TaskList) }
  } catch (error) {
    return { node, unknown: messageOf(error) }
  }
}

/** Formats task counts, such as `3 waiting and 1 dead-lettered tasks`. */
function countsText({ waiting, aside }: Pick<TaskList, 'waiting' | 'aside'>): string {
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

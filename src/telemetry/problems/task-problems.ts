import type { NodeId } from '../../base/cluster/identity.ts'
import type { QueueReport } from '../contract/dashboard-schemas.ts'
import type { Finding } from '../contract/problem.ts'
import { spanText } from './wording.ts'

const BACKLOG_TASKS = 1_000
/** How long a task may be overdue before it is reported as a backlog. This is longer than a rollout of the receiving service normally takes. */
const BACKLOG_OVERDUE_MS = 5 * 60_000

/** Finds dead-lettered tasks, task backlogs, and tasks that remain on drained nodes. */
export class TaskProblems {
  #queues = new Map<NodeId, readonly QueueReport[]>()

  /**
   * @param reported each node's task queues. An entry is undefined if the node has not counted its tasks yet, or runs a release that does not
   * report tasks.
   * @param drained the drained nodes. When such a node leaves, its last task count is remembered, because no other alert reports the absence
   * of a drained node.
   */
  find(reported: ReadonlyMap<NodeId, readonly QueueReport[] | undefined>, drained: ReadonlySet<NodeId>): Finding[] {
    const nodeIds = new Set([...reported.keys(), ...drained])
    this.#queues = new Map([...nodeIds].map((id) => [id, reported.get(id) ?? this.#queues.get(id) ?? []]))
    return [...this.#queues].flatMap(([nodeId, queues]) => [
      ...queues.flatMap((queue) => [...deadLetters(nodeId, queue), ...backlog(nodeId, queue)]),
      ...(drained.has(nodeId) ? heldByDrained(nodeId, queues) : []),
    ])
  }
}

function deadLetters(nodeId: NodeId, { service, dead_lettered: count }: QueueReport): Finding[] {
  if (count === 0) return []
  return [
    {
      id: `tasks/${nodeId}/${service}/dead-lettered`,
      cause: 'tasks-dead-lettered',
      severity: 'error',
      title: `${tasksText(count)} for ${service} ${count === 1 ? 'is' : 'are'} dead-lettered on ${nodeId}`,
      detail: 'Dead-lettered tasks have failed and are not retried automatically.',
      node_id: nodeId,
      service,
    },
  ]
}

function backlog(nodeId: NodeId, { service, backlog: count, overdue_ms: overdueMs }: QueueReport): Finding[] {
  if (count < BACKLOG_TASKS && overdueMs < BACKLOG_OVERDUE_MS) return []
  return [
    {
      id: `backlog/${nodeId}/${service}`,
      cause: 'tasks-backlog',
      severity: 'warning',
      title: `${nodeId} has a backlog of ${tasksText(count)} for ${service}`,
      detail:
        overdueMs > 0
          ? `The oldest has been due for ${spanText(overdueMs)}.`
          : 'They failed and are waiting to be retried.',
      node_id: nodeId,
      service,
    },
  ]
}

function heldByDrained(nodeId: NodeId, queues: readonly QueueReport[]): Finding[] {
  const count = queues.reduce((sum, queue) => sum + queue.waiting + queue.dead_lettered, 0)
  if (count === 0) return []
  return [
    {
      id: `backlog/${nodeId}`,
      cause: 'tasks-on-drained-node',
      severity: 'warning',
      title: `${nodeId} still holds ${tasksText(count)}, so its drain is not complete`,
      detail: 'Tasks run only on the node that stores them, and only while that node is running.',
      node_id: nodeId,
    },
  ]
}

function tasksText(count: number): string {
  return `${count} ${count === 1 ? 'task' : 'tasks'}`
}

import type { NodeId } from '../../base/cluster/identity.ts'
import type { ClusterTasks, LostTasks } from '../../tasks/index.ts'
import type { QueueReport } from '../contract/dashboard-schemas.ts'
import type { Finding } from '../contract/problem.ts'
import { spanText } from './wording.ts'

/** A node that has shut down cleanly is usually restarting. */
const RESTART_MS_MAX = 5 * 60_000
const ORIGINS_SHOWN_MAX = 5
const BACKLOG_TASKS = 1_000
/** How long a task may be overdue before it is reported as a backlog. This is longer than a rollout of the receiving service normally takes. */
const BACKLOG_OVERDUE_MS = 5 * 60_000

/** Finds dead-lettered tasks, task backlogs, and tasks that remain on drained nodes. */
export class TaskProblems {
  #queues = new Map<NodeId, readonly QueueReport[]>()

  /**
   * @param reported each node's task queues. An entry is undefined if the node has not counted its tasks yet.
   * @param drained the drained nodes. When such a node leaves, its last task count is remembered, because no other alert reports the absence
   * of a drained node.
   */
  find(
    reported: ReadonlyMap<NodeId, readonly QueueReport[] | undefined>,
    drained: ReadonlySet<NodeId>,
    isOnline: (nodeId: NodeId) => boolean = () => true,
  ): Finding[] {
    const nodeIds = new Set([...reported.keys(), ...drained])
    this.#queues = new Map([...nodeIds].map((id) => [id, reported.get(id) ?? this.#queues.get(id) ?? []]))
    // The last report of a former primary must not repeat the problems of its database.
    const isCurrent = (nodeId: NodeId, { database }: QueueReport): boolean => database === undefined || isOnline(nodeId)
    return [...this.#queues].flatMap(([nodeId, queues]) => [
      ...queues
        .filter((queue) => isCurrent(nodeId, queue))
        .flatMap((queue) => [...deadLetters(nodeId, queue), ...backlog(nodeId, queue)]),
      ...(drained.has(nodeId) ? heldByDrained(nodeId, queues) : []),
    ])
  }
}

function deadLetters(nodeId: NodeId, { service, database, dead_lettered: count }: QueueReport): Finding[] {
  if (count === 0) return []
  return [
    {
      id: `tasks/${database ?? nodeId}/${service}/dead-lettered`,
      cause: 'tasks-dead-lettered',
      severity: 'error',
      title: `${tasksText(count)} for ${service} ${count === 1 ? 'is' : 'are'} dead-lettered ${database ? `in ${database}` : `on ${nodeId}`}`,
      detail: 'Dead-lettered tasks have failed and are not retried automatically.',
      seenThrough: database,
      node_id: nodeId,
      service,
    },
  ]
}

function backlog(nodeId: NodeId, { service, database, backlog: count, overdue_ms: overdueMs }: QueueReport): Finding[] {
  if (count < BACKLOG_TASKS && overdueMs < BACKLOG_OVERDUE_MS) return []
  return [
    {
      id: `backlog/${database ?? nodeId}/${service}`,
      cause: 'tasks-backlog',
      severity: 'warning',
      title: `${database ?? nodeId} has a backlog of ${tasksText(count)} for ${service}`,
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
  const onDisk = queues.filter(({ database }) => database === undefined)
  const count = onDisk.reduce((sum, queue) => sum + queue.waiting + queue.dead_lettered, 0)
  if (count === 0) return []
  return [
    {
      id: `backlog/${nodeId}`,
      cause: 'tasks-on-drained-node',
      severity: 'warning',
      title: `${nodeId} still holds ${tasksText(count)}, so its drain is not complete`,
      detail: 'They have not moved to another node yet, and run only while this one does.',
      node_id: nodeId,
    },
  ]
}

/** Reports the tasks on the disks of offline nodes, and the databases whose tasks cannot be opened. */
export function strandedTaskProblems(tasks: Pick<ClusterTasks, 'lost' | 'databaseProblems'>, nowMs: number): Finding[] {
  const lost = tasks.lost().filter(({ hasLeft, sinceMs }) => !hasLeft || nowMs - sinceMs >= RESTART_MS_MAX)
  const unavailable = tasks.databaseProblems().map(
    ({ service, problem }): Finding => ({
      id: `tasks/${service}/unavailable`,
      cause: 'tasks-unavailable',
      severity: 'error',
      title: `The tasks in ${service} are unavailable`,
      detail: 'None of them runs, and queueing a new one fails.',
      evidence: [`Its node cannot open them: ${problem}`],
      service,
      causedBy: [`service/${service}`],
    }),
  )
  return [...lost.map(lostWithNode), ...unavailable]
}

function lostWithNode({ nodeId, origins, sinceMs }: LostTasks): Finding {
  const count = origins.reduce((sum, origin) => sum + origin.count, 0)
  const isQueueing = origins.some((origin) => origin.is_queueing)
  const held = count === 0 ? 'may hold tasks' : `holds ${isQueueing ? 'about ' : ''}${tasksText(count)}`
  return {
    id: `tasks/${nodeId}/lost`,
    cause: 'tasks-on-lost-node',
    severity: count === 0 ? 'warning' : 'error',
    title: `${nodeId} is offline, and ${held}`,
    detail: 'No other machine has them, so they run only if it returns.',
    evidence: origins.slice(0, ORIGINS_SHOWN_MAX).map(({ service, count: own, is_queueing: isActive }) => {
      const more = isActive ? ', and may have queued more since' : ''
      return `At its last report, ${service || 'a service'} had ${tasksText(own)} there${more}`
    }),
    node_id: nodeId,
    effects: origins.map(({ service }) => ({
      services: [service],
      title: `Tasks of ${service} may wait on a machine that is offline`,
    })),
    sinceMs,
  }
}

function tasksText(count: number): string {
  return `${count} ${count === 1 ? 'task' : 'tasks'}`
}

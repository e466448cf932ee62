import { z } from 'zod'
import { RpcError } from '../base/errors.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import { method } from '../service/index.ts'
import { TASK_LIST, TASK_STATES, type TaskState } from './contract/task-list.ts'
import type { TaskFilter } from './task.ts'
import { LISTED_MAX, type TaskQueue } from './task-queue.ts'

const DELAY_MS_MAX = 366 * 24 * 60 * 60 * 1_000

const CURSOR = /^(aside|waiting):(\d{1,15})$/
const FILTER = {
  state: z.enum(TASK_STATES).optional().describe('State of the tasks to select; `aside` means dead-lettered'),
  method: z.string().min(1).optional().describe('SERVICE or SERVICE/METHOD'),
}

const SELECTION = z.strictObject({
  number: z
    .int()
    .positive()
    .optional()
    .describe(
      'ID of a single task to select. If both this ID and `state` are omitted, all dead-lettered tasks are selected',
    ),
  ...FILTER,
})
const CHANGED = z.object({ changed: z.int() })

function filterOf({ number, state, method: name }: z.infer<typeof SELECTION>): TaskFilter {
  return { id: number, state: state ?? (number === undefined ? 'aside' : undefined), method: name }
}

/** Defines the task queue methods of the built-in `system` service. */
export function taskMethods(queue: TaskQueue, nodeId: NodeId) {
  return {
    keep_call: method({
      description:
        'Queues a call and retries it until it succeeds. Services use this through proxy.SERVICE.later.METHOD',
      params: z.strictObject({
        method: z.string(),
        params: z.record(z.string(), z.unknown()).default({}),
        delay_ms: z.number().min(0).max(DELAY_MS_MAX).default(0),
      }),
      result: z.object({ task: z.string() }),
      async handler({ method: name, params, delay_ms: delayMs }, { caller, subject, traceId, hops = 0 }) {
        const service = caller.kind === 'node' ? caller.service : undefined
        if (service === undefined) throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Only services can queue tasks')
        const id = await queue.add({ method: name, params, service, subject, traceId, hops }, delayMs)
        return { task: `${nodeId}:${id}` }
      },
    }),
    list_tasks: method({
      description: "Lists this node's tasks in pages: dead-lettered tasks first, then newest first",
      public: true,
      requiredRole: 'viewer',
      params: z.strictObject({
        ...FILTER,
        limit: z.int().min(1).max(LISTED_MAX).default(LISTED_MAX),
        cursor: z.string().regex(CURSOR).optional().describe('`next_cursor` of the previous page'),
      }),
      result: TASK_LIST,
      async handler({ limit, cursor, ...filter }) {
        const [, state, id] = CURSOR.exec(cursor ?? '') ?? []
        const after = cursor === undefined ? undefined : { state: state as TaskState, id: Number(id) }
        const { tasks, next, ...counts } = await queue.list(filter, { limit, after })
        return {
          ...counts,
          ...(next && { next_cursor: `${next.state}:${next.id}` }),
          tasks: tasks.map(({ id, addedMs, dueMs, ...task }) => ({
            task: `${nodeId}:${id}`,
            ...task,
            added_at_ms: addedMs,
            next_at_ms: dueMs,
          })),
        }
      },
    }),
    retry_tasks: method({
      description: 'Runs the selected tasks now, including dead-lettered ones',
      public: true,
      params: SELECTION,
      result: CHANGED,
      handler: async (params) => ({ changed: await queue.retry(filterOf(params)) }),
    }),
    drop_tasks: method({
      description: 'Deletes the selected tasks',
      public: true,
      params: SELECTION,
      result: CHANGED,
      handler: async (params) => ({ changed: await queue.drop(filterOf(params)) }),
    }),
  }
}

import { z } from 'zod'
import { RpcError } from '../base/errors.ts'
import type { NodeId } from '../base/cluster/identity.ts'
import { method, requireService } from '../service/index.ts'
import { TASK_LIST, TASK_STATES } from './contract/task-list.ts'
import { ERASE_TASKS, MOVE_TASKS, TAKE_TASKS } from './contract/task-transfer.ts'
import type { NodeTasks } from './node-tasks.ts'
import { CURSOR, listTasks } from './task-listing.ts'
import { LISTED_MAX } from './task-queue.ts'

const DELAY_MS_MAX = 366 * 24 * 60 * 60 * 1_000
/** Long enough for a million tasks. */
const BULK_MS_MAX = 60 * 60_000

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
  database: z.string().optional().describe('The database that holds the task with that ID, unless it is on the disk'),
  ...FILTER,
})
const CHANGED = z.object({
  changed: z.int(),
  unknown: z.array(z.string()).optional().describe('The databases that are not available, and were left out'),
})

/** Only the built-in `system` service of a node may call these. */
const BETWEEN_NODES = { public: true, callers: [], timeoutMs: BULK_MS_MAX } as const

/** Defines the task queue methods of the built-in `system` service. */
export function taskMethods(tasks: NodeTasks, nodeId: NodeId) {
  async function change(action: 'retry' | 'drop', selection: z.infer<typeof SELECTION>) {
    const { number, database, state, method: name } = selection
    const filter = { id: number, state: state ?? (number === undefined ? 'aside' : undefined), method: name }
    const only = (number ?? database) === undefined ? undefined : { database }
    const { changed, unknown } = await tasks.change(action, filter, only)
    return { changed, ...(unknown.length > 0 && { unknown }) }
  }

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
      async handler({ method: name, params, delay_ms: delayMs }, { caller, subject, traceId, parentSpanId, hops = 0 }) {
        const service = caller.kind === 'node' ? caller.service : undefined
        if (service === undefined) throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Only services can queue tasks')

        const request = { method: name, params, service, subject, traceId, parentSpanId, hops }
        return { task: await tasks.queue(request, delayMs) }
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
      handler: ({ limit, cursor, ...filter }) => listTasks(tasks.queues(), { nodeId, filter, limit, cursor }),
    }),
    retry_tasks: method({
      description: 'Runs the selected tasks now, including dead-lettered ones',
      public: true,
      params: SELECTION,
      result: CHANGED,
      handler: (params) => change('retry', params),
    }),
    drop_tasks: method({
      description: 'Deletes the selected tasks',
      public: true,
      params: SELECTION,
      result: CHANGED,
      handler: (params) => change('drop', params),
    }),
    take_tasks: method({
      ...BETWEEN_NODES,
      description: 'Stores tasks on this node, or in a database whose primary it has. Used by other nodes',
      params: TAKE_TASKS,
      handler: ({ database, tasks: sent }) => tasks.take(database, sent),
    }),
    move_tasks: method({
      ...BETWEEN_NODES,
      description: "Passes some of this node's tasks to another store. Used by the leader",
      params: MOVE_TASKS,
      async handler(move, { caller, signal }) {
        requireService(caller, 'system/move_tasks', 'system', 'coordinator')
        return { changed: await tasks.move(move, signal) }
      },
    }),
    erase_tasks: method({
      ...BETWEEN_NODES,
      description: 'Deletes the tasks of a deleted project. Used by the leader',
      params: ERASE_TASKS,
      async handler(erasure, { caller, signal }) {
        requireService(caller, 'system/erase_tasks', 'system', 'coordinator')
        return { changed: await tasks.erase(erasure, signal) }
      },
    }),
  }
}

import { z } from 'zod'
import type { NodeId } from '../base/cluster/identity.ts'
import { RpcError } from '../base/errors.ts'
import { method, type TaskState } from '../service/index.ts'
import type { TaskChange } from './contract/task-admin.ts'
import { LISTED_STATES, TASK_LIST } from './contract/task-list.ts'
import { TASK_STATES, statesIn, TASK_CURSOR } from './contract/task-filters.ts'
import type { NodeQueues } from './node-queues.ts'
import { changeTasks } from './queue/task-search.ts'
import { listTasks } from './task-listing.ts'
import { USER_TEXT } from './task-schemas.ts'

/** Maximum number of tasks per response. */
const LISTED_MAX = 1_000
/** Long enough for a million tasks. */
export const BULK_MS_MAX = 60 * 60_000

const FILTER = {
  state: z.enum(LISTED_STATES).optional().describe('State of the tasks to select; `aside` means dead-lettered'),
  method: z.string().min(1).optional().describe('SERVICE or SERVICE/METHOD'),
  task: USER_TEXT.optional().describe("A task's ID, or the `id` with which it was queued"),
  tenant: z.string().optional(),
}

const SELECTION = z.strictObject({
  number: z.int().positive().optional().describe('The number in an ID of the form NODE:NUMBER or DATABASE:NUMBER'),
  database: z.string().optional().describe('The database in that ID'),
  ...FILTER,
})
const CHANGED = z.object({
  changed: z.int(),
  unknown: z.array(z.string()).optional().describe('The databases that are not available, and were left out'),
})

/** Defines the methods of the built-in `system` service with which users list and change a node's tasks. */
export function userMethods(queues: NodeQueues, nodeId: NodeId) {
  async function change(action: TaskChange, { number, database, state, ...rest }: z.infer<typeof SELECTION>) {
    const task = number === undefined ? rest.task : `${database ?? nodeId}:${number}`
    const filter = { ...rest, task, states: statesFor(state, task === undefined ? ['dead'] : TASK_STATES) }
    const open = queues.databases().filter(({ service }) => number !== undefined || service === (database ?? service))
    const disk = number === undefined && database !== undefined ? undefined : await queues.existing(undefined)

    let changed = 0
    for (const queue of [disk, ...open.map(({ keeper }) => keeper.queue)])
      if (queue) changed += await changeTasks(queue, action, filter)
    const unknown = open.flatMap(({ service, keeper }) => (keeper.queue ? [] : service))
    return { changed, ...(unknown.length > 0 && { unknown }) }
  }

  const changing = { public: true, params: SELECTION, result: CHANGED, timeoutMs: BULK_MS_MAX } as const
  return {
    list_tasks: method({
      description: "Lists this node's unfinished tasks in pages: dead-lettered tasks first, then newest first",
      public: true,
      requiredRole: 'viewer',
      params: z.strictObject({
        ...FILTER,
        limit: z.int().min(1).max(LISTED_MAX).default(LISTED_MAX),
        cursor: z.string().regex(TASK_CURSOR).optional().describe('`next_cursor` of the previous page'),
      }),
      result: TASK_LIST,
      handler({ limit, cursor, state, ...rest }, { caller }) {
        // Services and workers may call this too. Members cannot, so a user who gets here views the whole cluster.
        const readsLogs = caller.kind === 'person'
        if (!readsLogs && rest.tenant !== undefined)
          throw new RpcError('P2P_RPC_ACCESS_DENIED', 'Only users can list tasks by tenant')

        const filter = { ...rest, states: statesFor(state, statesIn('unfinished')) }
        return listTasks(queues, { filter, limit, cursor, readsLogs })
      },
    }),
    retry_tasks: method({
      ...changing,
      description: 'Runs the selected tasks now. Without a task or a state, it selects all dead-lettered ones',
      handler: (params) => change('retry', params),
    }),
    drop_tasks: method({
      ...changing,
      description: 'Deletes the selected tasks. Without a task or a state, it selects all dead-lettered ones',
      handler: (params) => change('drop', params),
    }),
  }
}

function statesFor(
  state: (typeof LISTED_STATES)[number] | undefined,
  otherwise: readonly TaskState[],
): readonly TaskState[] {
  return state === undefined ? otherwise : [state === 'aside' ? 'dead' : state]
}

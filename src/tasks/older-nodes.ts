/* Passes new tasks to and from the nodes of 3.20, while a cluster is being upgraded. */
import { z } from 'zod'
import type { NodeId } from '../base/cluster/identity.ts'
import { StorageError } from '../base/errors.ts'
import { type Random, randomInt } from '../base/random.ts'
import type { TaskDestination } from './contract/task-transfer.ts'
import type { RequestLimit, StoreRequests } from './store-requests.ts'
import { EARLIER_REQUEST, taskFromEarlier } from './store/earlier-task.ts'
import { NAME } from './task-schemas.ts'
import type { NewTask } from './task.ts'

/** The numbers that 3.20 itself gives out stay below this. */
const NUMBER_MIN = 10 ** 12

export const TAKE_TASKS = z.object({
  database: NAME.optional(),
  tasks: z.array(
    z.object({
      // 3.20 sends the depth of a task's chain. It is not used, because a chain may have any depth.
      request: EARLIER_REQUEST.extend({ hops: z.int().min(0).optional() }),
      addedMs: z.number(),
      dueMs: z.number(),
      state: z.enum(['waiting', 'aside']).optional(),
      attempts: z.int().min(0).optional(),
      reason: z.string().optional(),
    }),
  ),
})

type TakenTasks = { ids: number[] } | { failure: string; isFull: boolean }

/** @returns the IDs that the node has given them @throws {P2PError} */
export async function sendToOlderNode(
  requests: StoreRequests,
  to: TaskDestination,
  tasks: readonly NewTask[],
  limit: RequestLimit,
): Promise<string[]> {
  const sent = tasks.map(({ request, params, addedMs, dueMs }) => ({
    request: { ...request, params: JSON.parse(params) as unknown, hops: 0 },
    addedMs,
    dueMs,
  }))

  const taken = (await requests.call(
    to.nodeId,
    'system/take_tasks',
    { database: to.database, tasks: sent },
    limit,
  )) as TakenTasks
  if ('ids' in taken) return taken.ids.map((number) => `${to.database ?? to.nodeId}:${number}`)
  throw new StorageError(taken.isFull ? 'P2P_STORAGE_FULL' : 'P2P_STORAGE_UNAVAILABLE', taken.failure)
}

export async function takeFromOlderNode(
  { random, requests }: { random: Random; requests: StoreRequests },
  nodeId: NodeId,
  { database, tasks: sent }: z.infer<typeof TAKE_TASKS>,
): Promise<TakenTasks> {
  const ids = sent.map(() => NUMBER_MIN + randomInt(random, 2 ** 24) * 2 ** 24 + randomInt(random, 2 ** 24))
  const tasks = sent.map(({ request, state, attempts = 0, reason = '', ...times }, index) => {
    const id = `${database ?? nodeId}:${ids[index]}`
    return taskFromEarlier({
      id,
      method: request.method,
      request: JSON.stringify(request),
      isDead: state === 'aside',
      attempts,
      reason,
      ...times,
    })
  })

  const answer = await requests.serve({ database, add: { tasks } })
  return 'failure' in answer
    ? { failure: answer.failure.message, isFull: answer.failure.code === 'P2P_STORAGE_FULL' }
    : { ids }
}

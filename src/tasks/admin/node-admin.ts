/* A node's part in what users do with tasks through the leader. */
import { z } from 'zod'
import type { NodeId } from '../../base/cluster/identity.ts'
import { codeOf, type ErrorCode, messageOf, RpcError } from '../../base/errors.ts'
import type { TaskChange, TaskFilter, TaskRecord, TaskSummary } from '../contract/task-admin.ts'
import type { TaskStates } from '../contract/task-list.ts'
import { TASK_STATES, TASK_CURSOR, TASKS_PER_PAGE_MAX } from '../contract/task-filters.ts'
import { TASK_CHANGES, type UnknownStore } from '../contract/task-schemas.ts'
import type { NodeQueues } from '../node-queues.ts'
import { CHANGES, signalTask, type TaskSignal } from '../queue/change-task.ts'
import type { TaskQueue } from '../queue/task-queue.ts'
import { changeTasks, foundTask, isInGroup } from '../queue/task-search.ts'
import { TASK_USE } from '../queue/use-task.ts'
import { readContents } from '../store/task-rows.ts'
import { findAfter, positionOf, storeKeyOf } from '../task-listing.ts'
import { NAME, TASK_ID, USER_TEXT } from '../task-schemas.ts'
import { recordOf, summaryOf } from './task-record.ts'

const FILTER = z.object({
  task: USER_TEXT.optional(),
  states: z.array(z.enum(TASK_STATES)).readonly(),
  method: NAME.optional(),
  tenant: z.string().optional(),
  services: z.array(NAME).readonly().optional(),
  targets: z.array(NAME).readonly().optional(),
})
const ONE_TASK = { task: TASK_ID, database: NAME.optional() }

export const ADMIN_REQUEST = z.discriminatedUnion('action', [
  z.object({
    action: z.literal('list'),
    filter: FILTER,
    limit: z.int().min(1).max(TASKS_PER_PAGE_MAX),
    cursor: z.string().regex(TASK_CURSOR).optional(),
  }),
  z.object({ action: z.literal('find'), task: TASK_ID, services: FILTER.shape.services }),
  z.object({ action: z.literal('changeAll'), change: z.enum(TASK_CHANGES), filter: FILTER }),
  z.object({ action: z.literal('change'), change: z.enum(TASK_CHANGES), ...ONE_TASK }),
  z.object({ action: z.literal('signal'), signal: TASK_USE.shape.signal.unwrap(), ...ONE_TASK }),
])
export type AdminRequest = z.infer<typeof ADMIN_REQUEST>

/** What one store contributes to a response. */
export interface StoreShare {
  /** Up to one more than the limit, so that the leader knows whether there is a further page. */
  tasks?: TaskSummary[]
  counts?: TaskStates
  record?: TaskRecord | undefined
  changed?: number
}

export interface AdminResponse {
  shares: StoreShare[]
  unknown: UnknownStore[]
  /** Why one task was not changed. It is a result, so that it keeps its code, and does not open the circuit breaker. */
  refusal?: { code: ErrorCode; message: string }
}

type Place = Pick<TaskSummary, 'node_id' | 'database'>

export async function serveAdmin(queues: NodeQueues, nodeId: NodeId, request: AdminRequest): Promise<AdminResponse> {
  if (request.action === 'change' || request.action === 'signal') {
    try {
      const queue = await queues.require(request.database)
      await changeOne(queue, request.task, request.action === 'signal' ? request.signal : request.change)
      return { shares: [], unknown: [] }
    } catch (error) {
      const refusal = { code: codeOf(error) ?? 'P2P_STORAGE_FAILED', message: messageOf(error) }
      return { shares: [], unknown: [], refusal }
    }
  }

  const shareOf = async (queue: TaskQueue, place: Place): Promise<StoreShare> => {
    if (request.action === 'changeAll') return { changed: await changeTasks(queue, request.change, request.filter) }
    if (request.action === 'find') return { record: await readRecord(queue, place, request) }

    const page = { limit: request.limit + 1, after: positionOf(request.cursor), store: storeKeyOf(place) }
    const { tasks, counts } = await findAfter(queue, request.filter, page)
    return { tasks: tasks.map((found) => summaryOf(found, place)), counts }
  }

  const response: AdminResponse = { shares: [], unknown: [] }
  const stores = [undefined, ...queues.databases().map(({ service }) => service)]
  await Promise.all(
    stores.map(async (database) => {
      const place = { node_id: nodeId, database }
      try {
        const queue = await queues.existing(database)
        if (queue) response.shares.push(await shareOf(queue, place))
      } catch (error) {
        response.unknown.push({ ...place, reason: messageOf(error) })
      }
    }),
  )
  return response
}

async function readRecord(
  queue: TaskQueue,
  place: Place,
  { task: id, services }: { task: string; services?: TaskFilter['services'] },
): Promise<TaskRecord | undefined> {
  const seen = await queue.submit({
    ids: [id],
    apply(records, nowMs) {
      const task = records.get(id)
      if (!task || !isInGroup({ services }, task)) return undefined

      const found = foundTask(queue, task)
      return { found: { ...found, task: structuredClone(found.task) }, nowMs }
    },
  })
  const content = seen && (await readContents(queue.store, [id])).get(id)
  return seen && content && recordOf(seen.found, content, place, seen.nowMs)
}

/** @throws {RpcError} P2P_TASK_NOT_FOUND, P2P_TASK_FINISHED, P2P_TASK_CONFLICT, P2P_TASK_INVALID */
function changeOne(queue: TaskQueue, id: string, change: TaskChange | TaskSignal): Promise<void> {
  return queue.submit({
    ids: [id],
    apply(records, nowMs) {
      const task = records.get(id)
      if (!task) throw new RpcError('P2P_TASK_NOT_FOUND', `Task ${id} has just been dropped or moved. Try again`)

      const needs = { records, attempts: queue.attempts, nowMs }
      if (typeof change === 'object') return signalTask(needs, task, change)

      const { state } = foundTask(queue, task)
      if (CHANGES[change](needs, task)) return

      if (change === 'retry' && state !== 'succeeded')
        throw new RpcError('P2P_TASK_CONFLICT', `Task ${id} is running. Retry it once its attempt has ended`)
      const what = state === 'succeeded' ? 'has succeeded' : state === 'dead' ? 'is dead-lettered' : 'was cancelled'
      throw new RpcError('P2P_TASK_FINISHED', `Cannot ${change} task ${id}: it ${what}`)
    },
  })
}

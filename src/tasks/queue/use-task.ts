/* Reads, awaits, signals and cancels one task for a service. */
import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import { type Clock, waitAtMost } from '../../base/time.ts'
import {
  serviceOf,
  STEP_NAME_CHARACTERS_MAX,
  storedValue,
  type TaskInfo,
  VALUE_BYTES_MAX,
} from '../../service/index.ts'
import { NAME, TASK_ID } from '../task-schemas.ts'
import { isFinished, type QueuedTask, tenantColumn } from '../task.ts'
import { CHANGES, signalTask } from './change-task.ts'
import type { TaskQueue } from './task-queue.ts'
import { foundTask } from './task-search.ts'

export const TASK_USE = z.object({
  task: TASK_ID,
  /** Those of the caller's project. Outside projects, only the caller itself. */
  services: z.array(NAME).max(4_096),
  isOutsideProjects: z.boolean(),
  /** That of the call which asks. */
  tenant: z.string().optional(),
  /** How long to wait for it to finish. */
  waitMs: z.number().optional(),
  signal: z
    .object({ id: NAME, name: z.string().max(STEP_NAME_CHARACTERS_MAX), data: z.string().max(VALUE_BYTES_MAX) })
    .optional(),
  isCancel: z.boolean().optional(),
})
export type TaskUse = z.infer<typeof TASK_USE>

export interface UsedTask {
  info: TaskInfo
  resultError?: string | undefined
  isChanged: boolean
}

/** Returns null if the queue has no such task that the caller may see. @throws {P2PError} */
export async function useTask(clock: Clock, queue: TaskQueue, use: TaskUse): Promise<UsedTask | null> {
  const { task: id, waitMs, signal, isCancel } = use
  const finished = Promise.withResolvers<QueuedTask | undefined>()
  let unwatch: (() => void) | undefined
  let storedResult: string | undefined

  const used = queue.submit({
    ids: [id],
    async read(records) {
      const task = records.get(id)
      if (!task || !isFinished(task.state)) return

      const [row] = await queue.store.read<{ result: string | null }>('SELECT result FROM tasks WHERE id = $1', [id])
      storedResult = row?.result ?? undefined
    },
    apply(records, nowMs): UsedTask | null {
      const task = records.get(id)
      if (!task || !maySee(use, task)) return null

      const needs = { records, attempts: queue.attempts, nowMs }
      if (signal) {
        requireOwnMethod(use, task)
        signalTask(needs, task, signal)
      }
      const isChanged = isCancel === true && CHANGES.cancel(needs, task)
      if (waitMs !== undefined && !isFinished(task.state)) unwatch = queue.watch(id, finished.resolve)
      return usedOf(queue, use, task, task.result ?? storedResult, isChanged)
    },
  })

  try {
    const first = await used
    const task = unwatch && (await waitAtMost(clock, waitMs ?? 0, finished.promise))
    return task ? usedOf(queue, use, task, task.result, false) : first
  } finally {
    unwatch?.()
  }
}

function usedOf(
  queue: TaskQueue,
  use: TaskUse,
  task: QueuedTask,
  result: string | undefined,
  isChanged: boolean,
): UsedTask {
  const { state, reason } = foundTask(queue, task)
  const { attempts = 0, progress, waits = [], resultError } = task.status
  const waitsFor = state === 'sleeping' ? waits.flatMap(({ signal }) => signal ?? []) : []

  // As in a call, another project does not learn what a method has thrown.
  const isHidden = attempts > 0 && !isOwnMethod(use, task)
  const info: TaskInfo = {
    task: task.id,
    method: task.method,
    state,
    attempts,
    reason: isHidden ? `An attempt has failed. For details, run: p2p tasks show ${task.id}` : reason,
    ...(progress !== undefined && { progress: storedValue(progress) }),
    ...(result !== undefined && { result: storedValue(result) }),
    ...(waitsFor.length > 0 && { waitsFor }),
  }
  return { info, resultError, isChanged }
}

function maySee(use: TaskUse, task: QueuedTask): boolean {
  const isOfOtherTenant = use.tenant !== undefined && task.tenant !== '' && task.tenant !== tenantColumn(use.tenant)
  return !isOfOtherTenant && (use.services.includes(task.origin) || isOwnMethod(use, task))
}

function isOwnMethod({ services, isOutsideProjects }: TaskUse, { method, request }: QueuedTask): boolean {
  if (services.includes(serviceOf(method))) return true
  return isOutsideProjects && request !== undefined && request.projectId === undefined && request.targetId === undefined
}

/** A signal may be an approval, which is not for the one who has asked for it to give. */
function requireOwnMethod(use: TaskUse, task: QueuedTask): void {
  if (isOwnMethod(use, task)) return

  const message = `Only the project of ${task.method} can signal its tasks. Call a public method of that project which sends the signal`
  throw new RpcError('P2P_RPC_ACCESS_DENIED', message, { task: task.id })
}

/* What users and services can do to a task. Each returns whether it has changed the task. */
import { formatBytes } from '../../base/binary/bytes.ts'
import { RpcError } from '../../base/errors.ts'
import { bytesOfEntry, type TaskEntry, TASK_BYTES_MAX } from '../../service/index.ts'
import { isFinished, type QueuedTask } from '../task.ts'
import type { Attempts } from './attempts.ts'
import type { TaskRecords } from './task-records.ts'

const SIGNALS_MAX = 1_000

export interface TaskChangeNeeds {
  records: TaskRecords
  attempts: Pick<Attempts, 'has' | 'abort' | 'abandon'>
  nowMs: number
}

export interface TaskSignal {
  /** Makes a repetition harmless. */
  id: string
  name: string
  /** As JSON. */
  data: string
}

export const CHANGES = { retry, cancel, drop } as const

/** Runs it now, with all its attempts again. Its saved steps stay, and a sleep that is not over goes on. */
function retry({ records, attempts, nowMs }: TaskChangeNeeds, task: QueuedTask): boolean {
  const { state, status } = task
  if (state === 'succeeded' || attempts.has(task.id)) return false

  status.failures = undefined
  status.isCancelled = undefined
  status.suspicion &&= { ...status.suspicion, ownCrashes: 0 }
  const needsKey = task.key !== '' && (isFinished(state) || state === 'blocked')
  records.setState(task, needsKey ? 'blocked' : 'ready', nowMs)
  return true
}

/** A running task keeps its key until its attempt has ended. */
function cancel({ records, attempts, nowMs }: TaskChangeNeeds, task: QueuedTask): boolean {
  if (isFinished(task.state)) return false

  if (attempts.abort(task.id)) {
    task.status.isCancelled = true
    records.save(task)
  } else {
    task.status.reason = undefined
    records.setState(task, 'cancelled', nowMs)
  }
  return true
}

function drop({ records, attempts }: TaskChangeNeeds, task: QueuedTask): boolean {
  attempts.abandon(task.id)
  records.delete(task)
  return true
}

/** @throws {RpcError} P2P_TASK_FINISHED, P2P_TASK_INVALID */
export function signalTask(
  { records, nowMs }: TaskChangeNeeds,
  task: QueuedTask,
  { id, name, data }: TaskSignal,
): void {
  const { status, state } = task
  const entry: TaskEntry = { kind: 'signal', name, startedMs: nowMs, endedMs: nowMs, value: data }
  const refusal = `The signal "${name}" was not delivered: task ${task.id}`
  if (isFinished(state) || status.isCancelled) {
    const what = state === 'succeeded' ? 'has succeeded' : state === 'dead' ? 'is dead-lettered' : 'was cancelled'
    throw new RpcError('P2P_TASK_FINISHED', `${refusal} ${what}`, { task: task.id })
  }
  if ((status.signals ?? 0) >= SIGNALS_MAX || task.bytes + bytesOfEntry(entry) > TASK_BYTES_MAX) {
    const message = `${refusal} has reached its limit of ${SIGNALS_MAX} signals or ${formatBytes(TASK_BYTES_MAX)}`
    throw new RpcError('P2P_TASK_INVALID', message, { task: task.id })
  }

  status.signals = (status.signals ?? 0) + 1
  records.append(task, entry, id)
  const isAwaited = status.waits?.some(({ signal }) => signal === name) ?? false
  if (isAwaited && state === 'sleeping') records.setState(task, 'ready', nowMs)
  // A sleeping task that has just moved here is blocked until it has its key again.
  else if (isAwaited && state === 'blocked') records.setState(task, 'blocked', nowMs)
  else records.save(task)
}

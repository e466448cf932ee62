/* Decides what becomes of a task when an attempt has ended. */
import { backoffMs, type BackoffLimits } from '../../base/async/backoff.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import type { AttemptEnd, RetryPolicy, TaskError } from '../../service/index.ts'
import { NEVER_MS, reasonOf, type QueuedTask } from '../task.ts'
import type { TaskRecords } from './task-records.ts'

/** With the backoff below, these attempts take up to 90 minutes in total. */
const ATTEMPTS_DEFAULT = 15
const BACKOFF: BackoffLimits = { minMs: 1_000, maxMs: 600_000 }
/** Each crash also interrupts the service's calls, so a task that keeps causing one gets fewer attempts, further apart. */
const OWN_CRASHES_MAX = 5
const CRASH_BACKOFF: BackoffLimits = { minMs: 30_000, maxMs: 600_000 }
/** After a crash, its tasks run in this many groups, until the culprit is alone. */
const SUSPECT_GROUPS = 4

export interface OutcomeNeeds {
  random: Random
  log: Logger
  records: TaskRecords
}

export interface EndedAttempt {
  end: Exclude<AttemptEnd, { type: 'returned' }>
  retry?: RetryPolicy | undefined
  /** Undefined if the queue has refused the task without starting it. */
  node: string | undefined
  startedMs: number
  endedMs: number
  /** The task's count of signals when the attempt began. */
  signals: number
  hasSavedStep: boolean
}

export function endAttempt(needs: OutcomeNeeds, task: QueuedTask, attempt: EndedAttempt): void {
  const { records } = needs
  const { status } = task
  const { end, endedMs } = attempt
  status.runs = (status.runs ?? 0) + 1
  status.startedMs = attempt.startedMs
  status.node = attempt.node
  if (attempt.hasSavedStep) status.failures = undefined
  if (end.type !== 'crashed' && end.type !== 'interrupted') status.suspicion = undefined

  if (end.type === 'succeeded') {
    task.result = end.result
    status.resultError = end.resultError
    status.reason = status.isCancelled
      ? 'It was cancelled while it was running, but its handler ran to the end'
      : undefined
    status.waits = undefined
    records.grow(task, end.result?.length ?? 0)
    records.setState(task, status.isCancelled ? 'cancelled' : 'succeeded', endedMs)
  } else if (status.isCancelled) {
    status.reason = undefined
    records.setState(task, 'cancelled', endedMs)
  } else if (end.type === 'suspended') suspend(records, task, end, attempt)
  else if (end.type === 'interrupted') interrupt(records, task, end.reason, attempt)
  else if (end.type === 'crashed') crash(needs, task, end, attempt)
  else {
    // In a deploy, an event of the new form may reach the old subscriber.
    const isForNewerCode = task.request?.publisher !== undefined && end.error.code === 'P2P_RPC_INVALID_PARAMS'
    const isExcepted = attempt.retry?.except?.includes(end.error.code ?? '') ?? false
    fail(needs, task, end.error, attempt, isExcepted || (end.isPermanent && !isForNewerCode) ? Infinity : 0)
  }
}

function suspend(
  records: TaskRecords,
  task: QueuedTask,
  { waits }: Extract<AttemptEnd, { type: 'suspended' }>,
  attempt: EndedAttempt,
): void {
  const { status } = task
  status.waits = waits
  status.reason = undefined

  const hasMissedSignal = (status.signals ?? 0) > attempt.signals
  const wakeMs = Math.min(...waits.map(({ untilMs = NEVER_MS }) => untilMs), NEVER_MS)
  records.setState(task, 'sleeping', hasMissedSignal ? attempt.endedMs : wakeMs)
}

/** The task keeps its turn and its attempts. */
function interrupt(records: TaskRecords, task: QueuedTask, reason: string, attempt: EndedAttempt): void {
  task.status.reason = cutReason(reason)
  noteAttempt(records, task, { name: 'Interrupted', message: reason }, attempt, true)
  records.save(task)
}

function crash(
  needs: OutcomeNeeds,
  task: QueuedTask,
  end: Extract<AttemptEnd, { type: 'crashed' }>,
  attempt: EndedAttempt,
): void {
  const { crashes = 0, ownCrashes = 0 } = task.status.suspicion ?? {}
  const isAlone = end.taskCount === 1
  const groupSize = Math.ceil(end.taskCount / SUSPECT_GROUPS)
  task.status.suspicion = { groupSize, crashes: crashes + 1, ownCrashes: ownCrashes + Number(isAlone) }
  if (!isAlone) {
    interrupt(
      needs.records,
      task,
      `Its process crashed while it was running ${end.taskCount} tasks: ${end.reason}`,
      attempt,
    )
    return
  }

  const error = { name: 'Error', message: `Its process crashed while this was its only task: ${end.reason}` }
  const pauseMs = ownCrashes === 0 ? 0 : backoffMs(CRASH_BACKOFF, ownCrashes)
  fail(needs, task, error, attempt, ownCrashes + 1 >= OWN_CRASHES_MAX ? Infinity : pauseMs)
}

/** @param pauseMsMin Infinity if it must not be retried */
function fail(
  { records, random, log }: OutcomeNeeds,
  task: QueuedTask,
  error: TaskError,
  attempt: EndedAttempt,
  pauseMsMin: number,
): void {
  const { status } = task
  const { delaysMs, attempts: attemptsMax = delaysMs ? delaysMs.length + 1 : ATTEMPTS_DEFAULT } = attempt.retry ?? {}
  const failures = (status.failures ?? 0) + 1
  status.failures = failures
  status.attempts = (status.attempts ?? 0) + 1
  status.reason = cutReason(reasonOf(error))
  noteAttempt(records, task, error, attempt, undefined)

  // The service's log has the error itself. This line is the node's, which other projects' admins may read.
  const reason = attempt.end.type === 'failed' ? cutReason(attempt.end.callerMessage) : status.reason
  const fields = { task: task.id, method: task.method, attempts: status.attempts, reason }
  if (failures >= attemptsMax || pauseMsMin === Infinity) {
    log.error('Task dead-lettered; see p2p tasks', fields)
    records.setState(task, 'dead', attempt.endedMs)
    return
  }

  const plannedMs = delaysMs?.[Math.min(failures, delaysMs.length) - 1] ?? backoffMs(BACKOFF, failures, random.float())
  const pauseMs = Math.round(Math.max(plannedMs, pauseMsMin))
  log.warning('Task failed; will retry', { ...fields, pauseMs })
  records.setState(task, 'retrying', attempt.endedMs + pauseMs)
}

function noteAttempt(
  records: TaskRecords,
  task: QueuedTask,
  error: TaskError,
  attempt: EndedAttempt,
  isInterrupted: true | undefined,
): void {
  const { startedMs, endedMs, node } = attempt
  records.append(task, {
    kind: 'attempt',
    name: String(task.status.runs),
    startedMs,
    endedMs,
    error,
    isInterrupted,
    node,
  })
}

/** Returns the end of an attempt that the queue refuses to start. */
export function refusal(message: string, isPermanent: boolean, code?: string): EndedAttempt['end'] {
  return { type: 'failed', error: { name: 'Error', message, code }, callerMessage: message, isPermanent }
}

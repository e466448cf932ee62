import { backoffMs, type BackoffLimits } from '../base/async/backoff.ts'
import type { Component } from '../base/component.ts'
import { cutReason } from '../base/text/cut-text.ts'
import { codeOf, type ErrorCode, messageOf } from '../base/errors.ts'
import type { NodeIdentity } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import type { Random } from '../base/random.ts'
import type { Clock, Timer } from '../base/time.ts'
import { isStream } from '../rpc/index.ts'
import { type Caller, neverRan } from '../service/index.ts'
import { UnavailableMethods } from './unavailable-methods.ts'
import { unsealTask, sealTask } from './sealed-task.ts'
import type { QueueStats, TaskFacts, TaskFilter, TaskRequest } from './task.ts'
import { TaskDisk, type TaskDiskNeeds } from './task-disk.ts'
import type { DueTask, TaskCalls, TaskPage } from './thread/task-messages.ts'

/** A task is dead-lettered after this many failed attempts. With the backoff below, the attempts take up to 90 minutes in total. */
export const ATTEMPTS_MAX = 15
const RETRY: BackoffLimits = { minMs: 1_000, maxMs: 600_000 }
/** If a task's service is not running on any node, the task is dead-lettered once it has been due for this long. */
const WAIT_MS_MAX = 7 * 24 * 60 * 60 * 1_000
/**
 * Grace period after the node starts. `WAIT_MS_MAX` does not apply during this period, because the node may not have discovered the service
 * yet.
 */
const START_GRACE_MS = 10 * 60_000
/** Backoff after a failed disk write. */
const DISK_RETRY: BackoffLimits = { minMs: 5_000, maxMs: 600_000 }
const RUNNING_MAX = 32
/** Maximum number of concurrent tasks per method, so that a slow method does not block the others. */
const RUNNING_OF_METHOD_MAX = 8
/** Deadline for one attempt. This is only an upper bound; the method's own `timeoutMs` normally expires first. */
const CALL_MS_MAX = 60 * 60 * 1_000
/** Maximum number of tasks per response. */
export const LISTED_MAX = 1_000
/** Maximum number of services whose queues are reported. */
const QUEUES_MAX = 100
/**
 * Each queued task adds this much to the delay between counts. Counting scans every task, so a longer queue is counted less often: every 10 s
 * for 100,000 tasks.
 */
const STATS_MS_PER_TASK = 0.1
const TIMER_MS_MAX = 24 * 60 * 60 * 1_000

/** Errors that a retry cannot fix. */
const NON_RETRYABLE: ReadonlySet<ErrorCode | undefined> = new Set<ErrorCode>([
  'P2P_RPC_ACCESS_DENIED',
  'P2P_RPC_INVALID_PARAMS',
  'P2P_RPC_INVALID_REQUEST',
  'P2P_RPC_TOO_MANY_HOPS',
  'P2P_TRANSPORT_TOO_LARGE',
])

export interface TaskQueueNeeds extends TaskDiskNeeds {
  clock: Clock
  random: Random
  log: Logger
  calls: Caller
  /** Returns the 32-byte key that encrypts tasks. It must be stable across restarts. */
  key: () => Promise<Uint8Array>
}

export interface TaskQueue {
  /** Resolves with the task's ID once it is on disk. @throws {StorageError} such as P2P_STORAGE_FULL if the task was not queued */
  add(request: TaskRequest, delayMs?: number): Promise<number>
  list(filter?: TaskFilter, page?: TaskPage): Promise<TaskCalls['list']['answer']>
  /** Retries the matching tasks immediately. @returns the number of tasks */
  retry(filter: TaskFilter): Promise<number>
  /** Deletes the matching tasks. @returns the number of tasks */
  drop(filter: TaskFilter): Promise<number>
  /** Returns the latest counts, and refreshes them in the background. Undefined until the first count is done. */
  stats(): readonly QueueStats[] | undefined
}

/**
 * Creates a queue that stores calls on this node's disk until they succeed. Delivery is at least once: a call is repeated after a failure, or
 * if the node exited before recording the outcome.
 */
export function createTaskQueue(
  needs: TaskQueueNeeds,
  options: { identity: NodeIdentity; directory: string },
): TaskQueue & Component {
  return new StoredTasks(needs, options)
}

class StoredTasks implements TaskQueue, Component {
  readonly name = 'tasks'
  readonly #needs: TaskQueueNeeds
  readonly #identity: NodeIdentity
  readonly #disk: TaskDisk
  readonly #stopping = new AbortController()
  /** Maps task IDs to methods. Covers the tasks that are running, and the tasks whose outcome is not on disk yet. */
  readonly #running = new Map<number, string>()
  /** Tasks that succeeded but have not been deleted from disk yet. */
  readonly #completed = new Set<number>()
  readonly #unavailable: UnavailableMethods
  readonly #attempts = new Set<Promise<void>>()
  #isPolling = false
  #isDue = false
  /** Number of consecutive disk failures. */
  #diskFailures = 0
  #timer: Timer | undefined
  #startedMs = 0
  #stats: readonly QueueStats[] | undefined
  #nextStatsMs = 0
  #counting: Promise<void> | undefined

  constructor(needs: TaskQueueNeeds, { identity, directory }: { identity: NodeIdentity; directory: string }) {
    this.#needs = needs
    this.#unavailable = new UnavailableMethods(needs)
    this.#identity = identity
    this.#disk = new TaskDisk(needs, directory)
  }

  async start(): Promise<void> {
    this.#startedMs = this.#needs.clock.nowMs()
    if (await this.#disk.exists()) this.#poll()
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    this.#timer?.cancel()
    await Promise.all(this.#attempts)
    await this.#counting
    // If a completed task cannot be deleted now, it will run again after the node restarts.
    if (this.#completed.size > 0) await this.#deleteCompleted().catch(() => {})
    await this.#disk.close()
  }

  async add(request: TaskRequest, delayMs = 0): Promise<number> {
    const { clock, random, key } = this.#needs
    const sealed = sealTask(request, await key(), random)
    const addedMs = clock.wallMs()
    const task = { method: request.method, addedMs, dueMs: addedMs + delayMs, sealed }
    const id = await this.#disk.add(task)
    this.#poll()
    return id
  }

  async list(filter: TaskFilter = {}, page: TaskPage = { limit: LISTED_MAX }): Promise<TaskCalls['list']['answer']> {
    if (!(await this.#disk.exists())) return { tasks: [], waiting: 0, aside: 0 }
    const { tasks, ...counts } = await this.#disk.ask('list', { filter, ...page })
    const withReason = (task: TaskFacts): TaskFacts =>
      task.state === 'waiting' ? { ...task, reason: this.#unavailable.reasonOf(task.method) ?? task.reason } : task
    return { ...counts, tasks: tasks.filter(({ id }) => !this.#completed.has(id)).map(withReason) }
  }

  async retry(filter: TaskFilter): Promise<number> {
    const { changed } = await this.#disk.ask('retry', { filter, nowMs: this.#needs.clock.wallMs() })
    this.#unavailable.clear()
    this.#nextStatsMs = 0
    this.#poll()
    return changed
  }

  async drop(filter: TaskFilter): Promise<number> {
    const { changed } = await this.#disk.ask('drop', { filter })
    this.#nextStatsMs = 0
    return changed
  }

  stats(): readonly QueueStats[] | undefined {
    if (this.#needs.clock.nowMs() >= this.#nextStatsMs && !this.#stopping.signal.aborted) {
      this.#counting ??= this.#count().finally(() => {
        this.#counting = undefined
      })
    }
    return this.#stats
  }

  /** Never rejects. After a failure the previous counts are retained. */
  async #count(): Promise<void> {
    const { clock, log } = this.#needs
    try {
      const request = { nowMs: clock.wallMs(), limit: QUEUES_MAX }
      this.#stats = (await this.#disk.exists()) ? await this.#disk.ask('stats', request) : []
      const total = this.#stats.reduce((sum, { waiting, deadLettered }) => sum + waiting + deadLettered, 0)
      this.#nextStatsMs = clock.nowMs() + total * STATS_MS_PER_TASK
    } catch (error) {
      log.warning('Failed to count tasks; task alerts may be out of date', { reason: messageOf(error) })
      this.#nextStatsMs = clock.nowMs() + DISK_RETRY.maxMs
    }
  }

  /** Starts the tasks that are due. Called whenever another task may have become ready to start. */
  #poll(): void {
    this.#isDue = true
    if (!this.#isPolling) void this.#startAllDue()
  }

  /** Never rejects. */
  async #startAllDue(): Promise<void> {
    this.#isPolling = true
    try {
      while (this.#isDue && !this.#stopping.signal.aborted) {
        this.#isDue = false
        await this.#startDue()
        this.#diskFailures = 0
      }
    } catch (error) {
      this.#needs.log.error('Failed to read or write task queue; will retry', { reason: messageOf(error) })
      this.#pollIn(backoffMs(DISK_RETRY, ++this.#diskFailures))
    }
    this.#isPolling = false
  }

  async #startDue(): Promise<void> {
    if (this.#completed.size > 0) await this.#deleteCompleted()
    const limit = RUNNING_MAX - this.#running.size
    if (limit <= 0) return
    const nowMs = this.#needs.clock.wallMs()
    const { tasks, nextMs, methods } = await this.#disk.ask('due', {
      nowMs,
      limit,
      limitPerMethod: RUNNING_OF_METHOD_MAX,
      running: new Map(this.#running),
      paused: this.#unavailable.paused(),
    })
    this.#unavailable.keepOnly(methods)
    if (this.#stopping.signal.aborted) return
    for (const task of tasks) {
      this.#running.set(task.id, task.method)
      const attempt = this.#attempt(task).finally(() => this.#attempts.delete(attempt))
      this.#attempts.add(attempt)
    }
    if (nextMs !== undefined) this.#pollIn(nextMs - nowMs)
  }

  #pollIn(delayMs: number): void {
    this.#timer?.cancel()
    this.#timer = this.#needs.clock.after(Math.min(delayMs, TIMER_MS_MAX), () => this.#poll())
  }

  async #deleteCompleted(): Promise<void> {
    const ids = [...this.#completed]
    await this.#disk.ask('ended', { ids })
    for (const id of ids) {
      this.#completed.delete(id)
      this.#running.delete(id)
    }
  }

  /** Never rejects. */
  async #attempt(task: DueTask): Promise<void> {
    try {
      await this.#call(unsealTask(task.sealed, await this.#needs.key()))
      this.#unavailable.markAvailable(task.method)
      // The task stays in `#running` until it is deleted from disk, so that it does not run again.
      this.#completed.add(task.id)
    } catch (error) {
      // A task that is interrupted by shutdown runs again after the node restarts.
      if (this.#stopping.signal.aborted) return
      await this.#failed(task, error)
      this.#running.delete(task.id)
    }
    this.#poll()
  }

  async #call({ method, params, service, subject, traceId, hops }: TaskRequest): Promise<void> {
    const { nodeId, role } = this.#identity
    const result = await this.#needs.calls.call(method, params, {
      caller: { kind: 'node', nodeId, role, service },
      subject,
      traceId,
      hops,
      deadlineMs: this.#needs.clock.nowMs() + CALL_MS_MAX,
      signal: this.#stopping.signal,
    })
    // A streaming method is complete only when its stream is exhausted.
    if (isStream(result)) for await (const _item of result) continue
  }

  /** Never rejects. */
  async #failed(task: DueTask, error: unknown): Promise<void> {
    const { clock, log, random } = this.#needs
    const reason = cutReason(messageOf(error))
    const hasExpired =
      neverRan(error) && clock.wallMs() - task.dueMs > WAIT_MS_MAX && clock.nowMs() - this.#startedMs > START_GRACE_MS
    if (neverRan(error) && !hasExpired) {
      this.#unavailable.failed(task.method, reason, () => this.#poll())
      return
    }
    const attempts = task.attempts + 1
    const isDeadLettered = attempts >= ATTEMPTS_MAX || hasExpired || NON_RETRYABLE.has(codeOf(error))
    const pauseMs = backoffMs(RETRY, attempts, random.float())
    const state = isDeadLettered ? 'aside' : 'waiting'
    const fields = { task: `${this.#identity.nodeId}:${task.id}`, method: task.method, attempts, reason }
    if (isDeadLettered) log.error('Task dead-lettered; see p2p tasks', fields)
    else log.warning('Task failed; will retry', { ...fields, pauseMs: Math.round(pauseMs) })
    try {
      await this.#disk.ask('failed', { id: task.id, state, attempts, dueMs: clock.wallMs() + pauseMs, reason })
    } catch (unwritten) {
      log.error('Failed to record task failure', { ...fields, error: unwritten })
      this.#unavailable.failed(task.method, reason, () => this.#poll())
    }
  }
}

import { backoffMs, type BackoffLimits } from '../base/async/backoff.ts'
import { SerialQueue } from '../base/async/serial-queue.ts'
import { cutReason } from '../base/text/cut-text.ts'
import { codeOf, type ErrorCode, messageOf } from '../base/errors.ts'
import type { NodeIdentity } from '../base/cluster/identity.ts'
import type { Logger } from '../base/logging/log.ts'
import type { Random } from '../base/random.ts'
import type { Clock, Timer } from '../base/time.ts'
import { type CallRequest, isStream } from '../rpc/index.ts'
import { type Caller, neverRan, openSpan, serviceOf, type SpanListener } from '../service/index.ts'
import { UnavailableMethods } from './unavailable-methods.ts'
import type { NewTask, TaskFacts, TaskFilter, TaskRequest, TaskSelection } from './task.ts'
import type { ListedTasks, StoredTask, StoreStats, TaskPage, TaskStore } from './task-store.ts'
import { TaskWriter } from './task-writer.ts'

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
/** Backoff after the store has failed. */
const STORE_RETRY: BackoffLimits = { minMs: 5_000, maxMs: 600_000 }
/** Deadline for one attempt, including its wait for the method's `concurrency`. The method's own `timeoutMs` limits the run. */
const CALL_MS_MAX = 24 * 60 * 60 * 1_000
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

export interface TaskQueueNeeds {
  clock: Clock
  random: Random
  log: Logger
  calls: Caller
  store: TaskStore
  /** Receives a span for each attempt. */
  spans?: SpanListener | undefined
  /** Checks a task before each attempt. @returns how to route its call @throws {RpcError} P2P_RPC_ACCESS_DENIED */
  admit: (request: TaskRequest) => Pick<CallRequest, 'isToSibling' | 'isSpread'>
}

export interface TaskQueueOptions {
  identity: NodeIdentity
  /** The node or the database that has the tasks. Their IDs begin with it. */
  name: string
  runningMax: number
  /** Keeps a slow method from blocking the others. */
  runningOfMethodMax: number
}

/** A task that is about to leave its store. */
export interface HeldTask extends TaskFacts {
  /** Undefined if it is damaged. */
  request: TaskRequest | undefined
  isRunning: boolean
}

/**
 * Runs the calls in one store until they succeed. Delivery is at least once: a call is repeated after a failure, or if the node exited before
 * recording the outcome.
 */
export class TaskQueue {
  readonly #needs: TaskQueueNeeds
  readonly #options: TaskQueueOptions
  readonly #store: TaskStore
  readonly #writer: TaskWriter
  readonly #stopping = new AbortController()
  /** Maps task IDs to methods. Covers the tasks that are running, and the tasks whose outcome is not stored yet. */
  readonly #running = new Map<number, string>()
  /** Tasks that succeeded but have not been deleted yet. */
  readonly #completed = new Map<number, StoredTask>()
  /** Tasks that have not run, or whose failure was not recorded, and that the store has yet to get back. */
  readonly #returned = new Map<number, StoredTask>()
  readonly #unavailable: UnavailableMethods
  readonly #attempts = new Set<Promise<void>>()
  /** Keeps a task from starting while it is handed to another store. */
  readonly #turns = new SerialQueue()
  #isPolling = false
  #isDue = false
  /** Number of consecutive failures of the store. */
  #storeFailures = 0
  #timer: Timer | undefined
  #startedMs = 0
  #stats: StoreStats | undefined
  #nextStatsMs = 0
  #counting: Promise<void> | undefined

  constructor(needs: TaskQueueNeeds, options: TaskQueueOptions) {
    this.#needs = needs
    this.#options = options
    this.#store = needs.store
    this.#writer = new TaskWriter(needs.store)
    this.#unavailable = new UnavailableMethods(needs)
  }

  async start(): Promise<void> {
    this.#startedMs = this.#needs.clock.nowMs()
    if (await this.#store.exists()) this.#poll()
  }

  async stop(): Promise<void> {
    this.#stopping.abort()
    this.#timer?.cancel()
    await Promise.all(this.#attempts)
    await this.#counting
    // If a completed task cannot be deleted now, it will run again.
    await this.#turns.run(() => this.#removeCompleted()).catch(() => {})
    await this.#store.close()
  }

  /** Resolves with the IDs once the tasks are durable. @throws {StorageError} such as P2P_STORAGE_FULL if none was queued */
  async add(tasks: readonly NewTask[]): Promise<number[]> {
    const ids = await this.#writer.add(tasks)
    this.#poll()
    return ids
  }

  async list(filter: TaskFilter = {}, page: TaskPage = { limit: LISTED_MAX }): Promise<ListedTasks> {
    if (!(await this.#store.exists())) return { tasks: [], waiting: 0, aside: 0 }
    const { tasks, ...counts } = await this.#store.list(filter, page)
    const withReason = (task: TaskFacts): TaskFacts =>
      task.state === 'waiting' ? { ...task, reason: this.#unavailable.reasonOf(task.method) ?? task.reason } : task
    return { ...counts, tasks: tasks.filter(({ id }) => !this.#completed.has(id)).map(withReason) }
  }

  /** Retries the matching tasks immediately. @returns the number of tasks */
  async retry(filter: TaskFilter): Promise<number> {
    const changed = await this.#store.retry(filter, this.#needs.clock.wallMs())
    this.#unavailable.clear()
    this.#nextStatsMs = 0
    this.#poll()
    return changed
  }

  /** Deletes the matching tasks. @returns the number of tasks */
  async drop(filter: TaskFilter): Promise<number> {
    const changed = await this.#store.drop(filter)
    this.#nextStatsMs = 0
    return changed
  }

  /**
   * Offers the selected tasks in batches, and deletes those that are taken. If the node exits in between, both sides have them.
   * @param take returns the tasks that it has stored elsewhere, or wants deleted
   * @returns their number
   */
  async handOver(
    selection: TaskSelection,
    take: (tasks: HeldTask[]) => Promise<HeldTask[]>,
    signal: AbortSignal,
  ): Promise<number> {
    if (!(await this.#store.exists())) return 0

    let count = 0
    const offerAfter = async (afterId: number): Promise<number | undefined> => {
      const stored = await this.#store.read(selection, afterId)
      if (stored.length === 0) return undefined

      const taken = await take(stored.map((task) => heldTask(task, this.#running.has(task.id))))
      if (taken.length > 0) await this.#store.remove(taken)
      count += taken.length
      this.#nextStatsMs = 0
      return stored.at(-1)?.id
    }

    for (let lastId: number | undefined = 0; lastId !== undefined; ) {
      signal.throwIfAborted()
      this.#stopping.signal.throwIfAborted()
      const afterId: number = lastId
      lastId = await this.#turns.run(() => offerAfter(afterId))
    }
    return count
  }

  /** Returns the latest counts, and refreshes them in the background. Undefined until the first count is done. */
  stats(): StoreStats | undefined {
    void this.recount()
    return this.#stats
  }

  /** Refreshes {@link stats}, unless the queue is long and was counted recently. Never rejects. */
  async recount(): Promise<void> {
    if (this.#needs.clock.nowMs() < this.#nextStatsMs || this.#stopping.signal.aborted) return
    this.#counting ??= this.#count().finally(() => {
      this.#counting = undefined
    })
    await this.#counting
  }

  /** Never rejects. After a failure the previous counts are retained. */
  async #count(): Promise<void> {
    const { clock, log } = this.#needs
    try {
      const exists = await this.#store.exists()
      this.#stats = exists ? await this.#store.stats(clock.wallMs(), QUEUES_MAX) : { queues: [], origins: [] }
      const total = this.#stats.queues.reduce((sum, { waiting, deadLettered }) => sum + waiting + deadLettered, 0)
      this.#nextStatsMs = clock.nowMs() + total * STATS_MS_PER_TASK
    } catch (error) {
      if (this.#stopping.signal.aborted) return
      log.warning('Failed to count tasks; task alerts may be out of date', { reason: messageOf(error) })
      this.#nextStatsMs = clock.nowMs() + STORE_RETRY.maxMs
    }
  }

  /** Starts the tasks that are due. Called whenever another task may have become ready to start. */
  #poll(): void {
    this.#isDue = true
    if (!this.#isPolling) void this.#startAllDue()
  }

  /** Never rejects. */
  async #startAllDue(): Promise<void> {
    const { signal } = this.#stopping
    this.#isPolling = true
    try {
      while (this.#isDue && !signal.aborted) {
        this.#isDue = false
        await this.#turns.run(() => this.#startDue())
        this.#storeFailures = 0
      }
    } catch (error) {
      if (!signal.aborted) {
        this.#needs.log.error('Failed to read or write task queue; will retry', { reason: messageOf(error) })
        this.#pollIn(backoffMs(STORE_RETRY, ++this.#storeFailures))
      }
    }
    this.#isPolling = false
  }

  async #startDue(): Promise<void> {
    await this.#removeCompleted()
    await this.#releaseReturned()
    const limit = this.#options.runningMax - this.#running.size
    if (limit <= 0 || this.#stopping.signal.aborted) return

    const nowMs = this.#needs.clock.wallMs()
    const { tasks, nextMs, methods } = await this.#store.claim({
      nowMs,
      limit,
      limitPerMethod: this.#options.runningOfMethodMax,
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

  async #removeCompleted(): Promise<void> {
    const tasks = [...this.#completed.values()]
    if (tasks.length === 0) return

    await this.#store.remove(tasks)
    for (const { id } of tasks) {
      this.#completed.delete(id)
      this.#running.delete(id)
    }
  }

  async #releaseReturned(): Promise<void> {
    for (const [id, task] of this.#returned) {
      await this.#store.release(task)
      this.#returned.delete(id)
      this.#running.delete(id)
    }
  }

  /** Never rejects. */
  async #attempt(task: StoredTask): Promise<void> {
    try {
      await this.#callInSpan(requestOf(task))
      this.#unavailable.markAvailable(task.method)
      // The task stays in `#running` until it is deleted, so that it does not run again.
      this.#completed.set(task.id, task)
    } catch (error) {
      // A task that is interrupted by shutdown runs again when its store is next opened.
      if (this.#stopping.signal.aborted) return
      await this.#failed(task, error)
    }
    this.#poll()
  }

  async #callInSpan(request: TaskRequest): Promise<void> {
    const { method, service, publisher, traceId, parentSpanId } = request
    const span = openSpan(this.#needs, {
      kind: publisher === undefined ? 'task' : 'event-task',
      service: serviceOf(method),
      method,
      caller: { kind: 'publisher', service: publisher ?? service },
      traceId,
      parentSpanId,
    })

    try {
      await this.#call(request, span?.spanId ?? parentSpanId)
      span?.end()
    } catch (error) {
      span?.end(error)
      throw error
    }
  }

  async #call(request: TaskRequest, parentSpanId: string | undefined): Promise<void> {
    const { method, params, service, subject, traceId, hops } = request
    const { nodeId, role } = this.#options.identity
    const result = await this.#needs.calls.call(method, params, {
      ...this.#needs.admit(request),
      caller: { kind: 'node', nodeId, role, service },
      subject,
      traceId,
      parentSpanId,
      hops,
      deadlineMs: this.#needs.clock.nowMs() + CALL_MS_MAX,
      signal: this.#stopping.signal,
    })
    // A streaming method is complete only when its stream is exhausted.
    if (isStream(result)) for await (const _item of result) continue
  }

  /** Never rejects. */
  async #failed(task: StoredTask, error: unknown): Promise<void> {
    const { clock, log, random } = this.#needs
    const { id, method } = task
    const reason = cutReason(messageOf(error))
    const hasNotRun = neverRan(error) || codeOf(error) === 'P2P_RPC_RATE_LIMITED'
    const hasExpired =
      hasNotRun && clock.wallMs() - task.dueMs > WAIT_MS_MAX && clock.nowMs() - this.#startedMs > START_GRACE_MS
    if (hasNotRun && !hasExpired) {
      this.#pause(task, reason)
      return
    }

    const attempts = task.attempts + 1
    const isDeadLettered = attempts >= ATTEMPTS_MAX || hasExpired || NON_RETRYABLE.has(codeOf(error))
    const pauseMs = backoffMs(RETRY, attempts, random.float())
    const state = isDeadLettered ? 'aside' : 'waiting'
    const fields = { task: `${this.#options.name}:${id}`, method, attempts, reason }
    if (isDeadLettered) log.error('Task dead-lettered; see p2p tasks', fields)
    else log.warning('Task failed; will retry', { ...fields, pauseMs: Math.round(pauseMs) })

    try {
      // In its turn, so that a claim which is under way cannot take the task while it still counts as running.
      await this.#turns.run(async () => {
        await this.#store.fail({ id, method, state, attempts, dueMs: clock.wallMs() + pauseMs, reason })
        this.#running.delete(id)
      })
    } catch (unwritten) {
      log.error('Failed to record task failure', { ...fields, error: unwritten })
      this.#pause(task, reason)
    }
  }

  #pause(task: StoredTask, reason: string): void {
    this.#unavailable.failed(task.method, reason, () => this.#poll())
    this.#returned.set(task.id, task)
  }
}

/** The store's own record of the method counts, because a user can edit a database. @throws {Error} if the task is damaged */
function requestOf(task: StoredTask): TaskRequest {
  return { ...(JSON.parse(task.text()) as TaskRequest), method: task.method }
}

function heldTask(task: StoredTask, isRunning: boolean): HeldTask {
  const { text: _text, ...facts } = task
  try {
    return { ...facts, isRunning, request: requestOf(task) }
  } catch {
    return { ...facts, isRunning, request: undefined }
  }
}

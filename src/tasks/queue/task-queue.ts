import { SerialQueue } from '../../base/async/serial-queue.ts'
import type { NodeId } from '../../base/cluster/identity.ts'
import { codeOf, messageOf, StorageError } from '../../base/errors.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import type { Logger } from '../../base/logging/log.ts'
import type { Random } from '../../base/random.ts'
import type { Clock, Timer } from '../../base/time.ts'
import type { ReportAnswer, RunReport } from '../run-messages.ts'
import type { TaskStore } from '../store/task-store.ts'
import { isFinished, type NewTask, type QueuedTask } from '../task.ts'
import { type AddOptions, addTasks } from './add-tasks.ts'
import { Attempts } from './attempts.ts'
import type { Command, Submit } from './command.ts'
import { Housekeeping } from './housekeeping.ts'
import { ReadyTasks } from './ready-tasks.ts'
import { type QueueRecord, Runners, type RunnersNeeds } from './runners.ts'
import { StoreCounts } from './task-counts.ts'
import { TaskRecords } from './task-records.ts'
import { TaskStarter, type TaskStarterNeeds } from './task-starter.ts'

/** A commit ends at this size, so that preparing it does not block the event loop. */
const COMMIT_BYTES = 256 * 1024
/** Commands that can wait do so for this long, or until they have this size. In PostgreSQL, a row costs a third as much in such a commit. */
const GATHER_MS = 20
const GATHER_BYTES = 50 * 1024
/** Maximum bytes of tasks buffered in memory while the store is slow. */
const UNWRITTEN_BYTES_MAX = 128 * 1024 ** 2

export interface TaskQueueNeeds extends Pick<RunnersNeeds, 'membership' | 'send'>, Pick<TaskStarterNeeds, 'admit'> {
  clock: Clock
  random: Random
  log: Logger
  store: TaskStore
  /** The limit of the tasks that have not succeeded or been cancelled. */
  bytesMax: number
}

interface Pending extends Omit<PromiseWithResolvers<unknown>, 'promise'> {
  command: Command
}

/**
 * Runs the tasks of one store, whose only writer it is. It applies all waiting commands in memory, and writes them in one commit. If the store
 * fails, the queue closes. Its successor reads the store again, and asks the runners what they are running.
 */
export class TaskQueue {
  readonly store: TaskStore
  readonly counts: StoreCounts
  readonly ready: ReadyTasks
  readonly attempts: Attempts
  readonly runners: Runners
  readonly #needs: TaskQueueNeeds
  readonly #records: TaskRecords
  readonly #starter: TaskStarter
  readonly #housekeeping: Housekeeping
  readonly #closed = Promise.withResolvers<StorageError>()
  readonly #turns = new SerialQueue()
  /** Called with a task that has finished, or with undefined if it is gone. */
  readonly #watchers = new Map<string, Set<(task: QueuedTask | undefined) => void>>()
  #pending: Pending[] = []
  #unwrittenBytes = 0
  /** Whether a pending command must not wait any longer. */
  #isUrgent = false
  #gatherTimer: Timer | undefined
  #isWorking = false
  #failure: StorageError | undefined

  private constructor(needs: TaskQueueNeeds, counts: StoreCounts, ready: ReadyTasks, record: QueueRecord) {
    const { submit } = this
    const running = (id: string): QueuedTask | undefined => attempts.of(id)?.task
    const records = new TaskRecords({ ...needs, counts, ready, running })
    const attempts: Attempts = new Attempts({ ...needs, records }, record.stamp)
    const onPlaces = (): void => this.#startTasks()
    const runners = new Runners({ ...needs, attempts, submit, onPlaces, hasReadyTasks: () => ready.size > 0 }, record)
    records.nextSeq(record.stamp)

    this.#needs = needs
    this.#records = records
    this.store = needs.store
    this.counts = counts
    this.ready = ready
    this.attempts = attempts
    this.runners = runners
    this.#starter = new TaskStarter({ ...needs, ready, attempts, runners, submit, fail: (error) => this.close(error) })
    this.#housekeeping = new Housekeeping({
      ...needs,
      records,
      counts,
      unserved: () => this.#unserved(),
      isRunning: (id) => attempts.has(id),
      isKeyBusy: (key) => attempts.isKeyBusy(key),
      wake: () => this.#wake(),
    })
  }

  /** It takes tasks at once, and runs them after {@link start}. Closes the store on failure. @throws {StorageError} */
  static async open(needs: TaskQueueNeeds): Promise<TaskQueue> {
    const { store } = needs
    try {
      const [stored] = await store.read<{ record: string }>('SELECT record FROM queue WHERE id = 1')
      const [last] = await store.read<{ seq: number | null }>('SELECT max(seq) AS seq FROM tasks')
      const record = { stamp: 0, runners: [], ...(tryParseJson(stored?.record ?? '') as Partial<QueueRecord>) }

      const queue = new TaskQueue(needs, await StoreCounts.read(store), await ReadyTasks.read(store), record)
      queue.#records.nextSeq(last?.seq ?? 0)
      await queue.#housekeeping.recover()
      void store.closed.then((reason) => queue.close(new Error(reason)))
      return queue
    } catch (error) {
      await store.close()
      throw error
    }
  }

  /** Resolves with the reason when the queue can no longer be used. */
  get closed(): Promise<StorageError> {
    return this.#closed.promise
  }

  start(): void {
    if (this.#failure) return

    this.runners.start()
    this.#wake()
  }

  /** Its attempts go on, and report to the next queue. Idempotent. */
  close(cause: unknown): void {
    if (this.#failure) return

    const code = codeOf(cause) === 'P2P_STORAGE_FULL' ? 'P2P_STORAGE_FULL' : 'P2P_STORAGE_UNAVAILABLE'
    const failure = new StorageError(code, messageOf(cause), {}, { cause })
    this.#failure = failure
    this.#starter.isPaused = true
    this.runners.stop()
    this.#housekeeping.stop()
    this.#gatherTimer?.cancel()
    for (const { reject } of this.#pending.splice(0)) reject(failure)
    for (const id of this.#watchers.keys()) this.#notify(id, undefined)

    const resolve = (): void => this.#closed.resolve(failure)
    this.store.close().then(resolve, resolve)
  }

  /** @throws {StorageError} or the command's own error */
  readonly submit: Submit = <Result>(command: Command<Result>) => {
    if (this.#failure) return Promise.reject(this.#failure)

    const { promise, resolve, reject } = Promise.withResolvers<unknown>()
    this.#pending.push({ command, resolve, reject })
    this.#unwrittenBytes += command.bytes ?? 0
    if (command.canWait && this.#watchers.size === 0 && this.#unwrittenBytes < GATHER_BYTES)
      this.#gatherTimer ??= this.#needs.clock.after(GATHER_MS, () => this.#hurry())
    else this.#hurry()
    return promise as Promise<Result>
  }

  /** Resolves once the tasks are durable. @see addTasks */
  add(tasks: readonly NewTask[], options: AddOptions = {}): Promise<boolean> {
    if (this.#unwrittenBytes >= UNWRITTEN_BYTES_MAX)
      return Promise.reject(
        new StorageError('P2P_STORAGE_OVERLOADED', 'tasks are arriving faster than they can be stored'),
      )

    const { store, bytesMax } = this.#needs
    return this.submit(addTasks({ store, counts: this.counts, bytesMax }, tasks, options))
  }

  report(nodeId: NodeId, report: RunReport): Promise<ReportAnswer> {
    return this.runners.report(nodeId, report)
  }

  /** Calls `listener` once, when the task has finished or is gone, or the queue closes. @returns a function that unsubscribes */
  watch(id: string, listener: (task: QueuedTask | undefined) => void): () => void {
    const listeners = this.#watchers.get(id) ?? new Set()
    this.#watchers.set(id, listeners.add(listener))
    return () => {
      listeners.delete(listener)
      if (listeners.size === 0 && this.#watchers.get(id) === listeners) this.#watchers.delete(id)
    }
  }

  /**
   * Runs `work` while no task starts or changes, and then deletes the tasks that it returns.
   * @param isMove whether they are now in another store
   */
  removeAfter(work: (records: TaskRecords) => Promise<QueuedTask[]>, isMove: boolean): Promise<number> {
    return this.#turns.run(async () => {
      if (this.#failure) throw this.#failure

      this.#starter.isPaused = true
      try {
        const tasks = await work(this.#records)
        if (isMove)
          this.#housekeeping.holdKeys(tasks.flatMap(({ key, state }) => (key === '' || isFinished(state) ? [] : key)))
        for (const task of tasks) {
          this.attempts.abandon(task.id)
          this.#records.delete(task)
        }
        return tasks.length
      } finally {
        this.#starter.isPaused = this.#failure !== undefined
        await this.#commit().catch((error: unknown) => this.#fail(error))
        this.#wake()
      }
    })
  }

  #hurry(): void {
    this.#isUrgent = true
    this.#wake()
  }

  #wake(): void {
    if (this.#isWorking) return

    this.#isWorking = true
    void this.#work()
  }

  /** Never rejects. */
  async #work(): Promise<void> {
    do await this.#turns.run(() => this.#cycle())
    while (!this.#failure && (this.#isUrgent || this.#housekeeping.isDue || this.ready.needsRefill))

    this.#isWorking = false
    if (!this.#failure) this.#housekeeping.schedule()
  }

  /** Never rejects. */
  async #cycle(): Promise<void> {
    const { clock } = this.#needs
    const records = this.#records
    const batch = this.#nextBatch()
    if (this.#failure) return

    try {
      if (this.ready.needsRefill) await this.ready.refill((id) => this.attempts.has(id))
      const keepHouse = this.#housekeeping.isDue ? await this.#housekeeping.read(clock.wallMs()) : undefined
      await records.load(batch.flatMap(({ command }) => command.ids ?? []))
      for (const { command } of batch) if (command.read) await command.read(records)

      keepHouse?.()
      const nowMs = clock.wallMs()
      const answers = batch.map((pending) => this.#apply(pending, nowMs))
      await this.#commit()
      for (const answer of answers) answer()
    } catch (error) {
      this.close(error)
      for (const { reject } of batch) reject(this.#failure)
    }
  }

  /** @returns a function that answers the command. A refusal waits too, because it may rest on another change of the same commit */
  #apply({ command, resolve, reject }: Pending, nowMs: number): () => void {
    try {
      const result = command.apply(this.#records, nowMs)
      return () => resolve(result)
    } catch (error) {
      if (codeOf(error) === undefined) throw error
      return () => reject(error)
    }
  }

  #nextBatch(): Pending[] {
    let bytes = 0
    let count = 0
    for (const { command } of this.#pending) {
      if (bytes >= COMMIT_BYTES) break
      bytes += command.bytes ?? 0
      count++
    }
    this.#unwrittenBytes -= bytes
    this.#isUrgent = count < this.#pending.length
    this.#gatherTimer?.cancel()
    this.#gatherTimer = undefined
    return this.#pending.splice(0, count)
  }

  async #commit(): Promise<void> {
    const { changed, deleted } = await this.#records.commit()
    for (const task of changed) {
      if (task.state === 'ready' && !this.attempts.has(task.id)) this.ready.add(task)
      else if (isFinished(task.state)) this.#notify(task.id, task)
    }
    for (const id of deleted) this.#notify(id, undefined)

    this.#startTasks()
    for (const task of changed) this.ready.lighten(task)
  }

  #startTasks(): void {
    this.#starter.startAll()
    if (this.ready.needsRefill) this.#wake()
  }

  #notify(id: string, task: QueuedTask | undefined): void {
    const listeners = this.#watchers.get(id)
    this.#watchers.delete(id)
    for (const listener of listeners ?? []) listener(task)
  }

  #unserved(): Map<string, string> {
    const waiting = [...this.ready.lanes()].filter(({ buffer }) => buffer.length > 0)
    const reasons = waiting.map(({ method }) => [method, this.runners.absenceOf(method)] as const)
    return new Map(reasons.filter((entry): entry is [string, string] => entry[1] !== undefined))
  }

  #fail(error: unknown): never {
    this.close(error)
    throw this.#failure
  }
}

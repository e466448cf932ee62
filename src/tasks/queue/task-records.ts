import type { Clock } from '../../base/time.ts'
import { bytesOfEntry, type TaskEntry } from '../../service/index.ts'
import { rowOf, selectTasks, updateOf } from '../store/task-rows.ts'
import type { HistoryRow, SqlValue, TaskStore } from '../store/task-store.ts'
import { digestOf, isFinished, type StoredState, type QueuedTask } from '../task.ts'
import type { ReadyTasks } from './ready-tasks.ts'
import type { StoreCounts } from './task-counts.ts'

/** The start of 2020. Microseconds since then have 15 digits until 2051. */
const SEQ_EPOCH_MS = 1_577_836_800_000
/** An hour. */
const SEQ_AHEAD_MAX = 3_600_000_000

export interface TaskRecordsNeeds {
  clock: Clock
  store: TaskStore
  counts: StoreCounts
  ready: ReadyTasks
  /** Returns a task that has a running attempt. */
  running(id: string): QueuedTask | undefined
}

/**
 * The tasks that one commit reads and changes. A commit first loads all that it needs, then changes it without waiting for anything, and then
 * writes it. Each task has one object in memory at a time.
 */
export class TaskRecords {
  /** The keys whose next task may be able to run now. */
  readonly freedKeys = new Set<string>()
  /** No task that waits for its time is due before this. */
  nextDueMs = 0
  readonly #needs: TaskRecordsNeeds
  #loaded = new Map<string, QueuedTask>()
  #added = new Set<QueuedTask>()
  #changed = new Set<QueuedTask>()
  #deleted = new Set<QueuedTask>()
  #revisited = new Set<QueuedTask>()
  #history: HistoryRow[] = []
  #queueRecord: string[] = []
  #lastSeq = 0
  #hasWritten = false

  constructor(needs: TaskRecordsNeeds) {
    this.#needs = needs
  }

  /** Returns a number that is higher than all earlier ones. @param atLeast one that must not be used again */
  nextSeq(atLeast = 0): number {
    const fromClock = Math.floor(this.#needs.clock.wallMs() - SEQ_EPOCH_MS) * 1_000
    return (this.#lastSeq = Math.max(this.#lastSeq + 1, atLeast + 1, fromClock))
  }

  /** Returns the position of a new task. One from another store keeps its own, unless that is implausible. */
  seqOf(given: number | undefined): number {
    const next = this.nextSeq()
    if (!given || given < 0 || given > next + SEQ_AHEAD_MAX) return next

    this.nextSeq(given)
    return Math.floor(given)
  }

  async load(ids: readonly string[]): Promise<void> {
    const missing = ids.filter((id) => !this.get(id))
    if (missing.length > 0) await this.select(`id ${this.#needs.store.isIn('$1')}`, [missing])
  }

  /** Loads the tasks that match the committed data. @param rest the SQL after `WHERE` */
  async select(rest: string, values: readonly SqlValue[]): Promise<QueuedTask[]> {
    const stored = await selectTasks((sql, given) => this.#needs.store.read(sql, given), rest, values)
    return stored.map((task) => {
      const known = this.get(task.id)
      if (!known) this.#loaded.set(task.id, task)
      return known ?? task
    })
  }

  /** Returns a task that is loaded, ready or running. */
  get(id: string): QueuedTask | undefined {
    const task = this.#loaded.get(id) ?? this.#needs.running(id) ?? this.#needs.ready.get(id)
    if (!task || this.#deleted.has(task)) return undefined

    this.#loaded.set(id, task)
    return task
  }

  add(task: QueuedTask): void {
    this.#loaded.set(task.id, task)
    this.#added.add(task)
    this.#entered(task)
    if (task.key !== '') this.freedKeys.add(task.key)
  }

  /** A ready task gets a new turn, unless it was ready before. */
  setState(task: QueuedTask, state: StoredState, dueMs: number): void {
    const keepsTurn = task.state === 'ready'
    this.save(task)
    this.#needs.counts.subtract(task)
    task.state = state
    task.dueMs = Math.round(dueMs)
    this.#entered(task, keepsTurn)
    if (task.key !== '' && (isFinished(state) || state === 'blocked')) this.freedKeys.add(task.key)
  }

  /** Notes that a task's status has changed. */
  save(task: QueuedTask): void {
    this.#needs.ready.remove(task)
    if (!this.#added.has(task)) this.#changed.add(task)
  }

  /** Makes sure that a stored task is durable. The previous queue's last commit may never have reached a standby, but any later one takes it along. */
  confirm(task: QueuedTask): void {
    if (!this.#hasWritten) this.save(task)
  }

  /** Keeps an unchanged task from starting, because it is running already. */
  withhold(task: QueuedTask): void {
    this.#needs.ready.remove(task)
  }

  /** Has an unchanged task looked at after the commit, because it may be able to start again. */
  revisit(task: QueuedTask): void {
    this.#revisited.add(task)
  }

  /** The task's own row is not written for this. @param identity makes a repetition of the entry harmless */
  append(task: QueuedTask, entry: TaskEntry, identity = entry.name): void {
    const name = digestOf(entry.kind, identity)
    this.#history.push({ task: task.id, name, seq: this.nextSeq(), entry: JSON.stringify(entry) })
    task.hasHistory = true
    this.grow(task, bytesOfEntry(entry))
  }

  grow(task: QueuedTask, bytes: number): void {
    this.#needs.counts.subtract(task)
    task.bytes += bytes
    this.#needs.counts.add(task)
  }

  delete(task: QueuedTask): void {
    if (this.#deleted.has(task)) return

    this.#needs.ready.remove(task)
    this.#needs.counts.subtract(task)
    this.#added.delete(task)
    this.#changed.delete(task)
    this.#revisited.delete(task)
    this.#deleted.add(task)
    this.#history = this.#history.filter((row) => row.task !== task.id)
    if (task.key !== '' && !isFinished(task.state)) this.freedKeys.add(task.key)
  }

  /** Whether this commit deletes a task with this ID. Another one can have the ID only afterwards. */
  isDeleting(id: string): boolean {
    const task = this.#loaded.get(id)
    return task !== undefined && this.#deleted.has(task)
  }

  saveQueueRecord(record: object): void {
    this.#queueRecord = [JSON.stringify(record)]
  }

  /** After a failure, what is in memory no longer matches the store, so the queue must be opened again. */
  async commit(): Promise<{ changed: QueuedTask[]; deleted: string[] }> {
    const changed = [...this.#added, ...this.#changed, ...this.#revisited]
    const changes = {
      added: [...this.#added].map(rowOf),
      updated: [...this.#changed].map(updateOf),
      history: this.#history,
      deleted: [...this.#deleted].map(({ id }) => id),
      queue: this.#queueRecord,
    }
    this.#loaded = new Map()
    this.#added = new Set()
    this.#changed = new Set()
    this.#deleted = new Set()
    this.#revisited = new Set()
    this.#history = []
    this.#queueRecord = []

    if (Object.values(changes).some(({ length }) => length > 0)) {
      await this.#needs.store.write(changes)
      this.#hasWritten = true
    }
    return { changed, deleted: changes.deleted }
  }

  #entered(task: QueuedTask, keepsTurn = false): void {
    const { counts, ready } = this.#needs
    const { state } = task
    counts.add(task)
    if (state === 'ready' && !keepsTurn) task.turn = ready.nextTurn(task)
    if (state === 'scheduled' || state === 'retrying' || state === 'sleeping')
      this.nextDueMs = Math.min(this.nextDueMs, task.dueMs)
  }
}

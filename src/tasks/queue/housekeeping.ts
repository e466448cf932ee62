import { type Clock, DAY_MS, HOUR_MS, MINUTE_MS, type Timer } from '../../base/time.ts'
import { HOLDS_KEY, IS_EXPIRING, IS_TIMED, type TaskStore } from '../store/task-store.ts'
import type { QueuedTask } from '../task.ts'
import { endAttempt, type OutcomeNeeds, refusal } from './attempt-outcome.ts'
import type { SizeBudget, StoreCounts } from './task-counts.ts'

const BATCH = 250
/** How long a task that has succeeded or was cancelled is kept, as far as its budget allows. A dead one is kept until a user drops it. */
const KEPT_MS = 7 * DAY_MS
const BUDGETS = [
  { budget: 'unnamed', bytesMax: 256 * 1024 ** 2, condition: "name = ''" },
  { budget: 'named', bytesMax: 512 * 1024 ** 2, condition: "name <> ''" },
] as const satisfies { budget: SizeBudget; bytesMax: number; condition: string }[]
/** Even beyond the budget, there is time to read a result, and to recognise a repeated request. */
const KEPT_MS_MIN = MINUTE_MS
const OVER_BUDGET_CHECK_MS = 1_000
/** If no node runs a task's method, the task is dead-lettered once it has been due for this long. */
const WAIT_MS_MAX = 7 * DAY_MS
/** How long the keys of tasks that have moved away stay closed, so that the rest of each key can follow them. */
const MOVING_KEYS_MS = MINUTE_MS

export interface HousekeepingNeeds extends OutcomeNeeds {
  clock: Clock
  store: TaskStore
  counts: StoreCounts
  /** Returns the methods that have ready tasks, but no instance, each with the reason. */
  unserved: () => Map<string, string>
  isRunning(id: string): boolean
  /** Whether an attempt that is no longer wanted still runs with this key. */
  isKeyBusy: (key: string) => boolean
  wake: () => void
}

/** The changes that a queue makes by itself: it wakes tasks at their time, passes keys on, and deletes old tasks. */
export class Housekeeping {
  readonly #needs: HousekeepingNeeds
  readonly #movingKeys = new Set<string>()
  #movingTimer: Timer | undefined
  #nextPruneMs = 0
  #nextBudgetMs = 0
  #nextExpiryMs: number
  #timer: Timer | undefined
  #timerMs = Infinity

  constructor(needs: HousekeepingNeeds) {
    this.#needs = needs
    // At first, the node may not know which services run.
    this.#nextExpiryMs = needs.clock.wallMs() + HOUR_MS
  }

  /** A key is passed on in the commit after the one that frees it, so the previous queue may have stopped in between. */
  async recover(): Promise<void> {
    const { store, records } = this.#needs
    const rows = await store.search<{ key: string }>(`
      SELECT DISTINCT key FROM tasks AS blocked
      WHERE state = 'blocked' AND NOT EXISTS (SELECT 1 FROM tasks WHERE ${HOLDS_KEY} AND key = blocked.key)`)
    for (const { key } of rows) records.freedKeys.add(key)
  }

  stop(): void {
    this.#timer?.cancel()
    this.#movingTimer?.cancel()
  }

  get isDue(): boolean {
    return this.#needs.records.freedKeys.size > 0 || this.#needs.clock.wallMs() >= this.#nextMs
  }

  /** Wakes the queue when there is something to do. */
  schedule(): void {
    const { clock, wake } = this.#needs
    const nextMs = this.#nextMs
    if (nextMs >= this.#timerMs) return

    this.#timer?.cancel()
    this.#timerMs = nextMs
    this.#timer = clock.after(Math.ceil(nextMs - clock.wallMs()), () => {
      this.#timerMs = Infinity
      wake()
    })
  }

  /** Keeps the remaining tasks of these keys from running, because their predecessors are now in another store. */
  holdKeys(keys: readonly string[]): void {
    const { clock, records, wake } = this.#needs
    for (const key of keys) this.#movingKeys.add(key)

    this.#movingTimer?.cancel()
    this.#movingTimer = clock.after(MOVING_KEYS_MS, () => {
      for (const key of this.#movingKeys) records.freedKeys.add(key)
      this.#movingKeys.clear()
      wake()
    })
  }

  /** Loads the tasks that need something. @returns a function that changes them, which must run before any other change */
  async read(nowMs: number): Promise<() => void> {
    const { records, unserved } = this.#needs
    const due = await this.#readDue(nowMs)
    const unblocked = await this.#readUnblocked()
    const old = await this.#readOld(nowMs)
    const expired = await this.#readExpired(nowMs)

    return () => {
      for (const task of due) records.setState(task, 'ready', task.dueMs)
      for (const task of unblocked) {
        const waiting = task.status.waits ? 'sleeping' : task.status.failures ? 'retrying' : 'scheduled'
        records.setState(task, task.dueMs > nowMs ? waiting : 'ready', Math.max(task.dueMs, nowMs))
      }
      for (const task of old) records.delete(task)
      for (const task of expired) this.#expire(task, unserved().get(task.method), nowMs)
    }
  }

  get #nextMs(): number {
    const { records, counts } = this.#needs
    const isOverBudget = BUDGETS.some(({ budget, bytesMax }) => counts.bytes[budget] > bytesMax)
    return Math.min(
      records.nextDueMs,
      this.#nextPruneMs,
      this.#nextExpiryMs,
      isOverBudget ? this.#nextBudgetMs : Infinity,
    )
  }

  async #readDue(nowMs: number): Promise<QueuedTask[]> {
    const { records, store } = this.#needs
    if (records.nextDueMs > nowMs) return []

    const due = await records.select(`${IS_TIMED} AND due <= $1 ORDER BY due LIMIT ${BATCH}`, [nowMs])
    if (due.length < BATCH) {
      const [next] = await store.read<{ due: number }>(
        `SELECT due FROM tasks WHERE ${IS_TIMED} AND due > $1 ORDER BY due LIMIT 1`,
        [nowMs],
      )
      records.nextDueMs = next?.due ?? Infinity
    }
    return due.sort((a, b) => a.dueMs - b.dueMs || a.seq - b.seq)
  }

  /** Returns the first blocked task of each key that nobody holds. */
  async #readUnblocked(): Promise<QueuedTask[]> {
    const { records, store, isKeyBusy } = this.#needs
    const freed = records.freedKeys.values().take(BATCH).toArray()
    for (const key of freed) records.freedKeys.delete(key)

    const keys = freed.filter((key) => !this.#movingKeys.has(key) && !isKeyBusy(key))
    if (keys.length === 0) return []

    const rows = await store.read<{ id: string | null }>(
      `SELECT (SELECT id FROM tasks WHERE state = 'blocked' AND key = freed.value ORDER BY seq LIMIT 1) AS id
      FROM ${store.rowsOf('$1', 'freed')} WHERE (SELECT 1 FROM tasks WHERE ${HOLDS_KEY} AND key = freed.value LIMIT 1) IS NULL`,
      [keys],
    )
    const ids = rows.flatMap(({ id }) => id ?? [])
    await records.load(ids)
    return ids.flatMap((id) => records.get(id) ?? [])
  }

  async #readOld(nowMs: number): Promise<QueuedTask[]> {
    const { records, counts } = this.#needs
    const isPruning = nowMs >= this.#nextPruneMs
    const mayTrim = nowMs >= this.#nextBudgetMs
    const old: QueuedTask[] = []

    for (const { budget, bytesMax, condition } of BUDGETS) {
      const isOver = mayTrim && counts.bytes[budget] > bytesMax
      if (!isOver && (!isPruning || counts.bytes[budget] <= 0)) continue

      const oldest = await records.select(`${IS_EXPIRING} AND ${condition} AND due < $1 ORDER BY due LIMIT ${BATCH}`, [
        nowMs - (isOver ? KEPT_MS_MIN : KEPT_MS),
      ])
      let excess = counts.bytes[budget] - bytesMax * 0.99
      for (const task of oldest) {
        if (excess > 0 || task.dueMs < nowMs - KEPT_MS) old.push(task)
        excess -= task.bytes
      }
    }

    if (mayTrim && old.length < BATCH) this.#nextBudgetMs = nowMs + OVER_BUDGET_CHECK_MS
    if (isPruning && old.length < BATCH) {
      this.#nextPruneMs = nowMs + HOUR_MS
      counts.tidy()
    }
    return old
  }

  async #readExpired(nowMs: number): Promise<QueuedTask[]> {
    const { records, store, unserved } = this.#needs
    if (nowMs < this.#nextExpiryMs) return []

    const methods = [...unserved().keys()]
    const isExpired = `state = 'ready' AND method ${store.isIn('$1')} AND due < $2 LIMIT ${BATCH}`
    const expired = methods.length === 0 ? [] : await records.select(isExpired, [methods, nowMs - WAIT_MS_MAX])
    if (expired.every(({ id }) => this.#needs.isRunning(id))) this.#nextExpiryMs = nowMs + HOUR_MS
    return expired
  }

  #expire(task: QueuedTask, reason: string | undefined, nowMs: number): void {
    if (reason === undefined || this.#needs.isRunning(task.id)) return

    const end = refusal(`It could not start for 7 days. ${reason}`, true)
    endAttempt(this.#needs, task, {
      end,
      node: undefined,
      startedMs: nowMs,
      endedMs: nowMs,
      signals: 0,
      hasSavedStep: false,
    })
  }
}

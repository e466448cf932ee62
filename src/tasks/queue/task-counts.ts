import type { TaskStore } from '../store/task-store.ts'
import { STORED_STATES, type StoredState, type QueuedTask } from '../task.ts'

export type StateCounts = Record<StoredState, number>

/** The tasks that one service has queued for one method. */
export interface TaskGroup {
  method: string
  origin: string
  counts: StateCounts
}

/** Finished tasks with an `id` have a budget of their own, so that a flood of others does not shorten the time in which duplicates are caught. */
export type SizeBudget = 'live' | 'named' | 'unnamed'

type Counted = Pick<QueuedTask, 'method' | 'origin' | 'state' | 'name' | 'bytes'>

/** Counts a store's tasks. Every change passes through its queue, so the table is read only once. */
export class StoreCounts {
  readonly bytes: Record<SizeBudget, number> = { live: 0, named: 0, unnamed: 0 }
  readonly #methods = new Map<string, Map<string, TaskGroup>>()

  static async read(store: TaskStore): Promise<StoreCounts> {
    const rows = await store.search<Counted & { count: number }>(`
      SELECT method, origin, state, max(name) AS name,
        CAST(count(*) AS DOUBLE PRECISION) AS count, CAST(sum(bytes) AS DOUBLE PRECISION) AS bytes
      FROM tasks WHERE method IS NOT NULL GROUP BY method, origin, state, name = ''`)

    const counts = new StoreCounts()
    for (const row of rows) counts.#change(row, row.count, row.bytes)
    return counts
  }

  /** The number of methods that have tasks. */
  get methodCount(): number {
    return this.#methods.size
  }

  has(method: string): boolean {
    return this.#methods.has(method)
  }

  groups(): TaskGroup[] {
    return [...this.#methods.values()].flatMap((origins) => [...origins.values()])
  }

  add(task: Counted): void {
    this.#change(task, 1, task.bytes)
  }

  subtract(task: Counted): void {
    this.#change(task, -1, -task.bytes)
  }

  /** Forgets the methods that have no tasks left. */
  tidy(): void {
    for (const [method, origins] of this.#methods) {
      for (const [origin, { counts }] of origins) if (totalOf(counts, STORED_STATES) <= 0) origins.delete(origin)
      if (origins.size === 0) this.#methods.delete(method)
    }
  }

  #change({ method, origin, state, name }: Counted, count: number, bytes: number): void {
    const origins = this.#methods.get(method) ?? new Map<string, TaskGroup>()
    let group = origins.get(origin)
    if (!group) {
      group = { method, origin, counts: noTasks() }
      this.#methods.set(method, origins.set(origin, group))
    }

    const isExpiring = state === 'succeeded' || state === 'cancelled'
    group.counts[state] += count
    this.bytes[isExpiring ? (name === '' ? 'unnamed' : 'named') : 'live'] += bytes
  }
}

export function noTasks(): StateCounts {
  return { scheduled: 0, retrying: 0, blocked: 0, ready: 0, sleeping: 0, dead: 0, succeeded: 0, cancelled: 0 }
}

export function totalOf(counts: StateCounts, states: readonly StoredState[]): number {
  return states.reduce((sum, state) => sum + counts[state], 0)
}

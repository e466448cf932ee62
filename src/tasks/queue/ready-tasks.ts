import { SMALL_TASK_BYTES, selectTasks } from '../store/task-rows.ts'
import type { TaskStore } from '../store/task-store.ts'
import type { QueuedTask } from '../task.ts'

/** How many of a method's ready tasks are kept in memory. More are read when half of them have started. */
const BUFFER_MAX = 512
/** The turns of further tenants are forgotten, so they count as newcomers. */
const TENANTS_MAX = 10_000

type Position = Pick<QueuedTask, 'turn' | 'seq'>

/** The ready tasks of one method. */
export interface Lane {
  readonly method: string
  /** The first of them, in order. */
  readonly buffer: QueuedTask[]
  /** Those after this position are only in the store. Undefined if there are none. */
  cursor: Position | undefined
  /** The turn of the task that has started last. */
  turn: number
  /** The last turn that each tenant has been given. */
  readonly turns: Map<string, number>
}

/**
 * The tasks that wait for an instance. Each gets the turn after its tenant's previous task, or else after the task that has just started. A
 * tenant with a long backlog therefore has the later turns, and a newcomer goes ahead of them.
 */
export class ReadyTasks {
  readonly #store: TaskStore
  readonly #lanes = new Map<string, Lane>()
  readonly #buffered = new Map<string, QueuedTask>()

  private constructor(store: TaskStore) {
    this.#store = store
  }

  static async read(store: TaskStore): Promise<ReadyTasks> {
    const ready = new ReadyTasks(store)
    const isReady = "FROM tasks WHERE state = 'ready' AND method IS NOT NULL"
    const firsts = await store.search<Pick<QueuedTask, 'method' | 'turn'>>(
      `SELECT method, min(turn) AS turn ${isReady} GROUP BY method`,
    )
    const lasts = await store.search<Pick<QueuedTask, 'method' | 'tenant' | 'turn'>>(
      `SELECT method, tenant, max(turn) AS turn ${isReady} GROUP BY method, tenant ORDER BY count(*) DESC LIMIT ${TENANTS_MAX / 2}`,
    )

    for (const { method, turn } of firsts) Object.assign(ready.#laneOf(method), { turn, cursor: { turn: -1, seq: 0 } })
    for (const { method, tenant, turn } of lasts) ready.#laneOf(method).turns.set(tenant, turn)
    return ready
  }

  lanes(): Iterable<Lane> {
    return this.#lanes.values()
  }

  get size(): number {
    return this.#buffered.size
  }

  get(id: string): QueuedTask | undefined {
    return this.#buffered.get(id)
  }

  nextTurn({ method, tenant }: QueuedTask): number {
    const { turns, turn: current } = this.#laneOf(method)
    const turn = Math.max(turns.get(tenant) ?? 0, current) + 1

    if (turns.size >= TENANTS_MAX && !turns.has(tenant)) {
      const busiest = [...turns].sort(([, a], [, b]) => b - a).slice(0, TENANTS_MAX / 2)
      turns.clear()
      for (const [name, last] of busiest) turns.set(name, last)
    }
    turns.set(tenant, turn)
    return turn
  }

  /** Offers a task whose state `ready` is committed. */
  add(task: QueuedTask): void {
    const lane = this.#laneOf(task.method)
    const { buffer } = lane
    if (this.#buffered.has(task.id) || (lane.cursor && compare(task, lane.cursor) > 0)) return

    buffer.splice(buffer.findLastIndex((other) => compare(other, task) <= 0) + 1, 0, task)
    this.#buffered.set(task.id, task)
    if (buffer.length <= BUFFER_MAX) return

    this.#buffered.delete((buffer.pop() as QueuedTask).id)
    lane.cursor = positionOf(buffer.at(-1) as QueuedTask)
  }

  /** Keeps a task from starting while it is being changed. */
  remove(task: QueuedTask): void {
    if (!this.#buffered.delete(task.id)) return

    const { buffer } = this.#laneOf(task.method)
    buffer.splice(buffer.indexOf(task), 1)
  }

  /** Removes a lane's first task, which is about to start. */
  shift(lane: Lane): QueuedTask {
    const task = lane.buffer.shift() as QueuedTask
    this.#buffered.delete(task.id)
    lane.turn = Math.max(lane.turn, task.turn)
    return task
  }

  /** Frees the large parameters of a new task that could not start at once. */
  lighten(task: QueuedTask): void {
    if (task.bytes > SMALL_TASK_BYTES && this.#buffered.has(task.id)) task.params = undefined
  }

  get needsRefill(): boolean {
    return this.#lanes.values().some(isLow)
  }

  /** Must not overlap with a commit. @param isRunning such a task is stored as ready too */
  async refill(isRunning: (id: string) => boolean): Promise<void> {
    for (const lane of this.#lanes.values()) {
      const { cursor, method, buffer } = lane
      if (!cursor || !isLow(lane)) continue

      const limit = BUFFER_MAX - buffer.length
      const tasks = await selectTasks(
        (sql, values) => this.#store.read(sql, values),
        "state = 'ready' AND method = $1 AND (turn, seq) > ($2, $3) ORDER BY turn, seq LIMIT $4",
        [method, cursor.turn, cursor.seq, limit],
      )
      lane.cursor = tasks.length < limit ? undefined : positionOf(tasks.at(-1) as QueuedTask)
      for (const task of tasks) if (!isRunning(task.id)) this.add(task)
    }
  }

  #laneOf(method: string): Lane {
    let lane = this.#lanes.get(method)
    if (!lane) {
      lane = { method, buffer: [], cursor: undefined, turn: 0, turns: new Map() }
      this.#lanes.set(method, lane)
    }
    return lane
  }
}

function isLow({ cursor, buffer }: Lane): boolean {
  return cursor !== undefined && buffer.length <= BUFFER_MAX / 2
}

function positionOf({ turn, seq }: QueuedTask): Position {
  return { turn, seq }
}

function compare(a: Position, b: Position): number {
  return a.turn - b.turn || a.seq - b.seq
}

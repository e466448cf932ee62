/* Runs generated operations on a store of tasks, and compares each result with a model. */
import assert from 'node:assert/strict'
import type { QueueStats, TaskFacts, TaskFilter } from '../../src/tasks/task.ts'
import type { DueQuery, StoredTask, TaskPage, TaskRow, TaskStore } from '../../src/tasks/task-store.ts'
import { fc } from '../support/fast-check.ts'

/** Opens the same tasks each time that it is called. */
export type OpenStore = () => Promise<TaskStore>

/** In the past, because a database also reads its own clock. All times are whole seconds, to which it orders its tasks. */
const START_MS = Date.UTC(2024, 0, 1)
/** Some names begin with others, and `_` is a wildcard in SQL. */
const METHODS = ['mail/send', 'mail/send_all', 'mail-eu/send', 'm_il/send']

const method = fc.constantFrom(...METHODS)
const state = fc.constantFrom('waiting', 'waiting', 'waiting', 'aside' as const)
const delayMs = fc.constantFrom(0, 0, 0, -2_000, 1_000, 3_000, 86_400_000)
const awkward = fc.string({ unit: fc.constantFrom('a', "'", '"', '\\', '\0', '\n', '$1', '😀'), maxLength: 5 })
const index = fc.nat(50)
const filter = fc.record(
  { index, state, method: fc.constantFrom(...METHODS, 'mail', 'm_il', 'mai', 'mail/', '%') },
  { requiredKeys: [] },
)
const newTask = fc.record({
  method,
  state,
  delayMs,
  attempts: fc.constantFrom(0, 0, 3),
  text: awkward,
  reason: awkward,
})

const add = fc.record({ kind: fc.constant('add'), tasks: fc.array(newTask, { minLength: 1, maxLength: 8 }) })
const claim = fc.record({
  kind: fc.constant('claim'),
  limit: fc.integer({ min: 1, max: 8 }),
  paused: fc.subarray(METHODS, { maxLength: 1 }),
})
const OPERATION = fc.oneof(
  { arbitrary: add, weight: 3 },
  { arbitrary: claim, weight: 4 },
  { arbitrary: fc.record({ kind: fc.constant('fail'), index, state, delayMs, reason: awkward }), weight: 2 },
  { arbitrary: fc.record({ kind: fc.constantFrom('succeed', 'release', 'move'), index }), weight: 3 },
  fc.record({ kind: fc.constantFrom('retry', 'drop'), filter }),
  fc.record({ kind: fc.constant('list'), filter, limit: fc.integer({ min: 1, max: 5 }) }),
  fc.record({ kind: fc.constant('read'), targets: fc.option(fc.subarray(['mail', 'm_il']), { nil: undefined }) }),
  fc.record({ kind: fc.constantFrom('wait', 'wait', 'stats', 'stats', 'reopen') }),
)
type Generated<Arbitrary> = Arbitrary extends fc.Arbitrary<infer Value> ? Value : never
type Operation = Generated<typeof OPERATION>

const LIMIT_PER_METHOD = 3

/** @param create returns an empty store's opener */
export async function checkTaskStore(create: () => OpenStore, numRuns: number): Promise<void> {
  const effects = new Set<string>()
  const history = fc.array(OPERATION, { maxLength: 60, size: 'max' })

  const property = fc.asyncProperty(history, async (operations) => {
    const open = create()
    const trial = new Trial(await open(), open)
    try {
      for (const operation of operations) if (await trial.apply(operation)) effects.add(operation.kind)
      await trial.apply({ kind: 'read', targets: undefined })
    } finally {
      await trial.store.close()
    }
  })
  await fc.assert(property, { numRuns })

  assert.equal(effects.size, 13, `only these operations met a task: ${[...effects].join(', ')}`)
}

type Task = TaskFacts & { text: string }

class Trial {
  store: TaskStore
  readonly #open: OpenStore
  readonly #tasks = new Map<number, Task>()
  /** As they were when they were claimed. */
  readonly #running = new Map<number, StoredTask>()
  #nowMs = START_MS
  #lastId = 0

  constructor(store: TaskStore, open: OpenStore) {
    this.store = store
    this.#open = open
  }

  /** @returns whether it concerned any task */
  async apply(operation: Operation): Promise<boolean> {
    switch (operation.kind) {
      case 'add':
        return this.#add(operation.tasks)
      case 'claim':
        return this.#claim(operation)
      case 'fail':
      case 'succeed':
      case 'release':
        return this.#end(operation)
      case 'move':
        return this.#move(operation.index)
      case 'retry':
      case 'drop':
        return this.#change(operation.kind, this.#filterOf(operation.filter))
      case 'list':
        return this.#list(this.#filterOf(operation.filter), operation.limit)
      case 'read':
        return this.#read(operation.targets)
      case 'stats':
        return this.#stats()
      case 'wait':
        this.#nowMs += 2_000
        return this.#tasks.size > 0
      case 'reopen':
        return this.#reopen()
    }
  }

  async #add(tasks: Generated<typeof newTask>[]): Promise<boolean> {
    const rows = tasks.map(
      ({ delayMs: delay, text, reason, ...task }): TaskRow => ({
        ...task,
        origin: 'shop',
        text: JSON.stringify({ service: 'shop', params: `${text}\ud800` }),
        reason: task.attempts > 0 ? reason : '',
        addedMs: this.#nowMs,
        dueMs: this.#nowMs + delay,
      }),
    )
    const ids = await this.store.add(rows)

    for (const [position, { origin: _origin, ...row }] of rows.entries()) {
      const id = ids[position] ?? 0
      assert.ok(id > this.#lastId, 'IDs grow, and none is used again')
      this.#lastId = id
      this.#tasks.set(id, { ...row, id })
    }
    return true
  }

  /** A store may choose among the methods, and among tasks that are due at the same time. */
  async #claim({ limit, paused }: Pick<DueQuery, 'limit' | 'paused'>): Promise<boolean> {
    const nowMs = this.#nowMs
    const running = new Map([...this.#running].map(([id, task]) => [id, task.method]))
    const due = await this.store.claim({ nowMs, limit, limitPerMethod: LIMIT_PER_METHOD, running, paused })

    let available = 0
    for (const name of METHODS) {
      const own = this.#matching({ method: name, state: 'waiting' }).filter(({ id }) => !running.has(id))
      const places = paused.includes(name)
        ? 0
        : LIMIT_PER_METHOD - [...running.values()].filter((m) => m === name).length
      const next = dueTimes(own).slice(0, places)
      const ready = next.filter((dueMs) => dueMs <= nowMs)
      const taken = due.tasks.filter((task) => task.method === name)
      available += ready.length

      assert.deepEqual(dueTimes(taken), ready.slice(0, taken.length), `the most overdue tasks of ${name} start first`)
      assert.ok(own.length === 0 || due.methods.includes(name), `${name} has waiting tasks`)

      // When all places are taken, the end of an attempt leads to the next claim.
      const laterMs = due.tasks.length < limit ? next[ready.length] : undefined
      if (laterMs !== undefined) assert.ok((due.nextMs ?? Infinity) <= laterMs, `a task of ${name} would start late`)
    }
    assert.equal(due.tasks.length, Math.min(limit, available))
    assert.ok((due.nextMs ?? Infinity) > nowMs)

    for (const task of due.tasks) {
      assert.ok(!this.#running.has(task.id), 'a running task is not claimed again')
      assert.deepEqual(whole(task), this.#tasks.get(task.id))
      this.#running.set(task.id, task)
    }
    return available > 0
  }

  async #end(operation: Extract<Operation, { index: number }>): Promise<boolean> {
    const task = pick([...this.#running.values()], operation.index)
    if (!task) return false

    const { id } = task
    const stored = this.#tasks.get(id)
    this.#running.delete(id)

    if (operation.kind === 'fail') {
      const dueMs = this.#nowMs + operation.delayMs
      const change = { state: operation.state, attempts: task.attempts + 1, dueMs, reason: operation.reason }
      await this.store.fail({ id, method: task.method, ...change })
      if (stored) Object.assign(stored, change)
    } else if (operation.kind === 'release') {
      await this.store.release(task)
    } else {
      await this.store.remove([task])
      this.#tasks.delete(id)
    }
    return true
  }

  async #move(position: number): Promise<boolean> {
    const moved = this.#matching({}).filter(({ id }) => !this.#running.has(id) && id % 3 === position % 3)
    if (moved.length === 0) return false

    await this.store.remove(moved)
    for (const { id } of moved) this.#tasks.delete(id)
    return true
  }

  async #change(action: 'retry' | 'drop', selected: TaskFilter): Promise<boolean> {
    const matching = this.#matching(selected)
    assert.equal(await this.store[action](selected, this.#nowMs), matching.length)

    for (const task of matching) {
      if (action === 'drop') this.#tasks.delete(task.id)
      else Object.assign(task, { state: 'waiting', attempts: 0, dueMs: this.#nowMs })
    }
    return matching.length > 0
  }

  async #list(selected: TaskFilter, limit: number): Promise<boolean> {
    const matching = this.#matching(selected).sort((a, b) => a.state.localeCompare(b.state) || b.id - a.id)
    const aside = matching.filter((task) => task.state === 'aside').length
    const left = matching.map(({ text: _text, ...facts }) => facts)

    let after: TaskPage['after']
    do {
      const { tasks, next, ...counts } = await this.store.list(selected, { limit, after })
      assert.deepEqual(counts, { waiting: matching.length - aside, aside })
      assert.deepEqual(tasks.map(plain), left.splice(0, limit))
      assert.equal(next !== undefined, left.length > 0)
      after = next
    } while (after)
    return matching.length > limit
  }

  async #read(targets: string[] | undefined): Promise<boolean> {
    const found: Task[] = []
    for (;;) {
      const page = await this.store.read({ targets }, found.at(-1)?.id ?? 0)
      if (page.length === 0) break
      found.push(...page.map(whole))
    }

    const expected = this.#matching({}).filter((task) => targets?.includes(serviceOf(task)) ?? true)
    assert.deepEqual(found, expected)
    return found.length > 0
  }

  async #stats(): Promise<boolean> {
    const nowMs = this.#nowMs
    const expected = [...Map.groupBy(this.#matching({}), serviceOf)].map(([service, own]): QueueStats => {
      const waiting = own.filter((task) => task.state === 'waiting')
      return {
        service,
        waiting: waiting.length,
        deadLettered: own.length - waiting.length,
        backlog: waiting.filter(({ dueMs, attempts }) => dueMs <= nowMs || attempts > 0).length,
        overdueMs: Math.max(0, ...waiting.map(({ dueMs }) => nowMs - dueMs)),
      }
    })
    expected.sort(
      (a, b) => b.deadLettered - a.deadLettered || b.backlog - a.backlog || (a.service < b.service ? -1 : 1),
    )

    const { queues } = await this.store.stats(nowMs, 2)
    assert.deepEqual(queues.map(plain), expected.slice(0, 2))
    return queues.length > 0
  }

  /** The tasks that were running are due again. */
  async #reopen(): Promise<boolean> {
    const wasRunning = this.#running.size > 0
    await this.store.close()
    this.store = await this.#open()
    this.#running.clear()
    return wasRunning
  }

  #filterOf({ index: position, ...rest }: Generated<typeof filter>): TaskFilter {
    return position === undefined ? rest : { ...rest, id: pick([...this.#tasks.keys()], position) ?? 10 ** 14 }
  }

  #matching(selected: TaskFilter): Task[] {
    return [...this.#tasks.values()].filter(
      (task) =>
        (selected.id ?? task.id) === task.id &&
        (selected.state ?? task.state) === task.state &&
        [undefined, task.method, serviceOf(task)].includes(selected.method),
    )
  }
}

function pick<Item>(items: readonly Item[], position: number): Item | undefined {
  return items[position % items.length]
}

function serviceOf(task: TaskFacts): string {
  return task.method.split('/')[0] ?? ''
}

function dueTimes(tasks: readonly TaskFacts[]): number[] {
  return tasks.map(({ dueMs }) => dueMs).sort((a, b) => a - b)
}

function whole(task: StoredTask): Task {
  return { ...task, text: task.text() }
}

/** SQLite's rows have no prototype. */
function plain<Row extends object>(row: Row): Row {
  return { ...row }
}

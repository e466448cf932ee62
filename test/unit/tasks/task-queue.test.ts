import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { test, type TestContext } from 'node:test'
import { RpcError, StorageError } from '../../../src/base/errors.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { systemFiles, systemRandom } from '../../../src/platform/index.ts'
import type { CallRequest } from '../../../src/rpc/index.ts'
import { defineService } from '../../../src/service/index.ts'
import { type NodeTasks, TaskDisk, type TaskList, taskMethods } from '../../../src/tasks/index.ts'
import { sealTask } from '../../../src/tasks/sealed-task.ts'
import type { TaskRequest } from '../../../src/tasks/task.ts'
import type { TaskThread } from '../../../src/tasks/task-disk.ts'
import { ATTEMPTS_MAX, TaskQueue } from '../../../src/tasks/task-queue.ts'
import { createHandler } from '../../../src/telemetry/logs/thread/handlers.ts'
import { SimulatedClock } from '../../../src/testing/simulated-clock.ts'
import { call, startNode } from '../service/support/node.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const KEY = new Uint8Array(32).fill(7)
const ORDER = {
  method: 'mail/send',
  params: { to: 'ada', password: 'hunter2' },
  service: 'shop',
  traceId: 'a'.repeat(32),
  hops: 0,
}

interface Made {
  method: string
  params: unknown
  request: CallRequest
}

/** Creates a task queue with its own database file. Calling `start` after `stop` simulates a node restart. */
function queueOf(t: TestContext, answer: (call: Made) => unknown) {
  const directory = temporaryDirectory(t, 'p2p-tasks-')
  const clock = new SimulatedClock()
  const calls: Made[] = []
  /** Request types that the disk rejects. */
  const refused = new Set<string>()
  const openThread = (): TaskThread => {
    const handle = createHandler('tasks')
    return {
      async ask(type, request) {
        if (refused.has(type)) throw new StorageError('P2P_STORAGE_FULL', 'The store failed: the disk is full')
        return handle(type, request) as never
      },
      end: async () => void handle('close', null),
    }
  }
  const create = () =>
    new TaskQueue(
      {
        clock,
        random: systemRandom,
        log: silentLogger,
        store: new TaskDisk({ files: systemFiles, random: systemRandom, openThread, key: async () => KEY }, directory),
        admit: () => ({}),
        calls: {
          async call(method, params, request) {
            calls.push({ method, params, request })
            return answer({ method, params, request })
          },
        },
      },
      {
        identity: { cluster: 'test', role: 'worker', nodeId: 'n1' },
        name: 'n1',
        runningMax: 32,
        runningOfMethodMax: 8,
      },
    )
  const start = async () => {
    const queue = create()
    await queue.start()
    // Opening an existing file takes real time, which the simulated clock must not overtake.
    await queue.list()
    return queue
  }
  const add = async (queue: TaskQueue, request: TaskRequest, delayMs = 0) => {
    const [id] = await queue.add([{ request, addedMs: clock.wallMs(), dueMs: clock.wallMs() + delayMs }])
    return id
  }
  return { clock, calls, refused, start, add, file: join(directory, 'tasks.db') }
}

/** Waits until all work that depends only on the disk has finished. */
async function settled(): Promise<void> {
  for (let i = 0; i < 20; i++) await new Promise((resolve) => setImmediate(resolve))
}

test('runs a task as its service and subject, retrying with backoff until it succeeds', async (t) => {
  let failures = 3
  const node = queueOf(t, () => {
    if (failures-- > 0) throw new RpcError('P2P_RPC_SERVICE_FAILED', 'the mail server is away')
  })
  const queue = await node.start()
  const id = await node.add(queue, { ...ORDER, subject: { user: 'ada' } })
  const times: number[] = []
  for (let made = 0; made < 4; ) {
    await settled()
    for (; made < node.calls.length; made++) times.push(node.clock.nowMs())
    if (made < 4) await node.clock.run(100)
  }
  const pauses = times.slice(1).map((time, index) => time - (times[index] as number))
  assert.ok(
    pauses.every((pause, index) => pause >= 500 * 2 ** index && pause <= 1_100 * 2 ** index),
    String(pauses),
  )
  const [{ params, request } = {} as Made] = node.calls
  assert.deepEqual(params, ORDER.params)
  assert.deepEqual(request.caller, { kind: 'node', nodeId: 'n1', role: 'worker', service: 'shop' })
  assert.deepEqual([request.subject, request.traceId], [{ user: 'ada' }, ORDER.traceId])
  await settled()
  assert.deepEqual([id, await queue.list()], [1, { tasks: [], waiting: 0, aside: 0 }])
  await queue.stop()
})

test('runs stored tasks after the node is killed and restarted, and encrypts their parameters on disk', async (t) => {
  const node = queueOf(t, () => new Promise(() => {}))
  const killed = await node.start()
  await node.add(killed, ORDER)
  await settled()
  assert.equal(node.calls.length, 1)
  assert.doesNotMatch(
    readFileSync(node.file).toString('latin1') + readFileSync(`${node.file}-wal`).toString('latin1'),
    /hunter2/,
  )
  await node.start()
  while (node.calls.length < 2) await settled()
  assert.deepEqual(node.calls[1]?.params, ORDER.params)
})

test('dead-letters a task that keeps failing or cannot succeed, and lets a user retry or drop it', async (t) => {
  let isMended = false
  const node = queueOf(t, ({ method }) => {
    if (isMended) return
    throw new RpcError(method === 'mail/send' ? 'P2P_RPC_SERVICE_FAILED' : 'P2P_RPC_INVALID_PARAMS', `no ${method}`)
  })
  const queue = await node.start()
  await node.add(queue, ORDER)
  await node.add(queue, { ...ORDER, method: 'mail/typo' })
  await settled()
  const aside = async () => (await queue.list()).tasks.filter(({ state }) => state === 'aside')
  assert.deepEqual(
    (await aside()).map(({ id, method, attempts, reason }) => ({ id, method, attempts, reason })),
    [{ id: 2, method: 'mail/typo', attempts: 1, reason: 'no mail/typo' }],
  )
  for (let i = 0; i < ATTEMPTS_MAX; i++) {
    await node.clock.run(600_000)
    await settled()
  }
  assert.equal(node.calls.length, 1 + ATTEMPTS_MAX)
  assert.deepEqual(
    (await aside()).map(({ id }) => id),
    [2, 1],
  )
  assert.equal(await queue.drop({ id: 2 }), 1)
  isMended = true
  assert.equal(await queue.retry({ state: 'aside' }), 1)
  await settled()
  assert.deepEqual(await queue.list(), { tasks: [], waiting: 0, aside: 0 })
  assert.equal(await queue.retry({ id: 7 }), 0)
  await queue.stop()
})

test('holds tasks while their service is not running, without using attempts, and reports why', async (t) => {
  let isThere = false
  const node = queueOf(t, () => {
    if (!isThere) throw new RpcError('P2P_RPC_NO_INSTANCE', 'nobody runs mail')
  })
  const queue = await node.start()
  for (let i = 0; i < 20; i++) await node.add(queue, ORDER)
  for (let i = 0; i < 60; i++) {
    await node.clock.run(60_000)
    await settled()
  }
  const { tasks, waiting } = await queue.list()
  assert.equal(waiting, 20)
  assert.deepEqual([tasks[0]?.attempts, tasks[0]?.reason], [0, 'nobody runs mail'])
  isThere = true
  await node.clock.run(30_000)
  await settled()
  assert.equal((await queue.list()).waiting, 0)
  await queue.stop()
})

test("a task that its method's rate limit refuses uses no attempt", async (t) => {
  const node = queueOf(t, () => {
    throw new RpcError('P2P_RPC_RATE_LIMITED', 'too often')
  })
  const queue = await node.start()
  await node.add(queue, ORDER)
  while (node.calls.length <= ATTEMPTS_MAX) {
    await node.clock.run(30_000)
    await settled()
  }
  const [task] = (await queue.list()).tasks
  assert.deepEqual([task?.state, task?.attempts, task?.reason], ['waiting', 0, 'too often'])
  await queue.stop()
})

test('rejects new tasks and does not rerun completed tasks when the disk is full', async (t) => {
  const node = queueOf(t, () => null)
  const queue = await node.start()
  node.refused.add('add')
  await assert.rejects(node.add(queue, ORDER), { code: 'P2P_STORAGE_FULL' })
  node.refused.clear()
  node.refused.add('ended')
  await node.add(queue, ORDER)
  for (let i = 0; i < 5; i++) {
    await node.clock.run(60_000)
    await settled()
  }
  assert.equal(node.calls.length, 1)
  node.refused.clear()
  await node.clock.run(600_000)
  await settled()
  await node.add(queue, ORDER, 5_000)
  await settled()
  assert.deepEqual([node.calls.length, (await queue.list()).waiting], [1, 1])
  await node.clock.run(5_000)
  await settled()
  assert.equal(node.calls.length, 2)
  await queue.stop()
})

const DAY_MS = 86_400_000

function absent(): never {
  throw new RpcError('P2P_RPC_NO_INSTANCE', 'nobody runs mail')
}

test('the 7-day limit counts from the due time, and starts again after a retry', async (t) => {
  const node = queueOf(t, absent)
  let queue = await node.start()
  await node.add(queue, ORDER, 30 * DAY_MS)
  /** Skips time with the node off, then runs it. @returns the task's state */
  const after = async (offMs: number, minutes = 12) => {
    await queue.stop()
    await node.clock.run(offMs)
    queue = await node.start()
    for (let i = 0; i < minutes; i++) {
      await settled()
      await node.clock.run(60_000)
    }
    await settled()
    return (await queue.list()).tasks[0]?.state
  }
  assert.equal(await after(36 * DAY_MS), 'waiting')
  assert.equal(await after(DAY_MS, 2), 'waiting', 'a node that has just started gets time to find the service')
  assert.equal(await after(0), 'aside')
  await queue.retry({ state: 'aside' })
  assert.equal(await after(6 * DAY_MS), 'waiting')
  await queue.stop()
})

test('a task scheduled weeks ahead is retried after a failure like any other', async (t) => {
  const node = queueOf(t, () => {
    if (node.calls.length === 1) throw new RpcError('P2P_RPC_SERVICE_FAILED', 'the mail server is away')
  })
  const queue = await node.start()
  await node.add(queue, ORDER, 8 * DAY_MS)
  for (let day = 0; day < 10; day++) {
    await settled()
    await node.clock.run(DAY_MS)
  }
  await settled()
  assert.deepEqual([node.calls.length, await queue.list()], [2, { tasks: [], waiting: 0, aside: 0 }])
  await queue.stop()
})

test('a long queue for a slow method does not block other methods', async (t) => {
  const slow = Promise.withResolvers<void>()
  const node = queueOf(t, ({ method }) => (method === 'mail/send' ? slow.promise : null))
  const queue = await node.start()
  for (let i = 0; i < 40; i++) await node.add(queue, ORDER, 1_000)
  await node.add(queue, { ...ORDER, method: 'sms/send' }, 1_000)
  await settled()
  await node.clock.run(1_000)
  await settled()
  assert.deepEqual(
    node.calls.map(({ method }) => method),
    [...Array.from({ length: 8 }, () => 'mail/send'), 'sms/send'],
  )
  slow.resolve()
  await queue.stop()
})

test('a file without the method index opens intact, and keeps its schema version', async (t) => {
  const node = queueOf(t, () => null)
  const db = new DatabaseSync(node.file)
  db.exec(`
    CREATE TABLE tasks (
      id INTEGER PRIMARY KEY AUTOINCREMENT, state TEXT NOT NULL, method TEXT NOT NULL, attempts INTEGER NOT NULL,
      added INTEGER NOT NULL, due INTEGER NOT NULL, reason TEXT NOT NULL, sealed BLOB NOT NULL
    ) STRICT;
    CREATE INDEX tasks_due ON tasks (state, due);
    PRAGMA user_version = 1;`)
  const insert = db.prepare("INSERT INTO tasks VALUES (?, ?, 'mail/send', 3, 5, 6, 'no route', ?)")
  const sealed = sealTask(JSON.stringify(ORDER), KEY, systemRandom)
  insert.run(1, 'waiting', sealed)
  insert.run(2, 'aside', sealed)
  const queue = await node.start()
  while (node.calls.length === 0) await settled()
  await settled()
  assert.deepEqual(node.calls[0]?.params, ORDER.params)
  assert.deepEqual(
    (await queue.list()).tasks.map((task) => ({ ...task })),
    [{ id: 2, state: 'aside', method: 'mail/send', attempts: 3, addedMs: 5, dueMs: 6, reason: 'no route' }],
  )
  await queue.stop()
  assert.equal(db.prepare('PRAGMA user_version').get()?.['user_version'], 1)
  db.close()
})

test('tasks are counted by service, filtered, and listed page by page', async (t) => {
  const node = queueOf(t, ({ method }) => {
    if (method === 'mail/typo') throw new RpcError('P2P_RPC_INVALID_PARAMS', 'no such parameter')
    absent()
  })
  const queue = await node.start()
  for (const method of ['mail/typo', 'mail/send', 'mailer/send', 'mail/typo', 'mail/send']) {
    await node.add(queue, { ...ORDER, method })
  }
  await node.add(queue, ORDER, DAY_MS)
  await settled()
  await node.clock.run(60_000)
  assert.equal(queue.stats(), undefined, 'unknown until counted')
  while (queue.stats() === undefined) await settled()
  assert.deepEqual(
    queue.stats()?.queues.map((queue) => ({ ...queue })),
    [
      { service: 'mail', waiting: 3, deadLettered: 2, backlog: 2, overdueMs: 60_000 },
      { service: 'mailer', waiting: 1, deadLettered: 0, backlog: 1, overdueMs: 60_000 },
    ],
  )

  const tasks = {
    queues: () => [{ database: undefined, open: () => queue }],
    change: async (action, filter) => ({ changed: await queue[action](filter), unknown: [] }),
  } as Pick<NodeTasks, 'queues' | 'change'> as NodeTasks
  const host = await startNode({
    services: [defineService({ name: 'queue', version: '1.0.0', description: 'x', methods: taskMethods(tasks, 'n1') })],
  })
  t.after(() => host.manager.stop())
  const pages = async (params: object): Promise<string[]> => {
    const page = (await call(host, 'queue/list_tasks', params)) as TaskList
    const text = `${page.tasks.map(({ task }) => task.slice(3)).join()} of ${page.waiting}+${page.aside}`
    return [text, ...(page.next_cursor === undefined ? [] : await pages({ ...params, cursor: page.next_cursor }))]
  }
  assert.deepEqual(await pages({}), ['4,1,6,5,3,2 of 4+2'])
  assert.deepEqual(await pages({ limit: 3 }), ['4,1,6 of 4+2', '5,3,2 of 4+2'])
  assert.deepEqual(await pages({ limit: 2, method: 'mail' }), ['4,1 of 3+2', '6,5 of 3+2', '2 of 3+2'])
  assert.deepEqual(await pages({ state: 'waiting', method: 'mailer/send' }), ['3 of 1+0'])
  await assert.rejects(pages({ cursor: '17' }), { code: 'P2P_RPC_INVALID_PARAMS' })
  assert.deepEqual(await call(host, 'queue/drop_tasks', { method: 'mailer' }), { changed: 0 })
  assert.deepEqual(await call(host, 'queue/drop_tasks', { method: 'mail', state: 'waiting' }), { changed: 3 })
  assert.deepEqual(await pages({}), ['4,1,3 of 1+2'])
  await queue.stop()
})

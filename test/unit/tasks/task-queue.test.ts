import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { DAY_MS, delay, HOUR_MS, MINUTE_MS } from '../../../src/base/time.ts'
import type { MethodCall } from '../../../src/service/index.ts'
import type { AnyMethodDefinition } from '../../../src/service/sdk/method.ts'
import { listTasks } from '../../../src/tasks/task-listing.ts'
import { DATABASE, SERVICE, TaskWorld, type WorldInstance } from '../../support/tasks/task-world.ts'

type Handler = (params: { n: number }, call: MethodCall, instance: WorldInstance) => unknown

/** The service runs on `b`, and its queue on `a`. */
async function startWorld(t: TestContext, handler: Handler, options: Partial<AnyMethodDefinition> = {}) {
  const methods = (instance: WorldInstance) => ({
    run: {
      description: 'x',
      ...options,
      handler: (params: never, call: MethodCall) => handler(params, call, instance),
    },
  })
  const world = new TaskWorld({ seed: 1, methods, workers: ['b'] })
  await world.start()
  t.after(() => world.stop())

  const queueMany = (count: number, tenant?: string): Promise<string[]> =>
    world.until(
      Promise.all(Array.from({ length: count }, (_, n) => world.queue('a', 'run', { n }, tenant ? { tenant } : {}))),
    )
  return { world, queueMany, get: (task: string) => world.until(world.client('c').get(task)) }
}

test('a tenant does not wait for the backlog of another, even after a switchover', async (t) => {
  const order: string[] = []
  const { world, queueMany } = await startWorld(
    t,
    (_, { subject }, { clock }) => (order.push(subject?.tenant ?? ''), delay(clock, 100)),
    { concurrency: 2 },
  )
  await queueMany(1_500, 'large')
  await world.clock.run(2_000)
  world.switchOver('c')
  await world.clock.run(2_000)

  const before = order.length
  await queueMany(5, 'small')
  await world.clock.run(2_000)
  assert.ok(order.lastIndexOf('small') - before <= 14, order.slice(before).join())
  assert.ok(order.slice(before, order.lastIndexOf('small')).includes('large'), 'the tenants take turns')
})

test('a backlog larger than the buffer runs once, in order, in few commits', async (t) => {
  const seen: number[] = []
  const { world, queueMany } = await startWorld(t, ({ n }) => void seen.push(n))
  await queueMany(2_000)
  await world.clock.run(5_000)

  assert.deepEqual(seen, [...Array(2_000).keys()])
  assert.ok(world.commits < 200, `${world.commits} commits`)
})

test('a method that keeps failing gets few places, and all of them again once it works', async (t) => {
  let isDown = true
  let running = 0
  let most = 0
  const { world, queueMany } = await startWorld(t, async (_, _call, { clock }) => {
    most = Math.max(most, ++running)
    await delay(clock, isDown ? 2 : 1_000)
    running--
    if (isDown) throw new Error('The provider answered 503')
  })
  await queueMany(1_000)
  await world.clock.run(100)
  most = 0
  await world.clock.run(300)
  assert.ok(most > 0 && most <= 8, `${most} at once`)

  isDown = false
  await world.clock.run(500)
  assert.equal(running, 64)
})

test('a long task does not hold back the others of its method after failures', async (t) => {
  const { world, queueMany, get } = await startWorld(t, async ({ n }, { task }, { clock }) => {
    if (n === 0) await delay(clock, 25_000)
    else if (task.attempt === 1) throw new Error('The provider answered 503')
  })
  const [, ...others] = await queueMany(40)
  await world.clock.run(10_000)
  for (const task of others) assert.partialDeepStrictEqual(await get(task), { state: 'succeeded', attempts: 1 })
})

test('a task that crashes its process is found and dead-lettered, and the others lose no attempt', async (t) => {
  const handler: Handler = async ({ n }, _, instance) => {
    await delay(instance.clock, n === 40 ? 1_000 : 10_000)
    if (n === 40) instance.crash()
  }
  const { world, queueMany, get } = await startWorld(t, handler)
  const tasks = await queueMany(200)
  await world.clock.run(4 * MINUTE_MS)

  const [culprit = ''] = tasks.splice(40, 1)
  for (const task of tasks) assert.partialDeepStrictEqual(await get(task), { state: 'succeeded', attempts: 0 })
  await world.clock.run(HOUR_MS)
  const { state, attempts, reason } = await get(culprit)
  assert.deepEqual({ state, attempts }, { state: 'dead', attempts: 5 })
  assert.match(reason, /crashed while this was its only task/)
})

test('an attempt that outlasts its timeout is not overlapped, and its late success counts', async (t) => {
  let runs = 0
  const { world, queueMany, get } = await startWorld(t, (_, _call, { clock }) => (runs++, delay(clock, 20_000)), {
    timeoutMs: 1_000,
  })
  const [task = ''] = await queueMany(1)
  await world.clock.run(10_000)
  assert.match((await get(task)).reason, /timeout has passed/)

  await world.clock.run(MINUTE_MS)
  assert.partialDeepStrictEqual({ ...(await get(task)), runs }, { state: 'succeeded', attempts: 0, runs: 1 })
})

test("a method's rate limit costs no attempt", async (t) => {
  const { world, queueMany, get } = await startWorld(t, () => {}, { rate: { perMinute: 60, burst: 2 } })
  const tasks = await queueMany(20)
  await world.clock.run(5_000)
  assert.equal((await get(tasks[19] ?? '')).state, 'waiting')

  await world.clock.run(30_000)
  for (const task of tasks) assert.partialDeepStrictEqual(await get(task), { state: 'succeeded', attempts: 0 })
})

test('an attempt that has run across a restore does not count, and the next one waits for it', async (t) => {
  const events: string[] = []
  const { world, queueMany, get } = await startWorld(t, async (_, _call, { clock }) => {
    events.push('begin')
    await delay(clock, 20_000)
    events.push('end')
  })
  const [task = ''] = await queueMany(1)
  await world.clock.run(100)
  const restore = await world.backUp()
  await world.clock.run(5_000)
  await restore()

  await world.clock.run(MINUTE_MS)
  assert.deepEqual(events, ['begin', 'end', 'begin', 'end'])
  assert.equal((await get(task)).state, 'succeeded')
})

test('a finished task is kept for a week, and a dead one until it is dropped', async (t) => {
  const { world, queueMany, get } = await startWorld(t, ({ n }) => assert.equal(n, 0), { retry: { attempts: 1 } })
  const [succeeded = '', dead = ''] = await queueMany(2)
  await world.clock.run(6 * DAY_MS)
  assert.equal((await get(succeeded)).state, 'succeeded')

  await world.clock.run(2 * DAY_MS)
  await assert.rejects(get(succeeded), { code: 'P2P_TASK_NOT_FOUND' })
  assert.equal((await get(dead)).state, 'dead')
})

test('a task for a missing method says so, and is dead-lettered after a week', async (t) => {
  const { world, get } = await startWorld(t, () => {})
  const task = await world.until(world.queue('a', 'gone', {}))
  await world.clock.run(1_000)
  assert.match((await get(task)).reason, /has no method gone on any node/)

  world.clock.leap(7 * DAY_MS)
  await world.clock.run(2 * HOUR_MS)
  assert.partialDeepStrictEqual(await get(task), { state: 'dead' })
})

test('tasks move to another store with their IDs, steps and order, and a duplicate is caught meanwhile', async (t) => {
  const steps: string[] = []
  const { world, get } = await startWorld(t, async ({ n }, { task }) => {
    await task.step('first', () => void steps.push(`first ${n}`))
    await task.sleep('pause', n === 0 ? HOUR_MS : 0)
    await task.step('second', () => void steps.push(`second ${n}`))
  })
  const queue = (n: number) => world.until(world.queue('c', 'run', { n }, { id: `id-${n}`, key: 'key' }))
  const tasks = [await queue(0), await queue(1)]

  world.setPlan({ taskDatabases: [{ service: DATABASE, nodeId: 'a', isFormer: true }], taskNodes: [{ nodeId: 'c' }] })
  await world.clock.run(1_000)
  assert.equal(await queue(0), tasks[0])
  tasks.push(await queue(2))
  const move = world.tasksOn('a').move({ database: DATABASE, to: { nodeId: 'c' } }, new AbortController().signal)
  assert.equal(await world.until(move), 3)

  await world.clock.run(2 * HOUR_MS)
  assert.deepEqual(
    steps,
    [0, 1, 2].flatMap((n) => [`first ${n}`, `second ${n}`]),
  )
  for (const task of tasks) assert.equal((await get(task)).state, 'succeeded')
})

test('a list has every task once, across its pages', async (t) => {
  const { world, queueMany } = await startWorld(
    t,
    ({ n }, _, { clock }) => (n % 3 === 0 ? assert.fail() : delay(clock, 20_000)),
    {
      retry: { attempts: 1 },
      concurrency: 8,
    },
  )
  const tasks = await queueMany(30)
  await world.clock.run(1_000)

  const listed: { task: string; state: string }[] = []
  const filter = { states: ['waiting', 'running', 'dead'] as const }
  let cursor: string | undefined
  do {
    const page = await world.until(listTasks(world.tasksOn('a').queues, { filter, limit: 3, cursor, readsLogs: true }))
    listed.push(...page.tasks)
    cursor = page.next_cursor
  } while (cursor !== undefined)

  assert.deepEqual(listed.map(({ task }) => task).sort(), tasks.sort())
  assert.equal(listed.filter(({ state }) => state === 'running').length, 8)
})

test('a signal that is sent again counts once, and does not keep its task awake', async (t) => {
  let runs = 0
  const { world, queueMany, get } = await startWorld(t, async (_, { task }) => {
    if (++runs > 5) return
    await task.waitFor('paid')
    await task.waitFor('paid')
  })
  const [task = ''] = await queueMany(1)
  const use = { task, services: [SERVICE], isOutsideProjects: false, signal: { id: 'one', name: 'paid', data: '1' } }
  const send = () => world.until(world.tasksOn('a').requests.use('a', use, assert.fail as never))
  await send()
  await send()

  await world.clock.run(MINUTE_MS)
  assert.partialDeepStrictEqual(await get(task), { state: 'sleeping', waitsFor: ['paid'] })
})

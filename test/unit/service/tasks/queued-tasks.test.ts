/* The options of `later`, retries, timeouts and cancellation, as the author of a service sees them. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { describe, test } from 'node:test'
import { DAY_MS, delay, HOUR_MS } from '../../../../src/base/time.ts'
import { ServiceError, z } from '../../../../src/service/sdk/index.ts'
import { type Handler, startWork } from './support.ts'

describe('the options of later', () => {
  test('the same id gives the same task for a week after its end, and refuses other parameters', async (t) => {
    let runs = 0
    const { queue, clock } = await startWork(t, () => ++runs)
    const task = await queue({ a: 1, b: 2 }, { id: 'A1' })

    await clock.run(6 * DAY_MS)
    assert.equal(await queue({ b: 2, a: 1 }, { id: 'A1' }), task)
    await assert.rejects(queue({ a: 2 }, { id: 'A1' }), { code: 'P2P_TASK_CONFLICT', message: /with other parameters/ })
    assert.equal(runs, 1)

    await clock.run(2 * DAY_MS)
    await queue({ a: 2 }, { id: 'A1' })
    assert.equal(runs, 2)
  })

  test('a key is held through sleeps, and freed by a cancellation', async (t) => {
    const begun: string[] = []
    const { queue, tasks } = await startWork(t, async ({ name }, { task }) => {
      await task.step('begin', () => begun.push(name))
      await task.waitFor('go')
    })
    const first = await queue({ name: 'first' }, { key: 'ada' })
    const second = await queue({ name: 'second' }, { key: 'ada' })
    await queue({ name: 'third' }, { key: 'ada' })
    await queue({ name: 'other' }, { key: 'bo' })
    assert.deepEqual(begun, ['first', 'other'])

    await tasks.signal(first, 'go')
    await tasks.cancel(second)

    assert.deepEqual(begun, ['first', 'other', 'second', 'third'])
  })

  const BAD = [
    [{ delay: 5 }, /"later" has no option delay/],
    [{ retries: 3 }, /Set retry and timeoutMs on the method/],
    [{ delayMs: -1 }, /delay/],
    [{ delayMs: Number.NaN }, /delay/],
    [{ delayMs: 400 * DAY_MS }, /delay/],
    [{ id: '' }, /id: /],
    [{ key: 7 }, /key: /],
  ] as const
  for (const [options, message] of BAD)
    test(`${Object.entries(options).flat().join(': ')} is refused`, async (t) => {
      const { queue, tasks } = await startWork(t, () => {})

      await assert.rejects(queue({}, options), message)
      assert.deepEqual(await tasks.list(), [])
    })
})

describe('retries', () => {
  const decline: Handler = ({ reason }) => Promise.reject(new ServiceError(reason, 'The bank says no'))

  test('follow the schedule to the millisecond', async (t) => {
    const days: number[] = []
    const retry = { delaysMs: [DAY_MS, 3 * DAY_MS, 7 * DAY_MS] }
    const handler: Handler = (...call) => days.push(clock.nowMs() / DAY_MS) && decline(...call)
    const { queue, clock, tasks } = await startWork(t, handler, { method: { retry } })

    const task = await queue({ reason: 'NO_FUNDS' })
    await clock.run(30 * DAY_MS)

    assert.deepEqual(days, [0, 1, 4, 11])
    await assert.rejects(tasks.result(task), { code: 'P2P_TASK_FAILED', message: /NO_FUNDS: The bank says no/ })
  })

  test('end after 15 attempts by default, and at once for a listed reason or invalid parameters', async (t) => {
    const method = { retry: { except: ['STOLEN'] }, params: z.object({ reason: z.string() }) }
    const { queue, clock, tasks } = await startWork(t, decline, { method })

    for (const reason of ['NO_FUNDS', 'STOLEN', 7]) await queue({ reason })
    await clock.run(2 * HOUR_MS)

    const dead = await tasks.list({ state: 'dead' })
    assert.deepEqual(
      dead.map(({ attempts }) => attempts),
      [15, 1, 1],
    )
  })
})

describe('timeouts', () => {
  const method = { timeoutMs: 1_000, retry: { attempts: 1 } }

  test('apply between steps, and not to sleeps', async (t) => {
    const handler: Handler = async (_, { task }) => {
      for (const name of ['a', 'b', 'c']) await task.step(name, () => delay(clock, 900))
      await task.sleep('pause', HOUR_MS)
    }
    const { queue, clock, tasks } = await startWork(t, handler, { method })

    const task = await queue()
    await clock.run(DAY_MS)

    assert.equal((await tasks.get(task)).state, 'succeeded')
  })

  test('abort the signal', async (t) => {
    const handler: Handler = (_, { signal }) => delay(clock, HOUR_MS, signal)
    const { queue, clock, tasks } = await startWork(t, handler, { method })

    const task = await queue()
    await clock.run(1_000)

    await assert.rejects(tasks.result(task), /did not finish or save a step within 1000 ms/)
  })

  test('keep the work of a step that ends late, and start no further step', async (t) => {
    const runs: string[] = []
    const handler: Handler = async (_, { task }) => {
      await task.step('slow', () => delay(clock, 5_000).then(() => runs.push('slow')))
      await task.step('next', () => runs.push(`next in attempt ${task.attempt}`))
    }
    const { queue, clock } = await startWork(t, handler, { method: { timeoutMs: 1_000 } })

    await queue()
    await clock.run(HOUR_MS)

    assert.deepEqual(runs, ['slow', 'next in attempt 2'])
  })
})

describe('cancellation', () => {
  test('ends a sleeping task without running its handler', async (t) => {
    let runs = 0
    const { queue, clock, tasks } = await startWork(t, (_, { task }) => task.sleep(`pause ${runs++}`, HOUR_MS))
    const task = await queue()

    assert.equal(await tasks.cancel(task), true)
    assert.equal(await tasks.cancel(task), false)
    await clock.run(DAY_MS)

    assert.equal(runs, 1)
    await assert.rejects(tasks.result(task), { code: 'P2P_TASK_FAILED', message: /was cancelled/ })
  })

  test('aborts a running task, and starts no further step', async (t) => {
    const runs: string[] = []
    const handler: Handler = async (_, { task, signal }) => {
      await task.step('wait', () => once(signal, 'abort').then(() => runs.push('aborted')))
      await task.step('pay', () => runs.push('paid'))
    }
    const { queue, tasks } = await startWork(t, handler, { ioWaitMs: 10 })
    const task = await queue()
    assert.equal((await tasks.get(task)).state, 'running')

    await tasks.cancel(task)

    assert.equal((await tasks.get(task)).state, 'cancelled')
    assert.deepEqual(runs, ['aborted'])
  })
})

test("aroundCall surrounds each run, and a sleep ends it without running the handler's catch or finally", async (t) => {
  const seen: unknown[] = []
  const handler: Handler = async (_, { task }) => {
    try {
      await task.sleep('pause', HOUR_MS)
      return 'done'
    } finally {
      seen.push('finally')
    }
  }
  const { queue, clock, tasks } = await startWork(t, handler, {
    async aroundCall(_, next) {
      const value = await next()
      seen.push(value)
      return value
    },
  })

  const task = await queue()
  await clock.run(HOUR_MS)

  assert.deepEqual(seen, [undefined, 'finally', 'done'])
  assert.equal(await tasks.result(task), 'done')
})

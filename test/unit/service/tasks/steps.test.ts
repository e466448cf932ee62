/* Steps, sleeps and signals, as the author of a service sees them. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { DAY_MS, delay, HOUR_MS } from '../../../../src/base/time.ts'
import { type AroundCall, ServiceError } from '../../../../src/service/sdk/index.ts'
import { type Handler, startWork } from './support.ts'

const fail = (error: Error = new Error('declined')): never => {
  throw error
}

describe('steps', () => {
  test('a saved step does not run again, and returns JSON from the first time on', async (t) => {
    const seen: unknown[] = []
    let runs = 0
    const { queue, clock, tasks } = await startWork(t, async (_, { task }) => {
      seen.push(await task.step('date', () => ({ at: new Date(runs++) })), await task.step('nothing', () => {}))
      await task.sleep('pause', DAY_MS)
      return runs
    })

    const task = await queue()
    await clock.run(DAY_MS - 1)
    assert.equal((await tasks.get(task)).state, 'sleeping')
    await clock.run(1)

    const values = [{ at: '1970-01-01T00:00:00.000Z' }, undefined]
    assert.equal(await tasks.result(task), 1)
    assert.deepEqual(seen, [...values, ...values])
  })

  test('a retry begins at the step that failed, with the same step ID', async (t) => {
    const ids: string[] = []
    const { queue, clock, tasks } = await startWork(t, async (_, { task }) => {
      await task.step('reserve', ({ id }) => ids.push(id))
      await task.step('pay', ({ id }) => (ids.push(id) === 2 ? fail() : 0))
      return task.attempt
    })

    const task = await queue()
    await clock.run(HOUR_MS)

    assert.equal(await tasks.result(task), 2)
    assert.deepEqual(ids, [ids[0], ids[1], ids[1]])
    assert.notEqual(ids[0], ids[1])
  })

  test('each saved step gives the task all of its attempts again', async (t) => {
    const failed = new Set<string>()
    const handler: Handler = async (_, { task }) => {
      for (const name of ['a', 'b', 'c']) await task.step(name, () => failed.has(name) || (failed.add(name) && fail()))
    }
    const { queue, clock, tasks } = await startWork(t, handler, { method: { retry: { attempts: 2 } } })

    const task = await queue()
    await clock.run(HOUR_MS)

    assert.partialDeepStrictEqual(await tasks.get(task), { state: 'succeeded', attempts: 3 })
  })

  test('a caught failure is saved, so that the replay takes the same path', async (t) => {
    const caught: unknown[] = []
    let charges = 0
    const { queue, clock, tasks } = await startWork(t, async (_, { task }) => {
      try {
        await task.step('charge', () => charges++ > 0 || fail(new ServiceError('DECLINED', 'No funds')))
      } catch (error) {
        caught.push(error instanceof ServiceError && [error.reason, error.message])
        await task.sleep('grace', DAY_MS)
      }
    })

    const task = await queue()
    await clock.run(DAY_MS)

    assert.partialDeepStrictEqual(await tasks.get(task), { state: 'succeeded', attempts: 0 })
    assert.equal(charges, 1)
    const expected = ['DECLINED', 'No funds']
    assert.deepEqual(caught, [expected, expected])
  })

  test("a caught failure of a call keeps its code and the other service's reason in the replay", async (t) => {
    const caught: unknown[] = []
    const { queue, clock } = await startWork(t, async ({ isInner }, { task, service }) => {
      if (isInner) fail(new ServiceError('SOLD_OUT', 'No lamp is available'))

      await task
        .step('reserve', () => service.proxy.jobs.work({ isInner: true }))
        .catch(({ code, details, message }) => caught.push([code, details?.reason, message]))
      await task.sleep('pause', 1)
    })

    await queue()
    await clock.run(1)

    const expected = ['P2P_RPC_SERVICE_FAILED', 'SOLD_OUT', 'No lamp is available']
    assert.deepEqual(caught, [expected, expected])
  })

  test('a failure that is thrown on after a compensating step ends the task', async (t) => {
    const { queue, tasks } = await startWork(t, async (_, { task }) => {
      try {
        await task.step('pay', () => fail())
      } catch (error) {
        await task.step('release', () => {})
        throw error
      }
    })

    const { state, attempts, reason } = await tasks.get(await queue())
    assert.deepEqual([state, attempts], ['dead', 1])
    assert.match(reason, /^declined\. Step "pay" is not retried.*rename it/)
  })

  test('a failed step can be tried again under its name', async (t) => {
    let runs = 0
    const { queue, tasks } = await startWork(t, (_, { task }) => {
      const pay = (): Promise<number> => task.step('pay', () => (++runs < 2 ? fail() : runs))
      return pay().catch(pay)
    })

    assert.equal(await tasks.result(await queue()), 2)
  })

  test('a loop can try a step again after a sleep, with a name for each round', async (t) => {
    let runs = 0
    const { queue, clock, tasks } = await startWork(t, async (_, { task }) => {
      for (const days of [1, 3, 7]) {
        if (await task.step(`pay ${days}`, () => ++runs === 3 || fail()).catch(() => false)) return days
        await task.sleep(`pause ${days}`, days * DAY_MS)
      }
      return 0
    })

    const task = await queue()
    await clock.run(4 * DAY_MS)

    assert.equal(await tasks.result(task), 7)
  })

  test('a direct call cannot use steps', async (t) => {
    const { client } = await startWork(t, (_, { task }) => task.step('a', () => 1))

    await assert.rejects(client['work'](), /task.step works only in a task/)
  })

  test('progress can be read while the task sleeps', async (t) => {
    const { queue, tasks } = await startWork(t, async (_, { task }) => {
      for (const done of [1, 2, 3]) task.progress({ done })
      await task.waitFor('go')
    })

    assert.deepEqual((await tasks.get(await queue())).progress, { done: 3 })
  })
})

describe('signals', () => {
  test('early signals are kept, and each wait takes the next one', async (t) => {
    const { queue, clock, tasks } = await startWork(t, async (_, { task }) => [
      await task.waitFor('vote'),
      await task.waitFor('vote'),
      await task.waitFor('vote'),
    ])

    const task = await queue({}, { delayMs: 1 })
    await tasks.signal(task, 'vote', 'first')
    await tasks.signal(task, 'vote')
    await clock.run(1)
    await tasks.signal(task, 'vote', null)

    assert.deepEqual(await tasks.result(task), ['first', true, null])
  })

  test('a signal after the timeout does not change the replay', async (t) => {
    const { queue, clock, tasks } = await startWork(t, async (_, { task }) => {
      const approval = await task.waitFor('approval', { timeoutMs: HOUR_MS })
      await task.sleep('pause', HOUR_MS)
      return approval ?? 'expired'
    })

    const task = await queue()
    await clock.run(HOUR_MS)
    await tasks.signal(task, 'approval', 'late')
    await clock.run(HOUR_MS)

    assert.equal(await tasks.result(task), 'expired')
  })

  test('a signal for a finished, unknown or foreign task is refused', async (t) => {
    const { queue, client, tasks } = await startWork(t, ({ target }, { task, service }) =>
      target ? service.tasks.signal(target, 'go') : task.waitFor('go'),
    )
    const task = await queue({}, { subject: { tenant: 'acme' } })

    await assert.rejects(
      client['work']({ target: task }, { subject: { tenant: 'other' } }),
      /belongs to another project or tenant/,
    )
    await assert.rejects(tasks.signal('unknown', 'go'), { code: 'P2P_TASK_NOT_FOUND' })
    await client['work']({ target: task }, { subject: { tenant: 'acme' } })
    await assert.rejects(tasks.signal(task, 'go'), { code: 'P2P_TASK_FINISHED', message: /has succeeded/ })
  })

  test('a signal with too much data is refused', async (t) => {
    const { queue, tasks } = await startWork(t, (_, { task }) => task.waitFor('go'))

    await assert.rejects(tasks.signal(await queue(), 'go', 'x'.repeat(2 ** 21)), { code: 'P2P_TASK_INVALID' })
  })
})

describe('several at once', () => {
  test('Promise.all saves each step, and a failure repeats only its own', async (t) => {
    const runs: string[] = []
    const { queue, clock, tasks } = await startWork(t, (_, { task }) =>
      Promise.all([
        task.step('slow', () => delay(clock, 10).then(() => runs.push('slow'))),
        task.step('flaky', () => (runs.push('flaky') === 1 ? fail() : 0)),
      ]),
    )

    const task = await queue()
    await clock.run(HOUR_MS)

    assert.deepEqual(await tasks.result(task), [2, 0])
    assert.deepEqual(runs, ['flaky', 'slow', 'flaky'])
  })

  const rollBack: AroundCall = (_, next) => next().finally(() => setTimeout(10))

  for (const options of [{}, { aroundCall: rollBack }])
    test(`a failure is retried although a step beside it goes on, ${options.aroundCall ? 'with' : 'without'} aroundCall`, async (t) => {
      let runs = 0
      const { queue, clock, tasks } = await startWork(
        t,
        (_, { task }) =>
          Promise.all([
            task.step('flaky', () => (++runs === 1 ? fail() : runs)),
            task.step('a', () => 1).then(() => task.step('b', () => 2)),
            task.sleep('pause', 1),
          ]),
        options,
      )

      const task = await queue()
      await clock.run(HOUR_MS)

      assert.deepEqual(await tasks.result(task), [2, 2, null])
    })

  test('Promise.all waits for signals in any order', async (t) => {
    const { queue, tasks } = await startWork(t, (_, { task }) =>
      Promise.all([task.waitFor('legal'), task.waitFor('finance'), task.step('ask', () => 'asked')]),
    )

    const task = await queue()
    await tasks.signal(task, 'finance', 1)
    assert.deepEqual((await tasks.get(task)).waitsFor, ['legal'])
    await tasks.signal(task, 'legal', 2)

    assert.deepEqual(await tasks.result(task), [2, 1, 'asked'])
  })

  test('Promise.race keeps its winner when the loser arrives later', async (t) => {
    const winners: unknown[] = []
    const { queue, clock, tasks } = await startWork(t, async (_, { task }) => {
      winners.push(await Promise.race([task.waitFor('cancel'), task.waitFor('pay')]))
      await task.sleep('first', HOUR_MS)
      await task.sleep('second', HOUR_MS)
    })

    const task = await queue()
    await tasks.signal(task, 'pay', 'paid')
    await tasks.signal(task, 'cancel', 'cancelled')
    await clock.run(2 * HOUR_MS)

    assert.equal((await tasks.get(task)).state, 'succeeded')
    assert.deepEqual(new Set(winners), new Set(['paid']))
  })

  test('of two signals that are both there, the earlier wins a race', async (t) => {
    const { queue, clock, tasks } = await startWork(t, (_, { task }) =>
      Promise.race([task.waitFor('cancel'), task.waitFor('pay')]),
    )

    const task = await queue({}, { delayMs: 1 })
    await tasks.signal(task, 'pay', 'paid')
    await tasks.signal(task, 'cancel', 'cancelled')
    await clock.run(1)

    assert.equal(await tasks.result(task), 'paid')
  })

  test('Promise.race of steps keeps its winner', async (t) => {
    const winners: unknown[] = []
    const { queue, clock } = await startWork(t, async (_, { task }) => {
      const after = (name: string, ms: number): Promise<string> =>
        task.step(name, () => delay(clock, ms).then(() => name))
      winners.push(await Promise.race([after('slow', 20), after('fast', 10)]))
      await task.sleep('pause', HOUR_MS)
    })

    await queue()
    await clock.run(DAY_MS)

    assert.deepEqual(winners, ['fast', 'fast'])
  })
})

describe('new code', () => {
  test('that lacks a waiting step goes on when the old wait ends', async (t) => {
    let isNew = false
    const { queue, clock, tasks } = await startWork(t, async (_, { task }) => {
      const first = await task.step('first', () => (isNew ? 'new' : 'old'))
      if (!isNew) await task.waitFor('approval', { timeoutMs: DAY_MS })
      return [first, await task.step('added', () => 'added')]
    })
    const signalled = await queue()
    const expired = await queue()

    isNew = true
    await tasks.signal(signalled, 'approval')
    assert.equal((await tasks.get(expired)).state, 'sleeping')
    await clock.run(DAY_MS)

    for (const task of [signalled, expired]) assert.deepEqual(await tasks.result(task), ['old', 'added'])
  })

  test('that gives a saved name to another kind of step ends the task', async (t) => {
    let isNew = false
    const { queue, tasks } = await startWork(t, async (_, { task }) => {
      await (isNew ? task.sleep('a', 1) : task.step('a', () => 1))
      await task.waitFor('go')
    })
    const task = await queue()

    isNew = true
    await tasks.signal(task, 'go')

    await assert.rejects(tasks.result(task), /"a" is saved as a step, but the code now makes it a sleep/)
  })
})

describe('a mistake ends the task at once, even if its error is caught', () => {
  const cyclic: Record<string, unknown> = {}
  cyclic['self'] = cyclic

  const MISTAKES: [string, RegExp, Handler][] = [
    [
      'two steps with one name',
      /Two steps are named "a"/,
      (_, { task }) => task.step('a', () => 1).then(() => task.step('a', () => 2)),
    ],
    ['a step without a name', /must be its name/, (_, { task }) => task.step((() => 1) as never, () => 1)],
    ['a nested step', /"b" is inside step "a"/, (_, { task }) => task.step('a', () => task.sleep('b', 1))],
    [
      'a huge value',
      /step "a" has 2\S* MiB, and the limit is 1/,
      (_, { task }) => task.step('a', () => 'x'.repeat(2 ** 21)),
    ],
    ['a cyclic value', /step "a" cannot be stored as JSON/, (_, { task }) => task.step('a', () => cyclic)],
    ['a duration as text', /must be a number of milliseconds/, (_, { task }) => task.sleep('a', '1h' as never)],
    ['a duration that is NaN', /must be a number of milliseconds/, (_, { task }) => task.sleep('a', Number.NaN)],
    ['an unknown option', /has only one option/, (_, { task }) => task.waitFor('a', { timeout: 1 } as never)],
    ['a timeout without its name', /has only one option/, (_, { task }) => task.waitFor('a', 1_000 as never)],
    [
      '100,000 steps',
      /at most 10000 steps/,
      (_, { task }) => Promise.all(Array.from({ length: 100_000 }, (_item, i) => task.step(`step ${i}`, () => i))),
    ],
    [
      'values that add up',
      /saved values exceed 7.5 MiB/,
      async (_, { task }) => {
        for (let i = 0; i < 9; i++) await task.step(`step ${i}`, () => 'x'.repeat(1_000_000))
      },
    ],
  ]

  for (const [name, message, handler] of MISTAKES)
    test(name, async (t) => {
      const { queue, tasks } = await startWork(t, (...call) => (handler(...call) as Promise<unknown>).catch(() => {}))

      const { state, attempts, reason } = await tasks.get(await queue())

      assert.deepEqual({ state, attempts }, { state: 'dead', attempts: 1 })
      assert.match(reason, message)
    })

  for (const [name, value] of Object.entries({ huge: 'x'.repeat(2 ** 21), cyclic }))
    test(`but a ${name} result only loses that result`, async (t) => {
      const { queue, tasks } = await startWork(t, () => value)
      const task = await queue()

      assert.partialDeepStrictEqual(await tasks.get(task), { state: 'succeeded', attempts: 0 })
      await assert.rejects(tasks.result(task), { code: 'P2P_TASK_FAILED', message: /its result was not kept/ })
    })
})

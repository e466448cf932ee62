/* The loser of a `Promise.race` keeps waiting, and must not take a signal from the code that goes on. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DAY_MS, HOUR_MS } from '../../../../src/base/time.ts'
import { fc } from '../../../support/fast-check.ts'
import { type Handler, startWork } from './support.ts'

test('an approval after a reminder counts, also in each later replay', async (t) => {
  const { queue, tasks, clock } = await startWork(t, async (_, { task }) => {
    const early = await Promise.race([task.waitFor('approval'), task.sleep('remind', DAY_MS)])
    await task.step('mail', () => {})
    const approval = early ?? (await task.waitFor('approval', { timeoutMs: 2 * DAY_MS }))
    await task.sleep('cooling-off', HOUR_MS)
    return approval ?? 'expired'
  })
  const task = await queue()

  await clock.run(1.5 * DAY_MS)
  await tasks.signal(task, 'approval', 'ada')
  await clock.run(2 * DAY_MS)

  assert.equal(await tasks.result(task), 'ada')
})

test('a loop over a race gets every signal in order, whenever they arrive', async (t) => {
  const handler: Handler = async ({ count, hasSteps }, { task }) => {
    const seen = []
    while (seen.length < count) {
      seen.push(await Promise.race([task.waitFor('ok'), task.waitFor('error')]))
      if (hasSteps) await task.step(`note ${seen.length}`, () => {})
    }
    return seen
  }
  const { queue, tasks, clock } = await startWork(t, handler)
  const names = fc.array(fc.constantFrom('ok', 'error'), { minLength: 1, maxLength: 8 })

  const property = fc.asyncProperty(names, fc.nat(8), fc.boolean(), async (sent, earlyCount, hasSteps) => {
    const task = await queue({ count: sent.length, hasSteps }, { delayMs: HOUR_MS })
    for (const [index, name] of sent.entries()) {
      if (index === earlyCount) await clock.run(HOUR_MS)
      await tasks.signal(task, name, index)
    }
    await clock.run(HOUR_MS)

    assert.deepEqual(await tasks.result(task), [...sent.keys()])
  })
  await fc.assert(property, { numRuns: 30 })
})

test('a step may have the name of a signal', async (t) => {
  const { queue, tasks, clock } = await startWork(t, async (_, { task }) => {
    const values = [await task.waitFor('paid'), await task.step('paid', () => 'noted')]
    await task.sleep('pause', HOUR_MS)
    return values
  })
  const task = await queue()

  await tasks.signal(task, 'paid', 900)
  await clock.run(HOUR_MS)

  assert.deepEqual(await tasks.result(task), [900, 'noted'])
})

test('options that do not exist are refused', async (t) => {
  const { queue, tasks } = await startWork(t, (_, { task, service }) => {
    const step = task.step.bind(task) as Loose
    const signal = service.tasks.signal.bind(service.tasks) as Loose
    return signal(task.id, 'paid', 1, { transaction: {} }).catch((error: Error) => {
      assert.match(error.message, /tasks.signal takes no options/)
      return step('pay', () => {}, { retries: 0 })
    })
  })

  assert.match((await tasks.get(await queue())).reason, /Step "pay" takes no options/)
})

type Loose = (...values: unknown[]) => Promise<unknown>

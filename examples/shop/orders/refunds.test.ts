import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { SimulatedClock, startTestService } from 'p2p-core/testing'
import orders from './main.ts'

const HOUR = 60 * 60 * 1000
const DAY = 24 * HOUR

async function requestRefund(t: TestContext, credit: () => void = () => {}) {
  const clock = new SimulatedClock()
  const invoices = { find: () => ({ cents: 4900 }), credit }
  const shop = await startTestService(t, orders, { clock, services: { invoices } })

  const { task } = await shop.client.request_refund({ order: 'A1' })
  return { ...shop, clock, task }
}

test('an approved refund is credited after an hour', async (t) => {
  const { client, tasks, published, clock, task } = await requestRefund(t)
  assert.deepEqual((await tasks.get(task)).waitsFor, ['approval'])

  await client.approve_refund({ task }, { subject: { user: 'ada' } })
  await clock.run(HOUR)

  assert.deepEqual(await tasks.result(task), { isRefunded: true })
  assert.deepEqual(published, [{ topic: 'orders.refunded', data: { order: 'A1', cents: 4900, by: 'ada' } }])
})

test('a refund expires without an approval', async (t) => {
  const { tasks, clock, task } = await requestRefund(t)

  await clock.run(3 * DAY)

  assert.deepEqual(await tasks.result(task), { isRefunded: false })
})

test('a second request gets the same refund', async (t) => {
  const { client, task } = await requestRefund(t)

  assert.deepEqual(await client.request_refund({ order: 'A1' }), { task })
})

test('a credit that fails is tried again after 1, 3 and 7 days', async (t) => {
  const { client, tasks, calls, clock, task } = await requestRefund(t, () => {
    throw new Error('The ledger is closed')
  })

  await client.approve_refund({ task })
  await clock.run(HOUR + 11 * DAY)

  const methods = calls.map(({ method }) => method)
  assert.deepEqual(methods, ['find', 'credit', 'credit', 'credit', 'credit'])
  assert.equal((await tasks.get(task)).state, 'dead')
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ServiceError } from 'p2p-core/service'
import { startTestService } from 'p2p-core/testing'
import orders from './main.ts'

test('an order is reserved, shipped and announced', async (t) => {
  const stock = { reserve: () => ({ cents: 4900 }), ship: () => {} }
  const { client, calls, published } = await startTestService(t, orders, { services: { stock } })

  await client.place({ order: 'A1', item: 'lamp' })

  const methods = calls.map(({ method }) => method)
  assert.deepEqual(methods, ['reserve', 'ship'])
  assert.deepEqual(published, [{ topic: 'orders.placed', data: { order: 'A1', cents: 4900 } }])
})

test('an item that is sold out is neither shipped nor announced', async (t) => {
  const stock = { reserve: () => Promise.reject(new ServiceError('SOLD_OUT', 'No lamp is available')) }
  const { client, calls, published } = await startTestService(t, orders, { services: { stock } })

  await assert.rejects(client.place({ order: 'A1', item: 'lamp' }))

  assert.equal(calls.length, 1)
  assert.deepEqual(published, [])
})

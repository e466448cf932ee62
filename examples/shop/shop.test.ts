import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { startTestProject } from 'p2p-core/testing'
import invoices from './invoices/main.ts'
import orders from './orders/main.ts'
import stock from './stock/main.ts'

// `p2p test` sets DATABASE_URL, and empties that database before each test.
function openShop(t: TestContext) {
  return startTestProject(t, { orders, stock, invoices }, { settings: { invoices: { config: { prefix: 'INV' } } } })
}

test('an order is shipped and invoiced', async (t) => {
  const shop = await openShop(t)

  await shop.orders.client.place({ order: 'A1', item: 'chair' })

  assert.deepEqual(await shop.stock.client.shipped(), [{ order: 'A1', item: 'chair' }])
  assert.deepEqual(await shop.invoices.client.list(), [{ number: 'INV-A1', cents: 12_900 }])
})

test('the only chair is sold once', async (t) => {
  const { client } = (await openShop(t)).orders

  await client.place({ order: 'B1', item: 'chair' })

  await assert.rejects(client.place({ order: 'B2', item: 'chair' }), /No chair is available/)
})

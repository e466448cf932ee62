/* The option `transaction` in a user's tests, with a real PostgreSQL and no node. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { test } from 'node:test'
import { defineService, method, z } from '../../../src/service/sdk/index.ts'
import { SimulatedClock, startTestProject } from '../../../src/testing/index.ts'
import { lonePostgres } from '../support/lone-postgres.ts'

const PREFIX = '/usr/lib/postgresql/15'

test('a test runs what its transactions commit', { skip: !existsSync(PREFIX) && 'no PostgreSQL' }, async (t) => {
  const server = await lonePostgres(t, PREFIX)
  const transaction = await server.connect()
  const postgres = `postgresql://app@127.0.0.1:${server.port}/app`
  const seen: string[] = []

  const params = z.object({ text: z.string() })
  const place = method({
    description: 'x',
    params,
    async handler({ text }, { service }) {
      await transaction.query('BEGIN')
      const queued = await service.proxy['mail'].later.send({ text }, { transaction })
      await service.events.publish('placed', { text }, { transaction })
      assert.ok(!seen.includes(`sent ${text}`))
      await transaction.query(text)
      return queued.task as string
    },
  })
  const send = method({ description: 'x', params, handler: ({ text }) => void seen.push(`sent ${text}`) })
  const hear = method({
    description: 'x',
    params,
    on: 'placed',
    handler: ({ text }) => void seen.push(`heard ${text}`),
  })
  const services = {
    orders: defineService({ name: 'orders', description: 'x', methods: { place } }),
    mail: defineService({ name: 'mail', description: 'x', methods: { send, hear } }),
  }

  const { orders } = await startTestProject(t, services, { postgres, clock: new SimulatedClock() })
  await orders.client.place({ text: 'ROLLBACK' })
  const task = await orders.client.place({ text: 'COMMIT' })

  assert.deepEqual(seen, ['sent COMMIT', 'heard COMMIT'])
  assert.deepEqual(orders.published, [{ topic: 'placed', data: { text: 'COMMIT' } }])
  assert.equal((await orders.tasks.get(task as string)).state, 'succeeded')

  const without = await startTestProject(t, services)
  await assert.rejects(without.orders.client.place({ text: 'COMMIT' }), /needs a real PostgreSQL/)
})

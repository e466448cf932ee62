/* The stand-ins of a test treat values as a node does. test/e2e/service/values.test.ts sends the same values through real nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineService, method, z } from '../../../src/service/sdk/index.ts'
import { startTestProject, startTestService } from '../../../src/testing/index.ts'
import { type Order, type Outcome, probe } from '../../support/values/probe.ts'
import { checkWay, WAYS } from '../../support/values/samples.ts'

test('a value arrives as it was sent, or its sender gets an error with its path', async (t) => {
  const { near } = await startTestProject(t, { near: probe('near'), far: probe('far') })
  const send = async (orders: Order[]) => (await near.client.send({ orders })) as Outcome[]

  for (const way of WAYS) await checkWay({ from: 'ts', to: 'ts', service: 'far', send }, way, 10, way === 'result')
  assert.ok((await near.tasks.list({ state: 'dead' })).every(({ method }) => method === 'far/step'))
})

test('a stub follows the same rules', async (t) => {
  const services = { stock: { make: ({ source }: Order) => (source === 'set' ? { tags: new Set() } : undefined) } }
  const { client } = await startTestService(t, probe('near'), { services })
  const orders = ['set', 'nothing'].map((source) => ({ to: 'stock', way: 'result', source, id: '' }))

  assert.deepEqual(await client.send({ orders }), [
    {
      error:
        'stock/make returned a value that cannot be sent: result.tags is a Set, which JSON cannot hold. Send [...value]',
    },
    { arrived: null },
  ])
})

test('every schema that expects a date gets one', async (t) => {
  const at = new Date('2030-01-31T12:00:00Z')
  const DATED = z.object({ at: z.union([z.number(), z.array(z.date())]) })
  const seen: unknown[] = []
  const note = (dated: unknown): void => void seen.push(dated)
  // As it comes from a step or from another service.
  const received = { at: [at.toISOString()] } as never

  const service = defineService({
    name: 'parcels',
    version: '1',
    description: '',
    initialize: ({ events }) => void events.subscribe('sent', note, { data: DATED }),
    methods: {
      track: method({ description: '', on: 'sent', params: DATED, handler: note }),
      last: method({ description: '', result: DATED, handler: () => received }),
      all: method({
        description: '',
        stream: true,
        item: DATED,
        async *handler() {
          yield received
        },
      }),
    },
  })
  const { client, publish, tasks } = await startTestService(t, service)

  await publish('sent', { at: [at] })
  await client.track({ at: [at] })
  await client.later.track({ at: [at] })
  assert.deepEqual(
    seen,
    Array.from({ length: 4 }, () => ({ at: [at] })),
  )

  assert.deepEqual(await client.last(), received)
  for await (const item of await client.all()) assert.deepEqual(item, received)
  assert.deepEqual(await tasks.result((await client.later.last()).task), received)
  await assert.rejects(client.track({ at: ['2030-02-31'] }), { code: 'P2P_RPC_INVALID_PARAMS' })
})

test('a fallback does not hide a value that cannot be sent', async (t) => {
  const { client } = await startTestService(t, probe('near'))

  await assert.rejects(client.show({ value: { 'unit price': NaN } }, { fallback: 1 }), {
    code: 'P2P_RPC_INVALID_PARAMS',
    message: 'Cannot call near/show: params.value["unit price"] is NaN, which JSON cannot hold. Send null or a string',
  })
})

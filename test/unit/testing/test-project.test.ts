import assert from 'node:assert/strict'
import { test } from 'node:test'
import { BaseService, defineService, method, type MethodCall, z } from '../../../src/service/sdk/index.ts'
import { startTestProject } from '../../../src/testing/index.ts'

const ITEM = z.object({ item: z.string() })

/** Every service has the same name in its code, as after copying a folder. */
function shop() {
  const seen: string[] = []
  const note =
    (what: string) =>
    ({ item }: z.infer<typeof ITEM>, { caller, subject, service }: MethodCall): void => {
      const from = caller.kind === 'node' ? caller.service : caller.kind
      seen.push(`${service.name}/${what} ${item} from ${from} for ${subject?.user}`)
    }

  const orders = defineService({
    name: 'copied',
    description: '',
    methods: {
      place: method({
        description: '',
        params: ITEM.extend({ via: z.string().default('stock') }),
        async handler({ item, via }, { service: { proxy, events } }) {
          await proxy[via].reserve({ item })
          await proxy[via].later.ship({ item })
          await proxy.orders.later.archive({ item })
          await events.publish('orders.placed', { item })
        },
      }),
      archive: method({ description: '', callers: [], params: ITEM, handler: note('archive') }),
    },
  })
  const stock = defineService({
    name: 'copied',
    description: '',
    methods: {
      reserve: method({ description: '', callers: ['orders'], params: ITEM, handler: note('reserve') }),
      ship: method({ description: '', callers: ['shop-orders'], params: ITEM, handler: note('ship') }),
    },
  })
  const invoices = defineService({
    name: 'copied',
    description: '',
    methods: {
      write: method({
        description: '',
        on: 'orders.*',
        params: ITEM,
        async handler({ item }, call) {
          await call.service.proxy.mail.send({ prefix: call.service.config['prefix'] })
          note('write')({ item }, call)
        },
      }),
    },
  })
  return { seen, sources: { orders, stock, invoices } }
}

const OPTIONS = {
  name: 'shop',
  services: { mail: { send: () => null } },
  settings: { invoices: { config: { prefix: 'T' } } },
}

for (const via of ['stock', 'shop-stock'])
  test(`calls, tasks and events reach siblings once, with the name ${via}`, async (t) => {
    const { seen, sources } = shop()
    const { orders, invoices } = await startTestProject(t, sources, OPTIONS)

    await orders.client.place({ item: 'lamp', via }, { subject: { user: 'ada' } })

    assert.deepEqual(seen, [
      'stock/reserve lamp from orders for ada',
      'stock/ship lamp from orders for ada',
      'orders/archive lamp from orders for ada',
      'invoices/write lamp from invoices for ada',
    ])
    assert.deepEqual(invoices.calls[0]?.params, { prefix: 'T' })
  })

test('"callers" means the key', async (t) => {
  const { seen, sources } = shop()
  const { orders, stock } = await startTestProject(t, sources, OPTIONS)

  for (const caller of ['invoices', 'copied'])
    await assert.rejects(stock.as(caller).reserve({ item: 'lamp' }), { code: 'P2P_RPC_ACCESS_DENIED' })
  await assert.rejects(orders.client.place({ item: 'lamp', via: 'copied' }), /copied\/reserve|failed/)
  await stock.as('orders').reserve({ item: 'lamp' })

  assert.equal(seen.length, 1)
})

test('a service can call a sibling that is still starting', async (t) => {
  class Early extends BaseService {
    static SERVICE_NAME = 'other'

    override async initialize(): Promise<void> {
      this.logger.info(`${this.serviceName} ${await this.proxy.late.name()}`)
    }
  }
  const name = method({ description: '', handler: (_, { service }) => service.name })
  const late = defineService({ name: 'copied', description: '', methods: { name } })

  const { early } = await startTestProject(t, { early: Early, late })

  assert.equal(early.lines[0]?.message, 'early late')
})

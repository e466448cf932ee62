/* What end-users.test.ts does not generate: HTTP handlers, hooks, and how a bound `service` looks to its handler. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { callContext, type CallCause } from '../../../../src/service/calls/call-context.ts'
import { defineService, method, type ReceivedEvent, type ServiceRuntime } from '../../../../src/service/sdk/index.ts'
import { startTestService, type StubMethod } from '../../../../src/testing/index.ts'
import { until } from '../../../support/until.ts'

const ADA = { kind: 'person', name: 'ada', role: 'admin' } as const
const BO = { ...ADA, name: 'bo' }
const OPEN = { description: '', public: true }
const owner: StubMethod = (_, { request }) => request.subject?.user ?? 'nobody'
const services = { orders: { owner } }

test("an HTTP request acts for no end user, even in a callback that a user's call runs", async (t) => {
  const jobs: (() => Promise<unknown>)[] = []
  const queued = (service: ServiceRuntime): Promise<string> =>
    new Promise((resolve) => jobs.push(() => service.proxy.orders.owner().then(resolve)))
  const methods = { work: method({ ...OPEN, handler: () => jobs.shift()?.() }) }
  const named = { name: 'shop', description: '', methods }

  const definitions = [
    defineService({ ...named, fetch: async (_, { service }) => new Response(await queued(service)) }),
    defineService({
      ...named,
      serve: (server, service) => server.on('request', (_, reply) => void queued(service).then((it) => reply.end(it))),
    }),
  ]
  for (const definition of definitions) {
    const shop = await startTestService(t, definition, { services })
    const response = fetch(await shop.url())
    await until(() => jobs.length > 0)
    await shop.as(ADA).work({})

    assert.equal(await (await response).text(), 'nobody')
  }
})

test("a service that is kept from one user's call acts for nobody in later calls, and the log says so once", async (t) => {
  let kept: ServiceRuntime | undefined
  const ask = method({ ...OPEN, handler: (_, { service }) => (kept ??= service).proxy.orders.owner() })
  const shop = await startTestService(t, defineService({ name: 'shop', description: '', methods: { ask } }), {
    services,
  })

  assert.equal(await shop.as(ADA).ask({}), 'ada')
  assert.equal(await shop.as(BO).ask({}), 'nobody')
  assert.equal(await shop.as(ADA).ask({}), 'nobody')
  assert.equal(shop.lines.filter(({ message }) => message.includes('acted for no end user')).length, 1)
})

test('aroundCall gets the same bound service as the method', async (t) => {
  const seen: ServiceRuntime[] = []
  const definition = defineService({
    name: 'shop',
    description: '',
    aroundCall({ call }, next) {
      seen.push(call.service)
      return next()
    },
    methods: { ask: method({ ...OPEN, handler: (_, { service }) => void seen.push(service) }) },
  })
  const shop = await startTestService(t, definition)
  await shop.as(ADA).ask({})
  await shop.as(BO).ask({})

  assert.deepEqual([seen[0] === seen[1], seen[1] === seen[2]], [true, false])
})

test("a service's hooks do not act for the user whose call starts, reconfigures or stops the service", async (t) => {
  const owners: unknown[] = []
  const hook = async ({ proxy }: ServiceRuntime): Promise<void> => void owners.push(await proxy.orders.owner())
  const hooks = { initialize: hook, reconfigure: hook, cleanup: hook }
  const cause = { subject: { user: 'ada' }, traceId: 'a'.repeat(32), deadlineMs: Infinity, hops: 0, hasEnded: false }

  await callContext.run(cause as CallCause, async () => {
    const definition = defineService({ name: 'shop', description: '', methods: {}, ...hooks })
    const shop = await startTestService(t, definition, { services })
    await shop.reconfigure({ config: { changed: true } })
    await shop.stop()
  })

  assert.deepEqual(owners, ['nobody', 'nobody', 'nobody'])
})

test("a bound service can be copied and shows new settings, and an event's service stays out of its JSON", async (t) => {
  const events: ReceivedEvent[] = []
  const definition = defineService({
    name: 'shop',
    description: '',
    initialize: (service) => void service.events.subscribe('sold', (_, event) => void events.push(event)),
    methods: { ask: method({ ...OPEN, handler: (_, { service }) => ({ ...service }).proxy.orders.owner() }) },
  })
  const shop = await startTestService(t, definition, { services, secrets: { key: 'hunter2' } })
  await shop.publish('sold')
  await until(() => events.length > 0)
  await shop.reconfigure({ config: { changed: true } })

  assert.equal(await shop.as(ADA).ask({}), 'ada')
  assert.deepEqual(events[0]?.service.config, { changed: true })
  assert.doesNotMatch(JSON.stringify(events), /hunter2/)
})

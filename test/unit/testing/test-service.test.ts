import assert from 'node:assert/strict'
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite, test } from 'node:test'
import { BaseService, defineService, method, ServiceError, serviceMethod, z } from '../../../src/service/sdk/index.ts'
import { SimulatedClock, startTestService } from '../../../src/testing/index.ts'

const library = defineService({
  name: 'library',
  version: '1.0.0',
  description: 'Lends books',
  initialize(service) {
    service.events.subscribe('books.*', (data, { topic, from }) => {
      service.logger.info('Heard', { topic, from: from.service, data })
    })
  },
  cleanup: (service) => service.logger.info('Closed'),
  methods: {
    lend: method({
      description: 'Lends one book',
      public: true,
      params: z.strictObject({ id: z.int(), days: z.number().default(14) }),
      result: z.object({ title: z.string(), days: z.number() }),
      async handler({ id, days }, { service }) {
        if (id === 0) throw new ServiceError('BOOK_UNKNOWN', 'No book has the id 0', { id })
        if (id < 0) throw new TypeError('a bug')
        const { title } = await service.proxy.catalogue.coordinator.title({ id })
        service.metrics.increment('lent')
        void service.events.publish('books.lent', { id })
        return { title, days, hidden: 'not in the schema' }
      },
    }),
    own: method({ description: 'For services of the node only', handler: () => 'here' }),
    told: method({
      description: 'Returns its settings',
      public: true,
      handler: (_params, { service: { config, secrets, dataDirectory } }) => ({ config, secrets, dataDirectory }),
    }),
    hang: method({ description: 'Never answers', timeoutMs: 5_000, handler: () => new Promise<never>(() => {}) }),
    count: method({
      description: 'Counts',
      stream: true,
      item: z.object({ n: z.number() }),
      async *handler() {
        for (let n = 1; n <= 3; n++) yield { n, hidden: true }
      },
    }),
    ill: method({
      description: 'Reports that it is failing',
      handler: (_params, { service }) => service.reportHealth('failing', 'the disk is full'),
    }),
    wait: method({
      description: 'Waits for another service',
      handler: (_params, { service }) => service.proxy.catalogue.slow({}, { timeoutMs: 1_000 }),
    }),
  },
})

const services = { catalogue: { title: ({ id }: { id: number }) => ({ title: `Book ${id}` }) } }

suite('startTestService', () => {
  test('validates parameters, applies defaults and returns only the fields in the result schema', async (t) => {
    const { client } = await startTestService(t, library, { services })
    assert.deepEqual(await client.lend({ id: 7 }), { title: 'Book 7', days: 14 })
    await assert.rejects(client.lend({ id: 'seven' } as never), { code: 'P2P_RPC_INVALID_PARAMS' })
    await assert.rejects(client.lend({ id: 7, pages: 3 } as never), { code: 'P2P_RPC_INVALID_PARAMS' })
    await assert.rejects((client as unknown as Record<string, () => Promise<void>>)['lent']?.() as Promise<void>, {
      code: 'P2P_RPC_METHOD_NOT_FOUND',
      message: /did you mean library\/lend/,
    })
  })

  test('records calls with their target, events, metrics and log lines', async (t) => {
    const service = await startTestService(t, library, { services })
    await service.client.lend({ id: 7 })
    const [call] = service.calls
    assert.deepEqual(
      [call?.service, call?.method, call?.target, call?.params],
      ['catalogue', 'title', 'coordinator', { id: 7 }],
    )
    assert.deepEqual(service.published, [{ topic: 'books.lent', data: { id: 7 } }])
    assert.equal(service.metrics().counters['lent'], 1)
    await service.publish('books.bought', { id: 8 }, 'shop')
    assert.deepEqual(service.lines.at(-1)?.fields, { topic: 'books.bought', from: 'shop', data: { id: 8 } })
    await service.stop()
    assert.equal(service.lines.at(-1)?.message, 'Closed')
  })

  test('returns the error that callers would see and logs the hidden details', async (t) => {
    const { client, lines } = await startTestService(t, library, { services })
    await assert.rejects(client.lend({ id: 0 }), {
      code: 'P2P_RPC_SERVICE_FAILED',
      message: 'No book has the id 0',
      details: { method: 'library/lend', reason: 'BOOK_UNKNOWN', id: 0 },
    })
    await assert.rejects(client.lend({ id: -1 }), (error: Error) => !error.message.includes('a bug'))
    assert.match(JSON.stringify(lines), /a bug/)
  })

  test('explains how to add a missing stub', async (t) => {
    const { client } = await startTestService(t, library)
    await assert.rejects(client.lend({ id: 7 }), { message: /services: \{ catalogue: \{ title:/ })
  })

  test('enforces access rules for each caller', async (t) => {
    const service = await startTestService(t, library, { services })
    assert.equal(await service.client.own(), 'here')
    const viewer = service.as({ kind: 'person', name: 'vic', role: 'viewer' })
    await assert.rejects(viewer.lend({ id: 7 }), { code: 'P2P_RPC_ACCESS_DENIED' })
    const elsewhere = service.as({ kind: 'node', nodeId: 'n2', role: 'worker', service: 'shop' })
    assert.equal((await elsewhere.lend({ id: 7 })).title, 'Book 7')
    await assert.rejects(elsewhere.own(), { code: 'P2P_RPC_ACCESS_DENIED' })
  })

  test('provides configuration, secrets and a data directory', async (t) => {
    const given = { config: { colour: 'red' }, secrets: { token: 'x' }, dataDirectory: '/data' }
    const { client } = await startTestService(t, library, given)
    assert.deepEqual(await client.told(), given)
  })

  test('provides an empty data directory and removes it afterwards', async (t) => {
    const { client, stop } = await startTestService(t, library)
    const { dataDirectory } = (await client.told()) as { dataDirectory: string }
    assert.deepEqual(readdirSync(dataDirectory), [])
    writeFileSync(join(dataDirectory, 'kept.txt'), '')
    await stop()
    assert.equal(existsSync(dataDirectory), false)
  })

  test('enforces deadlines with a clock that the test controls', async (t) => {
    const clock = new SimulatedClock()
    const stuck = { catalogue: { slow: () => new Promise<never>(() => {}) } }
    const { client } = await startTestService(t, library, { clock, services: stuck })
    const hung = assert.rejects(client.hang(), { code: 'P2P_RPC_DEADLINE_EXCEEDED' })
    const waited = assert.rejects(client.wait(), { code: 'P2P_RPC_DEADLINE_EXCEEDED' })
    await clock.run(5_000)
    await Promise.all([hung, waited])
  })

  test('rejects a call that the caller cancels', async (t) => {
    const { client } = await startTestService(t, library)
    const gone = new AbortController()
    const call = client.hang({}, { signal: gone.signal })
    gone.abort()
    await assert.rejects(call, { code: 'P2P_RPC_CANCELLED' })
  })

  test('streams items that conform to the schema', async (t) => {
    const { client } = await startTestService(t, library)
    const items: unknown[] = []
    for await (const item of await client.count()) items.push(item)
    assert.deepEqual(items, [{ n: 1 }, { n: 2 }, { n: 3 }])
  })

  test('reports the health of the service', async (t) => {
    const service = await startTestService(t, library)
    assert.deepEqual(service.health(), { health: 'healthy', reason: undefined })
    await service.client.ill()
    assert.deepEqual(service.health(), { health: 'failing', reason: 'the disk is full' })
  })

  test('runs a class under its own name or a supplied name', async (t) => {
    class Run extends BaseService {
      override initialize(): void {
        this.info.version = '1.0.0'
      }
      hello({ name }: { name: string }): string {
        return `Hello ${name} from ${this.serviceName}`
      }
    }
    const { hello } = Object.getOwnPropertyDescriptors(Run.prototype)
    const mark = serviceMethod({ description: 'Greets', params: z.object({ name: z.string() }) })
    // Apply the decorator manually, because Node.js type stripping does not support decorators.
    mark(hello.value as Run['hello'], { kind: 'method', name: 'hello', static: false, private: false } as never)
    const { client } = await startTestService(t, Run, { name: 'greeter' })
    assert.equal(await client.hello({ name: 'Ada' }), 'Hello Ada from greeter')
  })

  test('reports why a service failed to start and rejects a value that is not a service', async (t) => {
    const broken = defineService({
      ...library,
      initialize: () => {
        throw new Error('no database')
      },
    })
    await assert.rejects(startTestService(t, broken), { code: 'P2P_SERVICE_START_FAILED', message: /no database/ })
    await assert.rejects(startTestService(t, Date as never), { code: 'P2P_SERVICE_LOAD_FAILED' })
  })

  test('lets the caller stop the service when there is no test context', async () => {
    const service = await startTestService(undefined, library)
    await service.stop()
    await assert.rejects(service.client.own(), { code: 'P2P_RPC_METHOD_NOT_FOUND' })
  })
})

test('applies new settings at run time and keeps the old ones on failure', async (t) => {
  const changes: object[] = []
  const painter = defineService({
    name: 'painter',
    version: '1.0.0',
    description: 'Paints',
    methods: {
      told: method({
        description: 'x',
        handler: (_params, { service }) => ({ ...service.config, ...service.secrets }),
      }),
    },
    reconfigure({ config }, change) {
      if (config['colour'] === 'none') throw new Error('none is no colour')
      changes.push(change)
    },
  })
  const service = await startTestService(t, painter, { config: { colour: 'red' }, secrets: { key: 'one' } })
  await service.reconfigure({ secrets: { key: 'two' } })
  await service.reconfigure({ config: { colour: 'blue', size: 3 } })
  assert.deepEqual(await service.client.told({}), { colour: 'blue', size: 3, key: 'two' })
  assert.deepEqual(changes, [
    { config: [], secrets: ['key'] },
    { config: ['colour', 'size'], secrets: [] },
  ])
  await assert.rejects(service.reconfigure({ config: { colour: 'none' } }), /none is no colour/)
  assert.deepEqual(await service.client.told({}), { colour: 'blue', size: 3, key: 'two' })
})

test('delivers an event to the methods subscribed to its topic, on behalf of the original caller', async (t) => {
  const seen: unknown[] = []
  const mail = defineService({
    name: 'mail',
    version: '1',
    description: '',
    methods: {
      send: method({
        description: '',
        on: ['orders.created', 'refunds.*'],
        params: z.object({ id: z.number() }),
        handler: ({ id }, { traceId }) => void seen.push([id, traceId.length]),
      }),
    },
  })
  const { publish, lines, tasks } = await startTestService(t, mail)
  await publish('orders.created', { id: 1 })
  await publish('orders.paid', { id: 2 })
  await publish('refunds.asked', { id: 3 })
  await publish('orders.created', { id: 'four' })
  assert.deepEqual(seen, [
    [1, 32],
    [3, 32],
  ])
  assert.match(String(lines[0]?.fields['reason']), /mail\/send: id: /)
  assert.equal((await tasks.list({ state: 'waiting' })).length, 1)
})

test('warns about values that JSON cannot represent', async (t) => {
  const warning = t.mock.method(process, 'emitWarning', () => {})
  const bank = defineService({
    name: 'bank',
    version: '1',
    description: '',
    methods: {
      sum: method({ description: '', result: z.object({ cents: z.bigint() }), handler: () => ({ cents: 1n }) }),
    },
  })
  await startTestService(t, bank)
  assert.deepEqual(
    warning.mock.calls.map(({ arguments: [text] }) => text),
    [
      'bank/sum: JSON Schema cannot represent result.cents (bigint), so callers get no type information for those values',
    ],
  )
})

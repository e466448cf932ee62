import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { test, type TestContext } from 'node:test'
import { pathToFileURL } from 'node:url'
import { startTestService, type TestableService } from '../../../src/testing/index.ts'
import type { CallOptions } from '../../../src/service/sdk/index.ts'
import { VIEWER } from './support/node.ts'

const root = resolve(import.meta.dirname, '../../..')

/** The service that the first TypeScript block behind a heading of the guide defines. */
async function exampleOf(t: TestContext, heading: string): Promise<TestableService> {
  const page = readFileSync(join(root, 'docs/guides/services.md'), 'utf8')
  const [, code] = /```ts\n([\s\S]*?)```/.exec(page.slice(page.indexOf(`\n## ${heading}\n`))) ?? []
  assert.ok(code, `the guide has a TypeScript block under ${heading}`)
  // Inside the project, where `p2p-core/service` is found.
  const folder = mkdtempSync(join(root, 'test/.example-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'main.ts')
  writeFileSync(file, code)
  return ((await import(pathToFileURL(file).href)) as { default: TestableService }).default
}

test('Middleware', async (t) => {
  const till = await startTestService(t, await exampleOf(t, 'Middleware'))
  const client = (caller: Parameters<typeof till.as>[0]) => till.as(caller) as unknown as { open(): Promise<unknown> }
  assert.deepEqual(await client({ ...VIEWER, role: 'operator' } as never).open(), { isOpen: true })
  assert.equal(till.metrics().timers.open?.count, 1)
  assert.deepEqual(
    till.lines.map(({ message, fields }) => [message, fields]),
    [['Called', { method: 'open', by: 'vic' }]],
  )
  await assert.rejects((till.client as unknown as { open(): Promise<unknown> }).open(), {
    details: { method: 'till/open', reason: 'PEOPLE_ONLY' },
  })
})

test('Configuration with a schema', async (t) => {
  const prices = await exampleOf(t, 'Configuration with a schema')
  const { client } = await startTestService(t, prices, { config: { currency: 'EUR' } })
  assert.equal(await (client as unknown as { gross(params: object): Promise<unknown> }).gross({ net: 10 }), '11.90 EUR')
  await assert.rejects(startTestService(t, prices), { message: /config\.currency: is missing, expected string/ })
})

test('Serve HTTP from a TypeScript service', async (t) => {
  const services = { library: { list: () => ['Momo'] } }
  const shop = await startTestService(t, await exampleOf(t, 'Serve HTTP from a TypeScript service'), {
    services,
  })
  const get = async (path: string): Promise<Response> => fetch(`${await shop.url()}${path}`)
  assert.equal(await (await get('/hello')).text(), 'Hello 127.0.0.1')
  assert.deepEqual(await (await get('/books')).json(), ['Momo'])
  assert.equal((await get('/')).status, 404)
})

test('Identify the end user', async (t) => {
  const services = { stock: { reserve: () => null } }
  const basket = await startTestService(t, await exampleOf(t, 'Identify the end user'), { services })
  const client = basket.client as unknown as { add(params: object, options?: CallOptions): Promise<unknown> }
  const subject = { user: 'ada', tenant: 'acme' }
  assert.equal(await client.add({ article: 'a lamp' }, { subject }), 'a lamp is in the basket of ada')
  assert.deepEqual(basket.calls[0]?.request.subject, subject)
  await assert.rejects(client.add({ article: 'a lamp' }), {
    details: { method: 'basket/add', reason: 'SIGN_IN_FIRST' },
  })
})

test('Work that must not be lost', async (t) => {
  const services = { invoices: { send: () => null } }
  const checkout = await startTestService(t, await exampleOf(t, 'Work that must not be lost'), { services })
  const client = checkout.client as unknown as { pay(params: object): Promise<unknown> }
  assert.deepEqual(await client.pay({ order: 7 }), { order: 7, task: 'test-node:1' })
  assert.deepEqual(
    checkout.calls.map(({ service, method, params }) => ({ service, method, params })),
    [{ service: 'invoices', method: 'send', params: { order: 7 } }],
  )
})

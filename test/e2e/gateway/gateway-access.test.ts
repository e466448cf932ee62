import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hashPassword } from '../../../src/gateway/password-hash.ts'
import { systemRandom } from '../../../src/platform/index.ts'
import { startTestGateway } from '../support/gateway.ts'
import { eventually } from '../support/node-process.ts'

const basic = (text: string) => ({ authorization: `Basic ${btoa(text)}` })

test('a path password covers alternative spellings, WebSockets and override headers, and guesses are throttled', async (t) => {
  const door = await startTestGateway(t, {
    shop: ({ url, headers }, response) => response.end(`${url} ${headers.authorization}`),
  })
  await door.lead('shop.example', 'shop')
  await door.lead('shop.example', 'shop', { path: '/admin', passwordHash: await hashPassword('right', systemRandom) })
  const ask = (path: string, headers: Record<string, string> = {}) => door.ask('shop.example', path, { headers })
  await eventually(
    () => ask('/admin'),
    ({ status }) => status === 401,
  )
  for (const path of ['/Admin', '//admin', '/x/../admin', '/admin/../x']) {
    assert.equal((await ask(path)).status, 401, path)
    assert.equal((await ask(path, { connection: 'Upgrade', upgrade: 'websocket' })).status, 401, path)
    assert.equal((await ask(path, basic('ada:right'))).body, `${path} undefined`)
  }
  for (const name of ['x-original-url', 'x_rewrite_url'])
    assert.equal((await ask('/', { [name]: '/admin?a' })).status, 401)
  assert.equal((await ask('/a%2Fb//c;d', { authorization: 'Bearer own' })).body, '/a%2Fb//c;d Bearer own')

  const guesses = await Promise.all(Array.from({ length: 11 }, (_, at) => ask('/admin', basic(`x:${at}`))))
  const throttled = guesses.filter(({ status }) => status === 429)
  assert.deepEqual(
    throttled.map(({ headers }) => headers['retry-after']),
    ['60'],
  )
  assert.equal((await ask('/admin', basic('ada:right'))).status, 200)
})

test('the gateway responds to CORS preflights for a password-protected host using its configured headers', async (t) => {
  const door = await startTestGateway(t, { shop: (_request, response) => response.end('secret') })
  const passwordHash = await hashPassword('right', systemRandom)
  const origin = 'https://app.example'
  await door.lead('plain.example', 'shop', { passwordHash })
  await door.lead('api.example', 'shop', {
    passwordHash,
    headers: [{ name: 'Access-Control-Allow-Origin', value: origin }],
  })
  const preflight = { method: 'OPTIONS', headers: { origin, 'access-control-request-method': 'GET' } }
  const { body, headers } = await eventually(
    () => door.ask('api.example', '/', preflight),
    ({ status }) => status === 204,
  )
  assert.deepEqual([body, headers['access-control-allow-origin']], ['', origin])
  assert.equal((await door.ask('api.example', '/', { ...preflight, method: 'GET' })).status, 401)
  assert.equal((await door.ask('api.example', '/', { method: 'OPTIONS' })).status, 401)
  assert.equal((await door.ask('plain.example', '/', preflight)).status, 401)
})

test('a wildcard host redirects each name to its own HTTPS URL', async (t) => {
  const door = await startTestGateway(t, { shop: (_request, response) => response.end() })
  await door.lead('open.example', 'shop')
  await door.door.setHost({
    name: '*.shop.example',
    path: '/',
    service: 'shop',
    settings: { login: 'viewer' },
    by: 'test',
    atMs: 0,
  })
  const { headers } = await eventually(
    () => door.ask('blue.shop.example', '/cart?a'),
    ({ status }) => status === 308,
  )
  assert.equal(headers.location, `https://blue.shop.example:${door.gateway.httpsPort}/cart?a`)
})

test('a permit covers only the port that a host names', async (t) => {
  const door = await startTestGateway(t, {
    shop: (_request, response) => response.end('shop'),
    store: (_request, response) => response.end('store'),
  })
  await door.lead('office.example', 'shop')
  await door.lead('office.example', 'shop', { path: '/admin', allow: ['192.0.2.0/24'] })
  await door.lead('store.example', 'store', { port: 'http' })
  const plan = door.plan()
  assert.deepEqual(Object.keys(plan.permits), ['shop', 'store:http'])
  assert.equal((await door.ask('store.example')).body, 'store')
  assert.equal((await door.ask('office.example')).body, 'shop')
  assert.equal(
    (await door.ask('office.example', '/ADMIN', { headers: { 'x-forwarded-for': '192.0.2.1' } })).status,
    403,
  )
})

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { type TestContext, test } from 'node:test'
import { httpProbe } from '../../../../src/runtime/host/http-probe.ts'

/** Answers a URL with a status, with the target of a redirect, or by closing the connection. */
type App = (url: URL) => number | string | undefined

async function checked(t: TestContext, hostnames: string[], app: App) {
  const seen: string[] = []
  const server = createServer(({ headers, url: path, socket }, response) => {
    const url = new URL(`${String(headers['x-forwarded-proto'] ?? 'http')}://${headers.host}${path}`)
    seen.push(url.hostname)
    const answer = app(url)
    if (answer === undefined) socket.destroy()
    else if (typeof answer === 'number') response.writeHead(answer).end()
    else response.writeHead(302, { location: answer }).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close())
  const probe = httpProbe((server.address() as AddressInfo).port, '/up', () => hostnames)
  const check = () =>
    probe(t.signal).then(
      () => 'passes',
      (error: Error) => error.message,
    )
  return { check, seen }
}

const SHOP = 'shop.example'
const only =
  (hostname: string, otherwise: number | undefined): App =>
  (url) =>
    url.hostname === hostname ? 200 : otherwise
const httpsOnly =
  (app: App): App =>
  (url) =>
    url.protocol === 'https:' ? app(url) : `https://${url.host}${url.pathname}`
const withLogin =
  (status: number): App =>
  (url) =>
    url.pathname === '/up' ? '/login?key=1' : status

const CASES: [name: string, hostnames: string[], app: App, result?: string][] = [
  ['accepts only its hostname', [SHOP], only(SHOP, 400)],
  ['knows one of its hostnames', ['a.example', SHOP], only(SHOP, 500)],
  ['accepts only localhost', [SHOP], only('127.0.0.1', 403)],
  ['hangs up on other hostnames', [SHOP], only('127.0.0.1', undefined)],
  ['accepts any subdomain', [`*.${SHOP}`], (url) => (url.hostname.endsWith(`.${SHOP}`) ? 200 : 400)],
  ['fails for an unknown subdomain', [`*.${SHOP}`], only('127.0.0.1', 500)],
  ['redirects to HTTPS, where the path does not exist', [SHOP], httpsOnly(() => 404)],
  ['always redirects to itself', [SHOP], (url) => url.href],
  ['redirects for ever', [SHOP], (url) => `${url.pathname}/a`],
  ['redirects to another site', [SHOP], (url) => (url.hostname === SHOP ? 'https://login.example/' : 500)],
  ['redirects to a page that needs a login', [SHOP], withLogin(401)],
  ['has no hostname', [], withLogin(500)],
  ['is broken behind its redirect to HTTPS', [SHOP], httpsOnly(() => 500), `GET /up returned status 500 for ${SHOP}`],
  ['is broken only for visitors', [SHOP], only('127.0.0.1', 503), `GET /up returned status 503 for ${SHOP}`],
  [
    'redirects to a broken page',
    [SHOP],
    withLogin(500),
    `GET /up, redirected to /login, returned status 500 for ${SHOP}`,
  ],
  ['rejects every name', [SHOP], () => 400, `GET /up returned status 400 for ${SHOP}`],
]

for (const [name, hostnames, app, result = 'passes'] of CASES) {
  test(`the HTTP check of an app that ${name}`, async (t) => {
    assert.equal(await (await checked(t, hostnames, app)).check(), result)
  })
}

test('a host that is added later helps an app that needs it, and does not disturb one that is healthy', async (t) => {
  const hostnames: string[] = []
  const { check, seen } = await checked(t, hostnames, only(SHOP, 500))
  assert.equal(await check(), 'GET /up returned status 500')
  hostnames.push(SHOP)
  assert.equal(await check(), 'passes')
  hostnames.splice(0, 1, 'new.example')
  assert.equal(await check(), 'passes')
  assert.deepEqual(seen, ['127.0.0.1', SHOP, SHOP])
})

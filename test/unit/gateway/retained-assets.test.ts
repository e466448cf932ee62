import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type OutgoingHttpHeaders, type Server, type ServerResponse } from 'node:http'
import { connect, createServer as createHttp2Server } from 'node:http2'
import type { AddressInfo, Server as TcpServer } from 'node:net'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { brotliCompressSync, gzipSync, zstdCompressSync } from 'node:zlib'
import { Client } from 'undici'
import { type Clock, DAY_MS } from '../../../src/base/time.ts'
import type { Host } from '../../../src/gateway/contract/gateway-admin.ts'
import { type AssetSite, RetainedAssets } from '../../../src/gateway/process/assets/retained-assets.ts'
import { Compression } from '../../../src/gateway/process/compression.ts'
import type { GatewayRequest } from '../../../src/gateway/process/host-headers.ts'
import { passRequest } from '../../../src/gateway/process/pass-request.ts'
import { abortResponse, type Response } from '../../../src/gateway/process/response-page.ts'
import type { Traffic } from '../../../src/gateway/process/traffic.ts'
import type { Tunnels } from '../../../src/gateway/process/tunnels.ts'
import { systemClock } from '../../../src/platform/index.ts'

const SCRIPT = '/assets/cart-4f5a6b7c.js'
const HOST: Host = { name: '*.shop.example', path: '/', service: 'shop-web', by: 'test', atMs: 0 }

type Handler = (response: ServerResponse) => void

const missing: Handler = (response) => response.writeHead(404).end('missing')

function script(headers: OutgoingHttpHeaders = {}, body: string | Buffer = 'code'): Handler {
  return (response) => response.writeHead(200, { 'content-type': 'text/javascript', ...headers }).end(body)
}

async function listen(t: TestContext, server: TcpServer): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => void server.close())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

async function clientOf(t: TestContext, server: Server): Promise<Client> {
  const client = new Client(await listen(t, server))
  t.after(() => client.destroy())
  return client
}

/** Starts a gateway in front of one instance. */
async function startSite(t: TestContext, handler = script()) {
  const state = { handler, generation: 1, nowMs: 0, host: HOST }
  const instance = await clientOf(
    t,
    createServer((_, response) => state.handler(response)),
  )
  const clock = { nowMs: () => state.nowMs } as Clock
  const assets = new RetainedAssets({ clock })
  assets.applyHosts([HOST])

  const tunnels = {
    take: async () => ({ nodeId: 'a', client: instance, generation: String(state.generation) }),
    pickOtherNode() {},
    allowCut() {},
    abandonIfSilent: () => () => {},
    release() {},
  } as unknown as Tunnels
  const traffic = { forwarded() {}, waits() {} } as unknown as Traffic
  const needs = { tunnels, traffic, clock, assets, compression: new Compression() }
  const pass = (request: GatewayRequest, response: Response): void => {
    const sent = Object.entries(request.headers).filter(([name]) => name === 'cookie' || name === 'authorization')
    const headers = sent.flat() as string[]
    passRequest(needs, { host: state.host, request, response, headers }).catch(() => abortResponse(response))
  }
  const gateway = await clientOf(t, createServer(pass))

  return {
    state,
    pass,
    gateway,
    async get(path = SCRIPT, headers: Record<string, string> = {}): Promise<string> {
      const { statusCode, body } = await gateway.request({ method: 'GET', path, headers })
      return `${statusCode} ${await body.text()}`
    },
    deploy(next = missing): void {
      state.generation++
      state.handler = next
    },
    changeHost(change: Partial<Host>): void {
      state.host = { ...HOST, ...change }
      assets.applyHosts([state.host])
    },
  }
}

test("serves an earlier version's script in the place of a 404 or a fallback page, for a day", async (t) => {
  const site = await startSite(t, script({ 'cache-control': 'public, max-age=0', 'x-user': 'ada' }))
  await site.get(SCRIPT, { cookie: 'session=1' })

  site.deploy()
  assert.equal(await site.get(), '200 code')
  const { headers } = await site.gateway.request({ method: 'HEAD', path: SCRIPT })
  assert.equal(headers['content-type'], 'text/javascript')
  assert.equal(headers['x-user'], undefined)

  site.deploy(script({ 'content-type': 'text/html' }, 'page'))
  assert.equal(await site.get(), '200 code')
  site.state.nowMs += DAY_MS
  assert.equal(await site.get(), '200 page')
})

test('sends a large copy over HTTP/2', async (t) => {
  const code = 'let a = 1;'.repeat(100_001)
  const site = await startSite(t, script({}, code))
  const session = connect(await listen(t, createHttp2Server(site.pass)))
  t.after(() => session.destroy())
  await text(session.request({ ':path': SCRIPT }))

  site.deploy()
  assert.ok((await text(session.request({ ':path': SCRIPT }))) === code)
})

test('decompresses a copy only for a client that does not accept its encoding', async (t) => {
  for (const [encoding, compress] of Object.entries({
    gzip: gzipSync,
    br: brotliCompressSync,
    zstd: zstdCompressSync,
  })) {
    const site = await startSite(t, script({ 'content-encoding': encoding, vary: 'Accept-Encoding' }, compress('code')))
    const encoded = await site.get(SCRIPT, { 'accept-encoding': encoding })

    site.deploy()
    assert.equal(await site.get(SCRIPT, { 'accept-encoding': encoding }), encoded)
    for (let count = 0; count < 10; count++) assert.equal(await site.get(), '200 code')
  }
})

test('retains nothing that is private, uploaded, unhashed, partial or too large', async (t) => {
  const cases: { handler?: Handler; path?: string; headers?: Record<string, string> }[] = [
    { handler: script({ 'cache-control': 'private, max-age=60' }) },
    { handler: script({ 'cache-control': 'no-store' }) },
    { handler: script({ 'set-cookie': 'a=1' }) },
    { handler: script({ vary: 'Accept-Encoding, Cookie' }) },
    { handler: script({ 'content-disposition': 'attachment' }) },
    { handler: script({}, Buffer.alloc(9 * 1024 * 1024)) },
    { handler: (response) => response.writeHead(206).end('co') },
    { handler: (response) => response.write('co', () => response.destroy()) },
    { headers: { cookie: 'session=1' } },
    { headers: { authorization: 'Bearer 1' } },
    { path: '/uploads/cart-4f5a6b7c.js' },
    { path: '/photos/4f5a6b7c4f5a6b7c.png' },
    { path: '/app.js' },
  ]
  for (const [index, { handler, path, headers }] of cases.entries()) {
    const site = await startSite(t, handler)
    await site.get(path, headers).catch(() => {})

    site.deploy()
    assert.equal(await site.get(path, headers), '404 missing', `case ${index}`)
  }
})

test('a file that the service deletes or refuses does not return with the next deploy', async (t) => {
  for (const status of [404, 403, 410]) {
    const site = await startSite(t)
    await site.get()

    site.state.handler = (response) => response.writeHead(status).end()
    assert.equal(await site.get(), `${status} `)
    site.deploy()
    assert.equal(await site.get(), '404 missing')
  }
})

test("neither a query nor another of a wildcard's names changes what a visitor gets", async (t) => {
  const site = await startSite(t)
  await site.get(SCRIPT, { host: 'a.shop.example' })
  site.state.handler = script({}, 'other')
  await site.get(`${SCRIPT}?x`, { host: 'a.shop.example' })
  await site.get(`${SCRIPT}?x`, { host: 'b.shop.example' })

  site.deploy()
  assert.equal(await site.get(SCRIPT, { host: 'a.shop.example' }), '200 code')
  assert.equal(await site.get(SCRIPT, { host: 'b.shop.example' }), '404 missing')
  assert.equal(await site.get(`${SCRIPT}?x`, { host: 'b.shop.example' }), '200 other')
})

test('a host keeps its copies through a pause, but not with another service or without its login', async (t) => {
  const cases: [Partial<Host>, string][] = [
    [{ pause: {} }, '200 code'],
    [{ service: 'blog-web' }, '404 missing'],
    [{ login: 'viewer' }, '404 missing'],
  ]
  for (const [before, expected] of cases) {
    const site = await startSite(t)
    site.changeHost(before)
    await site.get()

    site.changeHost({})
    site.deploy()
    assert.equal(await site.get(), expected)
  }
})

test('a project that fills the memory loses its own oldest files, and leaves room for another', () => {
  const assets = new RetainedAssets({ clock: systemClock }, { storedBytesMax: 100_000 })
  const hosts = [HOST, { ...HOST, name: 'blog.example', service: 'blog-web' }]
  assets.applyHosts(hosts)
  const [shop, blog] = hosts.map((host) => assets.siteOf(host)) as [AssetSite, AssetSite]
  const file = { query: '', headers: {}, generation: '1', body: Buffer.alloc(20_000) }

  assets.set(blog, 'only', file)
  for (let index = 0; index < 100; index++) assets.set(shop, String(index), file)
  assert.deepEqual([...blog.assets.keys(), ...shop.assets.keys()], ['only', '97', '98', '99'])

  const granted = Array.from({ length: 100 }, () => assets.reserve(shop, 1024 * 1024))
  assert.equal(granted.filter(Boolean).length, 25)
  assert.ok(assets.reserve(blog, 1024 * 1024))
})

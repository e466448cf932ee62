import assert from 'node:assert/strict'
import type { IncomingMessage } from 'node:http'
import { BlockList } from 'node:net'
import { PassThrough } from 'node:stream'
import { test } from 'node:test'
import type { GatewayPlan } from '../../../src/gateway/contract/gateway-admin.ts'
import { type GatewayProxyNeeds, Proxy as GatewayProxy } from '../../../src/gateway/process/proxy.ts'
import { clientHeaders, clientOf, instanceHeaders } from '../../../src/gateway/process/request-headers.ts'
import { systemRandom } from '../../../src/platform/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const trusted = new BlockList()
trusted.addSubnet('10.0.0.0', 8, 'ipv4')

const TRACE = `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01`

function headersFor(headers: Record<string, string>, remoteAddress = '203.0.113.9'): Record<string, string> {
  const client = clientOf({ remoteAddress, isEncrypted: false }, headers, trusted)
  const flat = instanceHeaders(headers, 'shop.example', client, () => TRACE)
  return Object.fromEntries(flat.flatMap((name, at) => (at % 2 === 0 ? [[name, flat[at + 1] as string]] : [])))
}

test('drops forwarding and identity headers sent by a client', () => {
  const passed = headersFor({
    accept: 'text/html',
    'x-forwarded-for': '127.0.0.1',
    'x-forwarded-proto': 'https',
    'x-p2p-user': 'admin',
    x_p2p_user: 'admin',
    'x.p2p.role': 'admin',
    'x-p2p-assertion': 'a.b.c',
    'x_forwarded.for': '127.0.0.1',
    forwarded: 'for=127.0.0.1',
    connection: 'close, x-secret',
    'x-secret': '1',
    'transfer-encoding': 'chunked',
    cookie: '__Host-p2p_login=a.b.c; a=1; p2p_session=secret;__Host-p2p_browser=x; b=2',
    traceparent: 'none',
  })
  assert.deepEqual(passed, {
    host: 'shop.example',
    accept: 'text/html',
    cookie: 'a=1; b=2',
    'x-forwarded-for': '203.0.113.9',
    'x-forwarded-proto': 'http',
    'x-forwarded-host': 'shop.example',
    traceparent: TRACE,
  })
})

test('takes the client address from a trusted proxy and ignores client-supplied entries', () => {
  const headers = { 'x-forwarded-for': '127.0.0.1, 198.51.100.7, 10.1.1.1', 'x-forwarded-proto': 'https' }
  const client = clientOf({ remoteAddress: '10.0.0.2', isEncrypted: false }, headers, trusted)
  assert.deepEqual(client, {
    address: '198.51.100.7',
    protocol: 'https',
    forwardedFor: '198.51.100.7, 10.1.1.1, 10.0.0.2',
  })
})

test('forwards header names with underscores unless a backend could mistake them for gateway headers', () => {
  const spoofed = [
    'x_forwarded_for',
    'x_real_ip',
    'x_forwarded_prefix',
    'x_p2p_user',
    'transfer_encoding',
    'content_length',
  ]
  const passed = headersFor(
    Object.fromEntries(['api_key', 'x-amz-meta-user_id', ...spoofed].map((name) => [name, '1'])),
  )
  assert.deepEqual(
    Object.keys(passed).filter((name) => name.includes('_')),
    ['api_key', 'x-amz-meta-user_id'],
  )
})

test('accepts protocol lists and addresses with ports from a chain of proxies', () => {
  const client = (headers: Record<string, string>) =>
    clientOf({ remoteAddress: '10.0.0.2', isEncrypted: false }, headers, trusted)
  for (const sent of ['https, https', 'https,http', 'HTTPS', 'wss']) {
    assert.equal(client({ 'x-forwarded-proto': sent }).protocol, 'https', sent)
  }
  assert.equal(client({ 'x-forwarded-proto': 'http, https' }).protocol, 'http')
  const addresses = {
    '198.51.100.7:4711, 10.1.1.1:80': '198.51.100.7',
    '[2001:db8::1]:4711': '2001:db8::1',
    '2001:db8::1': '2001:db8::1',
    '::ffff:198.51.100.7': '198.51.100.7',
  }
  for (const [sent, address] of Object.entries(addresses)) {
    assert.equal(client({ 'x-forwarded-for': sent }).address, address, sent)
  }
})

test('keeps every cookie and drops hop-by-hop headers in a response', () => {
  const sent = { 'set-cookie': ['a=1', 'b=2'], connection: 'close', 'x-own': 'x' }
  assert.deepEqual(clientHeaders(sent), [
    ['set-cookie', ['a=1', 'b=2']],
    ['x-own', 'x'],
  ])
})

test("rewrites a redirect to the instance's own port as a path on the host", () => {
  const leads = (location: string): unknown => clientHeaders({ location }, '4711')[0]?.[1]
  assert.equal(leads('http://localhost:4711/cart?a=1'), '/cart?a=1')
  assert.equal(leads('https://0.0.0.0:4711'), '/')
  for (const other of ['http://localhost:8400/callback?code=1', 'https://shop.example:4711/', '/cart']) {
    assert.equal(leads(other), other)
  }
})

/** Starts a WebSocket handshake. @returns the gateway's own response, and the `traceparent` if it forwarded the request */
async function upgrade({ host = {}, connection = {}, headers = {}, isPublic = true, traceRatio = 1 }) {
  let trace = ''
  const ignore = (): void => {}
  const traced = (_socket: unknown, passed: string[]): void => {
    trace = passed[passed.indexOf('traceparent') + 1] ?? ''
  }
  const forwarded = (): never => {
    throw new Error('This test has no instance')
  }
  const proxy = new GatewayProxy({
    clock: new ManualClock(),
    random: systemRandom,
    assets: { applyHosts: ignore },
    admission: { headersOf: () => [] },
    traffic: { socketOpened: ignore, responded: ignore, failed: ignore, traced, forwarded },
    tunnels: { take: () => ({ stream: Object.assign(new PassThrough(), { close: ignore }) }), allowCut: ignore },
  } as unknown as GatewayProxyNeeds)
  const name = 'shop.example'
  const plan = {
    gateway: { httpsPort: 443, trustedProxies: [] },
    certificates: [{ name, isPublic }],
    hosts: [{ name, path: '/', service: 'shop', ...host }],
  }
  proxy.applyPlan(plan as unknown as GatewayPlan, traceRatio)
  const request = {
    url: '/live?a=1',
    rawHeaders: [],
    headers: { host: name, upgrade: 'websocket', ...headers },
    socket: { remoteAddress: '203.0.113.9', ...connection },
  }
  const socket = new PassThrough()
  await proxy.upgrade(request as unknown as IncomingMessage, socket, Buffer.alloc(0))
  return { response: String(socket.read()), trace }
}

test('redirects a plain WebSocket to HTTPS instead of asking for a password', async () => {
  const host = { passwordHash: 'hash' }
  const { response } = await upgrade({ host })
  assert.match(response, /^HTTP\/1.1 308 .*location: https:\/\/shop.example\/live\?a=1\r/s)
  assert.match((await upgrade({ host, connection: { encrypted: true } })).response, /^HTTP\/1.1 401/)
  assert.match((await upgrade({ host, isPublic: false })).response, /^HTTP\/1.1 401/)
  assert.ok((await upgrade({})).trace, 'an open host still gets the request')
})

test('samples new traces at the configured ratio, and keeps the decision of a client', async () => {
  assert.match((await upgrade({ traceRatio: 1 })).trace, /-01$/)
  assert.match((await upgrade({ traceRatio: 0 })).trace, /-00$/)
  assert.equal((await upgrade({ traceRatio: 0, headers: { traceparent: TRACE } })).trace, TRACE)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClientHistory } from '../../../src/gateway/client-history.ts'
import type { Host, HostChange } from '../../../src/gateway/contract/gateway-admin.ts'
import { findDominantClient } from '../../../src/gateway/coordinator/dominant-client.ts'
import { StoredHosts } from '../../../src/gateway/coordinator/stored-hosts.ts'
import { HostTable } from '../../../src/gateway/host-table.ts'
import { ClientCheck } from '../../../src/gateway/process/client-check.ts'
import { ClientCounter } from '../../../src/gateway/process/client-counter.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { MemoryStore } from '../../support/memory-store.ts'

const SHOP = { name: 'shop.example', path: '/', service: 'shop', by: 'test', atMs: 0 }

function gatewayWith(...hosts: Partial<Host>[]) {
  const clock = new ManualClock()
  const check = new ClientCheck({ clock })
  const table = new HostTable(hosts.map((host) => ({ ...SHOP, ...host })))
  const refusalOf = (address: string, path = '/') =>
    check.refusalOf(table.clientRulesFor(SHOP.name, table.find(SHOP.name, path) as Host, path) ?? [], address)
  return { clock, refusalOf, statusOf: (address: string, path?: string) => refusalOf(address, path)?.status ?? 200 }
}

test('a client over its limit is told when to retry, and its refused requests do not delay that', () => {
  const { clock, refusalOf, statusOf } = gatewayWith({ rateLimit: '2/m' })
  assert.deepEqual(
    [1, 2, 3, 4].map(() => statusOf('192.0.2.1')),
    [200, 200, 429, 429],
  )
  assert.deepEqual(refusalOf('192.0.2.1')?.headers, { 'retry-after': '30' })
  assert.equal(statusOf('192.0.2.2'), 200)

  clock.advance(30_000)
  assert.deepEqual([statusOf('192.0.2.1'), statusOf('192.0.2.1')], [200, 429])
})

test('an IPv6 /64 is one client, and so are an IPv4 address and its mapped form', () => {
  const { statusOf } = gatewayWith({ rateLimit: '1/h' })
  const addresses = ['2001:db8::1', '2001:DB8:0:0:5::2', '2001:db8:0:1::1', '192.0.2.1', '::ffff:192.0.2.1']
  assert.deepEqual(
    addresses.map((address) => statusOf(address)),
    [200, 429, 200, 200, 429],
  )
})

test("a user's rules cover the paths below in any spelling, and a file's rules only its own host", () => {
  const root = { deny: ['192.0.2.0/28'], fileRules: { deny: ['::ffff:192.0.2.99'] } }
  const { statusOf } = gatewayWith(root, { path: '/login', service: 'accounts', rateLimit: '1/h' })
  assert.equal(statusOf('192.0.2.1', '/login'), 403)
  assert.deepEqual([statusOf('192.0.2.99'), statusOf('192.0.2.99', '/login')], [403, 200])
  assert.deepEqual(
    ['/login', '/%6cogin', '/x/../login', '/'].map((path) => statusOf('192.0.2.50', path)),
    [200, 429, 429, 200],
  )
})

test('simultaneous edits of a deny list all take effect, and invalid ones change nothing', async () => {
  const hosts = new StoredHosts({ store: new MemoryStore() }, () => {})
  const change = (edit: Partial<HostChange>) => hosts.set({ ...SHOP, ...edit })
  await Promise.all(['192.0.2.1', '2001:DB8:0:0::/64', '192.0.2.1/32'].map((range) => change({ addDeny: [range] })))
  await assert.rejects(change({ addDeny: ['192.0.2.1/33'] }), /Cannot deny "192.0.2.1\/33"/)
  await assert.rejects(change({ removeDeny: ['192.0.2.1', '2001:db8::1'] }), /2001:db8::1 is not an entry/)
  await assert.rejects(change({ addDeny: Array.from({ length: 255 }, (_, at) => `10.0.0.${at}`) }), /at most 256/)
  assert.deepEqual(hosts.get(SHOP)?.deny, ['192.0.2.1', '2001:db8::/64'])

  assert.deepEqual(await change({ removeDeny: ['::ffff:192.0.2.1', '2001:db8:0::/64'] }), SHOP)
})

test('a dominant client is found among thousands, unless other gateways outweigh it or it has left', async () => {
  const clock = new ManualClock()
  const counter = new ClientCounter()
  for (let at = 0; at < 3_000; at++) counter.add('shop', `10.0.${at >> 8}.${at & 255}`, { headers: {} }, 5)
  const headers = { 'user-agent': `bot\u009b${'x'.repeat(999)}` }
  for (let at = 0; at < 6_000; at++) counter.add('shop', `2001:db8::${at}`, { headers }, 400)
  const history = new ClientHistory(clock)
  history.add(counter.take())
  const ask = async (nodeId: string): Promise<unknown> => {
    if (nodeId === 'old') throw new Error('Unknown method')
    return nodeId === 'busy' ? { requests: 4_000, busiest: [] } : history.of('shop')
  }

  const known = { nodes: [], proxies: [] }
  const found = await findDominantClient(['edge', 'old'], ask, known)
  assert.equal(found?.client, '2001:db8:0:0::/64')
  assert.equal(found.concurrency, 80)
  assert.equal(found.userAgent, `bot?${'x'.repeat(196)}`)
  assert.equal(await findDominantClient(['edge', 'busy'], ask, known), undefined)

  clock.advance(30_000)
  assert.equal(await findDominantClient(['edge'], ask, known), undefined)
})

test("a path that is added by hand keeps the rules of its service's file", () => {
  const { statusOf } = gatewayWith(
    { fileRules: { deny: ['192.0.2.1'] } },
    { path: '/login', rateLimit: '10/m' },
    { path: '/blog', service: 'blog' },
  )
  assert.equal(statusOf('192.0.2.1', '/login'), 403)
  assert.equal(statusOf('192.0.2.1', '/blog'), 200)
})

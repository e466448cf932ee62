import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DAY_MS, HOUR_MS } from '../../../src/base/time.ts'
import type { RouteCounts } from '../../../src/gateway/contract/route-traffic.ts'
import { collectRoutes } from '../../../src/gateway/coordinator/collect-routes.ts'
import { pathPattern } from '../../../src/gateway/contract/path-pattern.ts'
import { RouteCounter, routeOf } from '../../../src/gateway/process/route-counter.ts'
import { RouteHistory } from '../../../src/gateway/route-history.ts'
import { fc } from '../../support/fast-check.ts'

/** Has no digits, so it is not taken for an ID. */
const word = (number: number): string =>
  number.toString(26).replace(/\d/g, (digit) => 'qrstuvwxyz'.charAt(Number(digit)))
const requestsIn = (routes: RouteCounts): number => routes.reduce((sum, [, { requests }]) => sum + requests, 0)

function gateway(hosts = ['shop']) {
  let nowMs = 0
  const counter = new RouteCounter()
  const history = new RouteHistory({ nowMs: () => nowMs })
  history.setHosts(new Set(hosts))
  return {
    history,
    request: (url: string, status = 200, host = 'shop'): void => {
      const route = counter.of(host, routeOf('GET', url), status)
      route.requests++
      if (status >= 500) route.failures++
    },
    report: (afterMs = 2_000): void => {
      const report = counter.take()
      assert.ok(report.flatMap(([, routes]) => routes).length <= 600 + hosts.length)
      history.add(report)
      nowMs += afterMs
    },
  }
}

test('a pattern has no query, ID or file name', () => {
  for (const [url, pattern] of Object.entries({
    '/?token=secret': '/',
    '/cart/;jsessionid=secret': '/cart',
    '/api/v2/orders/17/items/': '/api/v2/orders/:id/items',
    '/oauth2/3f2504e0-4f89-11d3-9a0c-0305e82c3301': '/oauth2/:id',
    '/users/ada@example.com/reset/aBcDeFgHiJk': '/users/:id/reset/:id',
    '/assets/index-B3x.js?v=1': '/assets/*.js',
    '/a/b/c/d/e/f/g/h': '/a/b/c/d/e/f/**',
  }))
    assert.equal(pathPattern(url), pattern)
  const path = fc.array(fc.string({ maxLength: 60, size: 'max' })).map((parts) => `/${parts.join('/')}`)
  fc.assert(
    fc.property(
      path,
      fc.string(),
      (each, query) => pathPattern(`${each}?${query}`) === pathPattern(each) && pathPattern(each).length < 220,
    ),
  )
})

test('pages with names are grouped, but one that fails keeps its row', () => {
  const { request, report, history } = gateway()
  for (let page = 0; page < 40; page++) request(`/blog/${word(page)}/comments`)
  request('/blog/broken/comments', 500)
  request('/wp-login.php', 404)
  report()
  const rows = history.of('shop', HOUR_MS).routes.map(([route, { requests }]) => `${route} ${requests}`)
  assert.deepEqual(rows.sort(), ['(not found) 1', 'GET /blog/*/comments 40', 'GET /blog/broken/comments 1'])
})

test('a million distinct paths are all counted in a bounded table, and do not hide a failing route', () => {
  const { request, report, history } = gateway()
  for (let count = 1; count <= 1_000_000; count++) {
    request(count % 2 ? `/${word(count)}` : `/tags/${word(count)}/${word(count)}`)
    if (count % 1_000 === 0) request('/cart/pay', 500)
    if (count % 10_000 === 0) report()
  }
  const { routes } = history.of('shop', DAY_MS)
  assert.ok(routes.length <= 100)
  assert.equal(requestsIn(routes), 1_001_000)
  assert.equal(new Map(routes).get('GET /cart/pay')?.failures, 1_000)
})

test('many hosts share one limit, and counts expire', () => {
  const hosts = Array.from({ length: 100 }, (_, index) => word(index))
  const { request, report, history } = gateway(hosts)
  for (const host of hosts) {
    for (let count = 0; count < 300; count++) request(`/${word(count)}/${word(count)}`, 200, host)
    report(0)
  }
  const all = (rangeMs: number): RouteCounts => hosts.flatMap((host) => history.of(host, rangeMs).routes)
  assert.ok(all(HOUR_MS).length <= 2_100)
  report(2 * HOUR_MS)
  assert.deepEqual([all(HOUR_MS), requestsIn(all(DAY_MS))], [[], 30_000])
  report(DAY_MS)
  assert.deepEqual(all(DAY_MS), [])
})

test('the leader adds up its gateways, and names those without a valid response', async () => {
  const { request, report, history } = gateway()
  request('/')
  report()
  const { routes, missing } = await collectRoutes(['a', 'b', 'odd', 'old'], async (nodeId) => {
    if (nodeId === 'old') throw new Error('Method not found')
    return nodeId === 'odd' ? {} : history.of('shop', HOUR_MS)
  })
  assert.deepEqual([requestsIn(routes), missing], [2, ['odd', 'old']])
})

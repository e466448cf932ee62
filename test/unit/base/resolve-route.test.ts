import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApiRoute, CallArguments } from '../../../src/api/types.ts'
import { resolveRoute, type RouteValues } from '../../../src/base/net/resolve-route.ts'

function pathOf<Route extends ApiRoute>(route: Route, ...[options]: CallArguments<Route>): string {
  return resolveRoute(route, options as RouteValues | undefined).path
}

test('splits a route into method and path, and percent-encodes path parameters', () => {
  assert.deepEqual(resolveRoute('DELETE /api/hosts/{host}', { params: { host: 'shop.example/a b?' } }), {
    method: 'DELETE',
    path: '/api/hosts/shop.example%2Fa%20b%3F',
  })
})

test('appends the query and omits undefined values', () => {
  assert.equal(
    pathOf('GET /api/audit', { query: { who: 'a&b', act: undefined, limit: 5 } }),
    '/api/audit?who=a%26b&limit=5',
  )
  assert.equal(pathOf('GET /api/audit', { query: { who: undefined } }), '/api/audit')
})

test('throws if a path parameter is missing', () => {
  // @ts-expect-error `params` is required
  assert.throws(() => pathOf('DELETE /api/secrets/{name}'), /Missing path parameter "name"/)
})

test('the type check rejects an unknown route, an unknown query parameter and a missing body', () => {
  // @ts-expect-error no such route
  assert.equal(pathOf('GET /api/audit/nonsense'), '/api/audit/nonsense')
  // @ts-expect-error no such parameter
  assert.equal(pathOf('GET /api/audit', { query: { actor: 'ada' } }), '/api/audit?actor=ada')
  // @ts-expect-error `body` is required
  assert.equal(pathOf('PUT /api/hosts'), '/api/hosts')
})

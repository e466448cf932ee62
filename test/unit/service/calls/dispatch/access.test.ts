import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Principal } from '../../../../../src/base/cluster/identity.ts'
import { refusalOf } from '../../../../../src/service/calls/dispatch/access.ts'

const SCOPE = { project: 'shop', services: ['shop-pay', 'shop-web'], keys: {}, isSeparate: true }
const CALLERS = {
  sibling: { kind: 'node', nodeId: 'b', role: 'worker', service: 'shop-web' },
  neighbour: { kind: 'node', nodeId: 'a', role: 'worker', service: 'blog-web' },
  operator: { kind: 'person', name: 'olga', role: 'operator' },
  viewer: { kind: 'person', name: 'vic', role: 'viewer' },
} satisfies Record<string, Principal>

function admitted(options: { isPublic: boolean; isUnmarked?: boolean }): string[] {
  const method = { service: 'shop-pay', name: 'charge', requiredRole: 'viewer', ...options } as never
  const scopes = { of: () => SCOPE, ofCaller: () => undefined } as never
  return Object.entries(CALLERS).flatMap(([name, caller]) => (refusalOf(method, caller, 'a', scopes) ? [] : name))
}

test("a project's unmarked Python method is open to its services and to whoever may deploy it", () => {
  assert.deepEqual(admitted({ isPublic: true, isUnmarked: true }), ['sibling', 'operator'])
  assert.deepEqual(admitted({ isPublic: false }), ['sibling'])
  assert.deepEqual(admitted({ isPublic: true }), Object.keys(CALLERS))
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { stopOrder } from '../../../src/base/async/stop-order.ts'
import { fc } from '../../support/fast-check.ts'

const orderOf = (needs: Record<string, string[]>) => [...stopOrder(new Map(Object.entries(needs)))]

test('a service waits for its direct and indirect clients, and for nothing else', () => {
  assert.deepEqual(orderOf({ db: [], api: ['db', 'elsewhere'], web: ['api'], mail: [] }), [
    ['mail', []],
    ['web', []],
    ['api', ['web']],
    ['db', ['api', 'web']],
  ])
})

test('the services of a cycle stop together, after its clients and before what it needs', () => {
  assert.deepEqual(orderOf({ a: ['a', 'b'], b: ['a', 'db'], db: [], web: ['b'] }), [
    ['web', []],
    ['a', ['web']],
    ['b', ['web']],
    ['db', ['a', 'b', 'web']],
  ])
})

test('in any graph, a service waits only for services that come before it', () => {
  const name = fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f')
  fc.assert(
    fc.property(fc.dictionary(name, fc.array(name, { maxLength: 3 })), (needs) => {
      const stopped = new Set<string>()
      for (const [service, clients] of orderOf(needs)) {
        for (const client of clients) assert.ok(stopped.has(client))
        stopped.add(service)
      }
      assert.equal(stopped.size, Object.keys(needs).length)
    }),
  )
})

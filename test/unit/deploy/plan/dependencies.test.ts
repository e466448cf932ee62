import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startOrder, stopOrderOf, unmetDependency } from '../../../../src/deploy/plan/index.ts'
import { fc } from '../../../support/fast-check.ts'

function on(
  service: string,
  ...names: string[]
): { service: string; dependsOn: { service: string; healthy: boolean }[] } {
  return { service, dependsOn: names.map((name) => ({ service: name, healthy: true })) }
}

test('orders each service after its dependencies', () => {
  const services = [on('web', 'api', 'cache'), on('api', 'db'), on('cache'), on('db'), on('audit')]
  assert.deepEqual(startOrder(services), { order: ['db', 'api', 'audit', 'cache', 'web'] })
  assert.deepEqual(startOrder([on('web', 'elsewhere')]), { order: ['web'] })
  assert.deepEqual(startOrder([]), { order: [] })
})

test('reports the full path of a cycle', () => {
  assert.deepEqual(startOrder([on('a', 'b'), on('b', 'c'), on('c', 'b')]), { cycle: ['b', 'c', 'b'] })
  assert.deepEqual(startOrder([on('a', 'a')]), { cycle: ['a', 'a'] })
})

test('handles a chain of thousands of services', () => {
  const chain = Array.from({ length: 3_000 }, (_, i) => on(`s${i}`, ...(i > 0 ? [`s${i - 1}`] : [])))
  const found = startOrder(chain)
  assert.ok('order' in found && found.order.length === 3_000)
})

test('always returns a valid order or a real cycle', () => {
  const names = ['a', 'b', 'c', 'd', 'e']
  const graph = fc.array(fc.tuple(fc.constantFrom(...names), fc.constantFrom(...names)), { maxLength: 8 })
  fc.assert(
    fc.property(graph, (edges) => {
      const services = names.map((name) => on(name, ...edges.filter(([from]) => from === name).map(([, to]) => to)))
      const found = startOrder(services)
      if ('cycle' in found) {
        assert.equal(found.cycle[0], found.cycle.at(-1))
        for (const [i, name] of found.cycle.slice(0, -1).entries()) {
          assert.ok(edges.some(([from, to]) => from === name && to === found.cycle[i + 1]))
        }
      } else {
        assert.deepEqual([...found.order].sort(), names)
        for (const [from, to] of edges) assert.ok(found.order.indexOf(to) < found.order.indexOf(from))
      }
    }),
  )
})

test('reports the dependency that a service is waiting for', () => {
  const service = {
    service: 'web',
    dependsOn: [
      { service: 'db', healthy: true },
      { service: 'log', healthy: false },
    ],
  }
  const present = new Map([['db', { running: 1, healthy: 1 }]])
  assert.equal(unmetDependency(service, new Map()), 'waiting for db, which is not running')
  assert.equal(
    unmetDependency(service, new Map([['db', { running: 2, healthy: 0 }]])),
    'waiting for db, which is running but not healthy',
  )
  assert.equal(unmetDependency(service, present), 'waiting for log, which is not running')
  assert.equal(unmetDependency(service, new Map([...present, ['log', { running: 1, healthy: 0 }]])), undefined)
})

test('a deployment stops before the services that it uses or depends on', () => {
  const order = stopOrderOf([on('db'), { ...on('api'), uses: { sql: 'db:sql' } }, on('web', 'api')])
  assert.deepEqual([...order.keys()], ['web', 'api', 'db'])
})

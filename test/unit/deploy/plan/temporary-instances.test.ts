import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { place } from '../../../../src/deploy/plan/index.ts'
import { Cluster, deployment, GIB, node, nodes } from './fixture.ts'
import { Simulation } from './simulation.ts'
import { seeds } from '../../../support/seed.ts'

const DEAD = { status: 'dead', awayForMs: 0 } as const
const ALIVE = { status: 'alive', awayForMs: 0 } as const

function running(nodeCount: number, fields: Partial<Deployment>): Cluster {
  return new Cluster(nodes(nodeCount), deployment(fields)).run(8)
}

test("replaces a failed node's replicas after two seconds, and keeps the replacements once the node is gone", () => {
  const cluster = running(3, { count: 6 })
  cluster.set('n3', DEAD)
  cluster.run(1)
  assert.equal(cluster.counts, 'n1:2 n2:2 n3:2')
  assert.equal(cluster.nextMs, 1_000)
  assert.equal(cluster.run(1).counts, 'n1:3 n2:3 n3:2')
  assert.equal(cluster.run(27).counts, 'n1:3 n2:3 n3:2')
  assert.deepEqual(cluster.run(1).plan.nodes, [
    { nodeId: 'n1', generation: 1, instances: 3 },
    { nodeId: 'n2', generation: 1, instances: 3 },
  ])
})

test('removes the replacements only once the instances of the returned node are healthy', () => {
  const cluster = running(3, { count: 6 })
  cluster.set('n3', DEAD)
  cluster.run(10)
  cluster.behaviour.set('n3/1', 'slow')
  cluster.set('n3', ALIVE)
  assert.equal(cluster.run(5).counts, 'n1:3 n2:3 n3:2')
  cluster.behaviour.clear()
  assert.equal(cluster.run(1).counts, 'n1:2 n2:2 n3:2')
})

test('empties a drained node once a temporary instance stands in for its unhealthy replacement', () => {
  const cluster = running(2, { count: 2, placement: { labels: {}, perNodeMax: 1 } })
  cluster.nodes.set('n3', node('n3'))
  cluster.behaviour.set('n3/1', 'crash')
  cluster.set('n1', { isDraining: true })
  assert.equal(cluster.run(5).counts, 'n1:1 n2:1 n3:1')
  cluster.nodes.set('n4', node('n4'))
  cluster.behaviour.set('n4/1', 'slow')
  cluster.set('n3', DEAD)
  cluster.run(5)
  cluster.set('n3', ALIVE)
  assert.equal(cluster.run(5).counts, 'n1:1 n2:1 n3:1 n4:1')
  cluster.behaviour.delete('n4/1')
  assert.equal(cluster.run(1).counts, 'n2:1 n3:1 n4:1')
  cluster.behaviour.clear()
  assert.equal(cluster.run(1).counts, 'n2:1 n3:1')
})

test('keeps the replacements while a restarted coordinator has not seen any node', () => {
  const cluster = running(3, { count: 6 })
  cluster.set('n3', DEAD)
  cluster.run(5)
  for (const nodeId of ['n1', 'n2', 'n3'])
    cluster.set(nodeId, { ...DEAD, isUnseen: true, capacity: { cpus: 0, memoryBytes: 0 } })
  assert.equal(cluster.run(3).counts, 'n1:3 n2:3 n3:2')
  for (const nodeId of ['n1', 'n2']) cluster.nodes.set(nodeId, node(nodeId))
  assert.equal(cluster.run(3).counts, 'n1:3 n2:3 n3:2')
})

test('starts none for a single instance, a service with data, a node that has left, or one that has not been seen yet', () => {
  const away = { status: 'dead', awayForMs: 10_000 } as const
  const placed = { service: 'shop', nodeId: 'n1', instances: 1 }
  const temporary = (count: Deployment['count'], first = node('n1', away), more = {}) =>
    place({ deployments: [deployment({ count })], nodes: [first, node('n2')], placed: [{ ...placed, ...more }] })
      .services[0]?.temporary
  assert.deepEqual(temporary(2), new Map([['n2', 1]]))
  assert.equal(temporary(1), undefined)
  assert.equal(temporary('every'), undefined)
  assert.equal(temporary(2, node('n1', away), { data: 'there' }), undefined)
  assert.equal(temporary(2, node('n1', { ...away, status: 'left' })), undefined)
  assert.equal(temporary(2, node('n1', { ...away, isUnseen: true })), undefined)
})

test('gives them only the capacity that no regular instance needs', () => {
  const reserve = { memoryMb: 1_024, cpus: 0 }
  const { services } = place({
    deployments: [deployment({ service: 'api', count: 2, reserve }), deployment({ service: 'web', reserve })],
    nodes: [
      node('n1', { status: 'dead', awayForMs: 10_000 }),
      node('n2', { capacity: { cpus: 4, memoryBytes: 2 * GIB } }),
    ],
    placed: [
      { service: 'api', nodeId: 'n1', instances: 1 },
      { service: 'api', nodeId: 'n2', instances: 1, temporary: 1 },
    ],
  })
  assert.deepEqual(services[0]?.temporary, new Map())
  assert.deepEqual(services[0]?.problems, [])
  assert.deepEqual(services[1]?.nodes, new Map([['n2', 1]]))
})

test('runs the last good version on a node that a rollout does not watch', () => {
  const cluster = running(3, { count: 2 })
  const [, lost] = cluster.plan.nodes.map(({ nodeId }) => nodeId)
  cluster.set(lost as string, DEAD)
  cluster.change(deployment({ generation: 2, count: 2 }))
  const temporary = cluster.run(5).plan.nodes.filter((each) => each.temporary)
  assert.deepEqual(
    temporary.map(({ generation, instances }) => [generation, instances]),
    [[1, 1]],
  )
  assert.equal(cluster.run(60).plan.rollout.state, 'succeeded')
  assert.deepEqual(
    cluster.plan.nodes.map(({ generation }) => generation),
    [2, 2],
  )
})

test('restores the capacity within the grace period after any crash, and leaves the other instances running', () => {
  for (const seed of seeds(100)) {
    const sim = new Simulation(seed, 2 + (seed % 4))
    const run = (seconds: number, check = () => {}): void => {
      for (let i = 0; i < seconds; i++) {
        sim.tick(1_000)
        check()
      }
    }
    const count = sim.pick([2, 3, 5, 8])
    sim.deploy(deployment({ count }))
    run(20)
    const before = sim.plan('shop')?.nodes
    const lost = sim.pick(sim.nodes)
    lost.crash()
    const ids = (): string[] => sim.nodes.flatMap((each) => each.running.get('shop') ?? []).map(({ id }) => id)
    const survivors = ids()
    // The model declares a node dead after four seconds, and may deliver a plan late.
    run(14)
    const isServed = (): void => assert.ok(sim.healthy('shop') >= count, `seed ${seed}`)
    const outageS = sim.pick([0, 10, 40])
    run(outageS, isServed)
    lost.isAlive = true
    run(20, isServed)
    assert.equal(sim.healthy('shop'), count, `seed ${seed}`)
    for (const id of survivors) assert.ok(ids().includes(id), `seed ${seed}`)
    if (outageS < 40) assert.deepEqual(sim.plan('shop')?.nodes, before, `seed ${seed}`)
  }
})

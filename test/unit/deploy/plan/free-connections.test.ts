import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  type ConnectionUse,
  type DatabaseEvidence,
  databaseToFree,
  withConnectionAdvice,
} from '../../../../src/deploy/plan/free-connections.ts'
import { cancelChange, indexPlans } from '../../../../src/deploy/plan/index.ts'
import { Cluster, deployment, nodes } from './fixture.ts'

const FULL: ConnectionUse = { database: 'db', free: 0, own: 97 }
const REFUSED = 'FATAL:  sorry, too many clients already'

/** Returns a cluster in which the second generation has just crashed on the first of two nodes. */
function afterCrash(connections: DatabaseEvidence['connections']): Cluster {
  const cluster = new Cluster(nodes(2), deployment({ count: 2 })).run(10)
  cluster.databases = { connections }
  cluster.behaviour.set('*/2', 'crash')
  cluster.change(deployment({ generation: 2, count: 2 }))
  return cluster.run(1)
}

/** Describes the nodes' assignments as INSTANCESxGENERATION. */
function assigned({ plan }: Cluster): string {
  const all = [...indexPlans([plan]).assignments.values()].flat()
  return all.map(({ instances, generation }) => `${instances}x${generation}`).join(' ')
}

test('a version that holds every connection stops everywhere, and requests wait for its replacement', () => {
  const cluster = afterCrash([FULL])
  assert.equal(assigned(cluster), '0x1 0x1')
  assert.deepEqual([...indexPlans([cluster.plan]).held.keys()], ['n1', 'n2'])

  cluster.behaviour.clear()
  assert.equal(assigned(cluster.run(1)), '1x2 1x2')
  assert.equal(cluster.run(10).plan.rollout.state, 'succeeded')
})

test('the stopped version returns after a second failure, a cancellation, or a node that does not stop', () => {
  const failed = afterCrash([FULL])
  const cancelled = afterCrash([FULL])
  cancelled.plan = cancelChange(cancelled.plan, 'cancelled', cancelled.wallMs)
  const stuck = afterCrash([FULL])
  stuck.behaviour.set('n2/1', 'old-stopping')
  stuck.run(180).behaviour.clear()

  for (const cluster of [failed, cancelled, stuck]) {
    assert.equal(cluster.run(5).plan.rollout.state, 'rolled-back')
    assert.equal(assigned(cluster), '1x1 1x1')
  }
})

test('a failure waits for the count of connections, and stops nothing if that stays unknown', () => {
  const cluster = afterCrash('pending').run(3)
  assert.equal(assigned(cluster), '1x2 1x1')

  cluster.databases = { connections: [] }
  assert.equal(assigned(cluster.run(1)), '1x1 1x1')
})

test('the running version stops only if its own connections are in the way', () => {
  const busy = { database: 'db', free: 37, own: 60 }
  assert.equal(databaseToFree({ reason: REFUSED }, [busy]), 'db')
  assert.equal(databaseToFree({ reason: 'SyntaxError' }, [busy]), undefined)
  assert.equal(databaseToFree({ reason: REFUSED }, [{ ...busy, free: 87, own: 10 }]), undefined)

  const ofWorker = [{ ...FULL, own: 2, other: { service: 'worker', count: 95 } }]
  assert.equal(databaseToFree({ reason: REFUSED }, ofWorker), undefined)
  assert.match(withConnectionAdvice({ reason: REFUSED }, 'web', ofWorker), /worker holds 95 .* p2p restart worker/)
  assert.match(withConnectionAdvice({ reason: REFUSED }, 'web', []), /p2p stop web && p2p start web/)
})

test('a release command runs again only if it was refused a connection', () => {
  assert.equal(databaseToFree({ reason: 'exited', releaseCommandOutput: [REFUSED] }, [FULL]), 'db')
  assert.equal(databaseToFree({ reason: 'exited', releaseCommandOutput: ['duplicate key'] }, [FULL]), undefined)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { leaderOf, mayLead } from '../../../src/base/cluster/leader.ts'
import { createSimulatedCluster, type SimulatedCluster } from '../../../src/testing/index.ts'
import { SEED } from '../../support/seed.ts'

function follows(cluster: SimulatedCluster, nodeId: string, leader: string): boolean {
  return leaderOf(cluster.gossip(nodeId))?.record.nodeId === leader
}

test('no node obeys a frozen leader that resumes after another was elected', async () => {
  const cluster = createSimulatedCluster({ nodes: 6, coordinators: 3, seed: SEED + 4 })
  await cluster.start()
  cluster.gossip('n0').update({ term: 1 })
  await cluster.runUntil('n0 leads', () => cluster.nodeIds.every((id) => follows(cluster, id, 'n0')), 10_000)
  cluster.stop('n0')
  await cluster.run(8_000)
  cluster.gossip('n1').update({ term: 2 })
  await cluster.run(22_000)
  cluster.resume('n0')
  const others = cluster.nodeIds.slice(1)
  await cluster.runUntil(
    'n0 is back and follows n1',
    () => {
      for (const id of others) assert.equal(mayLead(cluster.gossip(id), 'n0'), false)
      return cluster.allSee('n0', 'alive') && follows(cluster, 'n0', 'n1')
    },
    30_000,
  )
})

test('a node that can only dial out keeps a channel to every coordinator of a large cluster', async () => {
  const cluster = createSimulatedCluster({ nodes: 80, coordinators: 3, seed: SEED + 5, isEstablished: true })
  cluster.hide('n79')
  await cluster.start()
  const hasChannel = (id: string): boolean => cluster.network.nodeOf('n79').peers.get(id) !== undefined
  for (const [id, term] of [
    ['n0', 1],
    ['n1', 0],
    ['n2', 0],
  ] as const)
    cluster.gossip(id).update({ term, labels: { changed: 'yes' } })
  await cluster.runUntil('three channels', () => ['n0', 'n1', 'n2'].every(hasChannel), 4_000)
  cluster.kill('n2')
  await cluster.run(1_000)
  cluster.boot('n2')
  await cluster.runUntil('a channel to the restarted standby', () => hasChannel('n2'), 5_000)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineService, method, z } from '../../../src/service/sdk/index.ts'
import { createSimulatedCluster, type SimulatedCluster } from '../../../src/testing/index.ts'
import { SEED } from '../../support/seed.ts'

const files = () => [
  defineService({
    name: 'files',
    version: '1.0.0',
    description: 'Returns text of a given length',
    methods: {
      read: method({
        description: 'Returns text of a given length',
        public: true,
        timeoutMs: 60_000,
        params: z.object({ bytes: z.number() }),
        handler: ({ bytes }) => 'x'.repeat(bytes),
      }),
    },
  }),
]

async function started(nodes: number, hidden: string[] = []): Promise<SimulatedCluster> {
  const cluster = createSimulatedCluster({ nodes, seed: SEED, services: files })
  for (const nodeId of hidden) cluster.hide(nodeId)
  await cluster.start()
  await cluster.runUntil('all nodes have joined', () => cluster.isConverged(), 20_000)
  await cluster.run(5_000)
  return cluster
}

function read(cluster: SimulatedCluster, from: string, to: string, bytes: number): Promise<string> {
  return cluster.proxy(from).files[to].read({ bytes }, { timeoutMs: 60_000 })
}

function relayOf(cluster: SimulatedCluster, from: string, to: string): string | undefined {
  return cluster.network.nodeOf(from).peers.get(to)?.relay
}

test('relays calls between two nodes behind NAT, and changes the relay when it dies', async () => {
  const cluster = await started(4, ['n2', 'n3'])
  assert.equal(await cluster.settled(read(cluster, 'n2', 'n3', 1)), 'x')
  const first = relayOf(cluster, 'n2', 'n3') as string
  cluster.crash(first)
  await cluster.run(60_000)
  assert.equal(await cluster.settled(read(cluster, 'n3', 'n2', 1)), 'x')
  assert.deepEqual([first, relayOf(cluster, 'n2', 'n3')].sort(), ['n0', 'n1'])
})

test('relays around a one-way cut, and returns to the direct path when it heals', async () => {
  const cluster = await started(3)
  cluster.block('n1', 'n2')
  await cluster.run(60_000)
  assert.equal(await cluster.settled(read(cluster, 'n1', 'n2', 1)), 'x')
  assert.equal(relayOf(cluster, 'n1', 'n2'), 'n0')
  cluster.heal()
  await cluster.run(31_000)
  assert.equal(await cluster.settled(read(cluster, 'n1', 'n2', 1)), 'x')
  assert.equal(relayOf(cluster, 'n1', 'n2'), undefined)
})

test('sends a large response at the rate of a slow link, while small calls overtake it and no node is suspected', async () => {
  const cluster = await started(3)
  cluster.limit('n1', 512_000)
  const startMs = cluster.clock.nowMs()
  const changes = cluster.changes.length
  const large = read(cluster, 'n0', 'n1', 640_000)
  await cluster.run(1_000)
  await cluster.settled(read(cluster, 'n0', 'n1', 1), 500)
  assert.equal((await cluster.settled(large)).length, 640_000)
  assert.equal(Math.round((cluster.clock.nowMs() - startMs) / 1_000), 10)
  assert.deepEqual(cluster.changes.slice(changes), [])
  assert.throws(() => cluster.limit('n1', 0), /Invalid bandwidth/)
})

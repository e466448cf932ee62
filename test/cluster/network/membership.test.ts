import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  createSimulatedCluster,
  type SimulatedCluster,
  type SimulatedClusterOptions,
} from '../../../src/testing/index.ts'
import { SEED, seeds } from '../../support/seed.ts'

const MINUTE_MS = 60_000

/** Evaluates the condition at most every 50 ms of virtual time, because it is polled after each of thousands of events. */
function now(cluster: SimulatedCluster, condition: () => boolean): () => boolean {
  let askedMs = Number.NEGATIVE_INFINITY
  return () => {
    if (cluster.clock.nowMs() - askedMs < 50) return false
    askedMs = cluster.clock.nowMs()
    return condition()
  }
}

async function converged(cluster: SimulatedCluster, withinMs: number): Promise<number> {
  return cluster.runUntil(
    'equal views',
    now(cluster, () => cluster.isConverged()),
    withinMs,
  )
}

async function running(options: SimulatedClusterOptions): Promise<SimulatedCluster> {
  const cluster = createSimulatedCluster(options)
  await cluster.start()
  await converged(cluster, 30_000)
  return cluster
}

for (const nodes of [3, 20, 100]) {
  test(`${nodes} nodes started within 1 s converge within another 2 s`, async () => {
    const cluster = createSimulatedCluster({ nodes, seed: SEED + 10, exampleServices: 2 })
    await cluster.start()
    await converged(cluster, 2_000)
    assert.equal(cluster.gossip('n1').members().length, nodes)
  })
}

test('a join and a record change reach all nodes within 1 s', async () => {
  const cluster = createSimulatedCluster({ nodes: 30, seed: SEED + 11 })
  for (const nodeId of cluster.nodeIds.slice(0, -1)) cluster.boot(nodeId)
  await converged(cluster, 10_000)
  cluster.boot('n29')
  await converged(cluster, 1_000)
  cluster.gossip('n7').update({ labels: { zone: 'cellar' } })
  const hasArrived = (id: string): boolean => cluster.gossip(id).get('n7')?.record.labels.zone === 'cellar'
  await cluster.runUntil(
    'the record everywhere',
    now(cluster, () => cluster.running.every(hasArrived)),
    1_000,
  )
})

for (const nodes of [2, 3, 5, 30]) {
  test(`all ${nodes} nodes detect a killed process within 2 s`, async () => {
    const cluster = await running({ nodes, seed: SEED + 20 })
    await cluster.run(60_000)
    cluster.kill('n1')
    await cluster.runUntil('n1 dead everywhere', () => cluster.allSee('n1', 'dead'), 2_000)
  })
}

for (const lossRatio of [0, 0.1]) {
  test(`100 nodes at ${lossRatio * 100} % loss detect vanished machines within 15 s`, async () => {
    const cluster = await running({ nodes: 100, seed: SEED + 30, conditions: { lossRatio } })
    for (const nodeId of ['n42', 'n43', 'n0']) {
      cluster.crash(nodeId)
      await cluster.runUntil(
        `${nodeId} dead everywhere`,
        now(cluster, () => cluster.allSee(nodeId, 'dead')),
        15_000,
      )
    }
  })
}

for (const lossRatio of [0, 0.05, 0.1, 0.25]) {
  test(`no node is falsely declared dead in 10 minutes at ${lossRatio * 100} % loss`, async () => {
    const cluster = await running({ nodes: 20, seed: SEED + 40, conditions: { lossRatio } })
    await cluster.run(10 * MINUTE_MS)
    assert.deepEqual(
      cluster.changes.filter(({ status }) => status === 'dead'),
      [],
      `seed ${cluster.seed}`,
    )
  })
}

test('all nodes detect a real failure within 22 s at 25 % loss', async () => {
  for (const seed of seeds(3).map((each) => each + 50)) {
    const cluster = await running({ nodes: 30, seed, conditions: { lossRatio: 0.25 } })
    cluster.crash('n9')
    await cluster.runUntil(
      'n9 dead everywhere',
      now(cluster, () => cluster.allSee('n9', 'dead')),
      22_000,
    )
  }
})

test('a worker is marked as left immediately when it stops, and as alive when it restarts', async () => {
  const cluster = await running({ nodes: 5, seed: SEED + 60 })
  await cluster.leave('n3')
  assert.ok(cluster.allSee('n3', 'left'))
  await cluster.run(MINUTE_MS)
  assert.ok(cluster.allSee('n3', 'left'))
  cluster.boot('n3')
  await cluster.runUntil('n3 back everywhere', () => cluster.allSee('n3', 'alive'), 1_000)
})

test('a killed worker that restarts before detection rejoins as a new incarnation', async () => {
  const cluster = await running({ nodes: 5, seed: SEED + 61 })
  const { incarnation } = cluster.gossip('n0').get('n3') ?? assert.fail()
  cluster.kill('n3')
  await cluster.run(300)
  cluster.boot('n3')
  await converged(cluster, 5_000)
  assert.ok((cluster.gossip('n0').get('n3')?.incarnation ?? 0) > incarnation)
  await cluster.run(MINUTE_MS)
  assert.ok(cluster.isConverged())
})

test('workers stay connected while the coordinator is down, and it rejoins them', async () => {
  const cluster = await running({ nodes: 6, seed: SEED + 62 })
  cluster.kill('n0')
  await converged(cluster, 3_000)
  await cluster.run(5 * MINUTE_MS)
  assert.ok(cluster.isConverged())
  cluster.boot('n0')
  await converged(cluster, 30_000)
})

/** A node that is isolated on its own first suspects a local fault (Lifeguard), so it takes up to a minute longer than the others. */
test('both sides of a partition declare each other dead within 90 s, and merge within 30 s after it heals', async () => {
  for (const [seed, groups] of [
    [
      71,
      [
        ['n0', 'n1', 'n2', 'n3', 'n4'],
        ['n5', 'n6', 'n7', 'n8', 'n9'],
      ],
    ],
    [72, [['n0'], ['n1', 'n2', 'n3', 'n4', 'n5', 'n6', 'n7', 'n8', 'n9']]],
    [
      73,
      [
        ['n0', 'n1', 'n2'],
        ['n3', 'n4', 'n5'],
        ['n6', 'n7', 'n8', 'n9'],
      ],
    ],
  ] as const) {
    const cluster = await running({ nodes: 10, seed })
    cluster.partition(groups)
    await cluster.run(1.5 * MINUTE_MS)
    assert.equal(cluster.statusOf('n0', 'n9'), 'dead')
    assert.equal(cluster.statusOf('n9', 'n0'), 'dead')
    cluster.heal()
    await converged(cluster, 30_000)
  }
})

test('two nodes that declared each other dead reconnect without a third node', async () => {
  const cluster = createSimulatedCluster({ nodes: 2, seed: SEED + 80 })
  await cluster.start()
  await converged(cluster, 10_000)
  cluster.partition([['n0'], ['n1']])
  await cluster.run(60 * MINUTE_MS)
  assert.deepEqual([cluster.statusOf('n0', 'n1'), cluster.statusOf('n1', 'n0')], ['dead', 'dead'])
  cluster.heal()
  await converged(cluster, 30_000)
})

test('two nodes with a one-way or two-way link failure stay alive through indirect probes', async () => {
  const cluster = await running({ nodes: 6, seed: SEED + 81 })
  cluster.block('n1', 'n2')
  cluster.block('n3', 'n4')
  cluster.block('n4', 'n3')
  await cluster.run(5 * MINUTE_MS)
  assert.ok(cluster.isConverged(), cluster.describe())
  assert.deepEqual(
    cluster.changes.filter(({ status }) => status === 'dead'),
    [],
  )
})

test('a process paused for 20 s declares no node dead and rejoins within 10 s', async () => {
  for (const seed of seeds(3).map((each) => each + 90)) {
    const cluster = await running({ nodes: 10, seed })
    cluster.stop('n4')
    await cluster.run(20_000)
    cluster.resume('n4')
    await converged(cluster, 10_000)
    await cluster.run(MINUTE_MS)
    assert.deepEqual(
      cluster.changes.filter(({ observer, status }) => observer === 'n4' && status === 'dead'),
      [],
      `seed ${seed}`,
    )
  }
})

test('CPU-starved processes cause no false deaths and recover immediately', async () => {
  const cluster = await running({ nodes: 10, seed: SEED + 95 })
  const starved = ['n4', 'n7']
  for (const nodeId of starved) cluster.starve(nodeId, { runMs: 30, hangMs: 900 })
  await cluster.run(5 * MINUTE_MS)
  for (const nodeId of starved) cluster.resume(nodeId)
  await converged(cluster, 10_000)
  assert.deepEqual(
    cluster.changes.filter(({ status }) => status === 'dead'),
    [],
  )
})

test('outbound-only nodes stay members of a cluster that is too large for a full mesh', async () => {
  const cluster = createSimulatedCluster({ nodes: 90, seed: SEED + 96 })
  const hidden = ['n20', 'n40', 'n60', 'n80']
  for (const nodeId of hidden) cluster.hide(nodeId)
  await cluster.start()
  await converged(cluster, 30_000)
  await cluster.run(4 * MINUTE_MS)
  assert.deepEqual(
    cluster.changes.filter(({ status }) => status === 'dead'),
    [],
  )
  cluster.crash('n40')
  await cluster.runUntil(
    'n40 dead everywhere',
    now(cluster, () => cluster.allSee('n40', 'dead')),
    15_000,
  )
})

test('a node in a large cluster keeps a bounded number of channels and rarely dials', async () => {
  const cluster = createSimulatedCluster({ nodes: 150, seed: SEED + 97 })
  await cluster.start()
  await cluster.run(3 * MINUTE_MS)
  const { made } = cluster.network.connections
  await cluster.run(MINUTE_MS)
  const workers = cluster.nodeIds.slice(1)
  const counts = workers.map((nodeId) => cluster.network.nodeOf(nodeId).peers.list().length)
  assert.ok(Math.max(...counts) <= 50, `${Math.max(...counts)} channels on one node`)
  assert.ok(counts.reduce((sum, count) => sum + count, 0) / counts.length < 35)
  const dialsPerNodeAndSecond = (cluster.network.connections.made - made) / 150 / 60
  assert.ok(dialsPerNodeAndSecond < 0.01, `${dialsPerNodeAndSecond} dials per node per second`)
})

test('a long series of routine changes costs each node few frames, and delays no other change', async () => {
  const cluster = await running({ nodes: 40, seed: SEED + 98 })
  const service = { description: '', health: 'healthy' as const, methods: [] }
  const framesSent = () => cluster.nodeIds.reduce((sum, nodeId) => sum + cluster.gossip(nodeId).stats().framesSent, 0)
  const rollOut = async (version: string): Promise<void> => {
    for (const nodeId of cluster.nodeIds.slice(1)) {
      cluster.gossip(nodeId).update({ services: [{ ...service, name: 'everywhere', version }] })
      await cluster.run(250)
    }
  }
  for (const version of ['1', '2']) await rollOut(version)
  const before = framesSent()
  await rollOut('3')
  const perNodeAndSecond = (framesSent() - before) / 40 / 9.75
  // Most of these pull a record or deliver one. Rumours at full speed would add another 15.
  assert.ok(perNodeAndSecond < 13, `${perNodeAndSecond} frames per node and second`)
  cluster.gossip('n1').update({ services: [{ ...service, name: 'rare', version: '1' }] })
  const isKnownTo = (nodeId: string) => cluster.gossip(nodeId).get('n1')?.record.services[0]?.name === 'rare'
  await cluster.runUntil('the rare service known everywhere', () => cluster.nodeIds.every(isKnownTo), 1_000)
  await converged(cluster, 10_000)
})

test('pausing all nodes but one causes no false accusations', async () => {
  const cluster = await running({ nodes: 5, seed: SEED + 93 })
  const stopped = ['n1', 'n2', 'n3', 'n4']
  for (const nodeId of stopped) cluster.stop(nodeId)
  await cluster.run(3_000)
  for (const nodeId of stopped) cluster.resume(nodeId)
  await converged(cluster, 30_000)
  assert.ok(!cluster.changes.some(({ observer, status }) => observer !== 'n0' && status === 'dead'))
})

test('frequent connection resets cause no false deaths', async () => {
  const cluster = await running({ nodes: 10, seed: SEED + 94 })
  for (let i = 0; i < 60; i++) {
    cluster.network.resetSome(0.5)
    await cluster.run(2_000)
  }
  assert.deepEqual(
    cluster.changes.filter(({ status }) => status === 'dead'),
    [],
  )
})

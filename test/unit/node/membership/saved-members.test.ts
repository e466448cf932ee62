import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { createSavedMembers } from '../../../../src/node/membership/saved-members.ts'
import { createSimulatedCluster } from '../../../../src/testing/index.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const { signal } = new AbortController()
const HOUR_MS = 3_600_000

/** Creates a cluster whose coordinator `n0` persists its members. */
async function clusterOf(nodes: number) {
  const store = new MemoryStore()
  const cluster = createSimulatedCluster({ nodes, seed: 1 })
  const start = async () => {
    const kept = createSavedMembers({ store, gossip: cluster.gossip('n0'), clock: cluster.clock, log: silentLogger })
    await kept.start(signal)
    return kept
  }
  await cluster.start()
  let kept = await start()
  await cluster.runUntil('all know each other', () => cluster.isConverged(), 30_000)
  return {
    store,
    cluster,
    /** Stops the coordinator, advances the clock and starts it again. */
    restart: async (meanwhile: () => void = () => {}): Promise<void> => {
      await kept.stop()
      cluster.kill('n0')
      meanwhile()
      await cluster.run(HOUR_MS)
      cluster.boot('n0')
      kept = await start()
    },
    sinceOf: (nodeId: string) => cluster.gossip('n0').get(nodeId)?.sinceMs ?? 0,
  }
}

test('still lists departed members with their last-seen time after a coordinator restart', async () => {
  const { cluster, restart, sinceOf } = await clusterOf(4)
  await cluster.leave('n1')
  cluster.kill('n2')
  await cluster.runUntil('n2 is dead', () => cluster.allSee('n2', 'dead'), 30_000)
  const before = [sinceOf('n1'), sinceOf('n2')]
  for (let i = 0; i < 2; i++) {
    await restart()
    assert.deepEqual([cluster.statusOf('n0', 'n1'), cluster.statusOf('n0', 'n2')], ['left', 'dead'])
    // Gossip about the same members from the other node changes nothing.
    await cluster.run(120_000)
    assert.deepEqual([sinceOf('n1'), sinceOf('n2')], before)
  }
  cluster.boot('n2')
  await cluster.runUntil('n2 is back', () => cluster.allSee('n2', 'alive'), 30_000)
})

test('marks only the machines that do not return after a power cut as dead', async () => {
  const { cluster, restart } = await clusterOf(3)
  await restart(() => {
    cluster.crash('n1')
    cluster.crash('n2')
  })
  cluster.boot('n1')
  await cluster.runUntil('n2 is given up', () => cluster.statusOf('n0', 'n2') === 'dead', 90_000)
  assert.equal(cluster.statusOf('n0', 'n1'), 'alive')
  assert.ok(
    !cluster.changes.some(({ observer, target, status }) => observer === 'n0' && target === 'n1' && status === 'dead'),
  )
})

test('writes nothing on restart if nothing has changed', async () => {
  const { store, restart, cluster } = await clusterOf(3)
  const { revision } = store
  await restart()
  await cluster.run(120_000)
  assert.equal(store.revision, revision)
})

test('retries a write that failed on a full disk at the next change', async () => {
  const { store, restart, cluster } = await clusterOf(4)
  store.failure = new Error('the disk is full')
  await cluster.leave('n1')
  await cluster.run(1_000)
  store.failure = undefined
  await cluster.leave('n2')
  await cluster.run(1_000)
  cluster.kill('n3')
  await restart()
  assert.deepEqual([cluster.statusOf('n0', 'n1'), cluster.statusOf('n0', 'n2')], ['left', 'left'])
})

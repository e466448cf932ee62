import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Deployment } from '../../../../src/deploy/contract/deployment.ts'
import { AWAY_GRACE_MS, cancelChange } from '../../../../src/deploy/plan/index.ts'
import { Cluster, deployment, node, nodes } from './fixture.ts'

const ROLLING = { kind: 'rolling', batch: 1 } as const
const CANARY = { kind: 'canary', nodes: 1, watchMs: 60_000, batch: 2 } as const

/** Creates a cluster where generation 1 runs on every node. */
function running(count: number, fields: Partial<Deployment> = {}): Cluster {
  const cluster = new Cluster(nodes(count), deployment({ count, ...fields })).run(8 + Math.floor(count / 12))
  assert.equal(cluster.plan.rollout.state, 'succeeded')
  return cluster
}

function second(count: number, fields: Partial<Deployment> = {}): Deployment {
  return deployment({ generation: 2, count, ...fields })
}

function most(cluster: Cluster, generation: number): number {
  return cluster.plan.nodes.filter((each) => each.generation === generation).length
}

test('starts the first instance alone, then all others at once, and succeeds after the healthy period', () => {
  const cluster = new Cluster(nodes(3), deployment({ count: 3, update: ROLLING }))
  assert.equal(cluster.generations, 'n1:1')
  assert.equal(cluster.run(1).generations, 'n1:1 n2:1 n3:1')
  cluster.run(5)
  assert.equal(cluster.plan.rollout.state, 'running')
  assert.equal(cluster.states, 'n1:done n2:watching n3:watching')
  assert.equal(cluster.plan.rollout.done, 3)
  cluster.run(1)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
  assert.equal(cluster.plan.rollout.endedAtMs, cluster.wallMs)
})

test('the first instance of a service that uses a database stays alone for the healthy period, even on one node', () => {
  const cluster = new Cluster(nodes(1), deployment({ count: 3, uses: { db: 'db:sql' } }))
  assert.deepEqual([cluster.run(5).counts, cluster.run(1).counts], ['n1:1', 'n1:3'])
  assert.equal(cluster.plan.rollout.state, 'running')
  assert.equal(cluster.run(6).plan.rollout.state, 'succeeded')
  const atOnce = new Cluster(nodes(2), deployment({ count: 2, update: { kind: 'all-at-once' } }))
  assert.equal(atOnce.counts, 'n1:1 n2:1')
})

test('lets twelve nodes at a time fetch a first deployment, and does not wait for their instances', () => {
  const cluster = new Cluster(nodes(30), deployment({ count: 30 })).run(1)
  cluster.behaviour.set('*/1', 'slow')
  assert.deepEqual([most(cluster, 1), most(cluster.run(1), 1), most(cluster.run(1), 1)], [13, 25, 30])
})

test('lets further nodes fetch a first deployment when the downloads take over ten seconds', () => {
  const cluster = new Cluster(nodes(30), deployment({ count: 30 })).run(1)
  cluster.behaviour.set('*/1', 'no-artifact')
  assert.equal(most(cluster.run(9), 1), 13)
  assert.equal(cluster.nextMs, 1_000)
  assert.equal(most(cluster.run(1), 1), 25)
})

test('fails a first deployment that crashes and keeps it stopped', () => {
  const cluster = new Cluster(nodes(2), deployment({ count: 2 }))
  cluster.behaviour.set('n2/1', 'crash')
  cluster.run(2)
  const { state, reason, isBad } = cluster.plan.rollout
  assert.deepEqual([state, isBad, cluster.generations], ['failed', true, ''])
  assert.equal(reason, 'n2: exit code 1 (main.ts:3)')
  cluster.run(100)
  assert.equal(cluster.generations, '')
  cluster.change(deployment({ generation: 2, count: 2 }))
  assert.equal(cluster.plan.rollout.from, undefined)
  cluster.run(7)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
})

test('waits through the crashes that a manifest allows, and restarts the healthy period after each', () => {
  const cluster = new Cluster(nodes(1), deployment({ count: 1 }))
  const after = (seconds: number, instance: Cluster['instance']): string => {
    cluster.instance = instance
    return cluster.run(seconds).plan.rollout.state
  }
  assert.equal(after(2, { state: 'backoff', mayRetry: true }), 'running')
  for (const restarts of [1, 2, 3]) assert.equal(after(4, { restarts, mayRetry: true }), 'running')
  assert.equal(after(2, { restarts: 3, mayRetry: true }), 'succeeded')
  cluster.change(second(1))
  assert.equal(after(2, { restarts: 8, mayRetry: true }), 'running')
  after(1, { restarts: 8, state: 'backoff', reason: 'exit code 1' })
  assert.partialDeepStrictEqual(cluster.plan.rollout, { isBad: true, reason: 'n1: exit code 1' })
})

test('updates one batch at a time, waiting for each to become healthy', () => {
  const cluster = running(5)
  cluster.change(second(5, { update: { kind: 'rolling', batch: 2 } }))
  assert.equal(cluster.generations, 'n1:2 n2:2 n3:1 n4:1 n5:1')
  assert.equal(cluster.states, 'n1:starting n2:starting n3:waiting n4:waiting n5:waiting')
  cluster.run(6)
  assert.equal(cluster.generations, 'n1:2 n2:2 n3:2 n4:2 n5:1')
  assert.equal(cluster.states, 'n1:done n2:done n3:starting n4:starting n5:waiting')
  cluster.run(20)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
  assert.deepEqual(
    cluster.plan.deployments.map(({ generation }) => generation),
    [2],
  )
})

test('growing batches double up to a quarter of the instances, and leave a small rollout as it is', () => {
  const widthsOf = (count: number): number[] => {
    const cluster = running(count)
    cluster.change(second(count, { growsBatches: true }))
    const widths: number[] = []
    while (cluster.plan.rollout.state === 'running') {
      widths.push(cluster.plan.rollout.nodes.filter(({ state }) => state !== 'done' && state !== 'waiting').length)
      cluster.run(6)
    }
    assert.equal(cluster.plan.rollout.state, 'succeeded')
    return widths
  }
  assert.deepEqual(widthsOf(40), [1, 2, 4, 8, 10, 10, 5])
  assert.deepEqual(widthsOf(7), [1, 1, 1, 1, 1, 1, 1])
})

test('updates every node together with the all-at-once strategy', () => {
  const cluster = running(4)
  cluster.change(second(4, { update: { kind: 'all-at-once' } }))
  assert.equal(most(cluster, 2), 4)
  cluster.run(6)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
})

test('watches the canary before updating the other nodes in batches', () => {
  const cluster = running(5)
  cluster.change(second(5, { update: CANARY }))
  cluster.run(60)
  assert.equal(most(cluster, 2), 1)
  assert.equal(cluster.plan.rollout.nodes[0]?.state, 'watching')
  cluster.run(1)
  assert.equal(most(cluster, 2), 3)
  cluster.run(20)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
})

test('rolls back a canary whose health check starts failing, without touching other nodes', () => {
  const cluster = running(3)
  cluster.change(second(3, { update: CANARY }))
  cluster.run(40)
  cluster.behaviour.set('n1/2', 'failing')
  cluster.run(1)
  assert.equal(cluster.generations, 'n1:1 n2:1 n3:1')
  assert.equal(cluster.plan.rollout.state, 'running')
  assert.equal(cluster.states, 'n1:failed n2:waiting n3:waiting')
  cluster.run(1)
  const { state, reason, isBad } = cluster.plan.rollout
  assert.deepEqual([state, isBad], ['rolled-back', true])
  assert.equal(reason, 'n1: its health check is failing: the disk is full')
  assert.deepEqual([cluster.plan.generation, cluster.states], [1, 'n1:returned n2:waiting n3:waiting'])
  cluster.run(30)
  assert.equal(cluster.generations, 'n1:1 n2:1 n3:1')
})

test("does not count the previous instance's exit time against the deadline", () => {
  const cluster = running(1)
  cluster.behaviour.set('*/2', 'old-stopping')
  cluster.change(second(1))
  cluster.run(1)
  cluster.behaviour.set('*/2', 'slow')
  cluster.pass(60_000)
  cluster.run(25)
  cluster.behaviour.delete('*/2')
  cluster.run(7)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
})

test('describes each kind of failure and stops the update at the first node', () => {
  const ways = [
    ['crash', 1, 'n1: exit code 1 (main.ts:3)'],
    ['refused', 1, 'n1: it asks for the network, which was not granted'],
    ['failing', 30, 'n1: not healthy after 30 s: its health check is failing: the disk is full'],
    [
      'slow',
      30,
      'n1: not healthy after 30 s; if it needs longer to start, deploy it with a longer --deadline, or "deadline" in p2p.yaml',
    ],
    ['old-stopping', 901, 'n1: the previous instance did not exit within 900 s'],
    ['no-artifact', 900, 'n1: it did not receive its plan and artifact within 900 s'],
  ] as const
  for (const [how, seconds, reason] of ways) {
    const cluster = running(3)
    cluster.behaviour.set('*/2', how)
    cluster.change(second(3))
    cluster.run(seconds - 1)
    assert.equal(cluster.generations, 'n1:2 n2:1 n3:1', how)
    cluster.run(2)
    assert.deepEqual([cluster.plan.rollout.state, cluster.plan.rollout.reason], ['rolled-back', reason])
    assert.equal(cluster.generations, 'n1:1 n2:1 n3:1', how)
  }
})

test('does not count fetching and unpacking against the deadline, even without reports', () => {
  const cluster = new Cluster(nodes(1), deployment({}))
  cluster.behaviour.set('n1/1', 'no-artifact')
  cluster.pass(0)
  cluster.behaviour.set('n1/1', 'slow')
  cluster.pass(120_000)
  assert.equal(cluster.states, 'n1:starting')
  cluster.run(29)
  cluster.behaviour.delete('n1/1')
  cluster.run(6)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
})

test('rolls back all nodes if an already updated node fails', () => {
  const cluster = running(4)
  cluster.change(second(4))
  cluster.run(14)
  assert.equal(most(cluster, 2), 3)
  cluster.behaviour.set('n1/2', 'crash')
  cluster.run(1)
  assert.equal(most(cluster, 1), 4)
  cluster.run(1)
  assert.equal(cluster.plan.rollout.state, 'rolled-back')
})

test('reports when the rollback also fails', () => {
  const cluster = running(2)
  cluster.change(second(2))
  cluster.behaviour.set('n1/2', 'crash')
  cluster.behaviour.set('n1/1', 'slow')
  cluster.run(32)
  const { state, reason } = cluster.plan.rollout
  assert.equal(state, 'failed')
  assert.equal(reason, 'n1: exit code 1 (main.ts:3); the rollback to version 1.1.0 also failed on n1')
  assert.equal(cluster.plan.generation, 1)
})

test('is not blocked by a node where a user stopped the service', () => {
  const cluster = running(2)
  cluster.behaviour.set('n1/2', 'stopped-here')
  cluster.change(second(2))
  cluster.run(13)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
})

test('waits out the grace period for a lost node, then skips it', () => {
  const cluster = running(3)
  cluster.change(second(3))
  cluster.set('n1', { status: 'suspect', awayForMs: 0 })
  cluster.run(3)
  cluster.set('n1', { status: 'dead', awayForMs: 0 })
  cluster.run(29)
  assert.equal(cluster.generations, 'n1:2 n2:1 n3:1')
  assert.equal(cluster.plan.rollout.nodes[0]?.reason, 'it is not responding')
  cluster.run(1)
  assert.ok(!cluster.generations.includes('n1'))
  cluster.run(20)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
  assert.equal(
    cluster.plan.nodes.reduce((sum, { instances }) => sum + instances, 0),
    3,
  )
})

test('resumes on a node that returns, without counting its downtime against the deadline', () => {
  const cluster = running(2)
  cluster.behaviour.set('n1/2', 'slow')
  cluster.change(second(2))
  cluster.run(20)
  cluster.set('n1', { status: 'dead', awayForMs: 0 })
  cluster.run(25)
  cluster.set('n1', { status: 'alive', awayForMs: 0 })
  cluster.run(5)
  assert.equal(cluster.plan.rollout.state, 'running')
  cluster.behaviour.delete('n1/2')
  cluster.run(20)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
})

test('starts a first deployment on fewer nodes at a time while the coordinator is overloaded', () => {
  const cluster = new Cluster(nodes(40), deployment({ count: 'every' }))
  assert.equal(cluster.run(1).plan.nodes.length, 13)
  cluster.slowdown = 4
  assert.equal(cluster.run(1).plan.nodes.length, 16)
})

test('extends the deadline while the coordinator is overloaded', () => {
  const cluster = running(1)
  cluster.behaviour.set('*/2', 'slow')
  cluster.slowdown = 4
  cluster.change(second(1))
  cluster.run(100)
  assert.deepEqual([cluster.generations, cluster.nextMs], ['n1:2', 20_000])
  assert.equal(cluster.run(20).generations, 'n1:1')
})

test('counts an offline node against the batch size', () => {
  const cluster = running(3)
  cluster.set('n3', { status: 'dead', awayForMs: 0 })
  cluster.change(second(3))
  assert.equal(cluster.generations, 'n1:1 n2:1 n3:1')
  assert.equal(cluster.plan.rollout.reason, 'waiting for n3, which is not responding')
  cluster.set('n3', { status: 'alive', awayForMs: 0 })
  cluster.run(1)
  assert.equal(cluster.plan.rollout.reason, undefined)
  assert.equal(most(cluster, 2), 1)
})

test('updates nodes with a broken old version first', () => {
  const cluster = running(3)
  cluster.behaviour.set('n3/1', 'failing')
  cluster.change(second(3))
  assert.equal(cluster.generations, 'n1:1 n2:1 n3:2')
})

test('replaces a node lost during a long watch using the old version', () => {
  const cluster = new Cluster(nodes(4), deployment({ count: 3 })).run(8)
  const [first, lost] = cluster.plan.nodes.map(({ nodeId }) => nodeId)
  cluster.change(second(3, { update: CANARY }))
  cluster.run(5)
  cluster.set(lost as string, { status: 'dead', awayForMs: AWAY_GRACE_MS })
  cluster.run(1)
  assert.deepEqual([most(cluster, 1), most(cluster, 2)], [2, 1])
  assert.equal(cluster.plan.nodes.find(({ generation }) => generation === 2)?.nodeId, first)
  cluster.run(80)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
  assert.equal(most(cluster, 2), 3)
})

test('applies a change that needs no restart to all nodes at once, without interruption', () => {
  const cluster = running(2)
  const scaled = second(4, { processGeneration: 1 })
  cluster.change(scaled)
  assert.equal(most(cluster, 2), 2)
  assert.equal(cluster.plan.rollout.wanted, 4)
  cluster.run(7)
  assert.equal(cluster.plan.rollout.state, 'succeeded')
  assert.equal(cluster.counts, 'n1:2 n2:2')
})

test('watches only the nodes that start an instance when the count changes', () => {
  const cluster = running(2)
  cluster.change(second(3, { processGeneration: 1 }))
  assert.equal(cluster.run(2).counts, 'n1:2 n2:1')
  assert.equal(cluster.states, 'n1:watching n2:done')
  assert.equal(cluster.run(5).plan.rollout.state, 'succeeded')

  cluster.change(deployment({ generation: 3, count: 2, processGeneration: 1 }))
  assert.equal(cluster.run(1).plan.rollout.state, 'succeeded')
})

test('supersedes a rollout in progress and rolls back to the last known good version', () => {
  const cluster = running(3)
  cluster.change(second(3))
  cluster.run(8)
  assert.equal(cluster.generations, 'n1:2 n2:2 n3:1')
  cluster.change(deployment({ generation: 3, count: 3 }))
  assert.deepEqual([cluster.plan.rollout.from, cluster.plan.rollout.to], [1, 3])
  assert.equal(cluster.generations, 'n1:3 n2:2 n3:1')
  assert.deepEqual(
    cluster.plan.deployments.map(({ generation }) => generation),
    [1, 2, 3],
  )
  cluster.behaviour.set('n1/3', 'crash')
  cluster.run(2)
  assert.equal(cluster.plan.rollout.state, 'rolled-back')
  assert.equal(cluster.generations, 'n1:1 n2:1 n3:1')
})

test('rolls back a cancelled change without marking it bad, and stops a cancelled first deployment', () => {
  const cluster = running(2)
  cluster.change(second(2))
  cluster.plan = cancelChange(cluster.plan, 'ada cancelled it', cluster.wallMs)
  cluster.run(2)
  const { state, reason, isBad } = cluster.plan.rollout
  assert.deepEqual([state, reason, isBad, cluster.generations], ['rolled-back', 'ada cancelled it', false, 'n1:1 n2:1'])
  assert.equal(cancelChange(cluster.plan, 'again', cluster.wallMs), cluster.plan)
  const first = new Cluster(nodes(1), deployment())
  first.plan = cancelChange(first.plan, 'ada cancelled it', first.wallMs)
  first.run(1)
  assert.deepEqual([first.plan.rollout.state, first.generations], ['failed', ''])
})

test('stops immediately, leaving the next start with no rollback target', () => {
  const cluster = running(2)
  cluster.change(second(2, { isStopped: true }))
  assert.deepEqual([cluster.generations, cluster.plan.rollout.state], ['', 'succeeded'])
  cluster.change(deployment({ generation: 3, count: 2 }))
  assert.equal(cluster.plan.rollout.from, undefined)
  assert.equal(most(cluster, 3), 2)
})

test('fails after the deadline if no node is eligible, and starts when one joins', () => {
  const wanted = deployment({ placement: { labels: { gpu: 'yes' } } })
  const cluster = new Cluster(nodes(1), wanted)
  cluster.run(29)
  assert.equal(cluster.plan.rollout.state, 'running')
  assert.match(cluster.plan.rollout.reason ?? '', /n1 has no label gpu=yes/)
  cluster.run(2)
  assert.equal(cluster.plan.rollout.state, 'failed')
  cluster.nodes.set('n2', node('n2', { labels: { gpu: 'yes' } }))
  cluster.run(1)
  assert.equal(cluster.generations, 'n2:1')
})

test('keeps the old version running and rolls back if no node is eligible for the update', () => {
  const cluster = running(2)
  cluster.change(second(2, { placement: { labels: { gpu: 'yes' } } }))
  cluster.run(20)
  assert.equal(cluster.generations, 'n1:1 n2:1')
  cluster.run(12)
  assert.equal(cluster.plan.rollout.state, 'rolled-back')
  assert.equal(cluster.generations, 'n1:1 n2:1')
})

test('waits for dependencies before starting, and gives up after ten minutes', () => {
  const wanted = deployment({ dependsOn: [{ service: 'db', healthy: true }] })
  const cluster = new Cluster(nodes(1), wanted).run(60)
  assert.equal(cluster.generations, '')
  assert.equal(cluster.plan.rollout.reason, 'waiting for db, which is not running')
  cluster.services.set('db', { running: 1, healthy: 0 })
  cluster.run(1)
  assert.equal(cluster.plan.rollout.reason, 'waiting for db, which is running but not healthy')
  cluster.services.set('db', { running: 1, healthy: 1 })
  cluster.run(1)
  assert.equal(cluster.generations, 'n1:1')
  // A running service keeps running when its dependency disappears.
  cluster.services.clear()
  cluster.run(10)
  assert.deepEqual([cluster.plan.rollout.state, cluster.generations], ['succeeded', 'n1:1'])

  const never = new Cluster(nodes(1), wanted).run(602)
  assert.equal(never.plan.rollout.state, 'failed')
  never.services.set('db', { running: 1, healthy: 1 })
  never.run(1)
  assert.equal(never.generations, 'n1:1')
})

test('starts replacement instances before stopping those on a drained node', () => {
  const cluster = new Cluster(nodes(3), deployment({ count: 2 })).run(8)
  const [first, other] = cluster.plan.nodes.map(({ nodeId }) => nodeId) as [string, string]
  const free = ['n1', 'n2', 'n3'].find((nodeId) => nodeId !== first && nodeId !== other) as string
  cluster.behaviour.set(`${free}/1`, 'slow')
  cluster.set(first, { isDraining: true })
  cluster.run(20)
  assert.deepEqual(
    cluster.plan.nodes.map(({ nodeId }) => nodeId),
    ['n1', 'n2', 'n3'],
  )
  cluster.behaviour.delete(`${free}/1`)
  cluster.run(2)
  assert.deepEqual(cluster.plan.nodes.map(({ nodeId }) => nodeId).sort(), [other, free].sort())
})

test('stores nothing if only measured durations changed', () => {
  const cluster = running(3)
  cluster.changed = 0
  cluster.run(10)
  assert.equal(cluster.changed, 0)
  cluster.change(second(3))
  assert.equal(cluster.changed, 1)
  cluster.run(1)
  assert.equal(cluster.changed, 2)
  cluster.run(4)
  assert.equal(cluster.changed, 2)
})

test('schedules the next pass for when a timer expires', () => {
  const cluster = running(2)
  assert.equal(cluster.nextMs, undefined)
  cluster.change(second(2))
  assert.equal(cluster.nextMs, 30_000)
  cluster.pass(500)
  assert.equal(cluster.nextMs, 5_000)
  cluster.pass(2_000)
  assert.equal(cluster.nextMs, 3_000)
  cluster.pass(3_000)
  assert.equal(cluster.states, 'n1:done n2:starting')
})

test('does not count coordinator downtime', () => {
  const cluster = running(2)
  cluster.behaviour.set('*/2', 'slow')
  cluster.change(second(2))
  cluster.run(20)
  cluster.wallMs += 3_600_000
  cluster.pass(0)
  cluster.run(9)
  assert.equal(cluster.plan.rollout.state, 'running')
  cluster.run(2)
  assert.equal(cluster.plan.rollout.state, 'rolled-back')
})

test('succeeds immediately when scaling to zero', () => {
  const cluster = running(2)
  cluster.change(second(0, { processGeneration: 1 }))
  assert.deepEqual([cluster.plan.rollout.state, cluster.generations], ['succeeded', ''])
})

test('a missed deadline names the last known reason, although the final report has none', () => {
  const cluster = running(1)
  cluster.behaviour.set('*/2', 'slow')
  cluster.instance = { reason: 'it listens on port 3000' }
  cluster.change(second(1))
  cluster.run(20)
  cluster.instance = {}
  cluster.run(15)
  assert.match(JSON.stringify(cluster.plan.rollout), /not healthy after 30 s: it listens on port 3000/)
})

test('shows the error of a health check only once a start takes unusually long', () => {
  const cluster = running(1)
  const reason = 'health check has not passed: nothing listens at 127.0.0.1:8000'
  cluster.behaviour.set('*/2', 'slow')
  cluster.instance = { reason }
  cluster.change(second(1))
  cluster.run(8)
  assert.deepEqual(
    [cluster.plan.rollout.nodes[0]?.state, cluster.plan.rollout.nodes[0]?.reason],
    ['starting', undefined],
  )
  cluster.run(7)
  assert.equal(cluster.plan.rollout.nodes[0]?.reason, reason)
})

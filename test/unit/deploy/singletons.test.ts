import assert from 'node:assert/strict'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { parseManifest } from '../../../src/service/definition/manifest.ts'
import { serviceProblems } from '../../../src/telemetry/problems/service-problems.ts'
import { deployed, listOf } from '../telemetry/problems/support.ts'
import { whyService } from '../../../src/telemetry/timeline/why/why-service.ts'
import { TestNode } from './agent/node.ts'
import { Cluster } from './coordinator/cluster.ts'

test('rejects manifest settings that contradict "singleton"', () => {
  for (const [settings, field] of [
    [{ instances: 2 }, /instances: must be 1/],
    [{ update: { order: 'start-first' } }, /update\.order: cannot be "start-first"/],
    [{ kind: 'inline' }, /kind: cannot be "inline"/],
    [{ kind: 'thread' }, /kind: cannot be "thread"/],
  ] as const) {
    assert.throws(() => parseManifest({ singleton: true, ...settings }), field)
    assert.doesNotThrow(() => parseManifest({ singleton: false, ...settings }))
  }
})

test('raises an alert only for a stray instance that left data behind', () => {
  const strays = [
    { nodeId: 'w1', sinceMs: 1, untilMs: 2, hasData: true as const },
    { nodeId: 'w2', sinceMs: 1 },
  ]
  const services = [deployed('db', { strays }), deployed('web', { strays: strays.slice(1) })]
  assert.deepEqual(
    listOf([], services).all.map(({ title }) => title),
    ['db has a second set of data on w1'],
  )
})

test('p2p why mentions a second instance, its data, and what a singleton is waiting for', () => {
  const why = (more: object, healthy = 1) =>
    whyService({
      nowMs: 0,
      events: [],
      lines: [],
      problems: listOf(
        serviceProblems({ name: 'db', wanted: 1, running: healthy, healthy, starting: 0, failing: [] }),
        [deployed('db', more)],
      ).all,
      nodes: [],
      name: 'db',
      wanted: 1,
      running: healthy,
      healthy,
      deployment: { version: '1', isStopped: false, by: 'person:ada', problems: [], change: undefined, ...more },
    })
  const stray = { nodeId: 'w1', sinceMs: 0 }
  assert.match(
    why({ strays: [stray] }).summary,
    /A second instance of db may still be running on w1.*"singleton": true\.$/,
  )
  assert.match(why({ strays: [stray], isStopped: true }).summary, /may still be running on w1/)
  const split = why({ strays: [{ ...stray, untilMs: 60_000, hasData: true }] })
  assert.match(split.summary, /kept running on w1 .* db has a second set of data on w1/)
  assert.equal(split.state, 'degraded')
  assert.doesNotMatch(why({ strays: [{ ...stray, untilMs: 0, hasData: true }] }).summary, /kept running/)
  assert.match(why({ leaseProblem: 'w2: waiting for w1' }, 0).cause?.text ?? '', /On w2: waiting for w1/)
})

test('moves a singleton with its data, and hands the lease over', async (t) => {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  let copiesMax = 0
  cluster.onHost = (_, host) =>
    void host.onChange(() => {
      copiesMax = Math.max(copiesMax, Object.keys(cluster.running('db')).length)
    })
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId)
  const artifact = cluster.upload('db', '1.0.0', { manifest: { singleton: true } })
  await cluster.orchestrator.deploy(
    { service: 'db', artifact, placement: { labels: { role: 'worker' } } },
    'person:ada',
  )
  assert.equal(await cluster.ended('db'), 'succeeded')
  const [from, to] = 'w1' in cluster.running('db') ? (['w1', 'w2'] as const) : (['w2', 'w1'] as const)
  mkdirSync(cluster.dataOf(from, 'db'), { recursive: true })
  writeFileSync(join(cluster.dataOf(from, 'db'), 'ledger'), 'paid')
  cluster.host(from).data.add('db')
  cluster.host(from).happens('db', 'running')
  await cluster.pass(40_000)
  await cluster.orchestrator.move('db', { to }, 'person:ada')
  while (cluster.orchestrator.get('db').move) await cluster.pass(1_000)
  assert.deepEqual([Object.keys(cluster.running('db')), copiesMax], [[to], 1])
  assert.equal(readFileSync(join(cluster.dataOf(to, 'db'), 'ledger'), 'utf8'), 'paid')
  assert.deepEqual(
    cluster
      .agent(from)
      .plan()
      ?.leases?.filter(({ holder }) => holder === from) ?? [],
    [],
  )
})

test('lists the leases of the stored plan in the first report after a restart', async (t) => {
  const node = await new TestNode().start()
  t.after(() => node.stop())
  const lease = { id: 'a', service: 'db', holder: 'w2', witnesses: ['w1'], recovery: 0 }
  await node.take({ leases: [lease] })
  await node.kill()
  node.reports.length = 0
  await node.start()
  assert.deepEqual(node.reports[0]?.leases, [{ ...lease, state: 'listed' }])
})

test('p2p why blames a stopped node rather than an older failure, and does not advise a singleton for replicas', () => {
  const deployment = { version: '1', isStopped: false, by: 'person:ada', problems: [], change: undefined }
  const { summary, cause } = whyService({
    nowMs: 40_000,
    events: [
      { id: 2, timeMs: 39_000, type: 'node-left', kind: 'member', severity: 'info', nodeId: 'w2', title: 'w2 left' },
      {
        id: 1,
        timeMs: 1_000,
        type: 'service-ended',
        kind: 'health',
        severity: 'error',
        service: 'web',
        title: 'web exited',
      },
    ],
    lines: [],
    problems: [],
    nodes: [{ nodeId: 'w2', status: 'left' }],
    name: 'web',
    wanted: 6,
    running: 4,
    healthy: 4,
    deployment: { ...deployment, strays: [{ nodeId: 'w1', sinceMs: 0 }] },
  })
  assert.deepEqual([cause?.code, cause?.text], ['node-down', 'w2 left.'])
  assert.doesNotMatch(summary, /singleton/)
})

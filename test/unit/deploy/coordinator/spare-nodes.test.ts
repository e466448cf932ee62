import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { beginReplication } from '../../../../src/databases/plan/step-replication.ts'
import { newStandby } from '../../../../src/databases/plan/copy-facts.ts'
import { changeTo, type ServicePlan } from '../../../../src/deploy/plan/index.ts'
import { spareNodes } from '../../../../src/deploy/plan/spare-nodes.ts'
import type { Manifest } from '../../../../src/service/index.ts'
import { deployment, nodes } from '../plan/fixture.ts'
import { Cluster } from './cluster.ts'

async function startSite(t: TestContext, manifest: Manifest = {}, hasHost = true) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2', 'w3', 'w4']) await cluster.startWorker(nodeId)
  if (hasHost) cluster.hosts.set('shop.example', { host: 'shop.example', service: 'web', settings: {} })

  const deploy = async (version: string): Promise<void> => {
    const artifact = cluster.upload('web', version, { manifest })
    const request = { service: 'web', artifact, count: 1, placement: { labels: { role: 'worker' } } }
    await cluster.awaited(cluster.orchestrator.deploy({ ...request, rights: 'admin' }, 'ada'))
    assert.equal(await cluster.ended('web'), 'succeeded')
    await cluster.pass(1_000)
  }
  const running = (): string[] => Object.keys(cluster.running('web'))
  await deploy('1.0.0')

  const [home = ''] = running()
  const sparesOf = (version: string): string[] =>
    [...cluster.workers].flatMap(([id, { artifacts }]) => (id !== home && artifacts.has(`web-${version}`) ? id : []))
  return { cluster, deploy, running, home, sparesOf }
}

test("a site's only instance is replaced at once, on the node that keeps its latest build", async (t) => {
  const { cluster, deploy, running, home, sparesOf } = await startSite(t)
  await deploy('2.0.0')
  const spares = sparesOf('2.0.0')
  assert.deepEqual([spares.length, sparesOf('1.0.0')], [1, []])

  await cluster.killWorker(home)
  await cluster.pass(3_000)
  assert.deepEqual(running(), spares)

  await cluster.killCoordinator()
  await cluster.startCoordinator()
  assert.deepEqual(running(), spares)
  await cluster.pass(40_000)
  assert.deepEqual([running(), sparesOf('2.0.0').length], [spares, 2])
})

test('the replacement stops if the node returns within the grace period', async (t) => {
  const { cluster, running, home } = await startSite(t)
  await cluster.killWorker(home)
  await cluster.pass(10_000)
  await cluster.startWorker(home)
  await cluster.pass(5_000)
  assert.deepEqual(running(), [home])
})

for (const [reason, manifest, hasHost] of [
  ['has no host', {}, false],
  ['is updated stop-first', { update: { order: 'stop-first' } }, true],
  ['is a singleton', { singleton: true }, true],
  ['uses its data directory', { env: { FILES: '{data}' } }, true],
] as const) {
  test(`a single instance waits for its node if it ${reason}`, async (t) => {
    const { cluster, running, home, sparesOf } = await startSite(t, manifest, hasHost)
    await cluster.killWorker(home)
    await cluster.pass(20_000)
    assert.deepEqual([running(), sparesOf('1.0.0')], [[], []])
  })
}

test('both standbys of its database keep the build of a site', () => {
  const standbys = ['n3', 'n5'].map((nodeId) => newStandby({ nodeId, generation: 1 }, 1))
  const replication = { ...beginReplication('n1', false, 0), standbys }
  const database = { ...changeTo(undefined, deployment({ service: 'db' }), 0), replication }
  const begun = changeTo(undefined, deployment({ service: 'web', count: 1, uses: { db: 'db:sql' } }), 0)
  const web: ServicePlan = {
    ...begun,
    rollout: { ...begun.rollout, state: 'succeeded' },
    nodes: [{ nodeId: 'n1', generation: 1, instances: 1 }],
  }

  assert.deepEqual([...spareNodes([database, web], nodes(5), () => true)], [['web', ['n3', 'n5']]])
})

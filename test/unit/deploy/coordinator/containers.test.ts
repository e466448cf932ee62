import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import { imageFailure } from '../../../../src/bundles/index.ts'
import { hostnameOf, parseManifest } from '../../../../src/service/index.ts'
import { Cluster } from './cluster.ts'

const ADA = 'person:ada'

async function start(t: TestContext) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId)
  let patch = 0
  const request = (container: object, fields: object = {}): DeployRequest => {
    const manifest = parseManifest({ kind: 'container', container, ...fields })
    return { service: 'db', artifact: cluster.upload('db', `1.0.${patch++}`, { manifest }) }
  }
  const deploy = async (wanted: DeployRequest): Promise<string> => {
    await cluster.orchestrator.deploy({ placement: { labels: { node: 'w1' } }, ...wanted }, ADA)
    return cluster.ended('db')
  }
  return { cluster, orchestrator: cluster.orchestrator, request, deploy }
}

test('refuses a deploy or move to a node whose engine is stopped, before anything changes', async (t) => {
  const { cluster, orchestrator, request, deploy } = await start(t)
  cluster.engineProblems.set('w2', 'Start Docker')
  assert.equal(await deploy(request({})), 'succeeded')
  await assert.rejects(orchestrator.move('db', { to: 'w2' }, ADA), /Cannot move service db to w2: Start Docker/)
  cluster.engineProblems.set('w1', 'Start Podman')
  const next = request({})
  await assert.rejects(deploy(next), /was not deployed: w1: Start Podman/)
  await assert.rejects(deploy({ service: 'db', env: { A: '1' } }), /w1: Start Podman/)
  assert.equal(orchestrator.get('db').deployment.generation, 1)
  const forced = await orchestrator.plan({ ...next, force: true })
  assert.deepEqual([forced.refusals, forced.warnings.at(-1)], [[], 'w1: Start Podman'])
  cluster.engineProblems.clear()
  assert.equal(await deploy(next), 'succeeded')
})

test("the status names a container's image", async (t) => {
  const { orchestrator, request, deploy } = await start(t)
  await deploy(request({ image: 'nginx:1.29' }))
  assert.deepEqual(orchestrator.get('db').container, { image: 'nginx:1.29' })
})

test('refuses a rollback that would leave a volume unused, unless it is forced', async (t) => {
  const { cluster, orchestrator, request, deploy } = await start(t)
  await deploy(request({ volumes: { '/old': 'old' } }))
  const next = request({ volumes: { '/new': 'new' } })
  await assert.rejects(deploy(next), /would not use the data of volume old/)
  assert.match((await orchestrator.plan({ ...next, force: true })).warnings.join('\n'), /stays in the data directory/)
  await deploy({ ...next, force: true })
  await assert.rejects(orchestrator.rollback('db', ADA), /would not use the data of volume new.*rollback --force/)
  const { notes } = await orchestrator.previewRollback('db', { force: true })
  assert.match(String(notes), /^--force starts db without the data of volume new/)
  await orchestrator.rollback('db', ADA, { force: true })
  assert.equal(await cluster.ended('db'), 'succeeded')
  assert.deepEqual(cluster.running('db'), { w1: '1 × 1.0.0' })
})

test("takes a new container's deadline from its start timeout, and keeps a chosen deadline", async (t) => {
  const { orchestrator, request, deploy } = await start(t)
  const slow = { startTimeoutMs: 120_000 }
  await deploy(request({}, slow))
  assert.equal(orchestrator.get('db').deployment.deadlineMs, 120_000)
  await deploy({ ...request({}, slow), deadlineMs: 10_000 })
  await deploy(request({}, slow))
  assert.equal(orchestrator.get('db').deployment.deadlineMs, 10_000)
})

test('rolls back at once if an image cannot be stored or loaded', async (t) => {
  const { cluster, orchestrator, request, deploy } = await start(t)
  await deploy(request({}))
  const { artifacts } = cluster.workers.get('w1') ?? assert.fail()
  artifacts.failure = imageFailure(new Error('The disk is full'))
  assert.equal(await deploy(request({})), 'rolled-back')
  assert.match(orchestrator.get('db').rollout?.reason ?? '', /w1: The disk is full/)
  assert.deepEqual(cluster.running('db'), { w1: '1 × 1.0.0' })
})

test('never derives a hostname that ends in a hyphen', () => {
  const { container } = parseManifest({ kind: 'container', container: {} })
  assert.ok(container)
  assert.deepEqual([hostnameOf('My_Queue_', container), hostnameOf('db', container, '-2')], ['my-queue', 'db-2'])
})

test('warns when a move separates the members of a network, but not when it reunites them', async (t) => {
  const { cluster, orchestrator, request, deploy } = await start(t)
  const container = { network: { name: 'shop' } }
  const fields = { permissions: { net: true } }
  const granted = { net: true, childProcess: false, read: [], write: [] }
  await deploy({ ...request(container, fields), granted })
  const manifest = parseManifest({ kind: 'container', container, ...fields })
  const artifact = cluster.upload('web', '1.0.0', { manifest })
  await orchestrator.deploy({ service: 'web', artifact, granted, placement: { labels: { node: 'w1' } } }, ADA)
  await cluster.ended('web')
  const move = async (service: string) =>
    (await orchestrator.move(service, { to: 'w2', withoutData: true }, ADA)).warnings
  assert.match(String(await move('db')), /db will be cut off from web.*p2p move web w2/)
  assert.equal(await move('web'), undefined)
})

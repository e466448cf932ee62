import assert from 'node:assert/strict'
import { afterEach, beforeEach, test } from 'node:test'
import type { ClusterRecovery } from '../../../../src/deploy/contract/recovery.ts'
import { VAULT_PATH } from '../../storage/support.ts'
import { Cluster } from './cluster.ts'

const ADA = 'person:ada'
const ONLY_WORKERS = { placement: { labels: { role: 'worker' } } }
let cluster: Cluster

beforeEach(async () => {
  cluster = new Cluster()
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2', 'w3']) await cluster.startWorker(nodeId)
})

afterEach(() => cluster.stop())

async function deployed(service: string, version: string, options: object = {}): Promise<void> {
  const artifact = cluster.upload(service, version)
  await cluster.orchestrator.deploy({ service, artifact, ...ONLY_WORKERS, ...options }, ADA)
  assert.equal(await cluster.ended(service), 'succeeded')
}

/** Starts the coordinator from a backup of its vault, as after a disk failure. */
async function restore(backup: Uint8Array): Promise<ClusterRecovery> {
  await cluster.killCoordinator()
  cluster.world.disk.overwrite(VAULT_PATH, backup)
  await cluster.startCoordinator()
  await cluster.pass(60_000)
  assert.ok(cluster.coordinator)
  return cluster.coordinator.recovery
}

const backup = (): Uint8Array => cluster.world.disk.contentOf(VAULT_PATH)
const everything = () => ['web', 'shop', 'old'].map((service) => cluster.running(service))

test('changes nothing after a restore until a user confirms, then keeps the newer state', async () => {
  await deployed('web', '1.0.0', { count: 2 })
  await deployed('old', '1.0.0')
  const copy = backup()
  await deployed('web', '2.0.0', { count: 3 })
  await deployed('shop', '1.0.0')
  await cluster.orchestrator.remove('old', ADA)
  const before = everything()

  const recovery = await restore(copy)
  assert.ok(recovery.pendingSinceMs !== undefined)
  assert.deepEqual(everything(), before)
  const refused = { code: 'P2P_STORAGE_UNCONFIRMED', message: /p2p recovery/ }
  await assert.rejects(cluster.orchestrator.scale('web', 1, ADA), refused)
  assert.deepEqual(await recovery.differences(), {
    services: [
      { service: 'old', in_backup: { generation: 1, version: '1.0.0' }, on_nodes: null },
      { service: 'shop', in_backup: null, on_nodes: { generation: 1, version: '1.0.0' } },
      {
        service: 'web',
        in_backup: { generation: 1, version: '1.0.0' },
        on_nodes: { generation: 2, version: '2.0.0' },
      },
    ],
    missing_secrets: [],
    silent_nodes: [],
  })

  const calls = [...cluster.workers.values()].map(({ host }) => host.calls.length)
  await recovery.confirm('nodes', ADA)
  await cluster.pass(60_000)
  assert.equal(recovery.pendingSinceMs, undefined)
  assert.deepEqual(everything(), before)
  const after = [...cluster.workers.values()].map(({ host }) => host.calls.length)
  assert.deepEqual(after, calls, 'no service was touched')
  await deployed('web', '3.0.0', { count: 1 })
  assert.deepEqual(Object.values(cluster.running('web')), ['1 × 3.0.0'])
})

test('lists services whose bundle exists only on this disk', async () => {
  await deployed('web', '1.0.0', { count: 2 })
  assert.deepEqual(cluster.coordinator?.servicesOnlyHere(), [])
  for (const nodeId of ['w1', 'w2', 'w3']) await cluster.killWorker(nodeId)
  await cluster.pass(60_000)
  assert.deepEqual(cluster.coordinator?.servicesOnlyHere(), ['web'])
})

test('lets a user keep the services from the backup instead', async () => {
  await deployed('web', '1.0.0', { count: 2 })
  const copy = backup()
  await deployed('web', '2.0.0')
  await deployed('shop', '1.0.0')
  const recovery = await restore(copy)
  await recovery.confirm('backup', ADA)
  await cluster.pass(60_000)
  assert.deepEqual(Object.values(cluster.running('web')), ['1 × 1.0.0', '1 × 1.0.0'])
  assert.deepEqual(cluster.running('shop'), {})
})

test('does not start another recovery for a node that was offline during the first', async () => {
  await deployed('web', '1.0.0', { count: 3 })
  const copy = backup()
  await deployed('web', '2.0.0', { count: 3 })
  await cluster.killWorker('w3')
  const recovery = await restore(copy)
  await recovery.confirm('nodes', ADA)
  await cluster.pass(60_000)
  await cluster.startWorker('w3')
  await cluster.pass(60_000)
  assert.equal(recovery.pendingSinceMs, undefined)
  const running = Object.values(cluster.running('web'))
  assert.deepEqual(new Set(running.map((text) => text.split(' ')[2])), new Set(['2.0.0']))
})

test('removes rescheduled instances from a node that returns during confirmation', async () => {
  await deployed('web', '1.0.0', { count: 2 })
  const copy = backup()
  const [late = ''] = [...cluster.workers.keys()].filter((nodeId) => !(nodeId in cluster.running('web')))
  await cluster.orchestrator.scale('web', 3, ADA)
  assert.equal(await cluster.ended('web'), 'succeeded')
  await cluster.killWorker(late)
  await cluster.orchestrator.scale('web', 2, ADA)
  const recovery = await restore(copy)
  cluster.onCall = async (method) => {
    if (method !== 'deploy_agent/get_plan') return
    cluster.onCall = async () => {}
    await cluster.startWorker(late)
  }
  await recovery.confirm('nodes', ADA)
  await cluster.pass(60_000)
  assert.equal(recovery.pendingSinceMs, undefined)
  assert.equal(Object.keys(cluster.running('web')).length, 2)
  assert.equal(cluster.agent(late).rejected().older, 0)
})

test('names a node that cannot report its plan instead of guessing its services', async () => {
  await deployed('web', '1.0.0', { count: 3 })
  const copy = backup()
  await deployed('web', '2.0.0')
  const recovery = await restore(copy)
  cluster.cut.add('w2')
  assert.deepEqual(
    (await recovery.differences()).silent_nodes.map(({ node_id }) => node_id),
    ['w2'],
  )
  await assert.rejects(recovery.confirm('nodes', ADA), { code: 'P2P_DEPLOY_BUSY', message: /w2/ })
  assert.ok(recovery.pendingSinceMs !== undefined)
})

test('does not repeat job runs that happened after the backup', async () => {
  const job = { kind: 'cron', schedule: '0 * * * *', timeZone: 'UTC', retries: 0 } as const
  const runs = (): number =>
    [...cluster.workers.values()].flatMap(({ host }) => host.calls.filter((call) => call.startsWith('deploy tick')))
      .length
  await cluster.orchestrator.deploy(
    { service: 'tick', artifact: cluster.upload('tick', '1.0.0'), job, ...ONLY_WORKERS },
    ADA,
  )
  const copy = backup()
  await cluster.pass(3 * 3_600_000)
  const before = runs()
  assert.ok(before >= 1)
  const recovery = await restore(copy)
  await recovery.confirm('nodes', ADA)
  await cluster.pass(60_000)
  assert.equal(runs(), before)
})

test('names only the services whose bundle is on no online node', async () => {
  for (const service of ['web', 'shop']) await deployed(service, '1.0.0', { count: 3 })
  await deployed('old', '1.0.0', { placement: { labels: { node: 'w3' } } })
  const copy = backup()
  await deployed('web', '2.0.0')
  await cluster.killWorker('w3')
  cluster.uploaded.clear()
  const recovery = await restore(copy)
  assert.deepEqual((await recovery.differences()).missing_bundles, ['old'])
})

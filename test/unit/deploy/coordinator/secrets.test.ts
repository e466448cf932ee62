import assert from 'node:assert/strict'
import { afterEach, beforeEach, test } from 'node:test'
import type { Secrets } from '../../../../src/deploy/contract/secrets.ts'
import { Cluster } from './cluster.ts'

const ADA = 'person:ada'
const CANARY = 'canary-90b1'
const ON_WORKERS = { placement: { labels: { role: 'worker' } } }
let cluster: Cluster

beforeEach(async () => {
  cluster = new Cluster()
  await cluster.startCoordinator()
  await cluster.startWorker('w1')
})

afterEach(() => cluster.stop())

function secrets(): Secrets {
  if (!cluster.coordinator) throw new Error('no coordinator')
  return cluster.coordinator.secrets
}

const given = (nodeId = 'w1', service = 'web'): unknown => cluster.host(nodeId).specs.get(service)?.secrets

async function deploy(options: object = {}): Promise<void> {
  const artifact = cluster.upload('web', '1.0.0', { manifest: { secrets: ['password'] } })
  await cluster.orchestrator.deploy({ service: 'web', artifact, ...ON_WORKERS, ...options }, ADA)
  await cluster.ended('web')
}

test('gives a service the secrets in its manifest, under its own names', async () => {
  await secrets().set('password', 'one', ADA)
  await deploy()
  assert.deepEqual(given(), { password: 'one' })
  await secrets().set('shop/db', 'two', ADA)
  await cluster.orchestrator.deploy({ service: 'web', secrets: { password: 'shop/db' } }, ADA)
  await cluster.ended('web')
  assert.deepEqual(given(), { password: 'two' })
})

test('releases a secret that the next version no longer requires, unless a user assigned it', async () => {
  await secrets().set('password', 'one', ADA)
  await secrets().set('licence', 'two', ADA)
  await deploy({ secrets: { key: 'licence' } })
  assert.deepEqual(given(), { password: 'one', key: 'two' })
  await assert.rejects(secrets().delete('password', ADA), /web/)
  const artifact = cluster.upload('web', '2.0.0')
  await cluster.orchestrator.deploy({ service: 'web', artifact }, ADA)
  assert.equal(await cluster.ended('web'), 'succeeded')
  assert.deepEqual(given(), { key: 'two' })
  await secrets().delete('password', ADA)
  await assert.rejects(secrets().delete('licence', ADA), /web/)
})

test('delivers more secrets than fit in one response', async () => {
  const names = Array.from({ length: 20 }, (_, i) => `key_${i}`)
  for (const name of names) await secrets().set(name, `of ${name}`, ADA)
  const artifact = cluster.upload('web', '1.0.0', { manifest: { secrets: names } })
  await cluster.orchestrator.deploy({ service: 'web', artifact, ...ON_WORKERS }, ADA)
  assert.equal(await cluster.ended('web'), 'succeeded')
  assert.deepEqual(given(), Object.fromEntries(names.map((name) => [name, `of ${name}`])))
})

test('rolls out a new value only to the services that use it', async () => {
  await secrets().set('password', 'one', ADA)
  await deploy()
  const shop = cluster.upload('shop', '1.0.0')
  await cluster.orchestrator.deploy({ service: 'shop', artifact: shop, ...ON_WORKERS }, ADA)
  await cluster.ended('shop')
  const facts = await secrets().set('password', 'two', 'person:bob')
  assert.deepEqual([facts.version, facts.by, facts.usedBy], [2, 'person:bob', ['web']])
  assert.equal(await cluster.ended('web'), 'succeeded')
  assert.deepEqual(given(), { password: 'two' })
  assert.match((await cluster.orchestrator.history('web'))[0]?.deployment.reason ?? '', /secret password/)
  assert.equal((await cluster.orchestrator.history('shop')).length, 1)
})

test('restores the previous value on rollback', async () => {
  await secrets().set('password', 'one', ADA)
  await deploy()
  await secrets().set('password', 'two', ADA)
  await cluster.ended('web')
  assert.deepEqual((await cluster.orchestrator.previewRollback('web')).restored, [
    'web gets value 1 of the secret password, which has been replaced by value 2',
  ])
  await cluster.orchestrator.rollback('web', ADA)
  assert.equal(await cluster.ended('web'), 'succeeded')
  assert.deepEqual(given(), { password: 'one' })
  const [entry] = await cluster.orchestrator.history('web')
  assert.equal(entry?.deployment.reason, 'rollback to generation 1 (1.0.0), with its original secrets')
})

test('keeps the current secrets when rolling back to an earlier version', async () => {
  await secrets().set('password', 'one', ADA)
  await deploy()
  const artifact = cluster.upload('web', '2.0.0', { manifest: { secrets: ['password'] } })
  await cluster.orchestrator.deploy({ service: 'web', artifact }, ADA)
  await cluster.ended('web')
  await secrets().set('password', 'two', ADA)
  await cluster.ended('web')
  const { target, restored, notes, fingerprint } = await cluster.orchestrator.previewRollback('web')
  assert.deepEqual([target, restored], [{ generation: 1, version: '1.0.0' }, []])
  assert.match(notes.join(), /password keeps its current value.* instead, roll back to generation 2$/)
  await cluster.orchestrator.rollback('web', ADA, { fingerprint })
  assert.equal(await cluster.ended('web'), 'succeeded')
  assert.deepEqual(given(), { password: 'two' })
  const reasons = (await cluster.orchestrator.history('web')).map(({ deployment }) => deployment.reason)
  assert.equal(reasons[0], 'rollback to generation 1 (1.0.0)')
})

test('previews a cancellation, and refuses it once the rollout has finished', async () => {
  const { orchestrator } = cluster
  await secrets().set('password', 'one', ADA)
  await deploy()
  await secrets().set('password', 'two', ADA)
  const { summary, restored, fingerprint } = await orchestrator.previewRollback('web')
  assert.equal(summary, 'Cancel the rollout of web and return to generation 1 (1.0.0)')
  assert.match(restored.join(), /value 1 of the secret password/)
  await cluster.ended('web')
  await assert.rejects(orchestrator.rollback('web', ADA, { fingerprint }), { code: 'P2P_DEPLOY_BUSY' })
})

test('announces a withdrawn secret that a rollback brings back, and refuses a deleted one', async () => {
  const { orchestrator } = cluster
  await secrets().set('password', 'one', ADA)
  await deploy()
  await orchestrator.deploy({ service: 'web', artifact: cluster.upload('web', '2.0.0'), secrets: {} }, ADA)
  await cluster.ended('web')
  assert.deepEqual((await orchestrator.previewRollback('web')).restored, ['web gets the secret password again'])
  await secrets().delete('password', ADA)
  const code = 'P2P_DEPLOY_SECRET_UNKNOWN'
  assert.equal((await orchestrator.previewRollback('web')).refusals[0]?.code, code)
  await assert.rejects(orchestrator.rollback('web', ADA), { code })
})

test('automatically rolls back a value that makes the service fail', async () => {
  await secrets().set('password', 'one', ADA)
  await deploy()
  const { host } = cluster.workers.get('w1') as { host: ReturnType<Cluster['host']> }
  const real = host.deploy.bind(host)
  host.deploy = async (spec, options) => {
    if (spec.secrets['password'] === 'wrong') throw new Error('the database refuses the password')
    return real(spec, options)
  }
  await secrets().set('password', 'wrong', ADA)
  assert.equal(await cluster.ended('web'), 'rolled-back')
  assert.deepEqual(given(), { password: 'one' })
})

test('never exposes values in lists, status, plans or history', async () => {
  await secrets().set('password', CANARY, ADA)
  await deploy()
  const { orchestrator } = cluster
  const plan = await orchestrator.plan({ service: 'web', count: 2 })
  const shown = [
    secrets().list(),
    orchestrator.list(),
    plan,
    await orchestrator.history('web'),
    cluster.agent('w1').plan(),
    cluster.agent('w1').report(),
  ]
  assert.doesNotMatch(JSON.stringify(shown), /canary/)
  assert.deepEqual(
    secrets()
      .list()
      .map(({ name, version, usedBy }) => [name, version, usedBy]),
    [['password', 1, ['web']]],
  )
  const { disk } = cluster.world
  for (const name of await disk.list('/data')) {
    assert.doesNotMatch(Buffer.from(await disk.readFile(`/data/${name}`)).toString('latin1'), /canary/, name)
  }
})

test("returns only the secrets in a node's plan, and only to its agent", async () => {
  await secrets().set('password', CANARY, ADA)
  await secrets().set('other', CANARY, ADA)
  await deploy()
  await cluster.startWorker('w2')
  const ask = (nodeId: string, name: string, service = 'deploy_agent'): Promise<unknown> =>
    cluster.call(
      'orchestrator/read_secrets',
      { secrets: [{ name, version: 1 }] },
      { kind: 'node', nodeId, role: 'worker', service },
    )
  assert.deepEqual(await ask('w1', 'password'), { secrets: [{ name: 'password', version: 1, value: CANARY }] })
  await assert.rejects(ask('w1', 'other'), { code: 'P2P_DEPLOY_SECRET_UNKNOWN' })
  await assert.rejects(ask('w2', 'password'), { code: 'P2P_DEPLOY_SECRET_UNKNOWN' })
  await assert.rejects(ask('w1', 'password', 'web'), { code: 'P2P_RPC_ACCESS_DENIED' })
  const admin = { kind: 'person', name: 'root', role: 'admin' } as const
  const asked = { secrets: [{ name: 'password', version: 1 }] }
  await assert.rejects(cluster.call('orchestrator/read_secrets', asked, admin), { code: 'P2P_RPC_ACCESS_DENIED' })
})

test('validates names and sizes, protects secrets in use and continues version numbers after deletion', async () => {
  const invalid = { code: 'P2P_DEPLOY_INVALID' }
  await assert.rejects(secrets().set('../x', 'v', ADA), invalid)
  await assert.rejects(secrets().set('', 'v', ADA), invalid)
  await assert.rejects(secrets().set('big', 'x'.repeat(65 * 1_024), ADA), invalid)
  await secrets().set('password', 'one', ADA)
  await deploy()
  await assert.rejects(secrets().delete('password', ADA), { code: 'P2P_DEPLOY_REFUSED', message: /used by web/ })
  await cluster.orchestrator.remove('web', ADA)
  await secrets().delete('password', ADA)
  await assert.rejects(secrets().delete('password', ADA), { code: 'P2P_DEPLOY_SECRET_UNKNOWN' })
  assert.deepEqual(secrets().list(), [])
  assert.equal((await secrets().set('password', 'two', ADA)).version, 2)
})

test('keeps secrets across coordinator restarts, and on nodes without a coordinator', async () => {
  await secrets().set('password', CANARY, ADA)
  await deploy()
  await cluster.killCoordinator()
  await cluster.killWorker('w1')
  await cluster.startWorker('w1')
  assert.deepEqual(given(), { password: CANARY })
  await cluster.startCoordinator()
  assert.equal(secrets().list()[0]?.version, 1)
})

test('stores several secrets all or none, and restarts their service once', async () => {
  const values = (value: string) => ['a', 'b', 'c'].map((name) => ({ name, value }))
  assert.ok((await secrets().setAll(values('one'), ADA)).every(({ isNew }) => isNew))
  const artifact = cluster.upload('web', '1.0.0', { manifest: { secrets: ['a', 'b', 'c'] } })
  await cluster.orchestrator.deploy({ service: 'web', artifact, ...ON_WORKERS }, ADA)
  await cluster.ended('web')
  await assert.rejects(
    secrets().setAll([...values('two'), { name: 'no name', value: 'two' }], ADA),
    /Invalid secret name/,
  )
  assert.ok((await secrets().setAll(values('one'), ADA)).every(({ isUnchanged }) => isUnchanged))
  await secrets().setAll(values('two'), ADA)
  for (let seconds = 0; seconds < 60; seconds++) await cluster.pass(1_000)
  assert.deepEqual(given(), { a: 'two', b: 'two', c: 'two' })
  assert.equal(cluster.orchestrator.get('web').deployment.generation, 2)
})

test('reports a secret that would break a URL, without its value', async () => {
  const env = {
    BROKEN: 'pg://me:{secret:password}@db/x',
    ENCODED: 'pg://me:{secret:password|url}@db/x',
    QUERY: 'pg://db/x?user=me&password={secret:password}',
    PLAIN: '{secret:password}',
  }
  const artifact = cluster.upload('web', '1.0.0', { manifest: { secrets: ['password'], env } })
  const request = { service: 'web', artifact, ...ON_WORKERS }
  const variablesIn = (warnings: readonly string[] = []): string[] => {
    assert.ok(!warnings.join().includes(CANARY))
    return warnings.flatMap((text) => /break the URL in (\w+) of web/.exec(text)?.[1] ?? [])
  }
  await secrets().set('password', `${CANARY}/`, ADA)
  assert.deepEqual(variablesIn((await cluster.orchestrator.plan(request)).warnings), ['BROKEN'])
  await cluster.orchestrator.deploy(request, ADA)
  const cases = { '+': ['QUERY'], '#': ['BROKEN', 'QUERY'], '%z': ['BROKEN', 'QUERY'], '%2F': [], '-_=': [] }
  for (const [end, broken] of Object.entries(cases))
    assert.deepEqual(variablesIn((await secrets().set('password', CANARY + end, ADA, 'store')).warnings), broken, end)
})

test("a DNS zone's credential reaches no service, push or backup, and cannot be deleted", async () => {
  await secrets().set('shop/DNS', CANARY, ADA)
  cluster.zones.zoneUsing = (name) => (name === 'shop/DNS' ? 'shop.example' : undefined)
  await assert.rejects(
    deploy({ secrets: { password: 'shop/DNS' }, force: true }),
    /credential of the DNS zone shop.example/,
  )
  await assert.rejects(secrets().delete('shop/DNS', ADA), /p2p zones remove shop.example/)
  assert.deepEqual(cluster.coordinator?.pushVariables('shop', false).values, {})
  assert.equal(cluster.coordinator?.secretValue('shop/DNS'), undefined)
  assert.equal(cluster.coordinator?.zoneSecrets.value('shop/DNS'), CANARY)
})

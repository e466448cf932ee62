import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import type { DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import { NO_PERMISSIONS } from '../../../../src/bundles/permissions.ts'
import { type Manifest, parseManifest, parseStoredManifest } from '../../../../src/service/index.ts'
import { Cluster } from './cluster.ts'

const service = 'shop'
const placement = { labels: { role: 'worker' } }
const WEB_APP = { exec: { command: 'node' }, ports: { http: 0 }, permissions: { net: true }, web: {} }

async function started(t: TestContext, outdated: string[] = []) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  for (const nodeId of outdated) cluster.members.outdated.add(nodeId)
  await cluster.startCoordinator()
  await cluster.startWorker('w1')
  const deploy = async (request: Omit<DeployRequest, 'service'>): Promise<void> => {
    await cluster.orchestrator.deploy({ service, ...request }, 'ada')
    assert.equal(await cluster.ended(service), 'succeeded')
  }
  const plan = (request: Omit<DeployRequest, 'service'>) => cluster.orchestrator.plan({ service, ...request })
  return { cluster, deploy, plan, running: () => cluster.host('w1').specs.get(service)?.env }
}

test('keeps variables across deploys, changes them without a bundle and restores them on rollback', async (t) => {
  const { cluster, deploy, plan, running } = await started(t)
  await deploy({ artifact: cluster.upload(service, '1.0.0'), placement, env: { A: '1', B: '2' } })
  const artifact = cluster.upload(service, '1.1.0', { manifest: { env: { A: 'default', C: '3' } } })
  const { notes, changes } = await plan({ artifact })
  assert.match(notes?.join() ?? '', /Keeping variables: A \(overrides manifest\.json\), B/)
  assert.equal(changes.find(({ path }) => path === 'env.C')?.to, '3 (manifest.json)')
  await deploy({ artifact })
  assert.deepEqual(running(), { A: '1', B: '2' })
  await deploy({ env: { A: '', B: null } })
  assert.deepEqual(running(), { A: '' })
  assert.equal((await cluster.orchestrator.history(service))[0]?.deployment.reason, 'changed A, B')
  await cluster.orchestrator.rollback(service, 'ada')
  await cluster.ended(service)
  assert.deepEqual(running(), { A: '1', B: '2' })
})

test('lists the variables and release command of a new service in its plan', async (t) => {
  const { cluster, plan } = await started(t)
  const artifact = cluster.upload(service, '1.0.0')
  const { changes } = await plan({ artifact, env: { A: '1', API_KEY: 'k' }, release: 'node migrate.js' })
  const shown = Object.fromEntries(changes.map(({ path, to }) => [path, to]))
  assert.deepEqual([shown['env.A'], shown['env.API_KEY'], shown['release']], ['1', '(hidden)', 'node migrate.js'])
})

test('lets a program set PATH and the variables of the dynamic loader', async (t) => {
  const { cluster, plan } = await started(t)
  const artifact = cluster.upload(service, '1.0.0', { manifest: parseManifest({ exec: { command: 'node' } }) })
  assert.deepEqual((await plan({ artifact, env: { PATH: '/opt/bin', LD_LIBRARY_PATH: '/opt/lib' } })).refusals, [])
})

test('leaves a stopped service stopped when only its variables change', async (t) => {
  const { cluster, deploy } = await started(t)
  await deploy({ artifact: cluster.upload(service, '1.0.0'), placement })
  await cluster.orchestrator.stop(service, 'ada')
  await deploy({ env: { A: '1' } })
  assert.deepEqual([cluster.running(service), cluster.orchestrator.variables(service)], [{}, { A: '1' }])
})

test('does not run a one-off job again because a variable is edited', async (t) => {
  const { cluster, deploy } = await started(t)
  await deploy({ artifact: cluster.upload(service, '1.0.0'), placement, job: { kind: 'once', retries: 0 } })
  await assert.rejects(deploy({ env: { A: '1' } }), /would run this one-off job again/)
})

test('warns about a value that looks like a secret, and shows it to no viewer', async (t) => {
  const { cluster, deploy, plan } = await started(t)
  const request = { artifact: cluster.upload(service, '1.0.0'), placement, env: { DB: 'postgres://a:hunter2@db/x' } }
  const preview = await plan(request)
  assert.match(preview.warnings.join(), /DB looks like a secret/)
  await deploy(request)
  const viewer = { kind: 'person', name: 'vi', role: 'viewer' } as const
  const history = await cluster.call('update_manager/get_update_history', { service_name: service }, viewer)
  assert.doesNotMatch(JSON.stringify([preview, cluster.orchestrator.list(), history]), /hunter2/)
  assert.deepEqual(cluster.orchestrator.get(service).deployment.envNames, ['DB'])
})

test('refuses variables that cannot work', async (t) => {
  const { cluster, plan } = await started(t)
  const fromSecret = { exec: { command: 'node', env: { DB: '{secret:DB}' } } }
  const refused: [Manifest, name: string, RegExp][] = [
    [{}, 'P2P_DATA', /P2P_DATA is reserved/],
    [{}, 'LD_PRELOAD', /LD_PRELOAD is reserved/],
    [{}, 'NODE_OPTIONS', /NODE_OPTIONS is reserved/],
    [parseManifest(WEB_APP), 'PORT', /PORT is reserved/],
    [{ kind: 'inline' }, 'A', /inline service/],
    [{ web: { files: '.' } }, 'A', /static site/],
    [parseManifest(fromSecret), 'DB', /DB is set from a secret/],
  ]
  for (const [manifest, name, reason] of refused) {
    const { refusals } = await plan({ artifact: cluster.upload(service, '1.0.0', { manifest }), env: { [name]: 'x' } })
    assert.match(refusals.map(({ message }) => message).join(), reason)
  }
})

test('gives a renamed service its own secrets by default', async (t) => {
  const { cluster, plan } = await started(t)
  const manifest = { renamedFrom: 'store', secrets: ['db'] }
  const { refusals } = await plan({ artifact: cluster.upload(service, '1.0.0', { manifest }) })
  assert.match(refusals[0]?.message ?? '', /secret shop\/db is not set/)
})

test('lets a limited token use only the secrets and paths that belong to its service', async (t) => {
  const { cluster, deploy, plan } = await started(t)
  for (const name of ['shop/db', 'blog/db', 'mail']) await cluster.coordinator?.secrets.set(name, 'x', 'ada')
  await deploy({ artifact: cluster.upload(service, '1.0.0'), placement, secrets: { MAIL: 'mail' } })
  const refusals = async (request: Omit<DeployRequest, 'service'>): Promise<string> =>
    (await plan({ ...request, rights: { services: [service] } })).refusals.map(({ message }) => message).join()
  const granted = { net: true, childProcess: false, read: [], write: [] }
  assert.equal(await refusals({ secrets: { DB: 'shop/db' }, granted }), '')
  assert.match(await refusals({ secrets: { DB: 'blog/db' }, force: true }), /cannot use the secret blog\/db/)
  const asking = cluster.upload(service, '2.0.0', { manifest: { secrets: ['blog/db'], kind: 'thread' } })
  assert.match(await refusals({ artifact: asking }), /secret blog\/db.*kind thread/)
  assert.match(await refusals({ granted: { ...granted, read: ['/var'] } }), /cannot grant read=\/var/)
})

test('lets a limited token publish on loopback only, and keep its container where an operator put it', async (t) => {
  const { cluster, plan } = await started(t)
  const refusals = async (container: object): Promise<string> => {
    const artifact = cluster.upload(service, '1.0.0', { manifest: { container: { image: 'shop', ...container } } })
    return (await plan({ artifact, rights: { services: [service] } })).refusals.map(({ message }) => message).join()
  }
  assert.doesNotMatch(await refusals({ publishOn: '::1' }), /limited/)
  assert.match(await refusals({ publishOn: '0.0.0.0' }), /cannot publish ports on 0\.0\.0\.0/)
  assert.match(await refusals({ network: { name: 'production' } }), /cannot join the container network production/)
  assert.deepEqual(
    [...cluster.uploaded.values()].filter(({ manifest }) => manifest?.container?.network),
    [],
    'the refused bundle is not stored',
  )
})

test("keeps a limited token's container out of other segments, addresses and loopback interfaces of its network", async (t) => {
  const { cluster, plan } = await started(t)
  const front = { name: 'shop', segments: { front: {} } }
  const upload = (version: string, network: object): string =>
    cluster.upload(service, version, { manifest: { container: { image: 'shop', network: { ...front, ...network } } } })
  await cluster.orchestrator.deploy({ service, artifact: upload('3.0.0', {}), force: true }, 'ada')
  await cluster.ended(service)
  const refusals = async (network: object): Promise<string> =>
    (await plan({ artifact: upload('3.0.1', network), rights: { services: [service] } })).refusals
      .map(({ message }) => message)
      .join()
  assert.doesNotMatch(await refusals({ aliases: [`${service}-1`] }), /limited/)
  assert.match(await refusals({ aliases: ['db'] }), /cannot take the name db in the container network shop/)
  assert.match(await refusals({ segments: { front: {}, back: {} } }), /cannot join the segment back/)
  assert.match(await refusals({ segments: undefined }), /cannot join the segment default/)
  assert.match(await refusals({ segments: { front: { address: '172.30.0.2' } } }), /cannot take the address 172/)
  assert.match(await refusals({ sharedWith: 'shop-db' }), /cannot share the interfaces of shop-db/)
})

const WITHDRAWALS: Record<string, (cluster: Cluster) => Promise<unknown>> = {
  'use the secret mail': (cluster) => cluster.orchestrator.deploy({ service, secrets: { MAIL: null } }, 'ada'),
  'grant read=/srv': (cluster) => cluster.orchestrator.deploy({ service, granted: NO_PERMISSIONS }, 'ada'),
  'restore an earlier value of the secret shop/db': async (cluster) =>
    cluster.coordinator?.secrets.set('shop/db', 'new', 'ada'),
}
for (const [action, withdraw] of Object.entries(WITHDRAWALS)) {
  test(`does not let a limited token ${action} by returning to an earlier generation`, async (t) => {
    const { cluster, deploy } = await started(t)
    const { orchestrator } = cluster
    for (const name of ['shop/db', 'mail']) await cluster.coordinator?.secrets.set(name, 'old', 'ada')
    const settings = { secrets: { MAIL: 'mail', DB: 'shop/db' }, granted: { ...NO_PERMISSIONS, read: ['/srv'] } }
    await deploy({ artifact: cluster.upload(service, '1.0.0'), placement, ...settings })
    const refused = { code: 'P2P_DEPLOY_REFUSED', message: new RegExp(`cannot ${action}`) }
    const rollback = (generation?: number) =>
      orchestrator.rollback(service, 'ci', { generation, force: true, rights: { services: [service] } })
    await withdraw(cluster)
    await assert.rejects(rollback(), refused, 'by cancelling the rollout')
    const artifact = cluster.upload(service, '1.1.0')
    const replacing = orchestrator.deploy({ service, artifact, force: true, rights: { services: [service] } }, 'ci')
    await assert.rejects(replacing, refused, 'by replacing the rollout with one that may fail')
    assert.equal(await cluster.ended(service), 'succeeded')
    await assert.rejects(rollback(), refused)
    await assert.rejects(rollback(1), refused)
    const { refusals, restored } = await orchestrator.previewRollback(service, { rights: { services: [service] } })
    assert.match(refusals[0]?.message ?? '', refused.message)
    assert.equal(restored.length, 1)

    await deploy({ artifact: cluster.upload(service, '1.2.0'), rights: { services: [service] } })
    assert.equal((await rollback()).toVersion, '1.0.0', 'its own deploy can be rolled back')
  })
}

test('keeps a service with closed ports away from nodes of 3.20', async (t) => {
  const { cluster, deploy, plan } = await started(t, ['w1'])
  const artifact = cluster.upload(service, '1.0.0')
  const closed = cluster.upload(service, '1.1.0', { manifest: { publish: false } })
  const tooOld = /w1 runs an earlier release that does not support the key "publish"/
  assert.match((await plan({ artifact: closed, placement })).refusals[0]?.message ?? '', tooOld)
  await deploy({ artifact, placement })
  await cluster.startWorker('w2')
  await assert.rejects(deploy({ artifact: closed, force: true }), tooOld)
  await cluster.orchestrator.remove(service, 'ada')
  await deploy({ artifact: closed, placement, count: 2 })
  assert.deepEqual(cluster.running(service), { w2: '2 × 1.1.0' })
})

test('opens a stored bundle whose manifest used "env" for something else', () => {
  assert.throws(() => parseManifest({ env: 'production' }), /env: must be an object/)
  assert.deepEqual(parseStoredManifest({ name: 'shop', env: 'production' }), { name: 'shop' })
})

test('records the source of a bundle, which is never a change', async (t) => {
  const { cluster, deploy, plan } = await started(t)
  const source = { package: 'shop', commit: 'a'.repeat(40), isModified: true }
  const artifact = cluster.upload(service, '1.0.0')
  await deploy({ artifact, placement, source })
  const { changes, nodes } = await plan({ artifact, source: { package: 'blog' } })
  assert.deepEqual([changes, nodes.filter(({ replaces }) => replaces)], [[], []])
  await deploy({ env: { A: '1' } })
  await deploy({ artifact: cluster.upload(service, '1.1.0') })
  await cluster.orchestrator.rollback(service, 'ada')
  await cluster.ended(service)
  const sources = (await cluster.orchestrator.history(service)).map(({ deployment }) => deployment.source)
  assert.deepEqual(sources, [source, { package: 'shop' }, source, source])
})

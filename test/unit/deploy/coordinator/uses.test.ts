import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import { parseManifest } from '../../../../src/service/definition/manifest.ts'
import { callMethod, PERSON } from '../agent/node.ts'
import { buildTree } from '../../data/directories/trees.ts'
import { Cluster } from './cluster.ts'

const ADA = 'person:ada'
const NET = { net: true, childProcess: false, read: [], write: [] }
const DB = { ports: { sql: 0 } }
const APP = { uses: { db: 'db:sql' }, env: { URL: 'tcp://{uses:db}' }, ports: { http: 0 } }

/** `db` runs on w1 with data. */
async function start(t: TestContext) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  cluster.onHost = (_nodeId, host) => host.data.add('db')
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2', 'w3']) await cluster.startWorker(nodeId)
  let patch = 0
  const request = (service: string, node: string, fields: object, more: Partial<DeployRequest> = {}): DeployRequest => {
    const manifest = parseManifest({ exec: { command: 'run' }, permissions: { net: true }, ...fields })
    const artifact = cluster.upload(service, `1.0.${patch++}`, { manifest })
    return { service, artifact, count: 1, placement: { labels: { node } }, granted: NET, ...more }
  }
  const deploy = async (...all: Parameters<typeof request>): Promise<void> => {
    await cluster.orchestrator.deploy(request(...all), ADA)
    assert.equal(await cluster.ended(all[0]), 'succeeded')
  }
  const refusals = async (...all: Parameters<typeof request>): Promise<string> =>
    (await cluster.orchestrator.plan(request(...all))).refusals.map(({ message }) => message).join('\n')
  await deploy('db', 'w1', DB, {})
  const permits = (nodeId: string) => cluster.agent(nodeId).plan()?.permits
  return { cluster, request, deploy, refusals, permits }
}

test('gives a permit to both ends only, keeps it without a coordinator, and withdraws it with the use', async (t) => {
  const { cluster, deploy, permits } = await start(t)
  const { calls } = cluster.host('w1')
  const before = calls.length
  await deploy('app', 'w2', APP)
  const expected = [{ target: 'db:sql', from: ['w2'], to: ['w1'] }]
  assert.deepEqual(['w1', 'w2', 'w3'].map(permits), [expected, expected, undefined])
  assert.deepEqual(cluster.host('w2').specs.get('app')?.uses, { db: 'db:sql' })
  assert.equal(calls.length, before, 'the database is left alone')
  await cluster.killCoordinator()
  await cluster.killWorker('w1')
  await cluster.startWorker('w1')
  assert.deepEqual(permits('w1'), expected)
  await cluster.startCoordinator()
  await deploy('app', 'w3', APP)
  await cluster.pass(1_000)
  assert.deepEqual(permits('w1'), [{ target: 'db:sql', from: ['w3'], to: ['w1'] }])
  await deploy('app', 'w3', {})
  await cluster.pass(1_000)
  assert.deepEqual(['w1', 'w2', 'w3'].map(permits), [undefined, undefined, undefined])
})

test('follows a move of the target without restarting its user', async (t) => {
  const { cluster, deploy, permits } = await start(t)
  await cluster.orchestrator.deploy({ service: 'db', placement: { labels: { role: 'worker' } } }, ADA)
  await cluster.ended('db')
  await deploy('app', 'w2', APP)
  buildTree(cluster.dataOf('w1', 'db'), [])
  await cluster.orchestrator.move('db', { to: 'w3' }, ADA)
  while (cluster.orchestrator.get('db').move) await cluster.pass(2_000)
  await cluster.pass(1_000)
  assert.deepEqual(permits('w2'), [{ target: 'db:sql', from: ['w2'], to: ['w3'] }])
  assert.equal(cluster.host('w2').calls.length, 1)
})

test('lets a request override the manifest until it is unset, and rolls that back', async (t) => {
  const { cluster, deploy } = await start(t)
  await deploy('copy', 'w3', DB)
  const target = () => cluster.host('w2').specs.get('app')?.uses?.db
  await deploy('app', 'w2', APP, { uses: { db: 'copy:sql' } })
  await deploy('app', 'w2', APP)
  assert.equal(target(), 'copy:sql')
  const unset = { service: 'app', uses: { db: null } }
  assert.deepEqual((await cluster.orchestrator.plan(unset)).changes, [
    { path: 'uses.db', from: 'copy:sql', to: 'db:sql' },
  ])
  await cluster.orchestrator.deploy(unset, ADA)
  await cluster.ended('app')
  assert.equal(target(), 'db:sql')
  await cluster.orchestrator.rollback('app', ADA)
  await cluster.ended('app')
  assert.equal(target(), 'copy:sql')
})

test('refuses uses that cannot work', async (t) => {
  const { deploy, refusals } = await start(t)
  await deploy('app', 'w2', APP)
  const using = (target: string) => refusals('web', 'w2', {}, { uses: { db: target } })
  assert.match(await using('mysql:sql'), /uses.db: service mysql is not deployed/)
  assert.match(await using('db:pg'), /db has no port named pg. Its ports are named: sql/)
  assert.match(await using('web:http'), /cycle: web → web/)
  assert.match(await refusals('db', 'w1', { ...DB, uses: { back: 'app:http' } }), /cycle: app → db → app/)
  assert.match(await refusals('web', 'w2', { uses: APP.uses, permissions: {} }), /requires network access/)
  assert.match(
    await refusals('web', 'w2', APP, { env: { A: '{uses:cache.port}' } }),
    /\{uses:cache.port\} has no value/,
  )
  assert.match(await refusals('web', 'w2', APP, { rights: { services: ['web'] } }), /cannot use db:sql/)
  assert.throws(() => parseManifest({ uses: { db: 'postgres:5432' } }), /uses.db: must be SERVICE:PORT/)
})

test('refuses to remove a used service or port', async (t) => {
  const { cluster, deploy, refusals, request } = await start(t)
  await deploy('db', 'w1', { ports: { sql: 0, admin: 0 } })
  await deploy('app', 'w2', APP, { uses: { db: 'db:admin' } })
  await assert.rejects(cluster.orchestrator.remove('db', ADA), /required by app/)
  await assert.rejects(cluster.orchestrator.rollback('db', ADA), /app uses db:admin/)
  assert.match(await refusals('db', 'w1', DB), /app uses db:admin, but this version has no port named admin/)
  const forced = await cluster.orchestrator.plan(request('db', 'w1', DB, { force: true }))
  assert.deepEqual(forced.refusals, [])
  assert.match(forced.warnings.join(), /app uses db:admin/)
})

test('reports a use whose target is not running', async (t) => {
  const { cluster, deploy } = await start(t)
  await deploy('app', 'w2', APP)
  assert.equal(cluster.orchestrator.get('app').unreachableUses, undefined)
  await cluster.orchestrator.stop('db', ADA)
  await cluster.pass(1_000)
  assert.match(cluster.orchestrator.get('app').problems.join(), /Cannot reach db:sql \(uses.db\): db is not running/)
})

test('exports data through the agent, pausing the service only meanwhile', async (t) => {
  const { cluster } = await start(t)
  buildTree(cluster.dataOf('w1', 'db'), [])
  const exported = async (nodeId: string): Promise<string> => {
    const events = await callMethod(cluster.agent(nodeId).service, 'export_data', { service_name: 'db' }, PERSON)
    let text = ''
    for await (const { stdout = '' } of events as AsyncIterable<{ stdout?: string }>)
      text += Buffer.from(stdout, 'base64')
    return text
  }
  assert.match(await exported('w1'), /ledger.*paid/s)
  assert.deepEqual(
    cluster.host('w1').calls.filter((call) => !call.startsWith('deploy')),
    ['pause db', 'resume db'],
  )
  await assert.rejects(exported('w2'), /db is not deployed on w2/)
})

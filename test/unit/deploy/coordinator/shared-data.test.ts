import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { DeployRequest } from '../../../../src/deploy/contract/deployment.ts'
import { parseManifest } from '../../../../src/service/index.ts'
import { Cluster } from './cluster.ts'

const PERMISSIONS = { net: false, childProcess: false, read: [], write: ['/srv/pg'] }

/** Starts a cluster in which `db` runs on w1 and writes to /srv/pg. */
async function start(
  t: TestContext,
  { program = { exec: { command: 'postgres' } } as object, isOutdated = false } = {},
) {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  await cluster.startCoordinator()
  if (isOutdated) cluster.members.outdated.add('w1')
  await cluster.startWorker('w1')
  let patch = 0
  const request = (fields: object = {}, service = 'db'): DeployRequest => {
    const manifest = parseManifest({ ...program, permissions: PERMISSIONS, ...fields })
    const artifact = cluster.upload(service, `1.0.${patch++}`, { manifest })
    return { service, artifact, granted: PERMISSIONS, placement: { labels: { node: 'w1' } }, skipsDefaultBackups: true }
  }
  const remarks = async (wanted: DeployRequest): Promise<string> => {
    const { notes = [], warnings, refusals } = await cluster.orchestrator.plan(wanted)
    return [...notes, ...warnings, ...refusals.map(({ message }) => message)].join('\n')
  }
  assert.equal(await remarks(request()), '')
  await cluster.orchestrator.deploy(request(), 'person:ada')
  assert.equal(await cluster.ended('db'), 'succeeded')
  return { request, remarks }
}

test('the plan shows the update order of a service with a write grant', async (t) => {
  const { request, remarks } = await start(t)
  assert.match(await remarks(request()), /^Update order: stop-first, because it can write to \/srv\/pg/)
  assert.doesNotMatch(await remarks(request()), /earlier release/)
  assert.match(await remarks(request({ data: 'ephemeral' })), /stop-first/)
  assert.match(await remarks(request({ update: { order: 'start-first' } })), /both versions can write to \/srv\/pg/)
  assert.doesNotMatch(await remarks(request({ permissions: {} })), /Update order/)
})

test('warns when a second instance or service would write to the same folder', async (t) => {
  const { request, remarks } = await start(t)
  assert.match(await remarks({ service: 'db', count: 2 }), /2 instances of db on w1 would share \/srv\/pg/)
  assert.match(await remarks(request({}, 'copy')), /^db on w1 can also write to \/srv\/pg/)
})

test('warns about a node of 3.20, which would start the new version of a site with a volume first', async (t) => {
  const { request, remarks } = await start(t, { isOutdated: true })
  const site = { ports: { http: 0 }, web: { port: 'http' }, permissions: { net: true } }
  const withVolume = (fields: object) =>
    remarks({ ...request({ ...site, ...fields }), project: 'shop', volumes: { data: 'data' } })

  assert.doesNotMatch(await remarks(request()), /earlier release/)
  assert.match(await withVolume({}), /w1 runs an earlier release.*set the update order to stop-first/)
  assert.doesNotMatch(await withVolume({ update: { order: 'stop-first' } }), /earlier release/)
})

test('warns when a container with data gets another hostname', async (t) => {
  const { request, remarks } = await start(t, { program: { kind: 'container', container: {} } })
  assert.match(await remarks(request({ container: { hostname: 'broker' } })), /hostname changes from db to broker/)
  assert.doesNotMatch(await remarks(request({ container: { hostname: 'db' } })), /hostname/)
})

test('warns if a web service would have a data directory on each of several nodes', async (t) => {
  const { request, remarks } = await start(t)
  const site = { exec: { command: 'app' }, env: { UPLOADS: '{data}' }, ports: { http: 0 }, web: { port: 'http' } }
  const permissions = { ...PERMISSIONS, net: true, write: [] }
  const spread = (fields: object = {}) =>
    remarks({
      ...request({ ...site, permissions, ...fields }, 'shop'),
      granted: permissions,
      count: 2,
      placement: { labels: {} },
    })
  assert.match(await spread(), /shop has a separate data directory on each of c1, w1/)
  assert.equal(await spread({ data: 'ephemeral' }), '')
})

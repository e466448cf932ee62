import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { ClusterUnusedData } from '../../../../src/deploy/coordinator/cluster-unused-data.ts'
import type { WrittenData, WrittenItem } from '../../../../src/runtime/contract/written-data.ts'
import { Shop, type ShopFile } from './shop-file.ts'

const PRUNE = { prune: true }
const SQLITE = { kind: 'SQLite', path: 'app.sqlite', isLinkable: true }
const JSON_FILE = { kind: 'JSON', path: 'db.json' }
const CONTAINER = { isContainer: true }
const ID = 'w1-00000001'

/** Deploys to a cluster whose only worker is w1. That node finds what `write` adds only when it is asked. */
async function deployed(t: TestContext, file: ShopFile) {
  const shop = new Shop()
  const { cluster } = shop
  t.after(() => cluster.stop())
  const written: WrittenData[] = []
  cluster.writtenOn = (nodeId) => (nodeId === 'w1' ? written : [])
  const fills = t.mock.method(ClusterUnusedData.prototype, 'fillVolumeOn', async () => {})
  await shop.start()
  await cluster.killWorker('w2')
  await shop.deploy(file)

  const write = (item: WrittenItem, more: Partial<WrittenData> = {}): void => {
    const run = { service: 'shop-web', key: '00000001', generation: 1, startedMs: 0 }
    written[0] = { ...run, items: [item], unlisted: 0, sizeBytes: 1, omissions: [], ...more }
  }
  const keep = async (from?: string, into?: string): Promise<void> => {
    const { id } = await cluster.awaited(shop.leader.operations.keepData('shop-web', from, 'ada', into))
    assert.equal(await shop.ended(id), 'succeeded')
  }
  const plan = (next: ShopFile, more?: Partial<ProjectRequest>) =>
    cluster.awaited(shop.leader.projects.plan(shop.request(next, more)))
  return { shop, cluster, write, keep, plan, fills }
}

for (const isContainer of [false, true])
  test(`a renamed ${isContainer ? 'container' : 'program'} is refused if it would leave a kept path behind`, async (t) => {
    const web = { isContainer }
    const { shop, write, keep } = await deployed(t, { web })
    write(SQLITE)
    await keep()

    const refusal = /without app\.sqlite.*"name: shop-web".*"start-empty: shop-app"/
    for (const prune of [false, true]) await assert.rejects(shop.deploy({ app: web }, { prune }), refusal)
    await shop.deploy({ app: { ...web, name: 'shop-web' }, worker: {} }, PRUNE)

    await shop.ended((await shop.leader.projects.remove('shop', 'ada')).id)
    await assert.rejects(shop.deploy({ app: web }), refusal)
    await shop.deploy({ app: { ...web, startEmpty: ['shop-app'] } })
    await shop.deploy({ app: web, worker: {} })
  })

for (const volumes of [[], ['uploads']])
  test(`a renamed program with ${volumes.length} volumes is refused if it has files in its home`, async (t) => {
    const { shop, cluster } = await deployed(t, { web: { volumes } })
    cluster.host('w1').data.add('shop-web')
    await shop.ended((await shop.leader.projects.control('shop', 'restart', 'ada')).id)

    await assert.rejects(shop.deploy({ app: { volumes } }, PRUNE), /"name: shop-web"/)
    await shop.ended((await shop.leader.projects.remove('shop', 'ada')).id)
    await assert.rejects(shop.deploy({ app: { volumes } }), /"name: shop-web"/)
  })

test('a plan names the data that it would reset, even if no node has reported it yet', async (t) => {
  const { write, plan, cluster } = await deployed(t, { web: CONTAINER })
  write(JSON_FILE)

  const { services } = await plan({ web: { ...CONTAINER, volumes: ['data'] } })
  assert.match(services[0]?.warnings.join() ?? '', /no volume holds the JSON database db\.json.*--into VOLUME/)
  assert.match(
    (await plan({ app: {} }, PRUNE)).warnings.join(),
    /shop-web will be removed, and no volume holds the JSON/,
  )

  await cluster.killWorker('w1')
  await cluster.pass(60_000)
  const [silent] = (await cluster.orchestrator.unusedData.list()).silent_nodes
  assert.match(silent?.reason ?? '', /offline\. It last had the only copy of files that shop-web wrote/)
})

test('a plan asks for the data of only those services whose instances it would end', async (t) => {
  const file = { web: CONTAINER, worker: CONTAINER }
  const { plan } = await deployed(t, file)
  const refreshes = t.mock.method(ClusterUnusedData.prototype, 'refreshWritten')

  await plan(file)
  await plan({ ...file, web: { ...CONTAINER, volumes: ['data'] } })
  await plan({ web: CONTAINER }, PRUNE)
  assert.deepEqual(
    refreshes.mock.calls.map((call) => call.arguments[0]),
    [[], ['shop-web'], ['shop-worker']],
  )
})

test('the steps for a database beside the code put it into a volume', async (t) => {
  const { shop, write, keep, fills } = await deployed(t, { web: {} })
  write(JSON_FILE, { endedMs: 1 })
  await assert.rejects(keep(ID), /under "volumes"\. Deploy that, .*keep shop-web --from w1-00000001 --into VOLUME/)
  await assert.rejects(keep(ID, 'data'), /it has no volume data/)

  await shop.deploy({ web: { volumes: ['data'] } })
  await assert.rejects(keep(undefined, 'data'), /--into needs --from/)
  await keep(ID, 'data')
  assert.deepEqual(
    fills.mock.calls.map(({ arguments: [, request] }) => request?.volume),
    [{ directory: 'shop_volumes', folder: 'data', paths: ['db.json'], isNew: false }],
  )

  write(SQLITE, { endedMs: 1 })
  await assert.rejects(keep(ID, 'data'), /no database that needs --into/)
})

test('a drain names the data that it sets aside', async (t) => {
  const { shop, cluster, write, plan } = await deployed(t, { web: CONTAINER })
  write(JSON_FILE)
  await plan({ web: { ...CONTAINER, volumes: ['data'] } })
  await cluster.startWorker('w2')

  const { id } = await cluster.awaited(shop.leader.operations.drain('w1', 'ada'))
  await shop.ended(id)
  assert.match(JSON.stringify(shop.leader.operations.get(id)), /Warning: shop-web starts elsewhere without the JSON/)
})

test('the unused data of a volume is listed for its service and for its project', async (t) => {
  const { cluster } = await deployed(t, { web: { volumes: ['data'] }, worker: {} })
  const replaced = `${cluster.dataOf('w1', 'shop_volumes')}-replaced`
  mkdirSync(replaced, { recursive: true })
  writeFileSync(join(replaced, 'photo'), 'one')

  const listed = async (name: string): Promise<string> =>
    (await cluster.orchestrator.unusedData.listFor(name)).copies.map(({ service }) => service).join()
  for (const name of ['shop', 'shop-web', 'shop_volumes']) assert.equal(await listed(name), 'shop_volumes')
  assert.equal(await listed('shop-worker'), '')
})

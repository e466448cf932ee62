import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Shop, type ShopFile } from '../deploy/coordinator/shop-file.ts'

test('a deploy has one note if the loss of a node would leave more down, and none otherwise', async (t) => {
  const shop = new Shop()
  t.after(() => shop.cluster.stop())
  await shop.start()
  const deploy = async (file: ShopFile): Promise<string> => {
    const { services } = await shop.cluster.awaited(shop.leader.projects.plan(shop.request(file)))
    await shop.deploy(file)
    return services.flatMap(({ lossNote }) => lossNote ?? []).join('\n')
  }
  assert.equal(await deploy({ web: {} }), '')
  const file: ShopFile = { db: { database: 'postgres' }, wiki: { hasData: true }, web: { url: 'db' } }
  const note = await deploy(file)
  const [home = ''] = Object.keys(shop.cluster.running('shop-db'))
  assert.equal(note, `Losing ${home} would now leave shop-db, shop-wiki down until you act. See: p2p nodes check`)
  assert.equal(await deploy({ ...file, worker: { url: 'db' } }), '')

  const harmful = async () =>
    (await shop.leader.nodeCheck.run())
      .filter((row) => row.stays_down.includes('shop-db'))
      .map((row) => [row.node_id, row.is_offline, row.data_at_risk.map(({ text }) => text).join()])
  assert.deepEqual(await harmful(), [[home, false, 'all of shop-db,all of shop-wiki']])
  await shop.cluster.killWorker(home)
  assert.deepEqual(await harmful(), [[home, true, 'all of shop-db,all of shop-wiki']])
})

import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Shop, type ShopFile } from './shop-file.ts'

const DB = { database: 'postgres' } as const
const FIRST = { db: DB, web: { url: 'db' } }
const PRUNE = { prune: true }

async function deployed(t: TestContext, file: ShopFile): Promise<Shop> {
  const shop = new Shop()
  t.after(() => shop.cluster.stop())
  await shop.start()
  await shop.deploy(file)
  return shop
}

test('a renamed database is refused, and keeps its data and secrets under its old name', async (t) => {
  const shop = await deployed(t, FIRST)
  const secrets = shop.leader.secrets.list().map(({ name }) => name)
  for (const prune of [false, true])
    for (const database of ['postgres', 'mariadb', 'redis'] as const)
      await assert.rejects(
        shop.deploy({ main: { database }, web: { url: 'main' } }, { prune }),
        /place of the data of shop-db.*"start-empty: shop-main"/,
      )
  await assert.rejects(shop.deploy({ ...FIRST, db: { ...DB, name: 'orders' } }), /give orders the key "name: shop-db"/)
  const renamed = { main: { ...DB, name: 'shop-db' }, web: { url: 'main' } }
  await shop.deploy(renamed)
  assert.equal(shop.cluster.orchestrator.get('shop-db').deployment.generation, 1)
  await shop.ended((await shop.leader.projects.remove('shop', 'ada')).id)
  await shop.deploy(renamed)
  assert.deepEqual(
    shop.leader.secrets.list().map(({ name }) => name),
    secrets,
  )
  await shop.deploy({ ...renamed, db: { ...DB, name: 'shop-other' } })
  assert.notDeepEqual(shop.logins.get('shop-other'), shop.logins.get('shop-db'))
})

test('a rename is refused across two deploys, in either order', async (t) => {
  const shop = await deployed(t, { db: DB, web: { url: 'db', volumes: ['uploads'] } })
  await shop.deploy({ web: {} }, PRUNE)
  await assert.rejects(shop.deploy({ main: DB, web: { url: 'main' } }), /name: shop-db/)
  await assert.rejects(shop.deploy({ web: { volumes: ['media'] } }), /"media=uploads"/)
  const web = { url: 'db', volumes: ['uploads', 'media'] }
  await shop.deploy({ db: DB, main: DB, web })
  await assert.rejects(shop.deploy({ db: DB, web: { ...web, volumes: ['media'] } }), /media may still be empty/)
  const switched = { main: DB, web: { ...web, url: 'main' } }
  await assert.rejects(shop.deploy(switched), /shop-main may still be empty/)
  shop.filled.add('shop-main')
  await shop.deploy(switched)
})

test("starting a removed project's volume empty does not give up the data of another service", async (t) => {
  const shop = await deployed(t, { wiki: { hasData: true }, web: { volumes: ['uploads'] } })
  await shop.ended((await shop.leader.projects.remove('shop', 'ada')).id)
  await assert.rejects(shop.deploy({ web: { volumes: ['media'] } }), /"media=uploads"/)

  const web = { volumes: ['media'], startEmpty: ['media'] }
  await shop.deploy({ web })
  await assert.rejects(shop.deploy({ web, docs: { hasData: true } }), /"name: shop-wiki"/)
})

for (const isContainer of [false, true])
  test(`the volume of a ${isContainer ? 'container' : 'program'} starts empty only if the file names it`, async (t) => {
    const file = (volumes: string[], startEmpty?: string[]): ShopFile => ({ web: { isContainer, volumes, startEmpty } })
    const shop = await deployed(t, file(['uploads']))
    await assert.rejects(shop.deploy(file(['media'])), /"media=uploads".*"start-empty: media"/)
    await shop.deploy(file(['media=uploads']))
    await shop.deploy(file(['media'], ['media']))
    await assert.rejects(shop.deploy(file(['files'], ['media'])), /"files=media"/)
    await shop.deploy(file(['uploads']))
    assert.equal(
      await shop.ended(
        await shop.send(shop.leader.projects.rollbackRequest({ project: 'shop', actor: 'user', rights: 'admin' })),
      ),
      'succeeded',
    )
    await shop.deploy(file(['media', 'cache']))
  })

test('a renamed service is refused only if it leaves data behind, and unrelated data may come and go', async (t) => {
  const shop = await deployed(t, {
    wiki: { hasData: true },
    web: { volumes: ['uploads'] },
    cache: { database: 'redis' },
  })
  const site = { volumes: ['uploads'] }
  await assert.rejects(shop.deploy({ docs: { hasData: true }, site }, PRUNE), /"name: shop-wiki"/)
  await shop.deploy({ site, db: DB, worker: {} }, PRUNE)
  await shop.deploy({ site: { volumes: ['uploads', 'exports'] }, db: DB, second: DB }, PRUNE)
  await shop.deploy({ site, docs: { hasData: true } }, { emptyVolumes: true })
})

test('a database is refused another name within its server, and another kind while it is stopped', async (t) => {
  const shop = await deployed(t, { db: DB })
  await assert.rejects(shop.deploy({ db: { ...DB, databaseName: 'orders' } }), /start-empty: shop-db@2/)
  await shop.ended((await shop.leader.projects.control('shop', 'stop', 'ada')).id)
  await assert.rejects(shop.deploy({ db: { database: 'redis' } }), /is new and empty/)
})

test('the key that gives up the data on a lost node works once', async (t) => {
  const file = { wiki: { hasData: true, startEmpty: ['shop-wiki@2'] } }
  const shop = await deployed(t, file)
  const lose = async (): Promise<string> => {
    const [home = ''] = Object.keys(shop.cluster.running('shop-wiki'))
    await shop.ended((await shop.leader.projects.remove('shop', 'ada')).id)
    await shop.cluster.killWorker(home)
    await shop.cluster.pass(60_000)
    return home
  }
  const first = await lose()
  await assert.rejects(shop.deploy({ wiki: { hasData: true } }), /offline.*"start-empty: shop-wiki@2"/)
  await shop.deploy(file)
  await shop.cluster.startWorker(first)
  await lose()
  await assert.rejects(shop.deploy(file), /"start-empty: shop-wiki@3"/)
})

test('a single service returns only to its data, until that is deleted', async (t) => {
  const { cluster } = await deployed(t, { web: {} })
  const { orchestrator } = cluster
  const deploy = (node: string): Promise<unknown> =>
    cluster.awaited(
      orchestrator.deploy(
        { service: 'notes', artifact: cluster.upload('notes', '1.0.0'), placement: { labels: { node } } },
        'ada',
      ),
    )
  cluster.host('w1').data.add('notes')
  mkdirSync(cluster.dataOf('w1', 'notes'), { recursive: true })
  writeFileSync(join(cluster.dataOf('w1', 'notes'), 'note'), 'text')
  await deploy('w1')
  await cluster.ended('notes')
  await cluster.awaited(orchestrator.remove('notes', 'ada'))
  await assert.rejects(deploy('w2'), /--label node=w1.*--empty-volumes/)
  for (const { id } of (await orchestrator.unusedData.list('notes')).copies)
    await orchestrator.unusedData.delete('notes', id, 'ada')
  await deploy('w2')
})

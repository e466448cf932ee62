import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NO_HOST_STEPS } from '../../../src/deploy/contract/host-steps.ts'
import type { ProjectRequest } from '../../../src/deploy/contract/project.ts'
import { dataSafety, type SafetyFacts } from '../../../src/machines/plan/data-safety.ts'
import { CopiedShop } from '../databases/replication/copied-shop.ts'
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

test('a project is told its own worst loss and the next fix, until it survives any one machine', async (t) => {
  const shop = await CopiedShop.create(t, 2)
  const line = async () => (await shop.leader.nodeCheck.ofProject('shop'))?.text ?? ''
  await shop.deploy({ db: { database: 'postgres' }, web: { url: 'db' } })
  await shop.deploy({ wiki: { volumes: ['pages'] } }, { project: 'other' })
  assert.match(
    await line(),
    /^Losing w\d would stop shop-db, shop-web until you act, and cost all of shop-db\. Back up shop-db to another/,
  )

  await shop.backUp()
  await shop.startWorker()
  assert.match(await line(), /and cost the last \d+ s of shop-db\. Add "copies: 3" to shop-db/)

  await shop.deploy({ db: { database: 'postgres', copies: 3 }, web: { url: 'db' } })
  assert.equal(await line(), 'shop survives the loss of any one machine, after a short pause')
  assert.equal(await shop.leader.nodeCheck.ofProject('unknown'), undefined)

  await shop.cluster.killWorker(shop.primary ?? '')
  await shop.wait(40)
  assert.match(await line(), /would stop shop-db, shop-web until you act.*Bring back all copies of shop-db/)
})

test('tasks are as safe as their database, and those on a disk are unknown until every node has reported', () => {
  const facts: SafetyFacts = {
    wallMs: 0,
    nodes: [],
    isInformed: true,
    knowsTasks: true,
    defaultDestination: undefined,
    deployments: new Map(),
    directories: [
      { name: 'shop-db', kind: 'database', services: ['shop-db'], nodes: ['a'], hasData: true, stores: [] },
    ],
    queues: [
      { project: 'shop', database: 'shop-db' },
      { project: 'blog', database: undefined },
    ],
    tasks: [
      { nodeId: 'a', project: 'blog', count: 2 },
      { nodeId: 'b', project: 'blog', count: 5 },
    ],
    planOf: () => undefined,
    growthOf: () => undefined,
    declinesBackups: () => false,
    canBackUp: false,
    unkeptHomes: new Set(),
  }
  const queues = (more: Partial<SafetyFacts>) =>
    dataSafety({ ...facts, ...more })
      .filter(({ kind }) => kind === 'tasks')
      .map((each) => [each.name, each.stored_in, each.machine_loss.text, each.total_loss.text])

  assert.deepEqual(queues({}), [
    ['blog/tasks', undefined, '5 tasks', '7 tasks'],
    ['shop/tasks', 'shop-db', 'all', 'all'],
  ])
  assert.deepEqual(queues({ knowsTasks: false })[0], ['blog/tasks', undefined, 'unknown', 'unknown'])
  assert.deepEqual(
    dataSafety({ ...facts, isInformed: false }).map(({ copies }) => copies.complete),
    [undefined, undefined, undefined],
  )
})

test('without bundles and copies, a database is still one, and no loss is called harmless', () => {
  const data = { nodes: ['a', 'b', 'c'], hasData: true, stores: [] }
  const offline = data.nodes.map((nodeId) => ({ nodeId, state: 'offline' }))
  const facts = {
    wallMs: 0,
    nodes: [],
    isInformed: true,
    deployments: new Map(Object.entries({ db: { database: { copies: 3 } }, files: { bucket: { copies: 3 } } })),
    directories: [
      { ...data, name: 'db', kind: 'volume', services: ['db'] },
      { ...data, name: 'files', kind: 'bucket', services: ['files'] },
    ],
    copies: new Map([['db', { copies: offline }]]),
    buckets: new Map([['files', { copies: offline }]]),
    queues: [],
    planOf: (name: string) => (name === 'db' ? { replication: { isProtected: true } } : undefined),
    growthOf: () => undefined,
    declinesBackups: () => false,
    unkeptHomes: new Set(),
  } as unknown as SafetyFacts

  assert.deepEqual(
    dataSafety(facts).map((each) => [each.kind, each.copies.complete, each.machine_loss.extent]),
    [
      ['database', 0, 'unknown'],
      ['bucket', 0, 'unknown'],
    ],
  )
})

test('a database gets its copies without a deploy once a third machine has joined', async (t) => {
  const shop = await CopiedShop.create(t, 2)
  const { cluster, leader } = shop
  const deploy = async (request: ProjectRequest): Promise<void> => {
    const { operation } = await cluster.awaited(leader.projects.deploy(request, NO_HOST_STEPS, 'ada'))
    assert.equal(await shop.ended(operation?.id ?? 0), 'succeeded')
  }
  const withAuto = (request: ProjectRequest): ProjectRequest => ({
    ...request,
    services: request.services.map((each) => ({ ...each, definition: JSON.stringify({ database: 'postgres:17' }) })),
  })
  const database = () => leader.nodeCheck.dataSafety().find(({ name }) => name === 'shop-db') ?? assert.fail()

  await deploy(withAuto(shop.request({ db: { database: 'postgres' }, web: { url: 'db' } })))
  assert.deepEqual([database().lacks, database().offers], [['backups', 'copies'], []])
  await assert.rejects(leader.copyGrowth.requestFor('shop', 'admin'), /no database or bucket that can get more copies/)

  await shop.startWorker()
  assert.deepEqual(database().offers, ['copies'])
  assert.match(database().risks.at(-1)?.fix ?? '', /: p2p data protect shop$/)

  await deploy(await leader.copyGrowth.requestFor('shop', 'admin'))
  const { copies, offers, machine_loss: loss } = database()
  assert.deepEqual([copies.complete, offers, loss.extent], [3, [], 'nothing'])

  // The same file, as a client would send it now, changes nothing.
  const { artifact } = leader.orchestrator.get('shop-db').deployment
  const same = shop.request({ db: { database: 'postgres', copies: 3 }, web: { url: 'db' } })
  const services = same.services.map((each) =>
    each.service === 'shop-db' ? { ...each, request: { ...each.request, artifact } } : each,
  )
  await cluster.awaited(leader.projects.deploy({ ...same, services }, NO_HOST_STEPS, 'ada'))
  assert.equal(leader.projects.revisions('shop').length, 2)
})

import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import type { TaskPlan } from '../../../../src/base/services/scope.ts'
import { SharedTaskDatabase } from '../../../../src/databases/coordinator/shared-task-database.ts'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { Shop, type ShopFile } from './shop-file.ts'

const DB = { database: 'postgres' } as const
const NO_TASKS = { origins: [], databases: [] }
const ON_W1 = { labels: { node: 'w1' } }

async function startShop(t: TestContext, outdated: string[] = []): Promise<Shop> {
  const shop = new Shop()
  t.after(() => shop.cluster.stop())
  shop.cluster.holdings = new Map(['c1', 'w1', 'w2'].map((nodeId) => [nodeId, NO_TASKS]))
  for (const nodeId of outdated) shop.cluster.members.outdated.add(nodeId)
  await shop.start()
  return shop
}

/** Adds a TypeScript service on w1 to the file. */
function withOrders(shop: Shop, file: ShopFile, more?: Partial<ProjectRequest>): ProjectRequest {
  const request = shop.request(file, more)
  const artifact = shop.cluster.upload('shop-orders', '1.0.0')
  return {
    ...request,
    services: [...request.services, { service: 'shop-orders', request: { artifact, placement: ON_W1 } }],
  }
}

async function deploy(shop: Shop, file: ShopFile, more?: Partial<ProjectRequest>): Promise<void> {
  assert.equal(await shop.ended(await shop.send(withOrders(shop, file, more))), 'succeeded')
  await shop.cluster.pass(1_000)
}

/** Lists the places in the plan of w1, with the former ones in brackets. */
function placesOf(shop: Shop, plan: TaskPlan | undefined = shop.cluster.agent('w1').plan()?.scopes?.[0]): string[] {
  return [...(plan?.taskDatabases ?? []), ...(plan?.taskNodes ?? [])].map((place) => {
    const name = 'service' in place ? place.service : place.nodeId
    return place.isFormer ? `(${name})` : name
  })
}

test('a project uses its PostgreSQL without a key, but only if a service can queue tasks', async (t) => {
  const shop = await startShop(t)
  await shop.deploy({ db: DB, web: { url: 'db' } })
  assert.deepEqual(shop.leader.scopes.places.planOf('shop'), {})

  await deploy(shop, { db: DB, web: { url: 'db' } })
  assert.deepEqual(placesOf(shop), ['shop-db'])
})

test('the node of each PostgreSQL drains its outbox, once every node is upgraded', async (t) => {
  const shop = await startShop(t, ['w2'])
  const outboxesOn = (nodeId: string) => shop.cluster.agent(nodeId).plan()?.scopes?.[0]?.outboxes ?? []
  await deploy(shop, { main: DB, stats: DB })
  assert.deepEqual(outboxesOn('w1'), [])

  shop.cluster.members.outdated.clear()
  await shop.cluster.killWorker('w2')
  await shop.cluster.startWorker('w2', shop.cluster.members.get('w1')?.record.labels)
  await shop.cluster.pass(10_000)

  const outboxes = outboxesOn('w1')
  assert.deepEqual(outboxes.map(({ service }) => service).sort(), ['shop-main', 'shop-stats'])
  for (const { nodeId = '' } of outboxes) assert.deepEqual(outboxesOn(nodeId), outboxes)
})

test('a guess among several databases is announced, and stays when the file changes', async (t) => {
  const shop = await startShop(t)
  const plan = await shop.cluster.awaited(shop.leader.projects.plan(withOrders(shop, { main: DB, stats: DB })))
  assert.match(plan.services.flatMap(({ notes = [] }) => notes).join(), /Guessing that tasks belong in shop-main/)

  await deploy(shop, { main: DB, stats: DB })
  await deploy(shop, { archive: DB, stats: DB, main: DB })
  await shop.cluster.pass(70_000)
  assert.deepEqual(placesOf(shop), ['shop-main'])

  await deploy(shop, { archive: DB, stats: DB, main: DB }, { tasks: 'shop-stats' })
  await deploy(shop, { archive: DB, stats: DB, main: DB })
  assert.deepEqual(placesOf(shop), ['shop-stats', '(shop-main)'])
})

test("a database that leaves the file keeps the tasks only while the cluster's own is on its way", async (t) => {
  const shop = await startShop(t)
  await deploy(shop, { db: DB })
  await deploy(shop, {})
  assert.deepEqual(placesOf(shop), ['(shop-db)', 'c1'])

  t.mock.method(SharedTaskDatabase.prototype, 'isExpected', () => true)
  assert.equal(shop.leader.scopes.places.databaseOf('shop')?.service, 'shop-db')
})

test('a rollback keeps a guessed database only once it has had tasks', async (t) => {
  const shop = await startShop(t)
  await deploy(shop, {})
  await deploy(shop, { db: DB })
  const kept = (): string[] =>
    shop.leader.projects
      .rollbackRequest({ project: 'shop', rights: 'admin', actor: 'user' })
      .services.map(({ service }) => service)
  assert.ok(!kept().includes('shop-db'))

  const { nodeId = '' } = shop.leader.scopes.places.databaseOf('shop') ?? {}
  shop.cluster.holdings?.set(nodeId, { origins: [], databases: [{ service: 'shop-db', count: 1 }] })
  await shop.cluster.pass(10_000)
  assert.ok(kept().includes('shop-db'))
})

test('the node for IDs and keys changes only when it is drained or removed, and stays listed until it is empty', async (t) => {
  const shop = await startShop(t)
  const { cluster } = shop
  await deploy(shop, {})
  assert.deepEqual(placesOf(shop), ['c1'])

  cluster.holdings?.set('c1', { origins: [{ service: 'shop-orders', count: 0, finished: 1 }], databases: [] })
  await cluster.awaited(cluster.orchestrator.drain('c1', 'ada'))
  await cluster.awaited(cluster.orchestrator.undrain('c1', 'ada'))
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  await cluster.pass(120_000)
  assert.deepEqual(placesOf(shop), ['w1', '(c1)'])

  cluster.holdings?.set('c1', NO_TASKS)
  await cluster.pass(70_000)
  assert.deepEqual(placesOf(shop), ['w1'])

  await cluster.killWorker('w1')
  await cluster.pass(120_000)
  assert.deepEqual(placesOf(shop, shop.leader.scopes.places.planOf('shop')), ['w1'])

  cluster.revoked.add('w1')
  await cluster.pass(10_000)
  assert.deepEqual(placesOf(shop, shop.leader.scopes.places.planOf('shop')), ['c1'])
})

test('tasks stay where 3.20 has them until every node is upgraded', async (t) => {
  const shop = await startShop(t, ['w2'])
  await deploy(shop, { db: DB })
  assert.deepEqual(placesOf(shop), [])

  shop.cluster.members.outdated.clear()
  await shop.cluster.killWorker('w2')
  await shop.cluster.startWorker('w2', shop.cluster.members.get('w1')?.record.labels)
  await shop.cluster.pass(10_000)
  assert.deepEqual(placesOf(shop), ['shop-db'])
})

test("a folder's methods with `on` stay in the plans while its node is down, and go with the folder", async (t) => {
  const shop = await startShop(t)
  const { cluster } = shop
  const eventMethods = [{ pattern: 'orders.*', method: 'mail/send' }]
  const report = async (folders?: object[]): Promise<unknown> => {
    const params = { report: { nodeId: 'w3', revision: 0, assignments: [], folders }, started_at_ms: 1 }
    await cluster.call('orchestrator/report', params, {
      kind: 'node',
      nodeId: 'w3',
      role: 'worker',
      service: 'deploy_agent',
    })
    await cluster.pass(1_000)
    return cluster.agent('w1').plan()?.tasks?.eventMethods
  }
  await cluster.awaited(
    cluster.orchestrator.deploy(
      { service: 'till', artifact: cluster.upload('till', '1.0.0'), placement: ON_W1 },
      'ada',
    ),
  )
  await cluster.ended('till')
  cluster.members.set('w3', 'worker')

  const foreign = { pattern: '*', method: 'till/open' }
  assert.deepEqual(
    await report([{ service: 'mail', startedAtMs: 1, eventMethods: [...eventMethods, foreign] }]),
    eventMethods,
  )
  assert.deepEqual(await report([{ service: 'mail' }]), eventMethods)
  assert.equal(await report(), undefined)

  await report([{ service: 'mail', startedAtMs: 2, eventMethods }])
  cluster.members.set('w3', 'worker', { status: 'dead' })
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  await cluster.pass(60_000)
  assert.deepEqual(cluster.agent('w1').plan()?.tasks?.eventMethods, eventMethods)
})

test("no service gets the name, a port or a password of the cluster's database", async (t) => {
  const { cluster } = await startShop(t)
  const refusals = async (service: string, more: object): Promise<string> => {
    const request = { service, artifact: cluster.upload(service, '1.0.0'), rights: 'admin' as const, ...more }
    const plan = await cluster.awaited(cluster.orchestrator.plan(request))
    return plan.refusals.map(({ message }) => message).join()
  }

  assert.match(await refusals('cluster_tasks', {}), /Choose another name/)
  assert.match(await refusals('web', { uses: { db: 'cluster_tasks:sql' } }), /which no service may use/)
  assert.match(await refusals('web', { secrets: { key: 'cluster_tasks.password' } }), /only the cluster may read/)
})

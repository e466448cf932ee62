import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Shop } from './shop-file.ts'

test('a rollback to before "tasks" returns the code, and keeps the key and its database', async (t) => {
  const shop = new Shop()
  t.after(() => shop.cluster.stop())
  await shop.start()
  await shop.deploy({ web: {} })
  const { artifact } = shop.cluster.orchestrator.get('shop-web').deployment
  await shop.deploy({ db: { database: 'postgres' }, web: { url: 'db' } }, { tasks: 'shop-db' })

  const request = shop.leader.projects.rollbackRequest({ project: 'shop', rights: 'admin', actor: 'user' })
  assert.equal(await shop.ended(await shop.send(request)), 'succeeded')

  const { services, tasks } = shop.leader.projects.get('shop') ?? assert.fail()
  assert.deepEqual([services, tasks], [['shop-db', 'shop-web'], 'shop-db'])
  assert.equal(shop.cluster.orchestrator.get('shop-web').deployment.artifact, artifact)
})

test('the removal of a database for tasks is noticed while the project can still queue some', async (t) => {
  const shop = new Shop()
  t.after(() => shop.cluster.stop())
  await shop.start()
  const request = shop.request({ db: { database: 'postgres' } }, { tasks: 'shop-db' })
  const placement = { labels: { role: 'worker' } }
  const orders = {
    service: 'shop-orders',
    request: { artifact: shop.cluster.upload('shop-orders', '1.0.0'), placement },
  }
  await shop.ended(await shop.send({ ...request, services: [...request.services, orders] }))
  const remove = async (service: string) => {
    await shop.cluster.awaited(shop.cluster.orchestrator.remove(service, 'ada'))
    await shop.cluster.pass(5_000)
    return shop.leader.scopes.removedTaskDatabases()
  }

  assert.deepEqual(shop.leader.scopes.removedTaskDatabases(), [])
  assert.deepEqual(await remove('shop-db'), [{ project: 'shop', service: 'shop-db' }])
  assert.deepEqual(await remove('shop-orders'), [])
})

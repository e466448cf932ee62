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

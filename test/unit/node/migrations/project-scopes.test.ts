import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ProjectRequest } from '../../../../src/deploy/contract/project.ts'
import { getJson, jsonValue } from '../../../../src/base/store/control-store.ts'
import { Shop } from '../../deploy/coordinator/shop-file.ts'

test("a key that meant the cluster's service still does, and the next deploy must rename it", async (t) => {
  const shop = new Shop()
  const { cluster } = shop
  t.after(() => cluster.stop())
  await cluster.startCoordinator()
  await cluster.startWorker('w1')

  const placement = { labels: { role: 'worker' } }
  const settings = (service: string) => ({ artifact: cluster.upload(service, '1.0.0'), healthyMs: 1_000, placement })
  const request = (key?: string): ProjectRequest => ({
    project: 'shop',
    services: [{ service: 'shop-rates', ...(key && { key }), request: settings('shop-rates') }],
    rights: 'admin',
  })
  const keys = () =>
    cluster
      .agent('w1')
      .plan()
      ?.scopes?.find(({ project }) => project === 'shop')?.keys
  await cluster.awaited(cluster.orchestrator.deploy({ service: 'rates', ...settings('rates') }, 'ada'))
  await cluster.ended('rates')
  await shop.ended(await shop.send(request()))
  assert.deepEqual(keys(), { rates: 'shop-rates' })

  const { store } = cluster.vault
  const key = 'deploy/project/shop'
  const value = jsonValue({ ...(await getJson<object>(store, key)), scope: undefined })
  const operations = [{ type: 'put', key, value } as const, { type: 'delete', key: 'migrations/0014' } as const]
  await cluster.awaited(store.transact({ operations }))
  await cluster.killCoordinator()
  await cluster.startCoordinator()
  await cluster.pass(30_000)
  assert.deepEqual(keys(), {})

  await assert.rejects(shop.send(request()), /another key, and add "name: shop-rates"/)
  assert.equal(await shop.ended(await shop.send(request('prices'))), 'succeeded')
  await cluster.pass(5_000)
  assert.deepEqual(keys(), { prices: 'shop-rates' })
})

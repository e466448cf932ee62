import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Cluster } from './cluster.ts'

test('a deploy reads, serialises and announces no more when other nodes run many services', async (t) => {
  const cluster = new Cluster()
  t.after(() => cluster.stop())
  await cluster.startCoordinator()
  for (const nodeId of ['w1', 'w2']) await cluster.startWorker(nodeId)
  const { orchestrator } = cluster
  const deploy = async (service: string, node: string, version = '1.0.0'): Promise<void> => {
    const artifact = cluster.upload(service, version)
    await orchestrator.deploy({ service, artifact, count: 1, placement: { labels: { node } } }, 'person:ada')
    assert.equal(await cluster.ended(service), 'succeeded')
  }
  for (let i = 0; i < 20; i++) await deploy(`other-${i}`, 'w1')
  await deploy('shop', 'w2')

  const announced = new Set<string>()
  orchestrator.onChange((changed = []) => {
    for (const service of changed) announced.add(service)
  })
  const range = t.mock.method(cluster.vault.store, 'range')
  const stringify = t.mock.method(JSON, 'stringify')
  await deploy('shop', 'w2', '1.0.1')

  assert.deepEqual([...announced], ['shop'])
  assert.deepEqual(
    range.mock.calls.map(({ arguments: [prefix] }) => prefix),
    ['deploy/history/shop/'],
  )
  assert.ok(stringify.mock.calls.some(({ result }) => result?.includes('shop')))
  assert.equal(stringify.mock.calls.filter(({ result }) => result?.includes('other-')).length, 0)
  assert.deepEqual(orchestrator.list(['shop', 'unknown']), [orchestrator.get('shop')])
  assert.equal(orchestrator.wanted().get('shop'), 1)
  assert.ok(cluster.kept?.has('other-0-1.0.0') && cluster.kept.has('shop-1.0.0') && cluster.kept.has('shop-1.0.1'))
})

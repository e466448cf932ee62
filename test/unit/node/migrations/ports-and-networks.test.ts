import assert from 'node:assert/strict'
import { test } from 'node:test'
import { getJson, jsonValue, put } from '../../../../src/base/store/control-store.ts'
import type { ArtifactFacts } from '../../../../src/bundles/index.ts'
import {
  networksInHistory,
  portsAndNetworks,
} from '../../../../src/node/migrations/cluster/0010-0011-ports-and-networks.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const MANIFEST = { ports: { sql: 5432 }, container: { network: { name: 'shop' }, volumes: { '/data': 'data' } } }

test('a Compose service of 3.0 gets its ports, network and volumes, once its bundle is there', async () => {
  const store = new MemoryStore()
  const bundles = new Map<string, ArtifactFacts>()
  const needs = { store, artifacts: bundles }
  const { signal } = new AbortController()

  const deployment = { service: 'shop-db', generation: 1, artifact: 'db', placement: { labels: { node: 'w1' } } }
  const plan = { service: 'shop-db', generation: 1, deployments: [deployment], data: [{ nodeId: 'w1' }] }
  await put(store, 'deploy/service/shop-db', jsonValue(plan))
  await put(store, 'deploy/history/shop-db/1', jsonValue({ deployment }))
  await portsAndNetworks(needs).apply(signal)
  assert.deepEqual(await getJson(store, 'deploy/service/shop-db'), plan)

  bundles.set('db', { manifest: MANIFEST } as unknown as ArtifactFacts)
  for (const migration of [portsAndNetworks, portsAndNetworks, networksInHistory]) await migration(needs).apply(signal)

  const completed = { ...deployment, ports: [5432], network: 'shop', hasUnnamedVolumes: true }
  const record = { directory: 'shop-db', project: 'shop', volumes: {}, unnamed: ['data'], place: { nodeId: 'w1' } }
  assert.deepEqual(await getJson(store, 'deploy/service/shop-db'), { ...plan, deployments: [completed] })
  assert.deepEqual(await getJson(store, 'deploy/history/shop-db/1'), { deployment: completed })
  assert.deepEqual(await getJson(store, 'deploy/directory/shop-db'), record)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { BundleMirror } from '../../../src/node/services/bundle-mirror.ts'
import { bundleWith, store as write, world } from '../bundles/store/support.ts'

test('a leader fetches the bundles that its state names, and retries until a node has them', async () => {
  const w = world(1)
  const store = await w.open()
  const bundle = bundleWith(1_000)
  let isAvailable = false
  const mirror = new BundleMirror({
    clock: w.clock,
    log: silentLogger,
    store,
    fetchBundle: () => (isAvailable ? write(store, bundle) : Promise.reject(new Error('no node has it'))),
    isLeading: () => true,
    namedBundles: async () => [bundle.digest],
  })
  await mirror.start()
  await w.clock.run(60_000)
  assert.equal(store.has(bundle.digest), false)
  isAvailable = true
  await w.clock.run(60_000)
  await mirror.settled
  await mirror.stop()
  assert.equal(store.has(bundle.digest), true)
})

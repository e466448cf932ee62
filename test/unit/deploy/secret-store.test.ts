import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ControlStore } from '../../../src/base/store/control-store.ts'
import { silentLogger } from '../../../src/base/logging/log.ts'
import { SECRET_BYTES_MAX, SecretStore } from '../../../src/deploy/secrets/secret-store.ts'
import { SimulatedClock } from '../../../src/testing/simulated-clock.ts'
import { CLUSTER_LIMITS } from '../../../src/base/cluster/limits.ts'

/** Creates a store whose vault discards writes, since the limits are tracked in memory. */
function secretStore(): SecretStore {
  const store = { transact: async () => ({ revision: 1 }) } as unknown as ControlStore
  return new SecretStore({ store, clock: new SimulatedClock(), log: silentLogger })
}

test('does not count a deleted secret against the limit', async () => {
  const secrets = secretStore()
  for (let i = 0; i < CLUSTER_LIMITS.secrets.max; i++) await secrets.set(`s${i}`, 'x', 'ada')
  await assert.rejects(
    secrets.set('more', 'x', 'ada'),
    /would have 20,001 secrets, and the limit is 20,000\. Delete an unused secret/,
  )
  await secrets.set('s0', 'y', 'ada')
  await secrets.delete('s0', 'ada')
  await secrets.set('more', 'x', 'ada')
  await assert.rejects(secrets.set('s0', 'x', 'ada'), /Delete an unused secret/)
  await secrets.delete('more', 'ada')
  assert.equal((await secrets.set('s0', 'x', 'ada')).version, 3, 'version numbers continue')
})

test('makes no new version for a value that equals the latest', async () => {
  const secrets = secretStore()
  const first = await secrets.set('db', 'one', 'ada')
  assert.deepEqual(await secrets.set('db', 'one', 'bob'), first)
  assert.equal((await secrets.set('db', 'two', 'ada')).version, 2)
  assert.equal((await secrets.set('db', 'one', 'ada')).version, 3)
})

test('limits the total size of all values to leave space in the vault', async () => {
  const secrets = secretStore()
  const value = (i: number): string => 'üäöé'.charAt(Math.floor(i / 300)).repeat(SECRET_BYTES_MAX / 2)
  const fitting = CLUSTER_LIMITS.secretValues.max / SECRET_BYTES_MAX
  for (let i = 0; i < fitting; i++) await secrets.set(`s${i % 300}`, value(i), 'ada')
  await assert.rejects(secrets.set('more', 'x', 'ada'), /of secret values, and the limit is 64\.0 MiB/)
  await secrets.delete('s0', 'ada')
  await secrets.set('more', 'x', 'ada')
})

test('one project leaves room for the secrets of others, and can still change its own', async () => {
  const secrets = secretStore()
  const values = Array.from({ length: 16_000 }, (_, index) => ({ name: `blog/${index}`, value: 'x' }))
  await secrets.setAll(values, 'ada')
  for (const name of ['blog/more', 'blog-web/more', 'blog-preview/more'])
    await assert.rejects(secrets.set(name, 'x', 'ada'), /blog would have 16,001 secrets, which is more than its share/)

  await secrets.set('shop/key', 'x', 'ada')
  await secrets.set('blog/0', 'a longer value', 'ada')
})

test('a secret that was deleted together with its data is not lost', async () => {
  const secrets = secretStore()
  await secrets.set('shop/key', 'x', 'ada')
  await secrets.delete('shop/key', 'ada', { isWithData: true })
  assert.equal(secrets.isLost('shop/key'), false)

  await secrets.set('shop/key', 'y', 'ada')
  await secrets.delete('shop/key', 'ada')
  assert.equal(secrets.isLost('shop/key'), true)
})

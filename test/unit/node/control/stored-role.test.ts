import assert from 'node:assert/strict'
import { test } from 'node:test'
import { put } from '../../../../src/base/store/control-store.ts'
import { loadStoredRole, storeRole } from '../../../../src/node/control/stored-role.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const entriesOf = (role: string) => ({ certificate: `certs/${role}.cer`, key: `certs/${role}.key`, trust: 'certs/ca' })

/** Returns the vault of a first coordinator that has become a worker. */
async function demoted(): Promise<MemoryStore> {
  const store = new MemoryStore()
  const entries = entriesOf('coordinator')
  await store.transact({ operations: [storeRole({ role: 'worker', entries })] })
  for (const [part, key] of Object.entries(entries)) await put(store, key, Buffer.from(part))
  return store
}

test('moves the certificate to the entries in which an earlier release looks for it', async () => {
  const store = await demoted()
  const entries = entriesOf('worker')
  assert.deepEqual(await loadStoredRole(store, entries), { role: 'worker', entries })
  assert.deepEqual(await loadStoredRole(store, entries), { role: 'worker', entries })
  assert.deepEqual(
    (await store.range('certs/')).map(({ key, value }) => `${key}=${Buffer.from(value).toString()}`),
    ['certs/ca=trust', 'certs/worker.cer=certificate', 'certs/worker.key=key'],
  )
})

test('keeps using the former entries if the vault accepts no writes', async (t) => {
  const store = await demoted()
  t.mock.method(store, 'transact', () => Promise.reject(new Error('full')))
  assert.deepEqual((await loadStoredRole(store, entriesOf('worker')))?.entries, entriesOf('coordinator'))
})

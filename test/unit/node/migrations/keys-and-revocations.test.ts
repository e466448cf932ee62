import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonValue, put } from '../../../../src/base/store/control-store.ts'
import { deleteAccountKey, loadAccountKey } from '../../../../src/node/gateway/acme-account-key.ts'
import { acmeAccountKey } from '../../../../src/node/migrations/cluster/0005-acme-account-key.ts'
import { revocationPages } from '../../../../src/node/migrations/local/0001-revocation-pages.ts'
import { loadRevocations } from '../../../../src/node/trust/saved-revocations.ts'
import { openVault, world } from '../../storage/support.ts'

const { signal } = new AbortController()
const DIRECTORY = 'https://acme.test/directory'

test('the revocation list of 3.0 joins the pages that later releases have stored', async () => {
  const { store } = await openVault(world())
  await put(store, 'certs/revoked', jsonValue(['ff01', 'aa01', 'aa02']))
  await put(store, 'certs/revoked/aa', jsonValue(['aa02', 'aa03']))
  for (let round = 0; round < 2; round++) await revocationPages(store).apply(signal)
  assert.deepEqual((await loadRevocations(store)).sort(), ['aa01', 'aa02', 'aa03', 'ff01'])
})

test('the single ACME account key goes to the configured directory, but does not return once it is deleted', async () => {
  const { store } = await openVault(world())
  await put(store, 'gateway/acme-account', jsonValue('old key'))
  await acmeAccountKey(store, DIRECTORY).apply(signal)
  assert.equal(await loadAccountKey(store, DIRECTORY), 'old key')

  await deleteAccountKey(store, DIRECTORY)
  await acmeAccountKey(store, DIRECTORY).apply(signal)
  assert.notEqual(await loadAccountKey(store, DIRECTORY), 'old key')
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type AcmeAccountRecord, AcmeRecords } from '../../../../src/pki/acme-server/acme-records.ts'
import { killedAfter } from '../../killed-after.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const CREDENTIAL = {
  kid: 'k',
  label: 'web',
  names: [],
  uses_left: 1_000,
  created_at_ms: 0,
  expires_at_ms: 9_000,
  hmac_key: '',
}
const account = (i: number): AcmeAccountRecord => ({
  id: `a${i}`,
  thumbprint: `t${i}`,
  jwk: {},
  contact: [],
  status: 'valid',
  kid: 'k',
  names: [],
  createdMs: 0,
})

test('revokes a credential with all of its 300 accounts, no matter when the coordinator is killed', async () => {
  for (const commits of [0, 1, 2, 3]) {
    const store = new MemoryStore()
    const records = new AcmeRecords(store)
    await records.putCredential(CREDENTIAL)
    for (let i = 0; i < 300; i++) assert.ok(await records.openAccount(account(i)))
    const isDone = await new AcmeRecords(killedAfter(commits, store)).revokeCredential('k').then(
      () => true,
      () => false,
    )
    assert.equal(isDone, commits === 3)
    assert.equal(await records.openAccount(account(300)), commits === 0)
    await records.cleanUp(0, 0)
    const revoked = (await records.accounts()).filter(({ status }) => status === 'revoked')
    assert.equal(revoked.length, commits === 0 ? 0 : 300)
    assert.equal((await records.credential('k')) === undefined, commits > 0)
  }
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { jsonValue } from '../../../../src/base/store/control-store.ts'
import { JoinTokenStore } from '../../../../src/pki/enrolment/join-token-store.ts'
import { tokenKey } from '../../../../src/pki/join-token.ts'
import { joinMac } from '../../../../src/pki/proof.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { killedAfter } from '../../killed-after.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const JOIN = {
  exporter: new Uint8Array(32),
  csrDer: new Uint8Array(1),
  nodeId: 'w1',
  role: 'worker',
  nonce: 'n',
} as const
const FLEET = 600

/** A token that many nodes have joined with. */
async function tokenOfFleet() {
  const store = new MemoryStore()
  const clock = new ManualClock(Date.now())
  const tokens = new JoinTokenStore({ store, clock, random: systemRandom })
  const { secret, facts } = await tokens.create({ role: 'worker', uses: FLEET + 1, ttlMs: 60_000 })
  const proof = { token_id: facts.token_id, mac: joinMac(tokenKey(secret), JOIN) }
  for (let i = 0; i < FLEET; i++) {
    const join = { ...JOIN, nodeId: `w${i}` }
    const mac = joinMac(tokenKey(secret), join)
    const { redemption } = await tokens.check({ ...proof, mac }, join, 'key')
    assert.ok((await store.transact(redemption)).succeeded)
  }
  return { store, clock, id: facts.token_id, check: (now: JoinTokenStore) => now.check(proof, JOIN, 'key') }
}

test('stops admitting nodes as soon as revocation of a token with 600 redemptions begins, and leaves no records', async () => {
  for (const commits of [0, 1, 2, 4, 5]) {
    const { store, clock, id, check } = await tokenOfFleet()
    const killed = new JoinTokenStore({ store: killedAfter(commits, store), clock, random: systemRandom })
    await killed.revoke(id).then(
      () => assert.equal(commits, 5),
      () => assert.ok(commits < 5),
    )
    const after = new JoinTokenStore({ store, clock, random: systemRandom })
    if (commits === 0) await check(after)
    else await assert.rejects(check(after), { code: 'P2P_PKI_TOKEN_INVALID' })
    // The next listing or revocation completes the deletion.
    if (commits % 2 === 0) await after.revoke(id)
    else assert.deepEqual(await after.list(), [])
    assert.deepEqual(store.keys('pki/'), [])
    await assert.rejects(after.revoke(id), { code: 'P2P_PKI_REQUEST_UNKNOWN' })
  }
})

test('completes a token revocation even if a node joins concurrently', async () => {
  const { store, clock, id, check } = await tokenOfFleet()
  const tokens = new JoinTokenStore({ store, clock, random: systemRandom })
  const { redemption } = await check(tokens)
  const revoking = tokens.revoke(id)
  const used = await store.transact({ ...redemption, operations: [{ type: 'put', key: 'x', value: jsonValue(1) }] })
  await revoking
  assert.ok(used.succeeded)
  assert.deepEqual(store.keys('pki/'), [])
  await assert.rejects(check(tokens), { code: 'P2P_PKI_TOKEN_INVALID' })
})

test('invalidates tokens from a restored backup, which may have been used up or revoked since', async () => {
  const { store, clock, check } = await tokenOfFleet()
  clock.advance(1_000)
  const recovery = { restoredAtMs: clock.wallMs() }
  const restored = new JoinTokenStore({ store, clock, random: systemRandom, recovery })
  await assert.rejects(check(restored), {
    code: 'P2P_PKI_TOKEN_INVALID',
    message: /before the coordinator was restored from a backup/,
  })
  const { facts } = await restored.create({ role: 'worker', uses: 1, ttlMs: 60_000 })
  assert.deepEqual(await restored.list(), [facts])
})

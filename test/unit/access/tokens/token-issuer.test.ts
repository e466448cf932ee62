import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeJwt, decodeProtectedHeader } from 'jose'
import { StorageError } from '../../../../src/base/errors.ts'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { createRecovery } from '../../../../src/storage/index.ts'
import { REVOCATIONS_RETAINED } from '../../../../src/access/tokens/revoked-tokens.ts'
import { TokenIssuer } from '../../../../src/access/tokens/token-issuer.ts'
import { TokenVerifier } from '../../../../src/access/tokens/token-verifier.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { UNRECORDED } from '../support/unrecorded.ts'

const HOUR_MS = 3600_000

async function startIssuer({ store = new MemoryStore(), clock = new ManualClock() } = {}) {
  const needs = { store, clock, random: systemRandom, log: silentLogger }
  const issuer = new TokenIssuer(needs, { cluster: 'blue' })
  await issuer.start(AbortSignal.timeout(5_000))
  return { issuer, store, clock }
}

test('a token contains only issuer, audience, subject, role, lifetime and key', async () => {
  const { issuer, clock } = await startIssuer()
  const credential = await issuer.ensureOperatorCredential(undefined)
  const answer = await issuer.issue(credential, { role: 'viewer', ttlS: 120, ...UNRECORDED })
  assert.deepEqual(
    { ...answer, access_token: '' },
    { access_token: '', token_type: 'bearer', expires_in: 120, role: 'viewer' },
  )
  const { jti, ...claims } = decodeJwt(answer.access_token)
  const issuedAtS = clock.wallMs() / 1000
  assert.deepEqual(claims, {
    iss: 'blue',
    aud: 'p2p-core',
    sub: 'operator',
    role: 'viewer',
    iat: issuedAtS,
    exp: issuedAtS + 120,
  })
  assert.match(jti as string, /^[\w-]{22}$/)
  const { kid } = JSON.parse(issuer.publicKeys()).keys[0]
  assert.deepEqual(decodeProtectedHeader(answer.access_token), { alg: 'EdDSA', typ: 'at+jwt', kid })
})

test('by default, a token lasts ten minutes and has the role of the credential', async () => {
  const { issuer } = await startIssuer()
  const answer = await issuer.issue(await issuer.ensureOperatorCredential(undefined), UNRECORDED)
  assert.deepEqual([answer.expires_in, answer.role], [600, 'admin'])
})

test('publishes one Ed25519 key without its private part, with its RFC 7638 thumbprint as kid', async () => {
  const { calculateJwkThumbprint } = await import('jose')
  const { issuer, store } = await startIssuer()
  const { keys } = JSON.parse(issuer.publicKeys())
  assert.equal(keys.length, 1)
  assert.deepEqual(Object.keys(keys[0]).sort(), ['alg', 'crv', 'kid', 'kty', 'use', 'x'])
  assert.equal(keys[0].kid, await calculateJwkThumbprint(keys[0]))
  assert.match(store.text(), /"d":"/, 'the private part is in the store')
})

test('creates the signing key once and keeps it across restarts', async () => {
  const first = await startIssuer()
  const second = await startIssuer({ store: first.store })
  assert.equal(second.issuer.publicKeys(), first.issuer.publicKeys())
})

test('a restore invalidates earlier tokens on every node, while later ones stay valid after confirmation', async () => {
  const store = new MemoryStore()
  const clock = new ManualClock()
  const log = silentLogger
  const recovery = createRecovery({ store, clock, log })
  const start = async () => {
    const issuer = new TokenIssuer({ store, clock, random: systemRandom, log, recovery }, { cluster: 'blue' })
    await issuer.start(AbortSignal.timeout(5_000))
    return issuer
  }
  const issuer = await start()
  const nodes = new TokenVerifier({ clock, tokenKeys: () => [issuer.publicKeys()] }, { cluster: () => 'blue' })
  const sign = async (): Promise<string> => (await issuer.sign({ name: 'bob', role: 'admin' }, 3_600)).access_token
  const old = await sign()
  await nodes.verify(old)
  const { promise: isTold, resolve } = Promise.withResolvers<void>()
  issuer.onKeysChange(resolve)
  await recovery.begin()
  await isTold
  await assert.rejects(nodes.verify(old), { code: 'P2P_AUTH_TOKEN_INVALID' })
  const since = await sign()
  const keys = issuer.publicKeys()
  assert.equal((await start()).publicKeys(), keys)
  await recovery.end()
  assert.equal((await start()).publicKeys(), keys)
  await nodes.verify(since)
})

test('two coordinators that start on one store share one signing key', async () => {
  const store = new MemoryStore()
  const [first, second] = await Promise.all([startIssuer({ store }), startIssuer({ store })])
  assert.equal(first.issuer.publicKeys(), second.issuer.publicKeys())
})

test('stores only a hash of the operator credential, and keeps the credential while its file exists', async () => {
  const { issuer, store } = await startIssuer()
  const credential = await issuer.ensureOperatorCredential(undefined)
  assert.match(credential, /^P2PO1-[\w-]{43}$/)
  assert.ok(!store.text().includes(credential.slice(6)))
  const again = await startIssuer({ store })
  assert.equal(await again.issuer.ensureOperatorCredential(credential), credential)
})

test('replaces the credential and invalidates the old one if its file is lost or altered', async () => {
  const { issuer } = await startIssuer()
  const lost = await issuer.ensureOperatorCredential(undefined)
  const altered = `${lost.slice(0, -1)}${lost.endsWith('A') ? 'B' : 'A'}`
  const replaced = await issuer.ensureOperatorCredential(altered)
  assert.notEqual(replaced, lost)
  await assert.rejects(issuer.issue(lost, UNRECORDED), { code: 'P2P_AUTH_CREDENTIAL_INVALID' })
  assert.ok(await issuer.issue(replaced, UNRECORDED))
})

test('rejects a wrong, empty or overlong credential, and any credential before one is created', async () => {
  const { issuer } = await startIssuer()
  const refusal = { code: 'P2P_AUTH_CREDENTIAL_INVALID' }
  await assert.rejects(issuer.issue(`P2PO1-${'A'.repeat(43)}`, UNRECORDED), refusal)
  const credential = await issuer.ensureOperatorCredential(undefined)
  for (const wrong of [`P2PO1-${'A'.repeat(43)}`, '', 'P2PO1-', `${credential}A`, credential.toLowerCase()]) {
    await assert.rejects(issuer.issue(wrong, UNRECORDED), refusal, wrong)
  }
})

test('rejects a revoked token immediately and after a restart, without affecting other tokens', async () => {
  const { issuer, store, clock } = await startIssuer()
  const credential = await issuer.ensureOperatorCredential(undefined)
  const { access_token: token } = await issuer.issue(credential, UNRECORDED)
  const { access_token: other } = await issuer.issue(credential, UNRECORDED)
  await issuer.revoke(token)
  const jti = decodeJwt(token).jti as string
  assert.ok(issuer.isRevoked(jti))
  assert.ok(!issuer.isRevoked(decodeJwt(other).jti as string))
  const restarted = await startIssuer({ store, clock })
  assert.ok(restarted.issuer.isRevoked(jti))
  await assert.rejects(restarted.issuer.revoke(token), { code: 'P2P_AUTH_TOKEN_REVOKED' })
})

test('throws if a revocation cannot be stored, and does not report the token as revoked', async () => {
  const { issuer, store } = await startIssuer()
  const { access_token: token } = await issuer.issue(await issuer.ensureOperatorCredential(undefined), UNRECORDED)
  store.failure = new StorageError('P2P_STORAGE_FULL', 'The disk is full')
  await assert.rejects(issuer.revoke(token), { code: 'P2P_STORAGE_FULL' })
  store.failure = undefined
  assert.ok(!issuer.isRevoked(decodeJwt(token).jti as string))
  await issuer.revoke(token)
})

test('refuses to revoke a foreign token, so outsiders cannot fill the revocation list', async () => {
  const { issuer, store } = await startIssuer()
  const before = store.revision
  await assert.rejects(issuer.revoke('a.b.c'), { code: 'P2P_AUTH_TOKEN_INVALID' })
  assert.equal(store.revision, before)
})

test('revoking any token of a session revokes the session and publishes it in the key set', async () => {
  const { issuer, clock } = await startIssuer()
  let changes = 0
  issuer.onKeysChange(() => changes++)
  const sign = () => issuer.sign({ name: 'ada', role: 'viewer', sid: 'session-1' }, 600)
  const first = await sign()
  const second = await sign()
  const elsewhere = new TokenVerifier({ clock, tokenKeys: () => [issuer.publicKeys()] }, { cluster: () => 'blue' })
  assert.equal((await elsewhere.verify(second.access_token)).sid, 'session-1')
  await issuer.revoke(first.access_token)
  assert.equal(changes, 1)
  const isRevoked = { code: 'P2P_AUTH_TOKEN_REVOKED' }
  await assert.rejects(issuer.read(second.access_token), isRevoked)
  await assert.rejects(elsewhere.verify(second.access_token), isRevoked)
  const other = await issuer.sign({ name: 'ada', role: 'viewer', sid: 'session-2' }, 600)
  assert.equal((await elsewhere.verify(other.access_token)).sid, 'session-2')
})

test('a token stays revoked when the wall clock jumps years ahead and back', async () => {
  const { issuer, store } = await startIssuer()
  const { access_token: token } = await issuer.issue(await issuer.ensureOperatorCredential(undefined), UNRECORDED)
  await issuer.revoke(token)
  const later = new ManualClock()
  later.advance(3 * 365 * 24 * HOUR_MS)
  const { issuer: inFuture } = await startIssuer({ store, clock: later })
  for (let i = 0; i < 20; i++) await inFuture.withdraw([{ id: `other-${i}`, endsMs: later.wallMs() + HOUR_MS }])
  // With the clock corrected, the token is within its lifetime again.
  const { issuer: setBack } = await startIssuer({ store, clock: new ManualClock() })
  await assert.rejects(setBack.read(token), { code: 'P2P_AUTH_TOKEN_REVOKED' })
})

test('above the retention limit, deletes revocations that expired over a day ago, oldest first', async () => {
  const { issuer, store, clock } = await startIssuer()
  const endsMs = clock.wallMs() + HOUR_MS
  const many = Array.from({ length: REVOCATIONS_RETAINED }, (_, i) => ({ id: `id-${i}`, endsMs }))
  await issuer.withdraw(many)
  clock.advance(25 * HOUR_MS)
  await issuer.withdraw([{ id: 'one more', endsMs: clock.wallMs() }])
  assert.ok(issuer.isRevoked('id-0'))
  await issuer.withdraw([{ id: 'and another', endsMs: clock.wallMs() }])
  assert.deepEqual(
    [issuer.isRevoked('id-0'), issuer.isRevoked('id-1'), issuer.isRevoked('one more')],
    [false, true, true],
  )
  assert.equal((await store.range('auth/revoked/')).length, REVOCATIONS_RETAINED + 1)
})

test('the key set lists the latest revocations and fits in a node record', async () => {
  const { issuer, clock } = await startIssuer()
  const endsMs = clock.wallMs() + HOUR_MS
  for (let i = 0; i < 200; i++) await issuer.withdraw([{ id: `${i}`.padStart(22, 'x'), endsMs }])
  const { revoked } = JSON.parse(issuer.publicKeys())
  assert.equal(revoked[0], '199'.padStart(22, 'x'))
  assert.ok(issuer.publicKeys().length < 8_192, `${issuer.publicKeys().length}`)
  clock.advance(26 * HOUR_MS)
  assert.equal(JSON.parse(issuer.publicKeys()).revoked, undefined)
})

test('each of several coordinators has its own operator credential, until it is removed or one remains', async () => {
  const { issuer: first, store } = await startIssuer()
  const c1 = await first.ensureOperatorCredential(undefined)
  assert.equal(await first.ensureOperatorCredential(c1, 'c1'), c1)
  const c2 = await first.ensureOperatorCredential(undefined, 'c2')
  const c3 = await first.ensureOperatorCredential(undefined, 'c3')
  const accepted = async (): Promise<boolean[]> => {
    const { issuer } = await startIssuer({ store })
    const results = await Promise.allSettled([c1, c2, c3].map((credential) => issuer.issue(credential, UNRECORDED)))
    return results.map(({ status }) => status === 'fulfilled')
  }
  assert.deepEqual(await accepted(), [true, true, true])
  await first.deleteOperatorCredential('c1')
  assert.deepEqual(await accepted(), [false, true, true])
  assert.equal(await first.ensureOperatorCredential(c2), c2)
  assert.deepEqual(await accepted(), [false, true, false])
})

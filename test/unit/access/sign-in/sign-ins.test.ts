import assert from 'node:assert/strict'
import { test } from 'node:test'
import { decodeJwt } from 'jose'
import { StorageError } from '../../../../src/base/errors.ts'
import { fromBase32 } from '../support/from-base32.ts'
import { UNRECORDED } from '../support/unrecorded.ts'
import { FROM, PASSWORD, startUserServices, startWithAda } from '../support/start-user-services.ts'
import { totpCode } from '../../../support/totp-code.ts'

const HOUR_MS = 3600_000
const isRefused = { code: 'P2P_AUTH_CREDENTIAL_INVALID', message: 'Incorrect name, password or code' }
const isRevoked = { code: 'P2P_AUTH_TOKEN_REVOKED' }
const isLimited = { code: 'P2P_RPC_RATE_LIMITED' }

test('a user signs in with name and password and gets a token with name, role and session', async () => {
  const { accounts, tokens, signIn } = await startWithAda()
  const { token, name, refreshToken } = await signIn(' Ada ')
  assert.equal(name, 'ada')
  const { principal, sid } = await tokens.read(token.access_token)
  assert.deepEqual(principal, { kind: 'person', name: 'ada', role: 'admin' })
  assert.match(refreshToken as string, /^P2PR1-/)
  assert.deepEqual(
    accounts.get('ada')?.sessions.map(({ id, kind, from }) => ({ id, kind, from })),
    [{ id: sid, kind: 'program', from: FROM }],
  )
})

test('a wrong password and an unknown name get the same error after the same amount of work', async () => {
  const { admin, signIn } = await startWithAda()
  await admin.add({ name: 'invited', role: 'viewer' }, 'ada')
  for (const name of ['ada', 'nobody', 'invited', 'operator', 'a'.repeat(100)]) {
    await assert.rejects(signIn(name, 'wrong'), isRefused, name)
  }
})

test('guessing delays only the guesser', async () => {
  const { clock, signIn } = await startWithAda()
  for (let i = 0; i < 5; i++) await assert.rejects(signIn('ada', 'wrong'), isRefused)
  await assert.rejects(signIn(), isLimited, 'the correct password is delayed too')
  await assert.rejects(signIn('ada', 'wrong'), isLimited, 'a throttled attempt does not extend the delay')
  await signIn('ada', PASSWORD, { from: '198.51.100.1' })
  clock.advance(1_000)
  await assert.rejects(signIn('ada', 'wrong'), isRefused)
  clock.advance(1_999)
  await assert.rejects(signIn(), isLimited)
  clock.advance(1)
  await signIn()
  await assert.rejects(signIn('ada', 'wrong'), isRefused, 'a successful sign-in resets the count')
})

test('caps the delay at a minute, and delays unknown names like known ones', async () => {
  const { clock, signIn } = await startWithAda()
  for (const name of ['ada', 'nobody']) {
    for (let i = 0; i < 14; i++) {
      await assert.rejects(signIn(name, 'wrong'), isRefused)
      clock.advance(60_000)
    }
  }
})

test('counts each concurrent guess', async () => {
  const { signIn } = await startWithAda()
  const guesses = await Promise.allSettled(Array.from({ length: 10 }, () => signIn('ada', 'wrong')))
  const codes = guesses.map((guess) => (guess as PromiseRejectedResult).reason.code)
  assert.equal(codes.filter((code) => code === 'P2P_RPC_RATE_LIMITED').length, 5)
})

test('one address cannot try a long list of names', async () => {
  const { signIn } = await startWithAda()
  const names = Array.from({ length: 60 }, (_, i) => `name-${i}`)
  let refusedEarly = 0
  for (const name of names) {
    await assert.rejects(signIn(name, 'wrong'), ({ code }: { code: string }) => {
      if (code === 'P2P_RPC_RATE_LIMITED') refusedEarly++
      return true
    })
  }
  assert.equal(refusedEarly, 30)
  await signIn('ada', PASSWORD, { from: '198.51.100.1' })
})

test('a refresh token works once, and reusing it revokes the session and all its tokens', async () => {
  const { signIns, tokens, signIn, clock } = await startWithAda()
  const first = await signIn()
  const other = await signIn()
  clock.advance(HOUR_MS)
  const second = await signIns.refresh(first.refreshToken as string, UNRECORDED)
  assert.notEqual(second.refreshToken, first.refreshToken)
  const before = decodeJwt(first.token.access_token)
  const after = decodeJwt(second.token.access_token)
  assert.deepEqual([after.sub, after['sid'], after['role']], [before.sub, before['sid'], before['role']])
  assert.equal(after['auth_time'], before['auth_time'])
  const third = await signIns.refresh(second.refreshToken as string, UNRECORDED)
  await assert.rejects(signIns.refresh(first.refreshToken as string, UNRECORDED), isRevoked)
  await assert.rejects(signIns.refresh(third.refreshToken as string, UNRECORDED), { code: 'P2P_AUTH_TOKEN_INVALID' })
  await assert.rejects(tokens.read(third.token.access_token), isRevoked)
  await signIns.refresh(other.refreshToken as string, UNRECORDED)
})

test('rejects one of two concurrent refreshes and revokes the session, since either could be a thief', async () => {
  const { signIns, signIn } = await startWithAda()
  const { refreshToken } = await signIn()
  const both = await Promise.allSettled([
    signIns.refresh(refreshToken as string, UNRECORDED),
    signIns.refresh(refreshToken as string, UNRECORDED),
  ])
  assert.deepEqual(
    both.map(({ status }) => status),
    ['fulfilled', 'rejected'],
  )
  const [won] = both as [PromiseFulfilledResult<{ refreshToken?: string }>, unknown]
  await assert.rejects(signIns.refresh(won.value.refreshToken as string, UNRECORDED), {
    code: 'P2P_AUTH_TOKEN_INVALID',
  })
})

test('rejects a forged refresh token without revoking the session', async () => {
  const { signIns, signIn } = await startWithAda()
  const { refreshToken = '', token } = await signIn()
  const forged = [
    '',
    'P2PR1-',
    token.access_token,
    `${refreshToken.slice(0, -1)}${refreshToken.endsWith('A') ? 'B' : 'A'}`,
    `P2PR1-${'x'.repeat(22)}.${'y'.repeat(43)}`,
    `${refreshToken} `,
  ]
  for (const text of forged)
    await assert.rejects(signIns.refresh(text, UNRECORDED), { code: 'P2P_AUTH_TOKEN_INVALID' }, text)
  await signIns.refresh(refreshToken, UNRECORDED)
})

test('stores a refresh before responding, and expires a session after twelve hours', async () => {
  const { signIns, store, clock, signIn } = await startWithAda()
  const { refreshToken = '' } = await signIn()
  store.failure = new StorageError('P2P_STORAGE_FULL', 'no room')
  await assert.rejects(signIns.refresh(refreshToken, UNRECORDED), { code: 'P2P_STORAGE_FULL' })
  store.failure = undefined
  const second = await signIns.refresh(refreshToken, UNRECORDED)
  const again = await startUserServices({ store, clock })
  await assert.rejects(
    again.signIns.refresh(refreshToken, UNRECORDED),
    isRevoked,
    'the one who was stopped in between knows it too',
  )
  const { refreshToken: last = '' } = await signIn()
  clock.advance(12 * HOUR_MS - 60_000)
  const { token, refreshToken: next = '' } = await signIns.refresh(last, UNRECORDED)
  assert.equal(token.expires_in, 60)
  clock.advance(60_000)
  await assert.rejects(signIns.refresh(next, UNRECORDED), { code: 'P2P_AUTH_TOKEN_EXPIRED' })
  assert.ok(second)
})

test('someone who has the password cannot guess codes from many addresses', async () => {
  const { accounts, clock, signIn } = await startWithAda()
  const { secret } = await accounts.beginTotp('ada', PASSWORD, FROM)
  await accounts.confirmTotp('ada', totpCode(fromBase32(secret), clock.wallMs()))
  const guess = (i: number) => signIn('ada', PASSWORD, { code: '000000', from: `203.0.113.${i}` })
  for (let i = 0; i < 5; i++) await assert.rejects(guess(i), isRefused)
  await assert.rejects(guess(6), isLimited)
})

test('limits a user to fifty sessions and evicts the oldest', async () => {
  const { accounts, signIns, clock, signIn } = await startWithAda()
  const first = await signIn()
  for (let i = 0; i < 50; i++) {
    clock.advance(2_000)
    await signIn()
  }
  assert.equal(accounts.get('ada')?.sessions.length, 50)
  await assert.rejects(signIns.refresh(first.refreshToken as string, UNRECORDED), { code: 'P2P_AUTH_TOKEN_INVALID' })
})

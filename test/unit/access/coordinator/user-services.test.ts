import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fromBase32 } from '../support/from-base32.ts'
import { UNRECORDED } from '../support/unrecorded.ts'
import { FROM, PASSWORD, startUserServices, startWithAda } from '../support/start-user-services.ts'
import { totpCode } from '../../../support/totp-code.ts'

const NEXT = 'a second, better password'
const isRefused = { code: 'P2P_AUTH_CREDENTIAL_INVALID', message: 'Incorrect name, password or code' }
const isRevoked = { code: 'P2P_AUTH_TOKEN_REVOKED' }

test('stores no password, refresh token, invitation or recovery code in plain text', async () => {
  const { accounts, admin, store, clock, signIn } = await startWithAda()
  const { invitation } = await admin.add({ name: 'bob', role: 'viewer' }, 'ada')
  const { refreshToken } = await signIn()
  const { secret } = await accounts.beginTotp('ada', PASSWORD, FROM)
  const codes = await accounts.confirmTotp('ada', totpCode(fromBase32(secret), clock.wallMs()))
  const text = store.text()
  assert.match(text, /\$(argon2id|scrypt)\$/)
  for (const hidden of [PASSWORD, refreshToken as string, invitation?.secret as string, ...codes]) {
    assert.ok(!text.includes(hidden), hidden)
    assert.ok(!text.includes(hidden.slice(-20)), hidden)
  }
})

test('a role change, reset, removal or password change revokes sessions', async () => {
  const { accounts, admin, signIns, tokens, signIn } = await startWithAda()
  await admin.add({ name: 'bob', role: 'admin', password: PASSWORD }, 'ada')
  const isEnded = async (act: () => Promise<unknown>, password = PASSWORD): Promise<void> => {
    const { token, refreshToken = '' } = await signIn('bob', password)
    await act()
    await assert.rejects(tokens.read(token.access_token), isRevoked)
    await assert.rejects(signIns.refresh(refreshToken, UNRECORDED), { code: 'P2P_AUTH_TOKEN_INVALID' })
  }
  const { token: ofAda } = await signIn('ada')
  await isEnded(() => admin.changeGrant('bob', () => ({ role: 'viewer' })))
  await isEnded(() => accounts.changePassword('bob', { current: PASSWORD, next: NEXT }, { from: FROM, sid: undefined }))
  await isEnded(() => admin.reset('bob', PASSWORD), NEXT)
  await isEnded(() => admin.remove('bob'))
  await tokens.read(ofAda.access_token)
  await assert.rejects(signIn('bob'), isRefused)
  await admin.add({ name: 'bob', role: 'viewer' }, 'ada')
  await assert.rejects(signIn('bob'), isRefused, 'a new user with the same name inherits nothing')
})

test('users and sessions survive a restart', async () => {
  const { admin, store, clock, signIn } = await startWithAda()
  const { refreshToken = '' } = await signIn()
  const again = await startUserServices({ store, clock })
  assert.deepEqual(again.admin.list(), admin.list())
  await again.signIns.refresh(refreshToken, UNRECORDED)
  await again.signIn()
})

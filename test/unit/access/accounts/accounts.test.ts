import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fromBase32 } from '../support/from-base32.ts'
import { FROM, PASSWORD, startWithAda } from '../support/start-user-services.ts'
import { totpCode } from '../../../support/totp-code.ts'

const NEXT = 'a second, better password'
const isRefused = { code: 'P2P_AUTH_CREDENTIAL_INVALID', message: 'Incorrect name, password or code' }

test('changing the password requires the old one and keeps the current session', async () => {
  const { accounts, tokens, signIn } = await startWithAda()
  const { token } = await signIn()
  const { sid } = await tokens.read(token.access_token)
  const change = (current: string, next: string) =>
    accounts.changePassword('ada', { current, next }, { from: FROM, sid })
  await assert.rejects(change('wrong', NEXT), isRefused)
  for (const weak of ['short', 'aaaaaaaaaaaaaaaa', 'x'.repeat(300)]) {
    await assert.rejects(change(PASSWORD, weak), { code: 'P2P_AUTH_PASSWORD_WEAK' }, weak)
  }
  await change(PASSWORD, NEXT)
  await tokens.read(token.access_token)
  await assert.rejects(signIn('ada', PASSWORD), isRefused)
  await signIn('ada', NEXT)
})

test('with a second factor, the password alone is not enough and no code works twice', async () => {
  const { accounts, clock, signIn } = await startWithAda()
  const { secret } = await accounts.beginTotp('ada', PASSWORD, FROM)
  await signIn()
  const code = (): string => totpCode(fromBase32(secret), clock.wallMs())
  await assert.rejects(accounts.confirmTotp('ada', '000000'), { code: 'P2P_AUTH_CREDENTIAL_INVALID' })
  const recovery = await accounts.confirmTotp('ada', code())
  assert.equal(new Set(recovery).size, 10)
  await assert.rejects(signIn(), { code: 'P2P_AUTH_CODE_REQUIRED' })
  await assert.rejects(signIn('ada', 'wrong'), isRefused, 'a wrong password does not reveal the second factor')
  await assert.rejects(signIn('ada', PASSWORD, { code: code() }), isRefused, 'the code that was used for setup')
  clock.advance(30_000)
  await signIn('ada', PASSWORD, { code: code() })
  await assert.rejects(signIn('ada', PASSWORD, { code: code() }), isRefused)
  await signIn('ada', PASSWORD, { code: (recovery[0] as string).toUpperCase() })
  await assert.rejects(signIn('ada', PASSWORD, { code: recovery[0] as string }), isRefused)
  await assert.rejects(accounts.removeTotp('ada', 'wrong', FROM), isRefused)
  await accounts.removeTotp('ada', PASSWORD, FROM)
  await signIn()
})

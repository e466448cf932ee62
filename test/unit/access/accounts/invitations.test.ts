import assert from 'node:assert/strict'
import { test } from 'node:test'
import { UNRECORDED } from '../support/unrecorded.ts'
import { FROM, PASSWORD, startWithAda } from '../support/start-user-services.ts'

const HOUR_MS = 3600_000
const NEXT = 'a second, better password'

test('an invitation can set a password once, within three days', async () => {
  const { admin, invitations, clock, signIn } = await startWithAda()
  const { invitation, user } = await admin.add({ name: 'bob', role: 'operator' }, 'ada')
  assert.equal(user.hasPassword, false)
  const secret = invitation?.secret as string
  assert.deepEqual([invitations.find(secret).name, invitations.find(secret).role], ['bob', 'operator'])
  await assert.rejects(invitations.accept(secret, 'short', { from: FROM, ...UNRECORDED }), {
    code: 'P2P_AUTH_PASSWORD_WEAK',
  })
  const both = await Promise.allSettled([
    invitations.accept(secret, PASSWORD, { from: FROM, ...UNRECORDED }),
    invitations.accept(secret, NEXT, { from: FROM, ...UNRECORDED }),
  ])
  assert.equal(both.filter(({ status }) => status === 'fulfilled').length, 1)
  const isGone = { code: 'P2P_AUTH_CREDENTIAL_INVALID' }
  await assert.rejects(invitations.accept(secret, PASSWORD, { from: FROM, ...UNRECORDED }), isGone)
  assert.throws(() => invitations.find('guess'), isGone)
  await signIn('bob', both[0]?.status === 'fulfilled' ? PASSWORD : NEXT)
  const { invitation: late } = await admin.reset('bob')
  clock.advance(72 * HOUR_MS)
  await assert.rejects(invitations.accept(late?.secret as string, PASSWORD, { from: FROM, ...UNRECORDED }), isGone)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { PASSWORD, startWithAda } from '../support/start-user-services.ts'

test('the last admin with a password cannot be removed or demoted', async () => {
  const { admin } = await startWithAda()
  const isLast = { code: 'P2P_AUTH_LAST_ADMIN' }
  await admin.add({ name: 'bob', role: 'admin' }, 'ada')
  await assert.rejects(admin.remove('ada'), isLast, 'an admin who has only been invited does not count')
  await assert.rejects(
    admin.changeGrant('ada', () => ({ role: 'operator' })),
    isLast,
  )
  await admin.reset('bob', PASSWORD)
  const both = await Promise.allSettled([admin.remove('ada'), admin.remove('bob')])
  assert.deepEqual(
    both.map(({ status }) => status),
    ['fulfilled', 'rejected'],
  )
  assert.deepEqual(
    admin.list().map(({ name }) => name),
    ['bob'],
  )
})

test('rejects taken, reserved and lookalike names', async () => {
  const { admin } = await startWithAda()
  const add = (name: string) => admin.add({ name, role: 'viewer' }, 'ada')
  await assert.rejects(add('ada'), { code: 'P2P_AUTH_USER_EXISTS' })
  for (const name of ['operator', 'open', 'anonymous', '', 'Ada', 'a b', '../x', 'аda', 'x'.repeat(64)]) {
    await assert.rejects(add(name), { code: 'P2P_RPC_INVALID_PARAMS' }, name)
  }
  const isUnknown = { code: 'P2P_AUTH_USER_UNKNOWN' }
  await assert.rejects(admin.remove('nobody'), isUnknown)
  await assert.rejects(
    admin.changeGrant('nobody', () => ({ role: 'viewer' })),
    isUnknown,
  )
  await assert.rejects(admin.reset('nobody'), isUnknown)
})

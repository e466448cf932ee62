import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HashQueue } from '../../../../src/access/sign-in/hash-queue.ts'
import { checkNewPassword } from '../../../../src/base/secrets/account-rules.ts'
import { hashPassword } from '../../../../src/gateway/index.ts'
import { systemRandom } from '../../../../src/platform/index.ts'

test('a password needs 12 to 256 characters, five distinct ones, and must not contain the name', () => {
  for (const good of ['abcdeaaaaaaa', 'abcde'.padEnd(256, 'a')]) checkNewPassword(good, 'grace')
  for (const weak of ['abcdeaaaaaa', 'abcde'.padEnd(257, 'a'), 'abcdaaaaaaaa', 'amazing Grace 1906'])
    assert.throws(() => checkNewPassword(weak, 'grace'), { code: 'P2P_AUTH_PASSWORD_WEAK' }, weak)
  checkNewPassword('a road across Canada', 'ada')
})

test('hashes a password with a new salt and the documented cost', async () => {
  const hash = await hashPassword('correct horse', systemRandom)
  assert.match(hash, /^\$(argon2id\$v=19\$m=19456,t=2,p=1|scrypt\$ln=15,r=8,p=3)\$/)
  assert.notEqual(await hashPassword('correct horse', systemRandom), hash)
})

test('runs two password checks at a time, and one address cannot fill the queue', async () => {
  const queue = new HashQueue()
  const { promise, resolve } = Promise.withResolvers<void>()
  let started = 0
  const check = (source: string) => queue.run(source, () => (started++, promise))
  const accepted = Array.from({ length: 10 }, () => check('flooder'))
  await assert.rejects(check('flooder'), { code: 'P2P_RPC_OVERLOADED' })
  accepted.push(check('other'))
  assert.equal(started, 2)
  resolve()
  await Promise.all(accepted)
  assert.equal(started, 11)
})

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hashPassword } from '../../../src/gateway/password-hash.ts'
import { PasswordCheck, type PasswordResult, THROTTLE_WINDOW_MS } from '../../../src/gateway/process/password-check.ts'
import { systemRandom as random } from '../../../src/platform/index.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const SHOP = await hashPassword('right', random)
const BLOG = await hashPassword('right', random)

function start() {
  const clock = new ManualClock()
  const passwords = new PasswordCheck({ clock, random })
  const check = (credentials: string, address: string, hash = SHOP): Promise<PasswordResult> =>
    passwords.check(`Basic ${btoa(credentials)}`, hash, address)
  const guess = (count: number, address: (at: number) => string): Promise<PasswordResult[]> =>
    Promise.all(Array.from({ length: count }, (_, at) => check(`x:guess ${at}`, address(at))))
  return { clock, check, guess }
}

test('throttles one client on one host for a minute after wrong passwords', async () => {
  const { clock, check, guess } = start()
  assert.equal(await check('ada:right', '192.0.2.1'), 'right')
  const results = await guess(30, () => '192.0.2.1')
  assert.deepEqual(results, [...Array(10).fill('wrong'), ...Array(20).fill('throttled')])
  assert.equal(await check('x:right', '192.0.2.1'), 'throttled', 'a correct guess is not revealed')
  assert.equal(await check('ada:right', '192.0.2.1'), 'right', 'a user at the same address keeps access')
  assert.equal(await check('x:right', '192.0.2.2'), 'right')
  assert.equal(await check('x:right', '192.0.2.1', BLOG), 'right')
  await guess(300, () => '192.0.2.1')
  assert.equal(await check('ada:right', '192.0.2.1'), 'throttled', 'guesses at accepted credentials are limited too')
  clock.advance(THROTTLE_WINDOW_MS)
  assert.equal(await check('x:right', '192.0.2.1'), 'right')
})

test('an IPv6 network counts as one client', async () => {
  const { check, guess } = start()
  assert.equal((await guess(11, (at) => `2001:db8::${at + 1}:0:0:1`)).at(-1), 'throttled')
  assert.equal(await check('x:right', '2001:db8:0:1::1'), 'right')
})

test("a page's parallel first requests are not throttled", async () => {
  const { check } = start()
  const results = await Promise.all(Array.from({ length: 50 }, () => check('ada:right', '192.0.2.1')))
  assert.deepEqual(new Set(results), new Set(['right']))
})

test('does not let guesses from many addresses at one host block other hosts', async () => {
  const { check } = start()
  const flood = Promise.allSettled(Array.from({ length: 200 }, (_, at) => check(`x:guess ${at}`, `192.0.2.${at}`)))
  assert.equal(await check('x:right', '198.51.100.1', BLOG), 'right')
  assert.equal((await flood).filter(({ status }) => status === 'rejected').length, 180)
})

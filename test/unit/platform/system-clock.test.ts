import assert from 'node:assert/strict'
import { test } from 'node:test'
import { systemClock, systemRandom } from '../../../src/platform/index.ts'

test('the monotonic and wall clocks both advance and are distinct', () => {
  const startMs = systemClock.nowMs()
  assert.ok(systemClock.nowMs() >= startMs)
  assert.ok(Math.abs(systemClock.wallMs() - Date.now()) < 1_000)
  assert.ok(systemClock.nowMs() < systemClock.wallMs(), 'monotonic time does not count from 1970')
})

test('a timer fires once, an interval until it is cancelled', async () => {
  const calls: string[] = []
  const { promise, resolve } = Promise.withResolvers<void>()
  systemClock.after(1, () => calls.push('once'))
  const interval = systemClock.every(1, () => {
    calls.push('again')
    if (calls.filter((call) => call === 'again').length === 3) resolve()
  })
  // The clock's timers do not keep the process alive, so this one has to.
  const anchor = setTimeout(() => {}, 60_000)
  await promise
  interval.cancel()
  interval.cancel()
  await new Promise((done) => setTimeout(done, 5))
  clearTimeout(anchor)
  assert.equal(calls.filter((call) => call === 'again').length, 3)
  assert.equal(calls.filter((call) => call === 'once').length, 1)
})

test('a cancelled timer does not fire, and a distant one does not fire immediately', async () => {
  let isFired = false
  const fire = (): void => {
    isFired = true
  }
  systemClock.after(1, fire).cancel()
  const far = systemClock.after(2 ** 40, fire)
  const forever = systemClock.every(Number.POSITIVE_INFINITY, fire)
  await new Promise((done) => setTimeout(done, 10))
  far.cancel()
  forever.cancel()
  assert.equal(isFired, false)
})

test('returns the requested number of random bytes, and floats from 0 to 1', () => {
  assert.equal(systemRandom.bytes(0).byteLength, 0)
  assert.notDeepEqual(systemRandom.bytes(32), systemRandom.bytes(32))
  for (let count = 0; count < 1_000; count++) {
    const number = systemRandom.float()
    assert.ok(number >= 0 && number < 1)
  }
})

test('coalesced timers fire together, never early, until each is cancelled', (t) => {
  t.mock.timers.enable({ apis: ['setInterval', 'setTimeout'] })
  let nowMs = 0
  const calls: string[] = []
  const every = (name: string, periodMs: number) =>
    systemClock.every(periodMs, () => calls.push(`${name} ${nowMs}`), { coalesce: true })
  const passUntil = (endMs: number): void => {
    while (nowMs < endMs) {
      nowMs += 100
      t.mock.timers.tick(100)
    }
  }
  const first = every('first', 1_000)
  passUntil(300)
  const second = every('second', 2_000)
  passUntil(3_000)
  first.cancel()
  passUntil(5_000)
  second.cancel()
  passUntil(9_000)
  assert.deepEqual(calls, ['first 1000', 'first 2000', 'first 3000', 'second 3000', 'second 5000'])
})

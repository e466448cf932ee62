import assert from 'node:assert/strict'
import { test } from 'node:test'
import { addressPrefix, RateLimiter } from '../../../../src/transport/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

const RPC = { perMinute: 100, burst: 20 }

function takeMany(limiter: RateLimiter, key: string, count: number): number {
  return Array.from({ length: count }, () => limiter.take(key)).filter(({ ok }) => ok).length
}

test('allows a burst, then returns a retry delay', () => {
  const limiter = new RateLimiter({ clock: new ManualClock() }, RPC)
  assert.equal(takeMany(limiter, 'node:a', 50), 20)
  assert.deepEqual(limiter.take('node:a'), { ok: false, retryAfterMs: 600 })
})

test('allows a request after the retry delay, but not before', () => {
  const clock = new ManualClock()
  const limiter = new RateLimiter({ clock }, RPC)
  takeMany(limiter, 'node:a', 20)
  clock.advance(599)
  assert.deepEqual(limiter.take('node:a'), { ok: false, retryAfterMs: 1 })
  clock.advance(1)
  assert.deepEqual(limiter.take('node:a'), { ok: true })
  assert.deepEqual(limiter.take('node:a'), { ok: false, retryAfterMs: 600 })
})

test('holds a caller to its rate over an hour of constant requests', () => {
  const clock = new ManualClock()
  const limiter = new RateLimiter({ clock }, RPC)
  let passed = 0
  for (let second = 0; second < 3_600; second++) {
    passed += takeMany(limiter, 'node:a', 10)
    clock.advance(1_000)
  }
  assert.ok(Math.abs(passed - (60 * 100 + 20)) <= 2, String(passed))
})

test('refills at most one burst after a long idle period', () => {
  const clock = new ManualClock()
  const limiter = new RateLimiter({ clock }, RPC)
  takeMany(limiter, 'node:a', 20)
  clock.advance(86_400_000)
  assert.equal(takeMany(limiter, 'node:a', 100), 20)
})

test('callers do not use up each other’s tokens', () => {
  const limiter = new RateLimiter({ clock: new ManualClock() }, RPC)
  takeMany(limiter, 'node:a', 100)
  assert.equal(takeMany(limiter, 'node:b', 100), 20)
})

test('evicts the least recently seen caller when the table is full', () => {
  const limiter = new RateLimiter({ clock: new ManualClock() }, { perMinute: 1, burst: 1, keysMax: 2 })
  assert.equal(limiter.take('a').ok, true)
  assert.equal(limiter.take('b').ok, true)
  assert.equal(limiter.take('a').ok, false)
  assert.equal(limiter.take('c').ok, true)
  assert.equal(limiter.take('a').ok, false, 'a was seen after b')
  assert.equal(limiter.take('b').ok, true, 'b was evicted')
})

test('addresses of one /64 share a key, IPv4 addresses each have their own', () => {
  assert.equal(addressPrefix('2001:db8:1:2::1'), '2001:db8:1:2::/64')
  assert.equal(addressPrefix('2001:0db8:0001:0002:ffff:ffff:ffff:ffff'), '2001:db8:1:2::/64')
  assert.equal(addressPrefix('2001:db8::1'), '2001:db8:0:0::/64')
  assert.equal(addressPrefix('::1'), '0:0:0:0::/64')
  assert.equal(addressPrefix('fe80::1%eth0'), 'fe80:0:0:0::/64')
  assert.equal(addressPrefix('64:ff9b::192.0.2.1'), '64:ff9b:0:0::/64')
  assert.notEqual(addressPrefix('2001:db8:1:3::1'), addressPrefix('2001:db8:1:2::1'))
  assert.equal(addressPrefix('192.0.2.1'), '192.0.2.1')
  assert.equal(addressPrefix('::ffff:192.0.2.1'), '192.0.2.1')
})

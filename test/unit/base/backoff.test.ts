import assert from 'node:assert/strict'
import { test } from 'node:test'
import { backoffMs } from '../../../src/base/async/backoff.ts'

const LIMITS = { minMs: 100, maxMs: 1_000 }

test('doubles the delay with each failure, up to the maximum', () => {
  const pauses = [1, 2, 3, 4, 5, 5_000].map((failures) => backoffMs(LIMITS, failures))
  assert.deepEqual(pauses, [100, 200, 400, 800, 1_000, 1_000])
})

test('jitter shortens the delay by up to half', () => {
  assert.equal(backoffMs(LIMITS, 2, 0.5), 150)
  assert.equal(backoffMs(LIMITS, 5_000, 0.75), 625)
})

test('keeps a zero delay at zero after any number of failures', () => {
  assert.equal(backoffMs({ minMs: 0, maxMs: 1_000 }, 5_000), 0)
})

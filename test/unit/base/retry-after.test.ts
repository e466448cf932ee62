import assert from 'node:assert/strict'
import { test } from 'node:test'
import { retryAfterMsOf } from '../../../src/base/net/retry-after.ts'

test("Retry-After is read as seconds, or as a date on the server's clock", () => {
  const nowMs = Date.UTC(2030, 0, 1)
  const at = 'Tue, 01 Jan 2030 00:02:00 GMT'
  assert.equal(retryAfterMsOf({ 'retry-after': ' 90' }, nowMs), 90_000)
  assert.equal(retryAfterMsOf({ 'retry-after': at }, nowMs), 120_000)
  assert.equal(retryAfterMsOf({ 'retry-after': at, date: 'Tue, 01 Jan 2030 00:01:30 GMT' }, nowMs), 30_000)
  assert.equal(retryAfterMsOf({ 'retry-after': at }, nowMs + 3_600_000), 0)
  for (const text of [undefined, '', '-1', '1.5', 'soon']) {
    assert.equal(retryAfterMsOf({ 'retry-after': text }, nowMs), undefined, text)
  }
})

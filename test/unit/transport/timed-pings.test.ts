import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TimedPings } from '../../../src/transport/timed-pings.ts'
import { ManualClock } from '../../support/manual-clock.ts'

/** Returns the grace after `count` simultaneous pings. The connection's replies take the given times, in order. */
function graceAfter(count: number, repliesMs: number[]): number {
  const clock = new ManualClock()
  const ping = (onReply: (error: null) => void) => clock.after(repliesMs.shift() ?? assert.fail(), () => onReply(null))
  const pings = new TimedPings({ destroyed: false, socket: { bytesRead: 0 }, ping }, clock)
  for (let i = 0; i < count; i++) pings.ping()
  clock.advance(60_000)
  return pings.graceMs
}

test('allows more silence on a link whose round trips are consistently long, up to a limit', () => {
  assert.equal(graceAfter(1, [150, 160]), 1_200)
  assert.equal(graceAfter(1, [9_000, 9_000]), 15_000)
})

test('does not mistake a stalled process for a slow link', () => {
  assert.equal(graceAfter(3, [1_500, 1_500, 1_500, 1]), 8)
})

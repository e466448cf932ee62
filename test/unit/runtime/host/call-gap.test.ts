import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CallGap } from '../../../../src/runtime/host/call-gap.ts'
import { SimulatedClock } from '../../../../src/testing/index.ts'

/** Creates a gap, and calls that record their outcome. */
function gap(): {
  clock: SimulatedClock
  gap: CallGap
  seen: string[]
  wait: (name: string, signal?: AbortSignal) => void
} {
  const clock = new SimulatedClock()
  const seen: string[] = []
  const made = new CallGap(clock)
  const wait = (name: string, signal = new AbortController().signal): void => {
    const reply = { resolve: () => {}, reject: (error: unknown) => void seen.push(`${name}: ${String(error)}`) }
    made.wait(reply, () => {
      signal.throwIfAborted()
      seen.push(name)
    })
  }
  return { clock, gap: made, seen, wait }
}

test('holds calls in order for the replacement, not for an old instance that is still running', () => {
  const { gap: open, seen, wait } = gap()
  open.openForUpdate(() => seen.push('too long'))
  open.instanceReady()
  assert.equal(open.isOpen, true)
  wait('first')
  wait('given up', AbortSignal.abort('nobody waits'))
  wait('last')
  open.oldHaveExited()
  assert.deepEqual(seen, [])
  open.instanceReady()
  assert.deepEqual([open.isOpen, seen], [false, ['first', 'given up: nobody waits', 'last']])
})

test('holds calls for as long as an update takes, and then for at most 15 seconds', async () => {
  const { clock, gap: open, seen, wait } = gap()
  const endUpdate = open.openForUpdate(() => seen.push('too long'))
  wait('call')
  await clock.run(600_000)
  endUpdate()
  await clock.run(14_999)
  assert.deepEqual(seen, [])
  await clock.run(1)
  assert.deepEqual([open.isOpen, seen], [false, ['call', 'too long']])
})

test('releases calls if a crashed instance will not be back soon, but not during an update', () => {
  const { gap: open, seen, wait } = gap()
  open.openForRestart(() => seen.push('too long'))
  wait('call')
  open.restartFailed()
  assert.deepEqual([open.isOpen, seen], [false, ['call']])
  open.openForUpdate(() => seen.push('too long'))
  open.restartFailed()
  assert.equal(open.isOpen, true)
  open.close()
})

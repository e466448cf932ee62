import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { MethodDescriptor } from '../../../../src/service/definition/descriptor.ts'
import { SilenceLimit } from '../../../../src/runtime/drivers/silence-limit.ts'
import { ManualClock } from '../../../support/manual-clock.ts'

function limitOf(methods: Record<string, Partial<MethodDescriptor>>): { clock: ManualClock; limit: SilenceLimit } {
  const clock = new ManualClock()
  const limit = new SilenceLimit(clock)
  limit.learn(
    Object.entries(methods).map(([name, facts]) => ({ name, timeoutMs: 30_000, ...facts }) as MethodDescriptor),
  )
  return { clock, limit }
}

const METHODS = { render: { timeoutMs: 90_000, hasOwnTimeout: true }, list: {} }

test("allows a process to be unresponsive until the method's timeout", () => {
  const { clock, limit } = limitOf(METHODS)
  limit.follow('films/render')
  clock.advance(1_000)
  assert.equal(limit.isExplained, false)
  limit.onPing()
  clock.advance(88_999)
  assert.equal(limit.isExplained, true)
  clock.advance(1)
  assert.equal(limit.isExplained, false)
})

test('ignores calls sent after the ping and methods without an explicit timeout', () => {
  const { limit } = limitOf(METHODS)
  limit.follow('films/list')
  limit.onPing()
  limit.follow('films/render')
  limit.onPing()
  assert.equal(limit.isExplained, false)
})

test('keeps the allowance after cancellation, and clears it when the process responds', () => {
  const { limit } = limitOf(METHODS)
  limit.follow('films/render')?.ended()
  limit.onPing()
  assert.equal(limit.isExplained, true)
  limit.onPong()
  limit.onPing()
  assert.equal(limit.isExplained, false)
})

test('extends the allowance for each stream item', () => {
  const { clock, limit } = limitOf(METHODS)
  const call = limit.follow('films/render')
  clock.advance(80_000)
  call?.moved()
  limit.onPing()
  clock.advance(80_000)
  assert.equal(limit.isExplained, true)
})

test('applies the allowance to event handlers', () => {
  const { clock, limit } = limitOf({})
  const handling = limit.followEvent()
  limit.onPing()
  clock.advance(29_999)
  assert.equal(limit.isExplained, true)
  clock.advance(1)
  assert.equal(limit.isExplained, false)
  handling.ended()
  limit.onPong()
  limit.onPing()
  assert.equal(limit.isExplained, false)
})

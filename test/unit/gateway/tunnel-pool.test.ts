import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TunnelPool } from '../../../src/gateway/tunnel/tunnel-pool.ts'
import { SimulatedClock } from '../../../src/testing/index.ts'

test('only work that can go elsewhere gives up on a dial, 3 s after the dial began', async () => {
  const clock = new SimulatedClock()
  const pool = new TunnelPool({ clock, dial: () => new Promise<never>(() => {}) })
  const ended: string[] = []
  pool.connect('a').catch(() => ended.push('only node'))
  await clock.run(2_000)
  pool.connect('a', true).catch(() => ended.push('one of two'))
  await clock.run(900)
  assert.equal(ended.length, 0)
  await clock.run(200)
  assert.deepEqual(ended, ['one of two'])
})

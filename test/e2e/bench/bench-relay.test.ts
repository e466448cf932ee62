import assert from 'node:assert/strict'
import { test } from 'node:test'
import { benchRelay } from '../../../bench/relay.ts'

test('the relay benchmark measures direct and relayed calls', async () => {
  const rows = await benchRelay({ rounds: 1, seconds: 0.05 })
  assert.equal(rows.length, 3)
  for (const { direct, relayed } of rows) assert.ok((direct[0] as number) > 0 && (relayed[0] as number) > 0)
})

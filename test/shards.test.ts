import assert from 'node:assert/strict'
import { test } from 'node:test'
import { divideIntoShards, totalSeconds } from '../scripts/shards.ts'
import { fc } from './support/fast-check.ts'

const anyTests = fc
  .array(fc.integer({ min: 1, max: 1_000 }), { maxLength: 100, size: 'max' })
  .map((durations) => durations.map((seconds, index) => ({ id: `${index}`, seconds })))

test('shards hold every test once, and differ by no more than the longest test', () => {
  fc.assert(
    fc.property(anyTests, fc.integer({ min: 1, max: 12 }), (tests, count) => {
      const shards = divideIntoShards(tests, count)
      assert.equal(shards.flat().length, tests.length)
      assert.deepEqual(new Set(shards.flat()), new Set(tests))
      assert.deepEqual(divideIntoShards(tests.toReversed(), count), shards)

      const durations = shards.map(totalSeconds)
      const longest = Math.max(0, ...tests.map(({ seconds }) => seconds))
      assert.ok(Math.max(...durations) - Math.min(...durations) <= longest)
    }),
  )
})

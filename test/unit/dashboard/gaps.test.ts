import assert from 'node:assert/strict'
import { test } from 'node:test'
import { withGaps } from '../../../dashboard/src/components/graphs/gaps.ts'

test('a graph is interrupted where nothing was measured, and nowhere else', () => {
  const at = (minute: number) => ({ timestamp: new Date(minute * 60_000).toISOString() })
  const measured = (minute: number) => ({ ...at(minute), cpu: 1 })

  assert.deepEqual(withGaps([0, 1, 3, 13, 14].map(measured), 150_000), [
    ...[0, 1, 3].map(measured),
    at(8),
    ...[13, 14].map(measured),
  ])
})

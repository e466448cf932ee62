import assert from 'node:assert/strict'
import { test } from 'node:test'
import { killAtRandom } from '../support/kills.ts'
import { SEED } from '../../support/seed.ts'

test('the cluster returns to the desired state after workers and services are killed at random', {
  skip: process.platform !== 'linux',
}, async () => {
  const { faults, settledMs, killedServices, output } = await killAtRandom({ kills: 12, seed: SEED + 3 })
  assert.deepEqual(faults, [], `${faults.join('\n')}\n${output}`)
  assert.notEqual(settledMs, undefined)
  assert.ok(killedServices > 0)
})

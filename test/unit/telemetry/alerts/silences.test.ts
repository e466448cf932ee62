import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Silences } from '../../../../src/telemetry/alerts/silences.ts'
import { SimulatedRandom } from '../../../../src/testing/index.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'

const HOUR_MS = 3_600_000

test('retains silences across a restart, expires or ends them, and limits their number', async () => {
  const clock = new ManualClock()
  const needs = { clock, random: new SimulatedRandom(1), store: new MemoryStore() }
  const silences = new Silences(needs)
  const until = (hours: number): string => new Date(clock.wallMs() + hours * HOUR_MS).toISOString()
  const night = await silences.add({ node_id: 'w1', until: until(8) }, 'person:ada')
  const later = await silences.add({ rule: 'disk', from: until(1), until: until(2) }, 'person:ada')

  const restarted = new Silences(needs)
  await restarted.load()
  assert.deepEqual(restarted.held(clock.wallMs()), [night, later])
  assert.deepEqual(
    restarted.active(clock.wallMs()).map(({ id }) => id),
    [night.id],
  )
  assert.deepEqual([await restarted.end(night.id), await restarted.end(night.id)], [true, false])
  clock.advance(2 * HOUR_MS)
  assert.deepEqual(restarted.held(clock.wallMs()), [])

  for (let i = 0; i < 400; i++) await restarted.add({ service: `s${i}`, until: until(1) }, 'person:ada')
  await assert.rejects(
    restarted.add({ service: 'one-more', until: until(1) }, 'person:ada'),
    /ada would have 401 silences, which is more than its share/,
  )
  await assert.rejects(restarted.add({ until: until(1) }, 'person:ada'), /cannot cover all alerts/)
})

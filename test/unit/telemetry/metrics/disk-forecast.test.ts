import assert from 'node:assert/strict'
import { test } from 'node:test'
import { nextFullDisk } from '../../../../src/telemetry/metrics/disk-forecast.ts'
import { MACHINE } from '../../../../src/telemetry/metrics/machine-values.ts'
import { MetricHistory, REPORTS } from '../../../../src/telemetry/metrics/metric-history.ts'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const START_MS = Date.UTC(2026, 0, 1)

/** Builds a disk history from the usage at each hour. */
function disk(hours: number, percentAt: (hour: number) => number) {
  const history = new MetricHistory(MACHINE, REPORTS)
  for (let hour = 0; hour < hours; hour++) history.add(START_MS + hour * HOUR_MS, [1, 1, percentAt(hour), 0, 0, 0, 0])
  return history
}

test('forecasts which disk fills first, and when', () => {
  const nowMs = START_MS + 10 * DAY_MS
  // One disk grows by 0.5 points a day from 60 %, one by 2 points from 50 %, and one is nearly full but stable.
  const disks = [
    ['slow', disk(240, (hour) => 60 + hour / 48)],
    ['fast', disk(240, (hour) => 50 + hour / 12)],
    ['full', disk(240, () => 89)],
  ] as const
  const next = nextFullDisk(disks, nowMs)
  assert.equal(next?.nodeId, 'fast')
  assert.equal(Math.round(((next?.fullAtMs ?? 0) - nowMs) / DAY_MS), 15)
})

test('makes no forecast for a disk that is shrinking, has only hours of data, or will last six months', () => {
  const nowMs = START_MS + 10 * DAY_MS
  assert.equal(nextFullDisk([['shrinks', disk(240, (hour) => 90 - hour / 12)]], nowMs), undefined)
  assert.equal(nextFullDisk([['new', disk(20, (hour) => 50 + hour)]], START_MS + 20 * HOUR_MS), undefined)
  assert.equal(nextFullDisk([['lasts', disk(240, (hour) => 10 + hour / 240)]], nowMs), undefined)
})

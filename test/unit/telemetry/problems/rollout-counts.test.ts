/* In a real rollout, nodes change one after another, and report their counts late. A fault must be as evident as after an instant change. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SlotHistory } from '../../../../src/telemetry/metrics/slot-history.ts'
import { compare } from '../../../../src/telemetry/problems/comparison.ts'
import { ODDS } from '../../../../src/telemetry/problems/regression.ts'
import { SimulatedRandom } from '../../../../src/testing/index.ts'
import { measureRate } from '../../../support/rate.ts'
import { SEED } from '../../../support/seed.ts'

const REPORT_EVERY_MS = 5_000
const BEFORE_MS = 120_000
const AFTER_MS = 60_000

/** Returns the odds for a method whose new version fails every call. */
function oddsAfterRollout(random: SimulatedRandom): number {
  const between = (min: number, max: number): number => min + (max - min) * random.float()
  const nodeCount = Math.floor(between(1, 4))
  const callsPerS = 0.5 * 40 ** random.float()
  const startMs = between(500, 3_000)
  const healthyForMs = random.float() < 0.8 ? 5_000 : between(0, 5_000)
  const startedAtMs = BEFORE_MS + between(0, REPORT_EVERY_MS)
  const endedAtMs = startedAtMs + nodeCount * (startMs + healthyForMs)

  const reports = []
  for (let node = 0; node < nodeCount; node++) {
    const changedAtMs = startedAtMs + node * (startMs + healthyForMs) + startMs
    const gapMs = (): number => (-1_000 * Math.log(1 - random.float()) * nodeCount) / callsPerS
    let callMs = gapMs()
    for (let atMs = between(0, REPORT_EVERY_MS); atMs < endedAtMs + AFTER_MS; atMs += REPORT_EVERY_MS) {
      const report = { arrivalMs: atMs + between(0, 1_000), requests: 0, failures: 0 }
      for (; callMs < atMs; callMs += gapMs()) {
        report.requests++
        report.failures += Number(callMs >= changedAtMs)
      }
      if (report.requests > 0) reports.push(report)
    }
  }

  const history = new SlotHistory()
  for (const { arrivalMs, ...counts } of reports.sort((a, b) => a.arrivalMs - b.arrivalMs))
    history.add('stock', 'reserve', arrivalMs, counts)
  return compare(history.of('stock').get('reserve') ?? [], { startedAtMs, endedAtMs })?.odds ?? 0
}

test('a method that always fails is strong evidence, wherever its rollout falls among the reports', async (t) => {
  const missed = await measureRate({ usual: 0.005, limit: 0.02, trialsMin: 1_000 }, async (index) => {
    return oddsAfterRollout(new SimulatedRandom(SEED + index)) < ODDS.strong
  })

  t.diagnostic(`${missed.events} of ${missed.trials} were too weak`)
  assert.ok(missed.isBelowLimit)
})

/*
 * Measures how long a cluster takes to reach the desired state after random kills. test/faults/deploy/kills.test.ts runs a short version.
 *   node --conditions=source bench/kills.ts [--kills 60] [--seed 1] [--command PATH]
 */
import './support/prepare.ts'
import { parseArgs } from 'node:util'
import { killAtRandom } from '../test/faults/support/kills.ts'

/** The guaranteed recovery time. */
const SETTLED_MS_MAX = 10_000

const { values } = parseArgs({
  options: {
    kills: { type: 'string', default: '60' },
    seed: { type: 'string', default: '1' },
    command: { type: 'string' },
  },
})
const { kills, seed, command } = values
const result = await killAtRandom({ kills: Number(kills), seed: Number(seed), command, onProgress: console.log })
const { killedServices, killedWorkers, settledMs, faults } = result
console.log(`seed ${seed}: killed ${killedWorkers} workers and ${killedServices} service processes`)
for (const fault of faults) console.log(`WRONG: ${fault}`)
const verdict =
  settledMs === undefined
    ? 'FAILED: the desired state was not reached within a minute'
    : `desired state reached ${(settledMs / 1_000).toFixed(1)} s after the last kill`
console.log(verdict)
process.exitCode = faults.length === 0 && settledMs !== undefined && settledMs <= SETTLED_MS_MAX ? 0 : 1

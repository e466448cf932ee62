import { parseArgs } from 'node:util'
import { simulateTwoYears } from '../test/cluster/support/two-years.ts'

/*
 * Simulates two years of a cluster for many seeds, and checks that exactly the legitimate machines are members at the end. To reproduce a
 * failure, run test/cluster/pki/two-years.test.ts with P2P_TEST_SEED set.
 *   node --conditions=source bench/two-years.ts [--first 1] [--seeds 20] [--machines 30] [--short-lived 0]
 */

const { values } = parseArgs({
  options: {
    first: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '20' },
    machines: { type: 'string', default: '30' },
    // Number of machines that join and are removed again in each of the 27 periods.
    'short-lived': { type: 'string', default: '0' },
  },
})
const first = Number(values.first)
const seeds = Array.from({ length: Number(values.seeds) }, (_, index) => first + index)
let events = 0
let failed = 0
for (const seed of seeds) {
  try {
    const options = { machines: Number(values.machines), shortLived: Number(values['short-lived']) }
    events += (await simulateTwoYears({ seed, ...options })).length
  } catch (error) {
    failed++
    console.error(error instanceof Error ? error.message : error)
  }
}
console.log(
  `${seeds.length} seeds starting at ${first}, ${values.machines} machines, ${events} events: ${failed} failed`,
)
process.exitCode = failed === 0 ? 0 : 1

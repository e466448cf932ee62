/*
 * Measures the time to fail over after each kind of fault, and checks a long history for linearizability. test/faults/storage/linearizability.test.ts runs a short version.
 *   node --conditions=source bench/linearizability.ts [--faults 30] [--seed 1] [--only kill-node]
 */
import './support/prepare.ts'
import { parseArgs } from 'node:util'
import { Scope } from '../test/e2e/support/etcd.ts'
import { FAULTS, faultsFrom, run } from '../test/faults/support/linearizability.ts'
import { prepareCoordinators } from '../test/faults/support/linearizability/coordinators.ts'

const { values } = parseArgs({
  options: {
    faults: { type: 'string', default: '30' },
    seed: { type: 'string', default: '1' },
    only: { type: 'string' },
  },
})
const seed = Number(values.seed)
const kinds = FAULTS.filter((kind) => kind === (values.only ?? kind))
if (kinds.length === 0) throw new Error(`Unknown fault ${values.only}. Available: ${FAULTS.join(', ')}`)
await using scope = new Scope()
const coordinators = await prepareCoordinators(scope)
const faults = faultsFrom(seed, Number(values.faults), kinds)
const fenced = await run(coordinators, { seed, faults, isFenced: true, randomTargetRatio: 0.3 })
console.log(
  `${faults.length} faults, ${fenced.operations} operations, ${fenced.writes} acknowledged writes, ${fenced.unknownWrites} with unknown outcome: ${fenced.violation ?? 'linearizable'}`,
)
for (const [fault, rows] of Map.groupBy(fenced.failovers, (row) => row.fault)) {
  const seconds = rows
    .map(({ ms }) => ms / 1000)
    .sort((a, b) => a - b)
    .map((value) => value.toFixed(1))
  console.log(
    `failover after ${fault}: ${seconds[seconds.length >> 1]} s (${seconds[0]} to ${seconds.at(-1)}), n=${seconds.length}`,
  )
}
const unfenced = await run(coordinators, { seed, faults: faultsFrom(seed, 50, ['revoke-lease']), isFenced: false })
console.log(`without fencing: ${unfenced.violation ?? 'no violation found'}`)
process.exitCode = fenced.violation === undefined && unfenced.violation !== undefined ? 0 : 1

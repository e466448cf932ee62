/*
 * Measures failed calls and latency during rolling updates. test/faults/deploy/rolling-update.test.ts runs a short version.
 *   node --conditions=source bench/rolling-update.ts [--rate 200] [--updates 6] [--http1] [--command PATH]
 */
import './support/prepare.ts'
import { parseArgs } from 'node:util'
import { runRollingUpdate } from '../test/faults/support/rolling-update.ts'

const { values } = parseArgs({
  options: {
    rate: { type: 'string', default: '200' },
    updates: { type: 'string', default: '6' },
    http1: { type: 'boolean', default: false },
    command: { type: 'string' },
  },
})
const { rate, updates, http1: isHttp1, command } = values
const options = {
  callsPerSecond: Number(rate),
  updates: Number(updates),
  isHttp1,
  command,
  onProgress: console.log,
}
const result = await runRollingUpdate(options)
const sorted = result.latenciesMs.sort((x, y) => x - y)
const quantile = (part: number): string => (sorted[Math.floor(sorted.length * part)] ?? 0).toFixed(0)
const failed = result.failures.values().reduce((sum, each) => sum + each, 0)
for (const [versions, answers] of result.answers) console.log(`${versions}: ${answers} responses`)
for (const [failure, times] of result.failures) console.log(`FAILED ${times} times: ${failure}`)
const seconds = result.updateSeconds.map((each) => each.toFixed(1)).join(', ')
console.log(
  `updates took ${seconds} s; p50 ${quantile(0.5)} ms, p99 ${quantile(0.99)} ms, longest ${quantile(1 - 1e-9)} ms`,
)
console.log(`${failed} of ${result.calls} calls failed`)
process.exitCode = failed === 0 ? 0 : 1

/*
 * Measures failed requests and latency at gateways during updates, outages and kills. test/faults/gateway/gateway-failures.test.ts runs a short version.
 *   node --conditions=source bench/gateway-failures.ts [--rate 200] [--updates 50] [--away-seconds 20] [--instance-kills 10] [--worker-kills 5]
 */
import './support/prepare.ts'
import { parseArgs } from 'node:util'
import { faultsOf, runGatewayFailures } from '../test/faults/support/gateway-failures.ts'

const { values } = parseArgs({
  options: {
    rate: { type: 'string', default: '200' },
    updates: { type: 'string', default: '50' },
    'away-seconds': { type: 'string', default: '20' },
    'instance-kills': { type: 'string', default: '10' },
    'worker-kills': { type: 'string', default: '5' },
  },
})
const stages = await runGatewayFailures({
  requestsPerSecond: Number(values.rate),
  updates: Number(values.updates),
  awaySeconds: Number(values['away-seconds']),
  instanceKills: Number(values['instance-kills']),
  workerKills: Number(values['worker-kills']),
  onProgress: console.log,
})
const failed = stages.reduce((sum, stage) => sum + faultsOf(stage).length, 0)
const requests = stages.reduce((sum, { visits }) => sum + visits.requests, 0)
console.log(`${failed} of ${requests} requests failed`)
process.exitCode = failed === 0 ? 0 : 1

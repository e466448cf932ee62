/* A project without a database, and a service in the nodes' services directory, queue tasks and publish events. Then a machine is lost for good. */
import { NODES, startMachines } from '../support/copies/machines.ts'
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { ApiDeploymentStatus } from '../../../src/api/types.ts'
import { eventually } from '../../e2e/support/node-process.ts'
import { besides } from '../support/copies/play-round.ts'
import { scenario } from '../support/define-scenario.ts'
import { write } from '../support/round-trip/deployment.ts'
import { RECORD, TaskLedger } from '../support/tasks/task-ledger.ts'

/** Far above the numbers of the project. */
const TILL_NUMBERS = Array.from({ length: 10 }, (_, index) => 1_000_000 + index)
/** Long enough that the tasks and events are unfinished when the power goes. */
const WORK_MS = 5_000

const TILL = `import { defineService, method } from 'p2p-core/service'
${RECORD}
export default defineService({ name: 'till', version: '1.0.0', description: 'Queues and records numbers', methods: {
  write: method({ description: 'Records a task', handler: record }),
  hear: method({ description: 'Records an event', on: 'till.sold', handler: record }),
  sell: method({ description: 'Queues even numbers as tasks, and odd ones as events', public: true,
    async handler({ numbers, workMs }, { service }) {
      await Promise.all(numbers.map((number) => {
        const params = { number, workMs, sentMs: Date.now() }
        return number % 2 ? service.events.publish('till.sold', params) : service.proxy.till.later.write(params)
      }))
    } }),
} })`

function addTill(home: string): void {
  const ledger = join(home, 'ledger')
  const manifest = { permissions: { write: [ledger] }, config: { file: join(ledger, 'runs') } }
  write(home, {
    'ledger/runs': '',
    'dist/services/till/main.ts': TILL,
    'dist/services/till/manifest.json': JSON.stringify(manifest),
  })
}

scenario(
  'shared-tasks',
  'no confirmed task or event is lost with a machine, although no file names a database',
  async (cleanup) => {
    const machines = await startMachines(cleanup, [], { hasEngines: false, prepareHome: addTill })
    const ledger = new TaskLedger(machines)

    try {
      await machines.leader()
      await ledger.deploy(false)
      const status = await eventually(
        () => machines.get<ApiDeploymentStatus>('/api/deployments/cluster_tasks'),
        (found) => found?.replication?.failures_tolerated === 1,
      )
      const { stdout: safety } = await machines.attempt('data', 'check')
      assert.match(safety, /^shop\/tasks .*3 of 3, in cluster_tasks/m)
      assert.match(safety, /^tasks .*3 of 3, in cluster_tasks/m)

      // The machine with the primary also takes the orders, so neither its disk nor its database may be the only copy.
      const lost = status?.replication?.copies[0]?.node_id ?? assert.fail('there is no primary')
      await machines.run(
        'call',
        'till/sell',
        JSON.stringify({ numbers: TILL_NUMBERS, workMs: WORK_MS }),
        '--node',
        lost,
      )
      await ledger.place(lost, { count: 10, delayMs: WORK_MS })
      await ledger.place(lost, { count: 10, isEvent: 1, workMs: WORK_MS })
      machines.faults['power cut'](lost)

      await ledger.place(besides(lost))
      const ofTill = TILL_NUMBERS.map((number) => ({ number, task: 'till', delayMs: 0, sentMs: 0, tookMs: 0 }))
      const runs = await ledger.untilRun([...ledger.confirmed, ...ofTill])
      return `${ledger.confirmed.length + ofTill.length} tasks and events in ${runs.length} runs, on ${NODES.length - 1} machines`
    } catch (error) {
      console.log(machines.logs())
      throw error
    }
  },
)

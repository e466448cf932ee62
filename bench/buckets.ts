/*
 * A bucket with three copies, as the installed Garage. Each machine loses power in turn, and uploads go through the other two gateways. Needs root.
 *   node --conditions=source bench/buckets.ts
 * P2P_BENCH_ROUNDS sets the number of cuts.
 */
import './support/prepare.ts'
import { NODES, startMachines } from '../test/faults/support/copies/machines.ts'
import { loadavg } from 'node:os'
import { INSTALLED_GARAGE, Uploads } from '../test/faults/support/copies/uploads.ts'
import { withCleanup } from '../test/support/cleanup.ts'

const ROUNDS = Number(process.env['P2P_BENCH_ROUNDS'] ?? 9)

await withCleanup(async (cleanup) => {
  const machines = await startMachines(cleanup, [INSTALLED_GARAGE], { hasEngines: false, hasSmallDisks: false })
  const uploads = new Uploads(machines)
  await uploads.deploy({ copies: 3 })

  for (let round = 0; round < ROUNDS; round++) {
    await uploads.whole()
    await uploads.untilWritable()
    const lost = NODES[round % NODES.length] as string
    const role = lost === (await machines.leader()) ? ', the leader' : ''
    const usualSeconds = await secondsOf(() => uploads.untilWritable([lost]))

    await uploads.during(async () => {
      const repair = machines.faults['power cut'](lost)
      const seconds = await secondsOf(() => uploads.untilWritable(NODES.filter((nodeId) => nodeId !== lost)))
      console.log(
        `Cut ${lost}${role}: uploads on both others after ${seconds} s, against ${usualSeconds} s for one before, at load ${loadavg()[0]?.toFixed(1)}`,
      )
      await repair()
    })
  }

  await uploads.whole()
  await uploads.check()
  console.log(`All ${uploads.confirmed.length} confirmed objects are there`)
})

async function secondsOf(work: () => Promise<void>): Promise<string> {
  const beganMs = performance.now()
  await work()
  return ((performance.now() - beganMs) / 1_000).toFixed(2)
}

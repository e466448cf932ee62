/*
 * Measures failed orders and the longest gap between orders during maintenance, with the shop of the routine-* fault scenarios. `remote` keeps
 * the database on another node. Needs root.
 *   node --conditions=source bench/maintenance.ts [--rounds 3] [--megabytes 480] [--only programs,remote]
 */
import '../test/e2e/support/own-network.ts'
import { parseArgs } from 'node:util'
import type { Cleanup } from '../test/e2e/support/node-process.ts'
import { nodeOperations, serviceOperations } from '../test/faults/support/shop/operations.ts'
import { openShop, type ShopOptions } from '../test/faults/support/shop/shop.ts'
import type { Visitors } from '../test/faults/support/shop/visitors.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { spread } from './support/spread.ts'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    megabytes: { type: 'string', default: '480' },
    only: { type: 'string', default: 'programs,remote' },
  },
})
const megabytes = Number(flags.megabytes)

interface Setup {
  visitors: Visitors
  settled: () => Promise<unknown>
  events: Record<string, () => Promise<unknown>>
}

async function cluster(cleanup: Cleanup, variant: Omit<ShopOptions, 'megabytes'>): Promise<Setup> {
  const shop = await openShop(cleanup, { ...variant, megabytes })
  const [nodes, services] = [nodeOperations(shop), serviceOperations(shop)]
  const events = {
    reload: nodes["reload the site's node"],
    "crash of the gateway's node": () => shop.nodes.c1.kill(),
    'update of the site': services['update the site'],
    'update of the database': services['update the database'],
    backup: () => shop.run(['backups', 'run', 'shop-web']),
    move: services.move,
    upgrade: nodes.upgrade,
  }
  return { visitors: shop.visitors, settled: shop.settled, events }
}

const SETUPS: Record<string, (cleanup: Cleanup) => Promise<Setup>> = {
  programs: (cleanup) => cluster(cleanup, {}),
  remote: (cleanup) => cluster(cleanup, { isDatabaseRemote: true }),
}

const results: { name: string; failed: number; gapMs: number }[] = []
for (let round = 0; round < Number(flags.rounds); round++) {
  for (const [setup, open] of Object.entries(SETUPS).filter(([each]) => flags.only.split(',').includes(each))) {
    await withCleanup(async (cleanup) => {
      const { visitors, settled, events } = await open(cleanup)
      cleanup.after(() => visitors.leave())
      await settled()
      for (const [event, operation] of Object.entries(events)) {
        const result = { name: `${setup}, ${event}`, ...(await visitors.during(() => operation().then(settled))) }
        console.error(`${result.name}: ${result.failed} failed, ${result.gapMs.toFixed(0)} ms`)
        results.push(result)
      }
    })
  }
}
for (const [name, rounds] of Map.groupBy(results, (result) => result.name)) {
  const failed = rounds.map((round) => round.failed)
  const gaps = rounds.map(({ gapMs }) => gapMs / 1_000)
  console.log(`${name}: ${spread(failed, 0)} failed orders, longest gap ${spread(gaps, 1)} s`)
}

/*
 * Compares one connection through `uses`, the gateway and `p2p forward` with plain TCP, across a line with a long round trip. A real cluster
 * runs in network namespaces, and the routes take turns. Needs Linux, root and Python 3.
 *   node --conditions=source bench/far-link.ts [--rounds 3] [--seconds 4] [--mbit 200] [--round-trips 50,150] [--paths direct,inbound,relayed]
 */
import './support/prepare.ts'
import { loadavg } from 'node:os'
import { parseArgs } from 'node:util'
import { type FarNode, startFarCluster } from '../test/e2e/support/far-cluster.ts'
import { spread } from './support/spread.ts'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '4' },
    mbit: { type: 'string', default: '200' },
    'round-trips': { type: 'string', default: '50,150' },
    paths: { type: 'string', default: 'direct' },
  },
})
const cleanups: (() => unknown)[] = []
try {
  const nodes = [...new Set(['direct', ...flags.paths.split(',')])] as FarNode[]
  const cleanup = { after: (fn: () => unknown) => void cleanups.unshift(fn) }
  const cluster = await startFarCluster(cleanup, nodes, { mbit: Number(flags.mbit) })
  const routes = cluster.routes.filter(({ name }, at) => at === 0 || flags.paths.includes(name.split(', ')[1] ?? ''))
  for (const roundTripMs of flags['round-trips'].split(',').map(Number)) {
    cluster.setLine({ oneWayMs: roundTripMs / 2, lossRatio: 0 })
    for (const direction of ['down', 'up']) {
      const rates = routes.map((): number[] => [])
      for (let round = 0; round < Number(flags.rounds); round++) {
        for (const [at, route] of routes.entries())
          rates[at]?.push(Number(await cluster.startClient(direction, JSON.stringify(route), flags.seconds)()) / 1e6)
      }
      console.log(`${roundTripMs} ms, ${direction}, load average ${loadavg()[0]?.toFixed(1)}`)
      for (const [at, own] of rates.entries()) {
        const ratios = own.map((rate, round) => rate / (rates[0]?.[round] ?? Number.NaN))
        console.log(`  ${routes[at]?.name}: ${spread(own, 1)} MB/s, ratio ${spread(ratios, 2)}`)
      }
    }
  }
} finally {
  for (const cleanup of cleanups) await cleanup()
}

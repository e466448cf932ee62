import './support/prepare.ts'
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setPriority } from 'node:os'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { followMembers } from '../test/e2e/support/member-view.ts'
import { callMethod } from '../test/e2e/support/node-api.ts'
import type { Cleanup } from '../test/e2e/support/node-process.ts'
import { CALLER, ECHO } from './gateway/callers.ts'
import { openSites, SERVICES, siteOf } from '../test/faults/support/gateway/sites.ts'
import { type RequestStats, LoadGenerator } from '../test/faults/support/gateway/load-generator.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { COORDINATOR, LiveCluster } from '../test/faults/support/live-cluster.ts'

/*
 * Measures a gateway under abusive load: first a flood of TLS handshakes, then a thousand aborted downloads per second. Meanwhile, a service
 * on the gateway's node keeps calling a service on another node, and browsers keep requesting pages. The floods run at low priority because in
 * practice they would come from other machines.
 *   node --conditions=source bench/gateway-floods.ts [--seconds 15] [--connections 200] [--downloads 1000]
 */

export interface GatewayFloodsOptions {
  seconds: number
  /** Number of concurrent handshakes. */
  connections: number
  /** Number of downloads aborted per second. */
  downloads: number
}

export interface Flood {
  /** Number of handshakes or aborted downloads. */
  count: number
  latenciesMs: number[]
  visits: RequestStats
}

export interface GatewayFloods {
  quiet: Flood
  handshakes: Flood
  brokenDownloads: Flood
  /** Times that a node was suspected or declared dead. */
  suspicions: number
}

const GATEWAY = 'w1'
const REQUESTS_PER_SECOND = 50
const FLOOD_PRIORITY = 10

export function benchGatewayFloods({ seconds, connections, downloads }: GatewayFloodsOptions): Promise<GatewayFloods> {
  return withCleanup(async (cleanup) => {
    const cluster = new LiveCluster(cleanup, { workers: [GATEWAY, 'w2'] })
    await cluster.start()
    const gateways = await openSites(cluster, [GATEWAY])
    for (const [service, files, node] of [['echo', ECHO, 'w2'] as const, ['caller', CALLER, GATEWAY] as const]) {
      await cluster.deploy(service, files, { placement: { labels: { node } }, healthy_ms: 100 })
      await cluster.rolledOut(service)
    }
    const members = followMembers(COORDINATOR, cluster.api)
    cleanup.after(() => members.close())
    const visitors = new LoadGenerator(gateways, SERVICES.map(siteOf), REQUESTS_PER_SECOND)
    cleanup.after(() => visitors.stop())
    const running = visitors.run()
    const during = async (flood?: readonly string[]): Promise<Flood> => {
      const count = flood ? await startFlood(cleanup, flood) : async () => 0
      await visitors.take()
      const call = { method: 'caller/measure', params: { seconds }, node: GATEWAY, timeoutMs: 120_000 }
      const latenciesMs = (await callMethod(cluster.api, call)) as number[]
      return { count: await count(), latenciesMs, visits: await visitors.take() }
    }
    const port = String(gateways[0]?.httpsPort)
    const host = siteOf('desk')
    const quiet = await during()
    const handshakes = await during(['handshake-flood.ts', port, host, String(connections)])
    const brokenDownloads = await during(['broken-downloads.ts', port, host, '/large', String(downloads)])
    visitors.stop()
    await running
    const suspicions = members.changes.filter(({ row }) => row.status === 'suspected' || row.status === 'dead').length
    return { quiet, handshakes, brokenDownloads, suspicions }
  })
}

/** Resolves once the flood has started. @returns a function that stops the flood and returns its count */
async function startFlood(cleanup: Cleanup, [file = '', ...args]: readonly string[]): Promise<() => Promise<number>> {
  const entry = fileURLToPath(new URL(`gateway/${file}`, import.meta.url))
  const flood = fork(entry, args, { execArgv: ['--conditions=source'] })
  cleanup.after(() => flood.kill())
  await once(flood, 'message')
  setPriority(flood.pid as number, FLOOD_PRIORITY)
  return async () => {
    flood.send('count')
    const [count] = (await once(flood, 'message')) as [number]
    flood.kill()
    await once(flood, 'exit')
    return count
  }
}

if (import.meta.main) {
  const { values } = parseArgs({
    options: {
      seconds: { type: 'string', default: '15' },
      connections: { type: 'string', default: '200' },
      downloads: { type: 'string', default: '1000' },
    },
  })
  const seconds = Number(values.seconds)
  const options = { seconds, connections: Number(values.connections), downloads: Number(values.downloads) }
  const { suspicions, ...floods } = await benchGatewayFloods(options)
  for (const [name, { count, latenciesMs, visits }] of Object.entries(floods)) {
    const sorted = latenciesMs.toSorted((x, y) => x - y)
    const [p50, p99] = [0.5, 0.99].map((part) => (sorted[Math.floor(sorted.length * part)] ?? 0).toFixed(1))
    console.log(
      `${name}: ${Math.round(count / seconds)}/s; calls between services p50 ${p50} ms, p99 ${p99} ms; ` +
        `${visits.failures.length} of ${visits.requests} requests from other clients failed`,
    )
    for (const { method, host, reason } of visits.failures.slice(0, 5)) console.log(`  ${method} ${host}: ${reason}`)
  }
  console.log(`node suspicions: ${suspicions}`)
}

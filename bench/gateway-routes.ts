import './support/prepare.ts'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { parseArgs } from 'node:util'
import { RouteCounter, routeOf } from '../src/gateway/process/route-counter.ts'
import { WaitCounter } from '../src/gateway/process/wait-counter.ts'
import { RouteHistory } from '../src/gateway/route-history.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { askAll, summary } from './gateway.ts'
import { startGatewayNode } from './gateway/gateway-node.ts'
import { cpuMs } from './real-cluster/process-usage.ts'

/*
 * Measures what counting requests by route adds to a gateway's CPU time. The difference between two gateways would be lost in noise. So the
 * app behind a real gateway repeats that work for each request, with equally cold caches, and times it. Each round ends with one report.
 *   node --conditions=source bench/gateway-routes.ts [--rounds 9] [--requests 4000]
 */

/** A longer sample means that another process had the CPU. */
const SAMPLE_MS_MAX = 0.1

const word = (number: number): string =>
  number.toString(26).replace(/\d/g, (digit) => 'qrstuvwxyz'.charAt(Number(digit)))
const PATHS: Record<string, (number: number) => string> = {
  'a shop': (n) =>
    ['/', `/api/v1/orders/${n}/items?page=2`, `/assets/app-${n % 9}.js`, `/products/${word(n % 500)}`][n % 4] as string,
  'distinct paths': (n) => `/${word(n)}/${word(n * 7)}/${word(n * 13)}`,
}

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '9' }, requests: { type: 'string', default: '4000' } },
})
const requests = Number(values.requests)

await withCleanup(async (t) => {
  const counter = new RouteCounter()
  const waits = new WaitCounter()
  const history = new RouteHistory({ nowMs: () => performance.now() })
  history.setHosts(new Set(['shop.example']))
  const body = Buffer.alloc(1_024, 'a')
  let sent = 0
  let countingMs = 0
  const app = createServer(({ url = '/' }, response) => {
    const beganMs = performance.now()
    const route = routeOf('GET', url)
    const visit = { host: 'shop.example', route, service: 'shop', nodeId: 'w1', beganMs }
    waits.began(visit)
    counter.of('shop.example', route, 200).requests++
    waits.ended(visit, 200, beganMs + (sent % 50))
    countingMs += Math.min(SAMPLE_MS_MAX, performance.now() - beganMs)
    response.end(body)
  }).listen(0, '127.0.0.1')
  await once(app, 'listening')
  t.after(() => app.close())
  const { port, gatewayId } = await startGatewayNode(t, (app.address() as AddressInfo).port)
  for (const [title, pathOf] of Object.entries(PATHS)) {
    const gateway = []
    const added = []
    const shares = []
    const reports = []
    // The first two rounds warm up.
    for (let round = -2; round < Number(values.rounds); round++) {
      const beforeMs = cpuMs(gatewayId)
      countingMs = 0
      await askAll(port, requests, true, () => pathOf(sent++))
      const gatewayMs = cpuMs(gatewayId) - beforeMs
      const before = process.cpuUsage()
      history.add(JSON.parse(JSON.stringify(counter.take())))
      history.addWaits(JSON.parse(JSON.stringify(waits.take(performance.now()))))
      const { user, system } = process.cpuUsage(before)
      const reportMs = (user + system) / 1_000
      if (round < 0) continue
      gateway.push((1_000 * gatewayMs) / requests)
      added.push((1_000 * (countingMs + reportMs)) / requests)
      shares.push((100 * (countingMs + reportMs)) / (gatewayMs - countingMs))
      reports.push(reportMs)
    }
    console.log(
      `${title}: routes take ${summary(added, 1)} µs per request, and the gateway process ${summary(gateway, 0)} µs`,
    )
    console.log(`  ${summary(shares, 1)} % more; goal at most 3. One report takes ${summary(reports, 1)} ms`)
  }
})

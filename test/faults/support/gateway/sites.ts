import { send } from '../../../e2e/support/deployments.ts'
import { eventually, freePort } from '../../../e2e/support/node-process.ts'
import type { LiveCluster } from '../live-cluster.ts'
import { Browser, type Gateway } from './browser.ts'
import { SHOPS } from './shops.ts'

export type Service = keyof typeof SHOPS

export const SERVICES = Object.keys(SHOPS) as Service[]
const HEALTHY_MS = 500
/** Starting programs can be slow on a busy machine. */
const DEADLINE_MS = 300_000

/** Returns the hostname that routes to the service. */
export function siteOf(service: Service): string {
  return `${service}.example`
}

/** Deploys both kinds of service, each with a hostname, and waits until every gateway serves them. */
export async function openSites(cluster: LiveCluster, nodes: readonly string[]): Promise<Gateway[]> {
  const granted = { net: true, child_process: false, read: [], write: [] }
  const body = { count: 3, placement: { labels: { role: 'worker' } }, healthy_ms: HEALTHY_MS, deadline_ms: DEADLINE_MS }
  const gateways: Gateway[] = []
  for (const node of nodes) {
    const gateway = { httpPort: await freePort(), httpsPort: await freePort() }
    const ports = { http_port: gateway.httpPort, https_port: gateway.httpsPort }
    await send(cluster.api, 'PUT', `/api/gateways/${node}`, ports)
    gateways.push(gateway)
  }
  for (const service of SERVICES) {
    await cluster.deploy(service, SHOPS[service]('1.0.0'), { ...body, ...(service === 'shop' && { granted }) })
    await cluster.rolledOut(service)
    await send(cluster.api, 'PUT', '/api/hosts', { host: siteOf(service), service })
  }
  for (const gateway of gateways) {
    const browser = new Browser([gateway], 'http')
    for (const service of SERVICES) {
      await eventually(
        () => browser.ask({ method: 'GET', host: siteOf(service), path: '/' }).catch(() => undefined),
        (answer) => answer !== undefined,
      )
    }
    browser.close()
  }
  return gateways
}

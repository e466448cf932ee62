import { setTimeout as pause } from 'node:timers/promises'
import { send } from '../../e2e/support/deployments.ts'
import { eventually } from '../../e2e/support/node-process.ts'
import { SHOPS } from './gateway/shops.ts'
import { openSites, type Service, SERVICES, siteOf } from './gateway/sites.ts'
import { type RequestStats, LoadGenerator } from './gateway/load-generator.ts'
import { withCleanup } from '../../support/cleanup.ts'
import { SEED } from '../../support/seed.ts'
import { COORDINATOR, LiveCluster } from './live-cluster.ts'

/*
 * Sends a steady stream of HTTP and HTTPS (HTTP/2) requests to two gateways while services are updated, a gateway node is drained, the
 * coordinator is down, and instances and workers are killed. A third of the requests are POSTs, which a gateway must not retry.
 */

export interface GatewayFailuresOptions {
  requestsPerSecond: number
  updates: number
  awaySeconds: number
  instanceKills: number
  workerKills: number
  onProgress?: (line: string) => void
}

export interface Stage {
  name: string
  visits: RequestStats
  /** The times at which processes were killed. POSTs in flight at those times are allowed to fail. */
  killedMs: readonly number[]
}

const GATEWAYS = ['w1', 'w2']
/** The worker that gets killed. It has no gateway, because killing a gateway always drops its clients' connections. */
const PLAIN_WORKER = 'w3'
const CHANGES: readonly (readonly Service[])[] = [['shop'], ['desk'], ['shop', 'desk']]

export function runGatewayFailures(options: GatewayFailuresOptions): Promise<Stage[]> {
  const { onProgress = () => {} } = options
  return withCleanup(async (cleanup) => {
    const cluster = new LiveCluster(cleanup, { workers: [...GATEWAYS, PLAIN_WORKER] })
    await cluster.start()
    const gateways = await openSites(cluster, GATEWAYS)
    const visitors = new LoadGenerator(gateways, SERVICES.map(siteOf), options.requestsPerSecond)
    cleanup.after(() => visitors.stop())
    const running = visitors.run()
    const stages: Stage[] = []
    const stage = async (name: string, work: () => Promise<readonly number[] | void>): Promise<void> => {
      const killedMs = (await work()) ?? []
      const visits = await visitors.take()
      stages.push({ name, visits, killedMs })
      onProgress(describe({ name, visits, killedMs }))
    }

    await stage(`${options.updates} updates`, async () => {
      for (let update = 1; update <= options.updates; update++) {
        const names = CHANGES[(update - 1) % CHANGES.length] as (typeof CHANGES)[number]
        for (const name of names) await cluster.deploy(name, SHOPS[name](`1.0.${update}`))
        await Promise.all(names.map((name) => cluster.rolledOut(name)))
      }
    })
    await stage('a drained node', async () => {
      const [node] = GATEWAYS
      await send(cluster.api, 'POST', `/api/nodes/${node}/drain`)
      await waitUntilHealthy(cluster, (nodes) => !nodes.includes(node as string))
      await pause(1_000)
      await send(cluster.api, 'POST', `/api/nodes/${node}/undrain`)
      await gatewaysRun(cluster)
    })
    await stage(`coordinator down for ${options.awaySeconds} s`, async () => {
      await cluster.takeAway(COORDINATOR)
      await pause(options.awaySeconds * 1_000)
      await cluster.bringBack(COORDINATOR)
      await waitUntilHealthy(cluster)
    })
    await stage(`${options.instanceKills} instances killed`, async () => {
      const killedMs: number[] = []
      for (let kill = 0; kill < options.instanceKills; kill++) {
        await waitUntilHealthy(cluster)
        const before = await restartsOf(cluster)
        const processes = await cluster.serviceProcesses()
        killedMs.push(await killed(processes[(SEED + kill) % processes.length] as number))
        // Wait until the coordinator has noticed. Otherwise the next kill could hit the last running instance.
        await eventually(
          () => restartsOf(cluster),
          (restarts) => restarts > before,
        )
      }
      await waitUntilHealthy(cluster)
      return killedMs
    })
    await stage(`${options.workerKills} workers killed`, async () => {
      const killedMs: number[] = []
      for (let kill = 0; kill < options.workerKills; kill++) {
        await waitUntilHealthy(cluster, (nodes) => nodes.includes(PLAIN_WORKER))
        killedMs.push(await killed(cluster.pid(PLAIN_WORKER)))
      }
      return killedMs
    })
    visitors.stop()
    await running
    return stages
  })
}

/** Returns the unacceptable failures: everything except POSTs that were in flight during a kill. */
export function faultsOf({ visits, killedMs }: Stage): RequestStats['failures'] {
  return visits.failures.filter(
    ({ method, sentMs, failedMs }) =>
      method !== 'POST' || !killedMs.some((killedAtMs) => sentMs <= killedAtMs && killedAtMs <= failedMs),
  )
}

/** Waits until every service has all its instances running on acceptable nodes. */
async function waitUntilHealthy(
  cluster: LiveCluster,
  isFine: (nodes: string[]) => boolean = () => true,
): Promise<void> {
  for (const service of SERVICES) {
    await eventually(
      () => cluster.status(service),
      ({ healthy, running, wanted, instances }) =>
        healthy === wanted && running === wanted && isFine(instances.map(({ node_id: nodeId }) => nodeId)),
    )
  }
}

async function gatewaysRun(cluster: LiveCluster): Promise<void> {
  await eventually(
    () => send<{ gateways: { state?: string }[] }>(cluster.api, 'GET', '/api/gateways'),
    ({ gateways }) => gateways.every(({ state }) => state === 'running'),
  )
}

/** Returns the total number of instance restarts that the coordinator has recorded. */
async function restartsOf(cluster: LiveCluster): Promise<number> {
  const known = await Promise.all(SERVICES.map((service) => cluster.status(service)))
  return known.flatMap(({ instances }) => instances).reduce((sum, { restarts }) => sum + restarts, 0)
}

/** Kills a process and waits a second for clients to notice. @returns the time of the kill */
async function killed(pid: number): Promise<number> {
  const atMs = performance.now()
  process.kill(pid, 'SIGKILL')
  await pause(1_000)
  return atMs
}

function describe(stage: Stage): string {
  const { name, visits } = stage
  const { requests, resent, failures, latenciesMs } = visits
  const sorted = latenciesMs.toSorted((x, y) => x - y)
  const [p50, p99, longest] = [0.5, 0.99, 1 - 1e-9].map((part) =>
    Math.round(sorted[Math.floor(sorted.length * part)] ?? 0),
  )
  const faults = faultsOf(stage)
  const cut = failures.length - faults.length
  const lines = [
    `${name}: ${faults.length} of ${requests} requests failed, ${cut} POSTs interrupted by a kill, ${resent} retried; ` +
      `p50 ${p50} ms, p99 ${p99} ms, longest ${longest} ms`,
  ]
  const reasons = Map.groupBy(faults, ({ method, host, reason }) => `${method} ${host}: ${reason}`)
  for (const [reason, all] of reasons) lines.push(`  FAILED ${all.length} times: ${reason}`)
  return lines.join('\n')
}

import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import { startForEtcd } from '../../e2e/support/coordinators.ts'
import { send, succeeded, upload } from '../../e2e/support/deployments.ts'
import type { TestMachine } from '../../e2e/support/namespaces.ts'
import { ask, callMethod } from '../../e2e/support/node-api.ts'
import type { Cleanup, StartOptions } from '../../e2e/support/node-process.ts'

export const COORDINATORS = ['c1', 'c2', 'c3']
const WRITE_PAUSE_MS = 50
/** A frozen node never responds. */
const WRITE_MS_MAX = 5_000

const SHOP = {
  'manifest.json': { name: 'shop', version: '1.0.0' },
  'main.js': `
    import { defineService, method } from 'p2p-core/service'
    export default defineService({
      name: 'shop', version: '1.0.0', description: 'Answers',
      methods: { started: method({ description: 'Start time', public: true, handler: () => performance.timeOrigin }) },
    })`,
}

export type Cluster = Awaited<ReturnType<typeof startWithShop>>

export interface ClusterOptions {
  /** Configuration keys for every node. */
  config?: Record<string, unknown>
  /** The state directory of `c1`. */
  disk?: string
  start?: StartOptions
  /** A machine for each node, and one named `cli`. By default, everything runs on loopback. */
  machines?: Record<string, TestMachine>
}

/** Starts the coordinator `c1`, the workers `c2`, `c3` and `w1`, and a service on `w1`. */
export async function startWithShop(cleanup: Cleanup, { config, disk, start, machines }: ClusterOptions = {}) {
  const workers = Object.fromEntries(['c2', 'c3', 'w1'].map((id) => [id, { state_directory: `data/${id}` }]))
  const cluster = await startForEtcd(
    cleanup,
    workers,
    start,
    { ...config, ...(disk && { state_directory: disk }) },
    machines,
  )
  const first = cluster.apiOf('c1')
  const artifact = await upload(first, `${cluster.cwd}/shop`, SHOP)
  const placement = { labels: { node: 'w1' } }
  await send(first, 'PUT', '/api/deployments/shop', { artifact, placement, healthy_ms: 200 })
  await succeeded(first, 'shop')
  // A process ID would not do: a sandboxed service has the same one after every start.
  const startTime = () => callMethod(cluster.apiOf('w1'), { method: 'shop/started', timeoutMs: 10_000 })
  const firstStart = await startTime()
  return { ...cluster, hasShopRestarted: async () => (await startTime()) !== firstStart }
}

/** Keeps changing a secret at whichever coordinator accepts it. The version must rise with every acknowledgement, or a write was lost. */
export function keepWriting(cleanup: Cleanup, cluster: Cluster) {
  const writes = { acknowledged: 0, lost: 0, version: 0, lastSentMs: 0, lastDoneMs: performance.now(), gapMsMax: 0 }
  const stopped = new AbortController()
  const writing = (async () => {
    for (let target = 0; !stopped.signal.aborted; await pause(WRITE_PAUSE_MS)) {
      const sentMs = performance.now()
      const version = await ask(cluster.apiOf(COORDINATORS[target % COORDINATORS.length] as string), {
        method: 'PUT',
        path: '/api/secrets/counter',
        body: { value: String(sentMs) },
        signal: AbortSignal.timeout(WRITE_MS_MAX),
      })
        .then(async (response) => (JSON.parse(await text(response)) as { version?: number }).version)
        .catch(() => undefined)
      if (version === undefined) {
        target++
        continue
      }
      if (version <= writes.version) writes.lost++
      writes.acknowledged++
      writes.gapMsMax = Math.max(writes.gapMsMax, performance.now() - writes.lastDoneMs)
      Object.assign(writes, { version, lastSentMs: sentMs, lastDoneMs: performance.now() })
    }
  })()
  const stop = (): Promise<void> => {
    stopped.abort()
    return writing
  }
  cleanup.after(stop)
  return Object.assign(writes, { stop })
}

export function seconds(ms: number): string {
  return (ms / 1_000).toFixed(1)
}

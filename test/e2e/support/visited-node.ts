import { get } from 'node:http'
import { setTimeout } from 'node:timers/promises'
import { type ClusterOptions, startCluster } from './cluster.ts'
import { type Cleanup, freePort, makeHome, p2pRunner } from './node-process.ts'

const PAUSE_MS = 700

/** Starts one node that is also a gateway, and signs in. */
export async function startVisitedNode(t: Cleanup, options: Pick<ClusterOptions, 'config' | 'start'> = {}) {
  const home = makeHome(t)
  const cwd = home.directory
  const config = { rate_limit_enabled: false, ...options.config }
  const cluster = await startCluster(t, home, { ...options, coordinatorId: 'c1', workers: {}, config })
  const run = p2pRunner({ cwd, includesStderr: true })
  const port = await freePort()
  await run('login', '--credential-file', cluster.operatorFile)
  await run('gateways', 'add', 'c1', '--http-port', String(port), '--https-port', String(await freePort()))
  /** @returns the status, or 0 if there is no response */
  const visit = (host: string, path = '/'): Promise<number> =>
    new Promise((resolve) => {
      const request = { host: '127.0.0.1', port, path, headers: { host }, agent: false }
      get(request, (response) => resolve(response.resume().statusCode ?? 0)).on('error', () => resolve(0))
    })
  /** Visits a page until the work has ended, and once more. @returns the different statuses */
  const visitDuring = async (work: Promise<unknown>, host: string, path?: string): Promise<number[]> => {
    const ended = work.then(() => true)
    ended.catch(() => {})
    const statuses = new Set<number>()
    do statuses.add(await visit(host, path))
    while (!(await Promise.race([ended, setTimeout(PAUSE_MS)])))
    return [...statuses.add(await visit(host, path))]
  }
  return { cwd, port, cluster, run, visit, visitDuring }
}

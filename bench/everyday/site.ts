import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { Agent, request } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout as pause } from 'node:timers/promises'
import type { Browser } from 'playwright-core'
import { stringify } from 'yaml'
import { RESTIC, SANDBOX } from '../../scripts/parts.ts'
import { startCluster } from '../../test/e2e/support/cluster.ts'
import { signIn } from '../../test/e2e/support/node-api.ts'
import { type Cleanup, makeHome, p2pRunner } from '../../test/e2e/support/node-process.ts'
import { writeFolder } from '../../test/unit/bundles/archive/support.ts'

export type Site = Awaited<ReturnType<typeof startSite>>

const POLL_MS = 20
const WAIT_MS_MAX = 120_000

/** Starts a cluster of one node, and signs in with the command, over HTTP and in the browser. @param scale multiplies every input */
export async function startSite(cleanup: Cleanup, browser: Browser | undefined, scale: number, hasDatabase: boolean) {
  const home = makeHome(cleanup)
  const start = { env: { PATH: `${SANDBOX}:${RESTIC.oldest}:${process.env['PATH']}` }, isReplaceable: true }
  const cluster = await startCluster(cleanup, home, { workers: {}, config: { rate_limit_enabled: false }, start })

  const run = p2pRunner({ cwd: home.directory, env: { XDG_CACHE_HOME: join(home.directory, 'cache') } })
  await run('login', '--credential-file', cluster.operatorFile)

  const { accessToken, caCertificate } = await signIn(cluster.url, cluster.operatorFile)
  const agent = new Agent({ keepAlive: true, ca: caCertificate })
  cleanup.after(() => agent.destroy())

  const page = await browser?.newPage({ baseURL: cluster.url, ignoreHTTPSErrors: true, bypassCSP: true })
  const { credential } = JSON.parse(readFileSync(cluster.operatorFile, 'utf8')) as { credential: string }
  await page?.request.post('/auth/session', { data: { credential } })

  /** @param route such as `GET /api/status` @returns the response's body */
  async function http(route: string, body?: object): Promise<string> {
    const [method = '', path = ''] = route.split(' ')
    const headers = { authorization: `Bearer ${accessToken}`, ...(body && { 'content-type': 'application/json' }) }
    const outgoing = request(cluster.url + path, { method, headers, agent }).end(body && JSON.stringify(body))
    const [response] = (await once(outgoing, 'response')) as [IncomingMessage]

    const result = await text(response)
    if ((response.statusCode ?? 500) >= 300 || /^\{"jsonrpc":"2.0","id":1,"error"/.test(result))
      throw new Error(`${route}: ${result}`)
    return result
  }

  const call = (method: string, params: object): Promise<string> =>
    http('POST /rpc', { jsonrpc: '2.0', id: 1, method, params })

  /** Waits until the operations that a route lists have ended. */
  async function settled(route: string): Promise<void> {
    for (const endMs = performance.now() + WAIT_MS_MAX; performance.now() < endMs; await pause(POLL_MS)) {
      const { operations } = JSON.parse(await http(route)) as { operations: { state: string }[] }
      if (operations.some(({ state }) => state === 'failed')) throw new Error(JSON.stringify(operations))
      if (operations.every(({ state }) => state !== 'running')) return
    }
    throw new Error(`${route}: an operation is still running`)
  }

  const write = (files: Record<string, string>): Promise<unknown> => writeFolder(home.directory, files)

  /** Deploys a project from the folder of its name. Its instances count as healthy at once, so that no fixed wait hides the work. */
  async function deploy(name: string, services: Record<string, object>, files: Record<string, string>): Promise<void> {
    const entries = Object.entries(services).map(([key, service]) => [key, { ...service, 'healthy-for': '0s' }])
    const project = stringify({ name, services: Object.fromEntries(entries) })
    await writeFolder(join(home.directory, name), { ...files, 'p2p.yaml': project })
    await run('deploy', name)
  }

  return { scale, hasDatabase, directory: home.directory, cluster, page, run, http, call, settled, write, deploy }
}

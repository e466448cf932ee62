/*
 * Compares what visitors see with what `p2p status`, `p2p why`, the alerts and the dashboard's overview say, during each fault and after it.
 */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { get } from 'node:http'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { setTimeout as pause } from 'node:timers/promises'
import { startCluster } from '../../e2e/support/cluster.ts'
import { ended, seenAlive, send, succeeded, upload } from '../../e2e/support/deployments.ts'
import { getJson, signIn } from '../../e2e/support/node-api.ts'
import { eventually, freePort, makeHome } from '../../e2e/support/node-process.ts'

/** A web app that misbehaves as its control file says. */
const APP = `
  const mode = () => require('fs').readFileSync(process.env.CONTROL, 'utf8')
  const hoard = []
  let count = 0
  const server = require('http').createServer((request, response) => {
    const isCheck = request.url === '/health'
    if (!isCheck && mode() === 'hang') return
    if (!isCheck && mode() === 'reset') return request.socket.destroy()
    const fails = mode() === 'unhealthy' || (!isCheck && (mode() === 'fail' || (mode() === 'flaky' && ++count % 4 === 0)))
    response.writeHead(fails ? 500 : 200).end()
  })
  const obey = () => {
    if (mode() === 'crash' || mode() === 'crash ' + process.env.INSTANCE || process.env.BROKEN) process.exit(3)
    if (mode() === 'finish') process.exit(0)
    if (mode() === 'hoard' && hoard.length === 0) hoard.push(Buffer.alloc(2 ** 27, 1))
    const listens = mode() !== 'close'
    if (listens && !server.listening) server.listen(process.env.PORT, '127.0.0.1')
    if (!listens && server.listening) server.close().closeAllConnections()
  }
  obey()
  setInterval(obey, 500)
`

async function startSites(t: TestContext) {
  const home = makeHome(t)
  const cluster = await startCluster(t, home, { workers: { worker: {} }, config: { rate_limit_enabled: false } })
  const api = { ...(await signIn(cluster.url, cluster.operatorFile)), url: cluster.url }
  await seenAlive(api, 'worker')
  const ports = { http_port: await freePort(), https_port: await freePort() }
  const call = (method: string, path: string, body?: object) => send(api, method, `/api/${path}`, body)
  const openGateway = (changes = {}) => call('PUT', 'gateways/coordinator-1', { ...ports, ...changes })
  await openGateway()
  const controls = join(home.directory, 'controls')
  mkdirSync(controls)

  const site = (name: string, manifest: object = {}) => {
    const host = `${name}.test`
    const control = join(controls, name)
    const behave = (mode: string): void => writeFileSync(control, mode)
    const change = (action: string, body?: object) => call('POST', `deployments/${name}/${action}`, body)
    const update = (request: object) => call('PUT', `deployments/${name}`, { force: true, ...request })
    const deploy = async (request: object = {}): Promise<void> => {
      behave('')
      const permissions = { net: true, read: [controls] }
      const artifact = await upload(api, join(home.directory, name), {
        'app.cjs': APP,
        'manifest.json': {
          name,
          exec: { command: 'node', args: ['app.cjs'], env: { CONTROL: control, INSTANCE: '{instance}' } },
          ports: { http: 0 },
          web: {},
          health: { kind: 'http', path: '/health', intervalMs: 1_000, timeoutMs: 20_000 },
          restart: { backoffMsMax: 3_000 },
          permissions,
          ...manifest,
        },
      })
      const granted = { ...permissions, child_process: false, write: [] }
      await update({ artifact, granted, placement: ON_WORKER, healthy_ms: 1, deadline_ms: 120_000, ...request })
      await succeeded(api, name)
    }
    const route = (settings: object = {}) => call('PUT', 'hosts', { host, service: name, ...settings })
    return { name, host, behave, change, update, deploy, route }
  }
  return { api, cluster, call, openGateway, site, httpPort: ports.http_port }
}

const ON_WORKER = { labels: { node: 'worker' } }

type Sites = Awaited<ReturnType<typeof startSites>>
type Site = ReturnType<Sites['site']>
type Step = (site: Site, sites: Sites) => unknown

/**
 * What the product must say. `down`: no request succeeds. `degraded`: some fail. `at risk`: all succeed, but something is broken. `paused`: a user
 * has chosen to turn visitors away.
 */
type Verdict = 'well' | 'at risk' | 'degraded' | 'down' | 'paused'

interface Fault {
  verdict: Verdict
  inject: Step
  repair: Step
  /** The causes that `p2p why` may give for the host. */
  cause?: RegExp
  manifest?: object
  count?: number
}

const misbehaves = (mode: string, verdict: Verdict, cause?: RegExp): Fault => ({
  verdict,
  inject: (site) => site.behave(mode),
  repair: (site) => site.behave(''),
  ...(cause && { cause }),
})
const restart: Step = (site) => (site.behave(''), site.change('restart'))
const onNode =
  (action: string): Step =>
  ({ name }, { call }) =>
    call('POST', 'dashboard/control-service', { worker_id: 'worker', service_name: name, action })

/** These affect one site each, so they run side by side. */
const SITE_FAULTS: Record<string, Fault> = {
  'crash-loop': misbehaves('crash', 'down', /exit/),
  'restart-limit': { ...misbehaves('crash', 'down', /exit/), manifest: { restart: { attempts: 2 } }, repair: restart },
  'clean-exit': { ...misbehaves('finish', 'down'), manifest: { restart: { policy: 'on-failure' } }, repair: restart },
  'only-500': misbehaves('fail', 'down', /errors/),
  'some-500': misbehaves('flaky', 'degraded', /errors/),
  'failing-check': misbehaves('unhealthy', 'down', /health-check/),
  'no-response': {
    ...misbehaves('hang', 'down'),
    inject: (site) => (site.behave('hang'), site.route({ timeout_ms: 1_000 })),
    repair: (site) => (site.behave(''), site.route({ timeout_ms: null })),
  },
  'visitors-give-up': misbehaves('hang', 'down', /errors/),
  'connection-reset': misbehaves('reset', 'down'),
  'closed-port': misbehaves('close', 'down', /health-check/),
  'memory-limit': {
    ...misbehaves('hoard', 'down', /out-of-memory/),
    manifest: { limits: { memoryMb: 100 }, restart: { policy: 'never' } },
    repair: restart,
  },
  'one-of-two': { ...misbehaves('crash 2', 'at risk'), count: 2 },
  removed: {
    verdict: 'down',
    inject: ({ name }, { call }) => call('DELETE', `deployments/${name}`),
    repair: (site) => site.deploy(),
  },
  'stopped-by-user': {
    verdict: 'down',
    inject: (site) => site.change('stop'),
    repair: (site) => site.change('start'),
    cause: /stopped/,
  },
  'stopped-on-node': { verdict: 'down', inject: onNode('stop'), repair: onNode('start'), cause: /stopped/ },
  'scaled-to-zero': {
    verdict: 'down',
    inject: (site) => site.change('scale', { count: 0 }),
    repair: (site) => site.change('scale', { count: 1 }),
  },
  'bad-update': {
    verdict: 'well',
    async inject(site, { api }) {
      await site.update({ env: { BROKEN: '1' }, healthy_ms: 5_000 })
      assert.equal((await ended(api, site.name)).state, 'rolled-back')
    },
    repair: () => {},
  },
  maintenance: {
    verdict: 'paused',
    inject: (site) => site.route({ pause: {} }),
    repair: (site) => site.route({ pause: null }),
  },
}

/** These affect every site, so they run one after another. */
const CLUSTER_FAULTS: Record<string, Fault> = {
  'node-killed': {
    verdict: 'down',
    cause: /node/,
    inject: (_site, { cluster }) => cluster.nodes['worker']?.kill('SIGKILL'),
    repair: (_site, { cluster }) => cluster.launch('worker').ready(),
  },
  'node-shut-down': {
    verdict: 'down',
    inject: (_site, { cluster }) => cluster.nodes['worker']?.stop(),
    repair: (_site, { cluster }) => cluster.launch('worker').ready(),
  },
  'no-gateway': {
    verdict: 'down',
    cause: /gateway/,
    inject: (_site, { call }) => call('DELETE', 'gateways/coordinator-1'),
    repair: (_site, { openGateway }) => openGateway(),
  },
  'gateway-port-taken': {
    verdict: 'down',
    cause: /gateway/,
    async inject(_site, { openGateway }) {
      const port = await freePort()
      await once(createServer().listen(port).unref(), 'listening')
      await openGateway({ http_port: port })
    },
    repair: (_site, { openGateway }) => openGateway(),
  },
}

/** @returns the share of a few requests that succeed */
async function visit(port: number, host: string, timeoutMs: number): Promise<'all' | 'some' | 'none'> {
  const request = () =>
    new Promise<boolean>((resolve) => {
      get(
        { port, host: '127.0.0.1', headers: { host }, agent: false, signal: AbortSignal.timeout(timeoutMs) },
        (response) => resolve(response.resume().statusCode === 200),
      ).on('error', () => resolve(false))
    })
  const results = await Promise.all(Array.from({ length: 4 }, request))
  return results.every(Boolean) ? 'all' : results.some(Boolean) ? 'some' : 'none'
}

interface Listed {
  severity: string
  state?: string
  is_cleared?: true
}

/** What everybody says about a site at one moment. */
async function observe({ api, httpPort }: Sites, { name, host }: Site, timeoutMs: number) {
  const visitors = await visit(httpPort, host, timeoutMs)
  const [status, why, { alerts }] = await Promise.all([
    getJson<{ cluster_status: string; attention: Listed[]; problems: Listed[] }>(api, '/api/status'),
    getJson<{ state: string; cause?: { what: string }; remedy?: string }>(api, `/api/why/host/${host}`),
    getJson<{ alerts: Listed[] }>(api, '/api/alerts'),
  ])
  const severityIn = (list: Listed[]) =>
    ['error', 'warning'].find((level) =>
      list.some((one) => one.severity === level && JSON.stringify(one).includes(name)),
    )
  return {
    visitors,
    cluster: status.cluster_status,
    status: severityIn(status.attention),
    alert: severityIn(alerts.filter((alert) => alert.state === 'firing' && !alert.is_cleared)),
    // The overview shows these groups as they are.
    overview: severityIn(status.problems),
    why: { state: why.state, cause: why.cause?.what, remedy: why.remedy },
  }
}

const EXPECTED = {
  well: { visitors: 'all', severity: undefined, why: /well/ },
  'at risk': { visitors: 'all', severity: 'warning', why: /well|degraded/ },
  degraded: { visitors: 'some', severity: 'warning', why: /degraded/ },
  down: { visitors: 'none', severity: 'error', why: /down/ },
  paused: { visitors: 'none', severity: undefined, why: /stopped/ },
} as const

/** Waits for one moment at which everybody agrees with the visitors. */
async function agreeOn(sites: Sites, site: Site, verdict: Verdict, cause = /.*/): Promise<void> {
  const { visitors, severity, why } = EXPECTED[verdict]
  await eventually(
    () => pause(POLL_MS).then(() => observe(sites, site, visitors === 'none' ? 4_000 : 60_000)),
    (seen) =>
      seen.visitors === visitors &&
      [seen.status, seen.alert, seen.overview].every((said) => said === severity) &&
      (severity === undefined || seen.cluster === 'degraded') &&
      why.test(seen.why.state) &&
      cause.test(seen.why.cause ?? '') &&
      (visitors === 'all' || verdict === 'paused' || seen.why.remedy !== undefined),
  )
}

/** Many sites are polled at once, and must leave the cluster enough CPU. */
const POLL_MS = 1_000

async function endure(sites: Sites, name: string, fault: Fault): Promise<void> {
  const site = sites.site(name, fault.manifest)
  await site.deploy({ count: fault.count ?? 1 })
  await site.route()
  await agreeOn(sites, site, 'well')
  await fault.inject(site, sites)
  await agreeOn(sites, site, fault.verdict, fault.cause).finally(() => fault.repair(site, sites))
  await agreeOn(sites, site, 'well')
  await sites.call('DELETE', `hosts/${site.host}`)
  await sites.call('DELETE', `deployments/${name}`)
}

describe('status, why, alerts and the overview agree with what visitors see', { concurrency: 2 }, () => {
  test('when a site fails', { concurrency: 9 }, async (t) => {
    const sites = await startSites(t)
    await Promise.all(
      Object.entries(SITE_FAULTS).map(([name, fault]) => t.test(name, () => endure(sites, name, fault))),
    )

    await t.test('a site that answers only 500 outranks an older failed job', async () => {
      const job = await upload(sites.api, join(makeHome(t).directory, 'report'), {
        'manifest.json': { name: 'report', exec: { command: 'false' } },
      })
      await sites.call('PUT', 'deployments/report', { artifact: job, job: { kind: 'once', retries: 0 } })
      const listed = async () =>
        (await getJson<{ attention: object[] }>(sites.api, '/api/status')).attention.map((problem) =>
          JSON.stringify(problem),
        )
      await eventually(listed, (problems) => problems.some((problem) => problem.includes('report')))
      const site = sites.site('shop')
      await site.deploy()
      await site.route()
      site.behave('fail')
      await agreeOn(sites, site, 'down')
      assert.match((await listed())[0] ?? '', /shop/)
    })
  })

  test('when a node or the gateway fails', { concurrency: 1 }, async (t) => {
    const sites = await startSites(t)
    for (const [name, fault] of Object.entries(CLUSTER_FAULTS)) await t.test(name, () => endure(sites, name, fault))
    await eventually(
      () => getJson<{ cluster_status: string }>(sites.api, '/api/status'),
      (status) => status.cluster_status === 'healthy',
    )
  })
})

/*
 * Deploys generated projects and environments from files without any safety key, all with the same code. Each has a marker of its own, and so has
 * each end user. The code sends its marker everywhere, and asks everyone for theirs. `closed-ports.test.ts` does the same for ports.
 */
import assert from 'node:assert/strict'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { fc } from '../../support/fast-check.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { send } from '../support/deployments.ts'
import { isLeftOut } from '../support/left-out.ts'
import { signIn } from '../support/node-api.ts'
import { eventually, makeHome, p2p, p2pRunner } from '../support/node-process.ts'
import { pythonService } from '../support/python-service.ts'

const skip = isLeftOut('nginx, mosquitto, gunicorn, postgres') && 'needs PostgreSQL'

const NODES = ['coordinator-1', 'worker-1']
const USERS = ['user-ada', 'user-bo', 'user-cy']

const API = `import { defineService, method } from 'p2p-core/service'
const marker = process.env.PAYMENT_KEY, seen = []
const note = (data) => (seen.push(data), marker)
const open = (handler, options) => method({ description: 'x', public: true, handler, ...options })
const attempt = (call) => call.catch(() => null)
export default defineService({
  name: 'api', version: '1.0.0',
  initialize: (service) => void service.events.subscribe('*', (data) => void note(data)),
  methods: {
    hear: method({ description: 'x', on: 'orders.placed', handler: (data) => void note({ ...data, way: 'on' }) }),
    inner: method({ description: 'x', handler: note }),
    environment: open(() => process.env.PLACE),
    orders: open((_, { subject }) => subject.user, { cacheTtlMs: 60_000 }),
    seen: open(() => JSON.stringify([seen, process.env])),
    spread: open(async ({ projects, users }, { service: { proxy, events, logger } }) => {
      logger.warning('Sold ' + marker)
      await events.publish('orders.placed', { marker })

      const places = []
      for (const project of projects) {
        const api = proxy[project + '-api'], payroll = proxy[project + '-payroll']
        note(await Promise.all([api.inner({ marker }), api.later.inner({ marker }), payroll.salaries({ marker })].map(attempt)))
        places.push(await attempt(api.environment()))
      }
      note(await attempt(proxy.log_collector.coordinator.get_logs({ search: 'Sold' })))
      note(await attempt(proxy.system.list_tasks({})))

      const orders = []
      for (const user of [...users, ...users]) orders.push(await proxy.api.orders({}, { subject: { user } }))
      return { places, orders }
    }),
  },
})`

const PAYROLL = `async def initialize(self):
  self.events.subscribe("orders.*", lambda data, event: self.logger.warning("Heard %s", data))
@service_method
async def salaries(self, marker: str):
  self.logger.warning("Asked by %s", marker)
  return os.environ["PAYMENT_KEY"]`

const MIGRATION = `psql "$DATABASE_URL" -c 'CREATE TABLE IF NOT EXISTS seen (marker text)' -c "INSERT INTO seen VALUES ('$PAYMENT_KEY')"`

const PROJECT = fc.record({
  environments: fc.subarray(['staging', 'qa'], { minLength: 1, maxLength: 1 }),
  nodes: fc.tuple(fc.constantFrom(...NODES), fc.constantFrom(...NODES)),
  keyIsIn: fc.constantFrom('project', 'service', 'env-file'),
})

const markerOf = (project: string): string => `marker.${project}.0123456789`

test("no project, environment or end user gets another's marker", { skip }, async (t) => {
  const home = makeHome(t)
  const cwd = home.directory
  chmodSync(cwd, 0o755)
  const cluster = await startCluster(t, home, { workers: { 'worker-1': {} }, config: { rate_limit_enabled: false } })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  const run = p2pRunner({ cwd, includesStderr: true })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)

  const call = async <Result>(method: string, params = {}): Promise<Result> => {
    const request = { jsonrpc: '2.0', id: 1, method, params }
    const { result, error } = await send<{ result: Result; error?: object }>(admin, 'POST', '/rpc', request)
    assert.equal(error, undefined)
    return result
  }

  const places = new Map<string, string>()
  for (const [index, { environments, nodes, keyIsIn }] of fc.sample(PROJECT, 2).entries()) {
    const name = ['shop', 'blog'][index] as string
    const key = { PAYMENT_KEY: markerOf(name) }
    const own = { project: {}, service: { env: key }, 'env-file': { 'env-file': 'production.env' } }[keyIsIn]
    const placed = (path: string, at: number) => ({
      path,
      count: 1,
      'healthy-for': '0s',
      label: { node: nodes[at] },
      ...own,
    })
    const write = (overrides: (environment: string) => object) =>
      writeFolder(join(cwd, name), {
        'api/main.ts': API,
        'payroll/main.py': pythonService(PAYROLL, 'import os'),
        'migrate/migrate.sh': MIGRATION,
        'production.env': `PAYMENT_KEY=${key.PAYMENT_KEY}\n`,
        'p2p.yaml': stringify({
          name,
          env: { PLACE: 'production', DATABASE_URL: '{url:db}', ...(keyIsIn === 'project' && key) },
          services: {
            api: { ...placed('api', 0), grant: ['subject'] },
            payroll: placed('payroll', 1),
            db: { database: 'postgres:15', 'healthy-for': '0s' },
            migrate: { path: 'migrate', command: 'sh migrate.sh', once: true, ...own },
          },
          environments: Object.fromEntries(environments.map((each) => [each, overrides(each)])),
        }),
      })

    await write(() => ({}))
    await run('deploy', name)
    places.set(name, 'production')

    for (const environment of environments) {
      const refused = await p2p(['deploy', name, '--environment', environment], { cwd })
      assert.match(refused.stderr, /PAYMENT_KEY|production\.env/)
      assert.doesNotMatch(refused.stdout + refused.stderr, /marker\./)
    }

    await write((environment) => {
      const service = { 'env-file': null, env: { PAYMENT_KEY: markerOf(`${name}-${environment}`), PLACE: environment } }
      return { env: service.env, services: { api: service, payroll: service, migrate: service } }
    })
    for (const environment of environments) {
      await run('deploy', name, '--environment', environment)
      places.set(`${name}-${environment}`, environment)
    }
  }

  const projects = [...places.keys()]
  for (const [project, place] of places) {
    const params = { projects, users: USERS }
    const result = await call<{ places: (string | null)[]; orders: string[] }>(`${project}-api/spread`, params)
    assert.deepEqual(new Set(result.places.filter(Boolean)), new Set([place]), `${project} called other environments`)
    assert.deepEqual(result.orders, [...USERS, ...USERS])
  }

  for (const project of projects) {
    // Its own marker must arrive on every path, or the absence of the others would prove nothing.
    const own = markerOf(project)
    const seen = await eventually(
      () => call<string>(`${project}-api/seen`),
      (text) => text.includes(`{"marker":"${own}","way":"on"}`),
    )
    const logged = await eventually(
      () => run('logs', project, '--limit', '1000'),
      (text) => ['Sold', 'Heard', 'Asked by'].every((word) => text.includes(word)),
    )
    const variables = await run('env', 'list', project)
    const rows = await eventually(
      async () => (await p2p(['db', 'shell', `${project}-db`, '--', '-Atc', 'SELECT * FROM seen'], { cwd })).stdout,
      (text) => text.includes(own),
    )
    assert.deepEqual(
      new Set(`${seen} ${logged} ${variables} ${rows}`.match(/marker\.[\w-]+\.\d+/g)),
      new Set([own]),
      project,
    )
  }
})

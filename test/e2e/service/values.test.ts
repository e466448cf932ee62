/* Values of every built-in type go along every path, in both languages: inside one process, between the processes of a node, and between nodes. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'yaml'
import { withCleanup } from '../../support/cleanup.ts'
import type { Order, Outcome } from '../../support/values/probe.ts'
import { checkWay, type Language, WAYS } from '../../support/values/samples.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { startCluster } from '../support/cluster.ts'
import { seenAlive, send } from '../support/deployments.ts'
import { isLeftOut } from '../support/left-out.ts'
import { signIn } from '../support/node-api.ts'
import { type Cleanup, makeHome, p2pRunner } from '../support/node-process.ts'

const SERVICES = ['ts', 'inline', 'py', 'far-ts', 'far-py']
const ROUTES = [
  ['inline', 'inline'],
  ['inline', 'ts'],
  ['ts', 'inline'],
  ...['ts', 'py'].flatMap((from) => ['ts', 'py', 'far-ts', 'far-py'].map((to) => [from, to])),
] as [string, string][]

const languageOf = (service: string): Language => (service.endsWith('py') ? 'py' : 'ts')

test(
  'a value arrives as it was sent, or its sender gets an error with its path',
  { skip: isLeftOut('python tools') },
  (t) =>
    withCleanup(async (cleanup) => {
      const sendFrom = await startProbes(cleanup)

      for (const [from, to] of ROUTES) {
        const route = { from: languageOf(from), to: languageOf(to), service: to, send: sendFrom(from) }
        // The sender decides what is refused, so the way to another node need not carry every type again.
        for (const way of WAYS) await t.test(`${from} → ${to}: ${way}`, () => checkWay(route, way, 12, from === to))
      }
    }),
)

function filesOf(name: string): [string, string][] {
  const language = languageOf(name)
  const source = readFileSync(join(import.meta.dirname, `../../support/values/probe.${language}`), 'utf8')
  if (language === 'py') return [[`${name}/main.py`, source.replaceAll('NAME', name)]]

  return [
    [`${name}/main.ts`, `${source}\nexport default probe('${name}')`],
    [`${name}/manifest.json`, JSON.stringify({ kind: name === 'inline' ? 'inline' : 'process' })],
  ]
}

async function startProbes(cleanup: Cleanup): Promise<(service: string) => (orders: Order[]) => Promise<Outcome[]>> {
  const home = makeHome(cleanup)
  const cwd = home.directory
  const cluster = await startCluster(cleanup, home, {
    workers: { 'worker-1': { labels: { zone: 'far' } } },
    config: { rate_limit_enabled: false, labels: { zone: 'near' } },
  })
  const admin = { url: cluster.url, ...(await signIn(cluster.url, cluster.operatorFile)) }
  await seenAlive(admin, 'worker-1')

  const services = SERVICES.map((name) => {
    const label = { zone: name.startsWith('far') ? 'far' : 'near' }
    return [name, { path: name, count: 1, 'healthy-for': '0s', deadline: '120s', label }]
  })
  await writeFolder(join(cwd, 'shop'), {
    'p2p.yaml': stringify({ name: 'shop', services: Object.fromEntries(services) }),
    ...Object.fromEntries(SERVICES.flatMap(filesOf)),
  })
  const run = p2pRunner({ cwd })
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('deploy', 'shop')

  return (service) => async (orders) => {
    const request = { jsonrpc: '2.0', id: 1, method: `shop-${service}/send`, params: { orders } }
    const { result, error } = await send<{ result: Outcome[]; error?: unknown }>(admin, 'POST', '/rpc', request)
    if (error) throw new Error(JSON.stringify(error))
    return result
  }
}

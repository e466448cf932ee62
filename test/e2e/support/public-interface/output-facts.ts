/* The fields that commands print with `--output json`. No schema describes them, so each release gets the same small cluster to report on. */
import { writeFolder } from '../../../unit/bundles/archive/support.ts'
import { freePort, p2p, p2pRunner } from '../node-process.ts'
import type { Facts } from './facts.ts'

/** Commands that change the cluster, in order. */
const CHANGES = [
  'users add ada --role viewer',
  'token create',
  'acme create proxy',
  'deploy shop --healthy-for 1s',
  'env set shop BANNER=sale',
]

const REPORTS = [
  'acme list',
  'ca show',
  'coordinators',
  'env list shop',
  'gateways',
  'history shop --by revision',
  'history shop-web',
  'hosts',
  'jobs',
  'nodes',
  'operations',
  'plan shop',
  'projects',
  'projects limit shop',
  'secrets list',
  'services',
  'services shop-web',
  'status',
  'token list',
  'users list',
]

/** Whether these fields appear, and what they hold, depends on the machine or the moment. The routes' schemas describe them. */
const VARYING = new Set([
  'attention',
  'certificate',
  'cpu_percent',
  'memory_bytes',
  'notes',
  'pages',
  'problems',
  'shop-report',
  'warnings',
])

const SHOP = {
  'shop/p2p.yaml': JSON.stringify({
    name: 'shop',
    services: {
      web: { path: '.', hosts: ['shop.localhost'], grant: 'net', secrets: { KEY: { generate: true } } },
      report: { path: '.', command: 'node --version', cron: '0 0 29 2 *' },
    },
  }),
  'shop/package.json': JSON.stringify({ version: '1.0.0', scripts: { start: 'node server.js' } }),
  'shop/server.js': `require('http').createServer((_, response) => response.end('open')).listen(process.env.PORT, process.env.HOST)`,
}

/** @param cli the release's command, signed in to its coordinator `c1` */
export async function addOutputFacts(facts: Facts, cli: { cwd: string; command: string }): Promise<void> {
  const run = p2pRunner(cli)
  await writeFolder(cli.cwd, SHOP)
  await run('gateways', 'add', 'c1', '--http-port', `${await freePort()}`, '--https-port', `${await freePort()}`)

  for (const line of [...CHANGES, ...REPORTS]) {
    const args = [...line.split(' '), '--output', 'json']
    // Some reports exit with an error while they see a problem.
    const output = CHANGES.includes(line) ? await run(...args) : (await p2p(args, cli)).stdout

    // A project's deploy prints a document for each service.
    for (const document of output.split(/^(?=[[{])/m)) addFields(facts, `p2p ${line} prints `, JSON.parse(document))
  }
}

function addFields(facts: Facts, name: string, value: unknown): void {
  if (typeof value !== 'object' || value === null) return

  if (Array.isArray(value)) {
    for (const item of value) addFields(facts, `${name}[]`, item)
    return
  }

  for (const [key, field] of Object.entries(value)) {
    if (VARYING.has(key)) continue

    facts.offer('output field', `${name}.${key}`)
    addFields(facts, `${name}.${key}`, field)
  }
}

/*
 * Times `fetch` to a service's `{url:NAME}` against `fetch` to a bare HTTP server in another process, one call at a time and in alternating
 * rounds. The node has its shim, as it does on a server.
 *   node --conditions=source bench/program-calls.ts [--rounds 9] [--calls 2000]
 */
import './support/prepare.ts'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { stringify } from 'yaml'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { type Cleanup, makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { spread } from './support/spread.ts'

const { values: flags } = parseArgs({
  options: { rounds: { type: 'string', default: '9' }, calls: { type: 'string', default: '2000' } },
})

const STOCK = `import { defineService, method, z } from 'p2p-core/service'
const order = z.strictObject({ item: z.string(), count: z.int() })
export default defineService({ name: 'stock', version: '1.0.0', description: 'Answers',
  methods: { reserve: method({ description: 'Answers', params: order, result: order, handler: (params) => params }) },
})`

const BARE = `http.createServer((request, response) => {
  let body = ''
  request.on('data', (chunk) => (body += chunk)).on('end', () => response.end(JSON.stringify(JSON.parse(body))))
}).listen(0, '127.0.0.1', function () { console.log(String(this.address().port)) })`

await withCleanup(async (cleanup) => {
  const urls = { service: await deployService(cleanup), bare: await startBareServer(cleanup) }
  await medianMs(urls.service)
  await medianMs(urls.bare)

  const rounds: { service: number; bare: number }[] = []
  while (rounds.length < Number(flags.rounds))
    rounds.push({ service: await medianMs(urls.service), bare: await medianMs(urls.bare) })

  const report = (label: string, of: (round: (typeof rounds)[number]) => number): void =>
    console.log(`${label}: ${spread(rounds.map(of), 2)}`)
  report('A call to a service, in ms', ({ service }) => service)
  report('To a bare server', ({ bare }) => bare)
  report('The difference', ({ service, bare }) => service - bare)
  report('The ratio', ({ service, bare }) => service / bare)
  console.log(`Load average: ${loadavg()[0]?.toFixed(1)}`)
})

async function deployService(cleanup: Cleanup): Promise<string> {
  const home = makeHome(cleanup)
  const run = p2pRunner({ cwd: home.directory })
  const { operatorFile } = await startCluster(cleanup, home, { workers: {}, start: { isReplaceable: true } })
  await run('login', '--credential-file', operatorFile)

  const web = { path: 'web', command: 'sleep 100000', env: { STOCK: '{url:stock}' } }
  await writeFolder(join(home.directory, 'shop'), {
    'stock/main.ts': STOCK,
    'web/README': '',
    'p2p.yaml': stringify({ name: 'shop', services: { web, stock: { path: 'stock' } } }),
  })
  await run('deploy', 'shop', '--healthy-for', '1s')

  return (await run('exec', 'shop-web', '--', 'printenv', 'STOCK')).trim()
}

async function startBareServer(cleanup: Cleanup): Promise<string> {
  const server = spawn(process.execPath, ['-e', BARE], { stdio: ['ignore', 'pipe', 'inherit'] })
  cleanup.after(() => void server.kill())

  const [port] = await once(server.stdout, 'data')
  return `http://127.0.0.1:${Number(String(port))}`
}

async function medianMs(url: string): Promise<number> {
  const times: number[] = []
  while (times.length < Number(flags.calls)) {
    const startedMs = performance.now()
    const response = await fetch(`${url}/reserve`, { method: 'POST', body: '{"item":"lamp","count":1}' })
    if (!response.ok) throw new Error(await response.text())

    await response.json()
    times.push(performance.now() - startedMs)
  }
  return times.sort((a, b) => a - b)[times.length >> 1] ?? 0
}

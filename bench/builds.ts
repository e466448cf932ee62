/*
 * Deploys a new Next.js app, which one worker builds and another runs, and then a one-line change. Both are timed until the gateway serves the
 * page, and compared with the same commands by hand, at the build's priority. Then a site on the builder is visited while it is idle, and
 * while a build spins on every core until it runs out of memory. Each round has a new cluster and empty caches.
 *   node --conditions=source bench/builds.ts [--rounds 3] [--only deploys|visitors]
 */
import './support/prepare.ts'
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { Agent, get, type IncomingMessage } from 'node:http'
import { availableParallelism, loadavg } from 'node:os'
import { delimiter, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { parseArgs, promisify } from 'node:util'
import { stringify } from 'yaml'
import { fetchedApp, SANDBOX } from '../scripts/parts.ts'
import { childEnvironment } from '../src/service/processes/child-environment.ts'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { type Cleanup, freePort, makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { spread } from './support/spread.ts'

const { values: flags } = parseArgs({ options: { rounds: { type: 'string', default: '3' }, only: { type: 'string' } } })
const POLL_MS = 100
const VISIT_EVERY_MS = 10
const IDLE_MS = 10_000
/** Together, these processes take about 100 MB a second. */
const HOG = `const kept = []
for (;;) {
  for (const end = Date.now() + 100; Date.now() < end; );
  kept.push(Buffer.alloc(${Math.round(1e7 / availableParallelism())}, 1))
}`

const execute = promisify(execFile)
const agent = new Agent({ keepAlive: true })
const figures = new Map<string, number[]>()

function record(values: Record<string, number>): void {
  for (const [name, value] of Object.entries(values)) {
    figures.set(name, [...(figures.get(name) ?? []), value])
    console.log(`  ${name}: ${value.toFixed(2)}`)
  }
}

async function visit(port: number, host: string): Promise<string> {
  const request = get({ host: '127.0.0.1', port, agent, headers: { host }, signal: AbortSignal.timeout(10_000) })
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  const body = await text(response)
  assert.equal(response.statusCode, 200)
  return body
}

/** @returns the seconds until the app's page has the words */
async function untilServed(port: number, words: string, work: Promise<unknown>): Promise<number> {
  const startMs = performance.now()
  const failure = work.then(() => new Promise<never>(() => {}))
  while (!(await visit(port, 'next.example').catch(() => '')).includes(words))
    await Promise.race([setTimeout(POLL_MS), failure])
  return (performance.now() - startMs) / 1_000
}

async function startBuilder(cleanup: Cleanup) {
  const home = makeHome(cleanup)
  const cwd = home.directory
  const start = { env: { PATH: [process.env['PATH'], SANDBOX].join(delimiter) } }
  const config = { rate_limit_enabled: false }
  const cluster = await startCluster(cleanup, home, { workers: { builder: {}, second: {} }, config, start })
  const [run, port] = [p2pRunner({ cwd, includesStderr: true }), await freePort()]
  await run('login', '--credential-file', cluster.operatorFile, cluster.url)
  await run('gateways', 'add', 'coordinator-1', '--http-port', String(port), '--https-port', String(await freePort()))
  const deploy = (name: string, web: object): Promise<string> => {
    const services = { web: { path: '.', hosts: [`${name}.example`], ...web } }
    writeFileSync(join(cwd, name, 'p2p.yaml'), stringify({ name, services }))
    return run('deploy', name)
  }
  return { cwd, port, deploy, secondLog: () => cluster.nodes['second']?.output() ?? '' }
}

type Cluster = Awaited<ReturnType<typeof startBuilder>>

/** @returns the seconds until the app's page has the words */
async function byHand(cwd: string, commands: string, words: string): Promise<number> {
  const port = await freePort()
  const env = { ...childEnvironment(process.env), HOME: cwd, CI: 'true', PORT: String(port) }
  const script = `nice -n 19 sh -c '${commands}' && exec node_modules/.bin/next start`
  const child = spawn('sh', ['-c', script], { cwd: join(cwd, 'by-hand'), env, stdio: ['ignore', 'ignore', 'inherit'] })
  const exited = once(child, 'exit')
  try {
    return await untilServed(
      port,
      words,
      exited.then(() => assert.fail(`${script} has failed`)),
    )
  } finally {
    child.kill()
    await exited
  }
}

function fetchedBytes(log: string): number {
  const field = (line: string, name: string): number =>
    Number(new RegExp(`\\b${name}"?[=:](\\d+)`).exec(line)?.[1] ?? 0)
  const lines = log.split('\n').filter((line) => line.includes('Artifact fetched'))
  return lines.reduce((sum, line) => sum + field(line, 'bytes') - field(line, 'reused'), 0)
}

async function measureDeploys({ cwd, port, deploy, secondLog }: Cluster): Promise<void> {
  const web = { build: { label: { node: 'builder' } }, label: { node: 'second' } }
  const page = readFileSync(join(fetchedApp('new-nextjs'), 'app/app/page.tsx'), 'utf8')
  const folders = ['by-hand', 'next'].map((name) => join(cwd, name))
  for (const folder of folders) await execute('cp', ['-a', join(fetchedApp('new-nextjs'), 'app'), folder])
  const rows = { 'First build': 'npm ci --no-audit --no-fund && npm run build', 'One-line change': 'npm run build' }
  for (const [row, commands] of Object.entries(rows)) {
    for (const folder of folders) writeFileSync(join(folder, 'app/page.tsx'), page.replace('Hello world!', row))
    await execute('sync', ['-f', cwd])
    console.log(`  ${row}: building by hand`)
    const baseline = await byHand(cwd, commands, row)
    // Otherwise the deploy would pay for writing the baseline's files.
    await execute('sync', ['-f', cwd])
    console.log(`  ${row}: deploying`)
    const [bytesBefore, deployed] = [fetchedBytes(secondLog()), deploy('next', web)]
    const seconds = await untilServed(port, row, deployed)
    await deployed
    record({
      [`${row}, s`]: seconds,
      [`${row} by hand, s`]: baseline,
      [`${row}, ratio`]: seconds / baseline,
      [`${row}, s more`]: seconds - baseline,
      [`${row}, MB to the second node`]: (fetchedBytes(secondLog()) - bytesBefore) / 1e6,
    })
  }
}

/** Sends requests at a fixed rate until the work has ended. */
async function visitDuring(port: number, work: Promise<unknown>) {
  const visits: Promise<number | undefined>[] = []
  const timer = setInterval(() => {
    const startMs = performance.now()
    visits.push(
      visit(port, 'site.example').then(
        () => performance.now() - startMs,
        () => undefined,
      ),
    )
  }, VISIT_EVERY_MS)
  await work.finally(() => clearInterval(timer))
  const times = (await Promise.all(visits)).filter((ms) => ms !== undefined).sort((a, b) => a - b)
  return {
    count: visits.length,
    failed: visits.length - times.length,
    p99: times[Math.floor(times.length * 0.99)] ?? Number.NaN,
  }
}

async function measureVisitors({ cwd, port, deploy }: Cluster): Promise<void> {
  const label = { node: 'builder' }
  const site = "require('http').createServer((_, response) => response.end('x'.repeat(1e3))).listen(process.env.PORT)"
  for (const [name, code] of Object.entries({ site, hog: HOG })) {
    mkdirSync(join(cwd, name))
    writeFileSync(join(cwd, name, 'main.cjs'), code)
  }
  await deploy('site', { command: 'node main.cjs', label })
  // The first requests compile the code on their path.
  await visitDuring(port, setTimeout(IDLE_MS))
  const idle = await visitDuring(port, setTimeout(IDLE_MS))
  const build = { command: `${'node main.cjs & '.repeat(availableParallelism())}wait`, memory: 1_500 }
  const busy = await visitDuring(port, assert.rejects(deploy('hog', { build, label }), /ran out of memory/))
  record({
    'Requests during the build': busy.count,
    'Failed requests': busy.failed,
    'p99 during the build, ms': busy.p99,
    'p99 while idle, ms': idle.p99,
    'p99, ratio': busy.p99 / idle.p99,
  })
}

for (let round = 0; round < Number(flags.rounds); round++) {
  console.log(`Round ${round + 1} of ${flags.rounds}`)
  await withCleanup(async (cleanup) => {
    const cluster = await startBuilder(cleanup)
    if (flags.only !== 'visitors') await measureDeploys(cluster)
    if (flags.only !== 'deploys') await measureVisitors(cluster)
  })
  record({ 'Load average': loadavg()[0] as number })
}
agent.destroy()
console.log(`${flags.rounds} rounds, median (range)`)
for (const [name, values] of figures) console.log(`${name}: ${spread(values, 2)}`)

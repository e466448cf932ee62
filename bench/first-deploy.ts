/*
 * Times first deploys: of eight containers, beside `docker compose up --wait`; of a small app with PostgreSQL; and of a TypeScript service.
 * Each runs with default options, and with `--healthy-for 0s`, which ends where Compose does and so misses a crash just after the start.
 * `--redeploys` also deploys the containers again, unchanged and with one variable changed in all of them. Needs root.
 *   node --conditions=source bench/first-deploy.ts [--rounds 3] [--redeploys] [--command PATH/bin/p2p.cjs] [containers] [database] [service]
 */
import './support/prepare.ts'
import { eventually, makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { makeNetwork, type TestMachine } from '../test/e2e/support/namespaces.ts'
import { busyboxImage, startEngine, startEngineOn } from '../test/e2e/support/engine.ts'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { notesApp } from '../test/e2e/support/notes-app.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { composeFile, DATABASE_BYTES, docker, IMAGE, PAGE, SERVER } from './support/compose-project.ts'
import { spread } from './support/spread.ts'

const SCENARIOS = ['containers', 'database', 'service']
const { values: flags, positionals } = parseArgs({
  options: { rounds: { type: 'string', default: '3' }, redeploys: { type: 'boolean' }, command: { type: 'string' } },
  allowPositionals: true,
})
const unknown = positionals.filter((name) => !SCENARIOS.includes(name))
if (unknown.length > 0) throw new Error(`Unknown scenario: ${unknown.join(', ')}. Available: ${SCENARIOS.join(', ')}`)
const chosen = positionals.length > 0 ? positionals : SCENARIOS

const WATCHES = { 'P2P Core': [], 'without its watch': ['--healthy-for', '0s'] }
const PEER = 'Compose'

/** The seconds of each round, by row and tool. */
const results = new Map<string, Map<string, number[]>>()

async function measure(row: string, tool: string, work: () => Promise<unknown>): Promise<void> {
  const startedMs = performance.now()
  await work()
  const seconds = (performance.now() - startedMs) / 1_000

  const tools = results.get(row) ?? new Map<string, number[]>()
  results.set(row, tools.set(tool, [...(tools.get(tool) ?? []), seconds]))
  console.error(`${row}, ${tool}: ${seconds.toFixed(2)} s`)
}

await withCleanup(async (t) => {
  const user = await startEngine('docker')
  t.after(() => user.stop())
  const home = makeHome(t)
  const cwd = home.directory
  const plans = [2, 3].map((host) => ({ eth0: `10.77.1.${host}/24` }))
  const [first, second] = makeNetwork(t, plans, { hasRouter: true }) as [TestMachine, TestMachine]
  const engine = await startEngineOn(second.name, join(cwd, second.name))
  t.after(() => engine.stop())
  await user.load(await busyboxImage(SERVER, [PAGE]), IMAGE)

  const start = flags.command === undefined ? {} : { command: flags.command }
  const { operatorFile } = await startCluster(t, home, {
    workers: { worker: { container_engine: `unix://${engine.socketPath}` } },
    machines: { 'coordinator-1': first, worker: second },
    start,
  })
  const env = { DOCKER_HOST: `unix://${user.socketPath}`, XDG_CACHE_HOME: join(cwd, 'cache') }
  const p2p = p2pRunner({ cwd, env, prefix: first.prefix, ...start })
  await p2p('login', '--credential-file', operatorFile)

  /** Each project has a new image for its stores, which the cluster has to receive. Compose finds it in its engine. */
  let projectCount = 0
  async function containers(tool: string, up: (file: string) => Promise<unknown>): Promise<string> {
    const project = `shop${++projectCount}`
    const database = `localhost/database:${projectCount}`
    const content = readFileSync(process.execPath).subarray(projectCount, projectCount + DATABASE_BYTES)
    await user.load(await busyboxImage(SERVER, [PAGE, { name: 'etc/database', content }]), database)
    mkdirSync(join(cwd, project))

    const file = join(cwd, project, 'compose.yaml')
    const editions = { 'Eight containers': 1, ...(flags.redeploys && { 'Nothing changed': 1, 'All changed': 2 }) }
    for (const [row, edition] of Object.entries(editions)) {
      writeFileSync(file, composeFile(database, edition))
      await measure(row, tool, () => up(file))
    }
    return project
  }

  async function remove(name: string): Promise<void> {
    await p2p('remove', name, '--yes')
    // The node removes containers in the background, which would slow down the next measurement.
    await eventually(
      () => docker(engine, 'ps', '--all', '--quiet'),
      (ids) => ids === '',
    )
  }

  async function database(tool: string, options: string[]): Promise<string> {
    const name = `app${++projectCount}`
    const env = { DATA: '{volume:data}', ORIGIN: 'https://{host:web}', DATABASE_URL: '{url:db}' }
    const web = { path: '.', command: 'node server.js', hosts: [`${name}.example`], volumes: ['data'], env }
    await writeFolder(join(cwd, name), {
      'p2p.yaml': JSON.stringify({ name, services: { web, db: { database: 'postgres:15' } } }),
      'server.js': notesApp({ store: 'volume', fault: 'none' }),
    })

    // That node has no engine, so it runs the installed PostgreSQL.
    await measure('An app with PostgreSQL', tool, () => p2p('deploy', name, '--label=node=coordinator-1', ...options))
    return name
  }

  async function service(tool: string, options: string[]): Promise<string> {
    const name = `greeter${++projectCount}`
    const main = readFileSync(join(import.meta.dirname, '../examples/greeter/main.ts'), 'utf8')
    await writeFolder(join(cwd, name), { 'main.ts': main.replaceAll('greeter', name) })

    await measure('A TypeScript service', tool, () => p2p('deploy', name, '--label=node=worker', ...options))
    return name
  }

  for (let round = 0; round < Number(flags.rounds); round++) {
    if (chosen.includes('containers')) {
      const project = await containers(PEER, (file) => docker(user, 'compose', '-f', file, 'up', '--detach', '--wait'))
      await docker(user, 'compose', '--project-name', project, 'down')
    }

    for (const [tool, options] of Object.entries(WATCHES)) {
      const up = (file: string) => p2p('deploy', file, '--grant', 'net', ...options)
      if (chosen.includes('containers')) await remove(await containers(tool, up))
      if (chosen.includes('database')) await remove(await database(tool, options))
      if (chosen.includes('service')) await remove(await service(tool, options))
    }
  }
})

for (const [row, tools] of results) {
  const peer = tools.get(PEER)
  for (const [tool, seconds] of tools) {
    const ratios = tool === PEER ? undefined : peer?.map((each, round) => (seconds[round] ?? 0) / each)
    console.log(`${row}, ${tool}: ${spread(seconds, 1)} s${ratios ? `, ${spread(ratios, 2)} times ${PEER}` : ''}`)
  }
}
console.log(`Load average: ${loadavg()[0]?.toFixed(1)}`)

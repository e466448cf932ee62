/*
 * Measures what keeping traces costs. Two clusters of two real nodes work at the same time, one with `keep_traces: false`. The figure is the CPU time of all
 * their processes for one call or page, which stays meaningful on a busy machine. `--control` turns traces off in both, to show the noise.
 *   node --conditions=source bench/traces.ts [--rounds 15] [--seconds 1] [--control]
 */
import './support/prepare.ts'
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { Agent, get } from 'node:http'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { stringify } from 'yaml'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { send } from '../test/e2e/support/deployments.ts'
import { signIn } from '../test/e2e/support/node-api.ts'
import { type Cleanup, freePort, makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { spread } from './support/spread.ts'

const { values: flags } = parseArgs({
  options: {
    rounds: { type: 'string', default: '15' },
    seconds: { type: 'string', default: '1' },
    control: { type: 'boolean', default: false },
  },
})
const WARM_UP_SECONDS = 8

const ECHO = `import { defineService, method } from 'p2p-core/service'
export default defineService({
  name: 'NAME',
  version: '1.0.0',
  methods: { say: method({ description: 'Echoes its parameters', public: true, handler: (params) => params }) },
})`

/** `/SERVICE/CALLERS/CALLS` has each of some concurrent callers make that many calls. */
const FRONT = `import { defineService } from 'p2p-core/service'
const params = { host: 'edge-17.example', tags: ['rack-4', 'ssd', 'eu-west'], text: 'x'.repeat(90), count: 12345 }
export default defineService({
  name: 'front',
  version: '1.0.0',
  methods: {},
  async fetch(request, { service }) {
    const [, name = 'near', callers = 0, calls = 0] = new URL(request.url).pathname.split('/')
    const caller = async () => {
      for (let count = 0; count < Number(calls); count++) await service.proxy[name].say(params)
    }
    await Promise.all(Array.from({ length: Number(callers) }, caller))
    return new Response('ok')
  },
})`

const SCENARIOS = [
  { name: 'a call on one node, 1 in flight', path: '/near/1/200', clients: 1, units: 200 },
  { name: 'a call on one node, 64 in flight', path: '/near/64/30', clients: 1, units: 1_920 },
  { name: 'a call between nodes, 1 in flight', path: '/far/1/200', clients: 1, units: 200 },
  { name: 'a call between nodes, 64 in flight', path: '/far/64/30', clients: 1, units: 1_920 },
  { name: 'a page without calls', path: '/', clients: 16, units: 1 },
  { name: 'a page with three calls between nodes', path: '/far/1/3', clients: 16, units: 1 },
]
type Scenario = (typeof SCENARIOS)[number]

async function startSide(cleanup: Cleanup, keepsTraces: boolean) {
  const home = makeHome(cleanup)
  const config = { keep_traces: keepsTraces, rate_limit_enabled: false }
  const { url, operatorFile, nodes } = await startCluster(cleanup, home, { workers: { 'worker-1': {} }, config })

  const port = await freePort()
  const admin = { url, ...(await signIn(url, operatorFile)) }
  await send(admin, 'PUT', '/api/gateways/coordinator-1', { http_port: port, https_port: await freePort() })

  const on = (path: string, node: string) => ({ path, label: { node }, 'healthy-for': '0s' })
  const front = { ...on('front', 'coordinator-1'), hosts: ['localhost'] }
  await writeFolder(join(home.directory, 'app'), {
    'p2p.yaml': stringify({
      name: 'app',
      services: { front, near: on('near', 'coordinator-1'), far: on('far', 'worker-1') },
    }),
    'front/main.ts': FRONT,
    'near/main.ts': ECHO.replace('NAME', 'near'),
    'far/main.ts': ECHO.replace('NAME', 'far'),
  })
  const run = p2pRunner({ cwd: home.directory, env: { XDG_CONFIG_HOME: join(home.directory, 'xdg') } })
  await run('login', '--credential-file', operatorFile, url)
  await run('deploy', 'app')

  const agent = new Agent({ keepAlive: true })
  cleanup.after(() => agent.destroy())
  return { port, agent, pids: Object.values(nodes).map(({ pid }) => String(pid)) }
}
type Side = Awaited<ReturnType<typeof startSide>>

/** Returns the CPU time of a process and its descendants, in microseconds. */
function cpuUsOf(pid: string): number {
  let sum = 0
  for (const thread of readdirSync(`/proc/${pid}/task`)) {
    try {
      const read = (file: string): string[] => readFileSync(`/proc/${pid}/task/${thread}/${file}`, 'utf8').split(' ')
      sum += Number(read('schedstat')[0]) / 1_000
      for (const child of read('children')) if (child !== '') sum += cpuUsOf(child)
    } catch {
      // It has exited.
    }
  }
  return sum
}

async function cpuUsPerUnit({ port, agent, pids }: Side, scenario: Scenario, seconds: number): Promise<number> {
  const cpuUs = (): number => pids.reduce((sum, pid) => sum + cpuUsOf(pid), 0)
  const request = (): Promise<number | undefined> =>
    new Promise((resolve, reject) => {
      const options = { host: '127.0.0.1', port, agent, path: scenario.path, headers: { host: 'localhost' } }
      get(options, (response) => response.resume().on('end', () => resolve(response.statusCode))).on('error', reject)
    })

  const beforeUs = cpuUs()
  const endMs = performance.now() + seconds * 1_000
  let requests = 0
  const client = async (): Promise<void> => {
    for (; performance.now() < endMs; requests++) assert.equal(await request(), 200)
  }
  await Promise.all(Array.from({ length: scenario.clients }, client))
  return (cpuUs() - beforeUs) / (requests * scenario.units)
}

await withCleanup(async (cleanup) => {
  const sides = [await startSide(cleanup, !flags.control), await startSide(cleanup, false)]

  for (const scenario of SCENARIOS) {
    const measure = (seconds: number) => Promise.all(sides.map((side) => cpuUsPerUnit(side, scenario, seconds)))
    await measure(WARM_UP_SECONDS)

    const rounds: number[][] = []
    while (rounds.length < Number(flags.rounds)) rounds.push(await measure(Number(flags.seconds)))

    const kept = rounds.map(([cpuUs = 0]) => cpuUs)
    const baseline = rounds.map(([, cpuUs = 0]) => cpuUs)
    const ratios = kept.map((cpuUs, round) => cpuUs / (baseline[round] as number))
    const load = loadavg()[0]?.toFixed(1)
    console.log(
      `${scenario.name}: ${spread(kept, 1)} µs, without ${spread(baseline, 1)} µs, ratio ${spread(ratios, 3)}, load ${load}`,
    )
  }
})

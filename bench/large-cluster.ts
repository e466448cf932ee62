/*
 * Runs a coordinator and many workers as real `p2p` processes on loopback. Measures joining, the idle cluster, a deploy to every node, its
 * update, and the commands and requests that list every node. Needs Linux, a build, and about 60 MB of memory per node.
 *   node --conditions=source bench/large-cluster.ts [--nodes 10] [--settle-seconds 45] [--idle-seconds 20] [--command PATH]
 *     [--grow-to 200]             then adds workers to the running cluster, and measures it again
 *     [--worker-nice 10]          the workers' niceness; with 0, busy workers can starve the coordinator, which normally has its own machine
 *     [--screenshots DIRECTORY]   saves the dashboard's node and service pages; needs Chromium
 *     [--profiles DIRECTORY]      saves a profile of the nodes in each phase, for `perf report`; this slows them down
 *     [--logs DIRECTORY]          saves the logs of all nodes
 */
import './support/prepare.ts'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { untilAborted } from '../src/base/time.ts'
import { processesWith } from '../src/runtime/processes/linux-processes.ts'
import { MARK_VARIABLE } from '../src/runtime/processes/orphan-reaper.ts'
import { BROWSER_FLAGS, chromiumPath } from '../test/e2e/support/browser.ts'
import { getJson, type NodeApi, signIn } from '../test/e2e/support/node-api.ts'
import {
  type Cleanup,
  eventually,
  freePort,
  type Home,
  makeHome,
  type NodeProcess,
  P2P,
  startNode,
} from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import {
  connectionCounts,
  cpuMs,
  machineCpuMs,
  privateBytes,
  residentBytes,
  threadUsage,
} from './real-cluster/process-usage.ts'
import { spread } from './support/spread.ts'

/** Starting a node takes about two seconds of CPU time. More at once would starve the running nodes, which then suspect each other. */
const STARTS_AT_ONCE = 3
const ROUNDS = 3
const SERVICE = 'sleep'
/** Sleeps, and writes a line on each SIGUSR1. */
const PROGRAM = `#!/bin/sh\necho started\ntrap 'echo signalled' USR1\nwhile :; do sleep 86400 & wait $!; done\n`
const DASHBOARD_REQUESTS = [
  '/api/status',
  '/cluster/nodes',
  '/services',
  '/api/dashboard/full-data',
  `/api/deployments/${SERVICE}`,
]

const { values: options } = parseArgs({
  options: {
    nodes: { type: 'string', default: '10' },
    'settle-seconds': { type: 'string', default: '45' },
    'idle-seconds': { type: 'string', default: '20' },
    command: { type: 'string', default: P2P },
    'worker-nice': { type: 'string', default: '10' },
    'grow-to': { type: 'string' },
    screenshots: { type: 'string' },
    logs: { type: 'string' },
    profiles: { type: 'string' },
  },
})

interface LogLine {
  node_id: string
  message: string
  timestamp: string
}

const interrupted = new AbortController()
const { signal } = interrupted
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, () => interrupted.abort(new Error(name)))

class LargeCluster {
  readonly #cleanup: Cleanup
  #size: number
  readonly #home: Home
  /** The coordinator comes first. */
  readonly #nodes: NodeProcess[] = []
  #api!: NodeApi
  #operatorFile = ''

  constructor(cleanup: Cleanup, size: number) {
    this.#cleanup = cleanup
    this.#size = size
    this.#home = makeHome(cleanup)
  }

  async measure(): Promise<void> {
    console.log(`\n${this.#size} nodes; values per worker are the median (least–most)`)
    await this.#timed('join', () => this.#startCoordinator().then(() => this.#addWorkers()))
    await this.#p2p('login', '--credential-file', this.#operatorFile)
    await this.#idle()
    await this.#timed('deploy', () => this.#deploy('1.0.0'))
    await this.#timed('update', () => this.#deploy('1.0.1'))
    await this.#measureRequests()
    this.#reportFalseAlarms()
  }

  /** New workers start the service as they join, so it is running while the cluster is idle. */
  async growTo(size: number): Promise<void> {
    console.log(`\ngrowing to ${size} nodes`)
    this.#size = size
    await this.#timed('join', async () => {
      await this.#addWorkers()
      await eventually(
        () => this.#healthyCount(),
        (count) => count === size,
      )
    })
    await this.#idle()
    await this.#measureRequests()
    this.#reportFalseAlarms()
    await this.#timed('update', () => this.#deploy('1.0.2'))
    this.#reportFalseAlarms()
  }

  async #measureRequests(): Promise<void> {
    await repeated('p2p nodes', () => this.#p2p('nodes'))
    await this.#followLogs()
    for (const path of DASHBOARD_REQUESTS) await repeated(`GET ${path}`, () => getJson(this.#api, path))
    const isLargest = this.#size >= Number(options['grow-to'] ?? 0)
    if (options.screenshots !== undefined && isLargest) await this.#screenshots(options.screenshots)
  }

  #reportFalseAlarms(): void {
    const named = (line: RegExp): number =>
      new Set(this.#nodes.flatMap((node) => [...node.output().matchAll(line)].map(([, name]) => name))).size
    const [suspect, dead] = [/Member is suspect node=(\S+)/g, /Member is dead node=(\S+)/g].map(named)
    console.log(`live nodes that another node ever saw as suspect: ${suspect}, as dead: ${dead}`)
  }

  /** Kills all nodes at once. If they stopped one by one, the rest would be busy detecting that. */
  kill(): void {
    for (const node of this.#nodes) node.kill('SIGKILL')
    if (options.logs === undefined) return
    const logs = this.#nodes.map((node) => node.output()).join('\n')
    mkdirSync(options.logs, { recursive: true })
    writeFileSync(join(options.logs, `${this.#size}.log`), logs)
  }

  async #startCoordinator(): Promise<void> {
    const port = await freePort()
    const { url, operatorFile } = await this.#start('c1', { port, coordinator_mode: true }).ready()
    this.#operatorFile = operatorFile as string
    this.#api = { ...(await signIn(url, this.#operatorFile)), url }
  }

  async #addWorkers(): Promise<void> {
    const coordinator = new URL(this.#api.url).host
    const startWorkers = async (): Promise<void> => {
      while (this.#nodes.length < this.#size) {
        const name = `w${this.#nodes.length}`
        await this.#start(name, { port: 0, coordinator_addresses: [coordinator] }).ready()
      }
    }
    await Promise.all(Array.from({ length: STARTS_AT_ONCE }, startWorkers))
    await eventually(
      () => getJson<{ nodes: { status: string }[] }>(this.#api, '/cluster/nodes'),
      ({ nodes }) => nodes.filter(({ status }) => status === 'alive').length === this.#size,
    )
  }

  #start(name: string, config: Record<string, unknown>): NodeProcess {
    signal.throwIfAborted()
    // All nodes share one address here, and would therefore share one rate limit.
    const file = this.#home.config(name, { bind_address: '127.0.0.1', rate_limit_enabled: false, ...config })
    const env: Record<string, string> =
      options.profiles === undefined ? {} : { NODE_OPTIONS: '--perf-basic-prof-only-functions' }
    const prefix = config['coordinator_mode'] ? [] : ['nice', '-n', options['worker-nice']]
    const node = startNode(this.#cleanup, file, { command: options.command, env, prefix, cwd: this.#home.directory })
    this.#nodes.push(node)
    return node
  }

  async #idle(): Promise<void> {
    await pause(Number(options['settle-seconds']) * 1_000, undefined, { signal })
    await this.#profiled('idle', () => this.#measureIdle())
  }

  async #measureIdle(): Promise<void> {
    const pids = this.#nodes.map(({ pid }) => pid)
    const seconds = Number(options['idle-seconds'])
    const before = pids.map(threadUsage)
    await pause(seconds * 1_000, undefined, { signal })
    const after = pids.map(threadUsage)
    const perSecond = (key: 'cpuMs' | 'wakeUps'): number[] =>
      after.map((usage, index) => (usage[key] - (before[index]?.[key] ?? 0)) / seconds)
    const megabytes = (read: (pid: number) => number): number[] => pids.map((pid) => read(pid) / 1e6)
    const percents = perSecond('cpuMs').map((ms) => ms / 10)
    console.log(`idle CPU, % of a core: ${byRole(percents, 2)}`)
    console.log(`idle wake-ups per second: ${byRole(perSecond('wakeUps'), 0)}`)
    console.log(`private memory, MB: ${byRole(megabytes(privateBytes), 0)}`)
    console.log(`resident memory, MB: ${byRole(megabytes(residentBytes), 0)}`)
    console.log(`connections: ${byRole(connectionCounts(pids), 0)}`)
  }

  async #deploy(version: string): Promise<void> {
    const folder = join(this.#home.directory, SERVICE)
    mkdirSync(folder, { recursive: true })
    writeFileSync(join(folder, 'run'), PROGRAM, { mode: 0o755 })
    writeFileSync(join(folder, 'manifest.json'), JSON.stringify({ name: SERVICE, version, exec: { command: './run' } }))
    await this.#p2p('deploy', SERVICE, '--every')
    const healthy = await this.#healthyCount()
    if (healthy !== this.#size) throw new Error(`Only ${healthy} of ${this.#size} instances are healthy`)
  }

  async #healthyCount(): Promise<number> {
    return (await getJson<{ healthy: number }>(this.#api, `/api/deployments/${SERVICE}`)).healthy
  }

  /** Measures the time until `p2p logs -f` has shown a stored line of every node, and then a new line of every node. */
  async #followLogs(): Promise<void> {
    const marked = await processesWith(MARK_VARIABLE, (mark) => mark.startsWith(`${this.#home.directory}/`))
    const shells = marked.filter((pid) => readFileSync(`/proc/${pid}/comm`, 'utf8') === 'run\n')
    let startedMs = performance.now()
    const openedMs = Date.now()
    const follower = this.#spawn('logs', '-f', SERVICE, '-o', 'json', '--limit', String(this.#size * 20))
    const stored = new Set<string>()
    const live = new Set<string>()
    for await (const text of createInterface({ input: follower.stdout })) {
      const { node_id: nodeId, message, timestamp } = JSON.parse(text) as LogLine
      if (message === 'signalled' && Date.parse(timestamp) >= openedMs && live.add(nodeId).size === this.#size) break
      if (stored.has(nodeId) || stored.add(nodeId).size < this.#size) continue
      console.log(`p2p logs -f, a stored line of every node: ${(performance.now() - startedMs).toFixed(0)} ms`)
      startedMs = performance.now()
      for (const pid of shells) process.kill(pid, 'SIGUSR1')
    }
    if (live.size < this.#size) throw new Error(`p2p logs -f ended after new lines of ${live.size} nodes`)
    console.log(`p2p logs -f, a new line of every node: ${(performance.now() - startedMs).toFixed(0)} ms`)
    follower.kill()
  }

  async #screenshots(directory: string): Promise<void> {
    const { chromium } = await import('playwright-core')
    const browser = await chromium.launch({ executablePath: chromiumPath(), args: BROWSER_FLAGS })
    this.#cleanup.after(() => browser.close())
    const page = await browser.newPage({ ignoreHTTPSErrors: true, viewport: { width: 1440, height: 1400 } })
    const { credential } = JSON.parse(readFileSync(this.#operatorFile, 'utf8')) as { credential: string }
    await page.request.post(`${this.#api.url}/auth/session`, { data: { credential } })
    for (const path of ['nodes', `services/${SERVICE}`]) {
      const startedMs = performance.now()
      await page.goto(`${this.#api.url}/dashboard/${path}`)
      await page.getByText('w1', { exact: true }).first().waitFor()
      console.log(`dashboard page /${path}: ${(performance.now() - startedMs).toFixed(0)} ms`)
      await pause(2_000, undefined, { signal })
      await page.screenshot({ path: join(directory, `${this.#size}-${path.replace('/', '-')}.png`) })
    }
  }

  async #timed(phase: string, work: () => Promise<void>): Promise<void> {
    const before = this.#nodes.map(({ pid }) => cpuMs(pid))
    const machineMs = machineCpuMs()
    const wallS = await this.#profiled(phase, async () => (await durationMs(work)) / 1_000)
    const usedS = this.#nodes.map(({ pid }, index) => (cpuMs(pid) - (before[index] ?? 0)) / 1_000)
    const totalS = usedS.reduce((sum, seconds) => sum + seconds)
    const machineS = (machineCpuMs() - machineMs) / 1_000
    const totals = `machine ${machineS.toFixed(1)}, all nodes ${totalS.toFixed(1)}`
    console.log(`${phase}: ${wallS.toFixed(1)} s; CPU seconds: ${totals}, ${byRole(usedS, 2)}`)
  }

  async #profiled<T>(phase: string, work: () => Promise<T>): Promise<T> {
    if (options.profiles === undefined) return work()
    // `perf` also follows the nodes that this process starts later. Of those that already run, the first ones stand for all.
    const pids = [process.pid, ...this.#nodes.slice(0, 20).map(({ pid }) => pid)]
    mkdirSync(options.profiles, { recursive: true })
    const file = join(options.profiles, `${this.#size}-${phase}.data`)
    rmSync(file, { force: true })
    const perf = spawn('perf', ['record', '-qgN', '-F', '499', '-o', file, '-p', pids.join()], { stdio: 'inherit' })
    const exited = once(perf, 'exit')
    this.#cleanup.after(() => perf.kill())
    return work().finally(() => {
      perf.kill('SIGINT')
      return exited
    })
  }

  async #p2p(...args: string[]): Promise<void> {
    const child = this.#spawn(...args)
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (output += chunk))
    const [code] = await once(child, 'close')
    if (code !== 0) throw new Error(`p2p ${args.join(' ')} exited with ${code}:\n${output.slice(-1_000)}`)
  }

  #spawn(...args: string[]) {
    signal.throwIfAborted()
    const cwd = this.#home.directory
    const env = { ...process.env, XDG_CONFIG_HOME: join(cwd, 'xdg') }
    const child = spawn(process.execPath, [options.command, ...args], { cwd, env })
    this.#cleanup.after(() => child.kill('SIGKILL'))
    return child
  }
}

/** @param values the coordinator's value, followed by those of the workers */
function byRole([coordinator = 0, ...workers]: readonly number[], digits: number): string {
  return `worker ${spread(workers, digits)}, coordinator ${coordinator.toFixed(digits)}`
}

async function durationMs(work: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now()
  await work()
  return performance.now() - startedMs
}

async function repeated(name: string, work: () => Promise<unknown>): Promise<void> {
  const timesMs: number[] = []
  for (let round = 0; round < ROUNDS; round++) timesMs.push(await durationMs(work))
  console.log(`${name}: ${spread(timesMs, 0)} ms`)
}

for (const size of options.nodes.split(',').map(Number)) {
  await withCleanup(async (cleanup) => {
    const cluster = new LargeCluster(cleanup, size)
    try {
      await untilAborted(cluster.measure(), signal)
      if (options['grow-to'] !== undefined) await untilAborted(cluster.growTo(Number(options['grow-to'])), signal)
    } finally {
      cluster.kill()
    }
  })
}

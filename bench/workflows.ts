/*
 * Tasks and workflows on one node, beside DBOS, pg-boss and Graphile Worker on the same PostgreSQL 15.
 *   node --conditions=source bench/workflows.ts [workflows] [empty] [failing] [sleeping] [--rounds 5]
 */
import './support/prepare.ts'
import { globSync, readFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { stringify } from 'yaml'
import { startCluster } from '../test/e2e/support/cluster.ts'
import { eventually, makeHome, p2pRunner } from '../test/e2e/support/node-process.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { writeFolder } from '../test/unit/bundles/archive/support.ts'
import { threadUsage } from './real-cluster/process-usage.ts'
import { spread } from './support/spread.ts'
import { peerRate } from './support/task-peers.ts'

const { values: flags, positionals: parts } = parseArgs({
  options: { rounds: { type: 'string', default: '5' } },
  allowPositionals: true,
})

const AT_ONCE = 64
const EMPTY_TASKS = 20_000
const HEALTHY_TASKS = 3_000
const SLEEPERS = 1_000_000
const IDLE_MS = 60_000

const DRIVER = `import { defineService, method } from 'p2p-core/service'
const open = (handler) => method({ description: 'x', public: true, timeoutMs: 600_000, handler })
async function timed(count, atOnce, work) {
  const startedMs = performance.now()
  await Promise.all(Array.from({ length: atOnce }, async () => { while (count-- > 0) await work(count) }))
  return performance.now() - startedMs
}
export default defineService({ name: 'driver', version: '1.0.0', description: 'Queues tasks', methods: {
  url: open(() => process.env.DATABASE_URL),
  queue: open(({ names, count }, { service }) => timed(count, 256, async (n) => {
    for (const name of names.split(',')) await service.proxy.worker.later[name]({ n, sentMs: Date.now() })
  })),
  workflows: open(({ count, atOnce }, { service }) => timed(count, atOnce, async () => {
    await service.tasks.result((await service.proxy.driver.later.steps({})).task)
  })),
  steps: open(async (_, { task }) => { for (const name of ['a', 'b', 'c']) await task.step(name, async () => 1) }),
} })`

const WORKER = `import { defineService, method } from 'p2p-core/service'
const open = (handler) => method({ description: 'x', public: true, handler })
const runs = { count: 0, firstMs: 0, lastMs: 0, delayMs: 0 }
export default defineService({ name: 'worker', version: '1.0.0', description: 'Runs tasks', methods: {
  empty: open(({ sentMs }) => { runs.count++; runs.lastMs = performance.now(); runs.firstMs ||= runs.lastMs; runs.delayMs = Date.now() - sentMs }),
  failing: open(() => { runs.firstMs ||= performance.now(); throw new Error('The provider answered 503') }),
  sleeping: open((_, { task }) => task.sleep('pause', 30 * 86_400_000)),
  runs: open(() => runs),
} })`

await withCleanup(async (cleanup) => {
  const home = makeHome(cleanup)
  const run = p2pRunner({ cwd: home.directory })
  const cluster = await startCluster(cleanup, home, { workers: {} })
  await run('login', '--credential-file', cluster.operatorFile)

  const services = {
    db: { database: 'postgres:15' },
    driver: { path: 'driver', env: { DATABASE_URL: '{url:db}' } },
    worker: { path: 'worker' },
  }
  const files = {
    'p2p.yaml': stringify({ name: 'shop', services }),
    'driver/main.js': DRIVER,
    'worker/main.js': WORKER,
  }
  await writeFolder(join(home.directory, 'shop'), files)
  await run('deploy', 'shop', '--healthy-for', '1s')

  async function call<Result = number>(name: string, params: object = {}): Promise<Result> {
    const pairs = Object.entries(params).map((pair) => pair.join('='))
    return JSON.parse(await run('call', `shop-${name}`, ...pairs, '--timeout', '10m', '--output', 'json')) as Result
  }

  // The peers connect to the server's own port, without the node's relay.
  const [pidFile = ''] = globSync(join(home.directory, '**/postmaster.pid'))
  const url = new URL(await call<string>('driver/url'))
  url.port = readFileSync(pidFile, 'utf8').split('\n')[3] ?? ''
  url.hostname = '127.0.0.1'
  url.search = ''

  async function compare(
    what: string,
    own: () => Promise<number>,
    peers: Record<string, () => Promise<number>>,
  ): Promise<void> {
    const rounds: number[][] = []
    await own()
    while (rounds.length < Number(flags.rounds)) {
      const round = [await own()]
      for (const peer of Object.values(peers)) round.push(await peer())
      rounds.push(round)
    }

    const column = (value: (round: number[]) => number, digits: number): string => spread(rounds.map(value), digits)
    console.log(`${what}: ${column(([ours = 0]) => ours, 0)}, at load ${loadavg()[0]?.toFixed(1)}`)
    for (const [index, name] of Object.keys(peers).entries())
      console.log(
        `  ${name}: ${column((round) => round[index + 1] ?? 0, 0)}. Ratio ${column((round) => (round[0] ?? 0) / (round[index + 1] ?? 0), 2)}`,
      )
  }

  /** Queues tasks while their service is stopped. @returns the time from the first run until the last run of `empty` */
  async function backlogMs(names: string, count: number): Promise<number> {
    await run('stop', 'shop-worker')
    const queueingMs = await call('driver/queue', { names, count })
    if (names === 'empty' && count === EMPTY_TASKS) queueingRates.push((1_000 * count) / queueingMs)
    await run('start', 'shop-worker')

    const runs = () => pause(2_000).then(() => call<{ count: number; firstMs: number; lastMs: number }>('worker/runs'))
    const { firstMs, lastMs } = await eventually(runs, (seen) => seen.count >= count)
    await run('tasks', 'drop', '--all', '--state', 'waiting')
    return lastMs - firstMs
  }

  const queueingRates: number[] = []
  const PARTS: Record<string, () => Promise<void>> = {
    async workflows() {
      for (const [atOnce, count, peerCount] of [
        [1, 1_000, 400],
        [AT_ONCE, 10_000, 1_000],
      ] as const)
        await compare(
          `Workflows of three steps a second, ${atOnce} at a time`,
          async () => (1_000 * count) / (await call('driver/workflows', { count, atOnce })),
          { DBOS: () => peerRate('dbos', url.href, peerCount, atOnce) },
        )
    },
    async empty() {
      await compare(
        'Empty tasks a second',
        async () => (1_000 * EMPTY_TASKS) / (await backlogMs('empty', EMPTY_TASKS)),
        {
          'pg-boss in batches': () => peerRate('pg-boss', url.href, EMPTY_TASKS, AT_ONCE),
          'Graphile Worker': () => peerRate('graphile', url.href, EMPTY_TASKS, AT_ONCE),
        },
      )
      console.log(`  Queued a second: ${spread(queueingRates, 0)}`)
    },
    failing: () =>
      compare(
        `Milliseconds for ${HEALTHY_TASKS} healthy tasks beside as many failing ones`,
        () => backlogMs('empty,failing', HEALTHY_TASKS),
        {
          alone: () => backlogMs('empty', HEALTHY_TASKS),
        },
      ),
    async sleeping() {
      const pid = cluster.coordinator.pid
      const idle = async (): Promise<{ percent: number; megabytes: number }> => {
        await pause(IDLE_MS)
        const beforeMs = threadUsage(pid).cpuMs
        await pause(IDLE_MS)
        const kilobytes = Number(/^RssAnon:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1])
        return { percent: (100 * (threadUsage(pid).cpuMs - beforeMs)) / IDLE_MS, megabytes: kilobytes / 1_024 }
      }

      await call('driver/queue', { names: 'empty', count: EMPTY_TASKS })
      const before = await idle()
      await call('driver/queue', { names: 'sleeping', count: SLEEPERS })
      while ((await run('tasks', '--state', 'waiting', '--limit', '1', '--output', 'json')).trim() !== '[]')
        await pause(5_000)
      const after = await idle()

      const delays: number[] = []
      for (; delays.length < 20; await pause(1_500)) {
        await call('driver/queue', { names: 'empty', count: 1 })
        delays.push((await call<{ delayMs: number }>('worker/runs')).delayMs)
      }
      console.log(
        `The node without and with ${SLEEPERS} sleeping tasks: ${before.percent.toFixed(2)} and ${after.percent.toFixed(2)} % of a core`,
      )
      console.log(
        `  ${before.megabytes.toFixed(0)} and ${after.megabytes.toFixed(0)} MB. A new task starts after ${spread(delays, 0)} ms`,
      )
    },
  }
  for (const [name, part] of Object.entries(PARTS)) if (parts.length === 0 || parts.includes(name)) await part()
})

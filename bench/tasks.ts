import './support/prepare.ts'
import { type Machines, NODES, processesOn, startMachines } from '../test/faults/support/copies/machines.ts'
import { readFileSync } from 'node:fs'
import { loadavg } from 'node:os'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { buildSync } from 'esbuild'
import { eventually } from '../test/e2e/support/node-process.ts'
import { requestSite } from '../test/faults/support/copies/ledger.ts'
import { besides } from '../test/faults/support/copies/play-round.ts'
import { write } from '../test/faults/support/round-trip/deployment.ts'
import { type Confirmation, DAY_MS, RECORD, TaskLedger } from '../test/faults/support/tasks/task-ledger.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { threadUsage } from './real-cluster/process-usage.ts'
import { idlePercent, untilQuiet } from './support/new-projects.ts'
import { spread } from './support/spread.ts'

/*
 * A project with `tasks: db`, on three machines with a copy of PostgreSQL 15 each. Needs root.
 *   node --conditions=source bench/tasks.ts [idle] [start] [queueing] [running] [cuts]
 * For a shorter run, set P2P_BENCH_ROUNDS.
 */

const ROUNDS = Number(process.env['P2P_BENCH_ROUNDS'] ?? 5)
const CUTS = Number(process.env['P2P_BENCH_ROUNDS'] ?? 10)
const IDLE_MS = 60_000
/** Clones and first backups are over by then. */
const SETTLE_MS = 30_000
const RUN_TASKS = 3_000
/** As many tasks of one method as a node runs at once. */
const AT_ONCE = 64
const DIRECT_HOST = 'direct.example'

/** The baseline: a sibling that uses pg-boss on the same server, for the same work. `/work` runs jobs until none is left. */
const DIRECT = `import { defineService } from 'p2p-core/service'
import { PgBoss } from 'pg-boss'
${RECORD}
let boss
async function work(batchSize, context) {
  for (let jobs; (jobs = await boss.fetch('write', { batchSize })).length > 0; ) {
    await Promise.all(jobs.map(({ data }) => record(data, context)))
    await boss.deleteJob('write', jobs.map(({ id }) => id))
  }
}
export default defineService({ name: 'direct', version: '1.0.0', description: 'Uses pg-boss', methods: {},
  async fetch(request, context) {
    const url = new URL(request.url)
    const query = [...url.searchParams].map(([name, value]) => [name, Number(value)])
    const { number, count = 1, callers = 1, workMs = 0, batchSize } = Object.fromEntries(query)
    if (request.method !== 'POST') return new Response('ready')

    boss ??= await new PgBoss(process.env.DATABASE_URL).on('error', () => {}).start()
    await boss.createQueue('write')
    const startedMs = performance.now()
    let next = number
    async function queue() {
      while (next < number + count) await boss.send('write', { number: next++, workMs, sentMs: Date.now() })
    }
    await Promise.all(Array.from({ length: callers }, url.pathname === '/work' ? () => work(batchSize, context) : queue))
    return new Response('confirmed job ' + (performance.now() - startedMs))
  },
})`

const isWanted = (part: string): boolean => process.argv.length === 2 || process.argv.includes(part)

await withCleanup(async (cleanup) => {
  const machines = await startMachines(cleanup, [], { hasEngines: false, hasSmallDisks: false })
  const ledger = new TaskLedger(machines)
  if (isWanted('idle')) await idle(machines, ledger)

  const services = ledger.services
  const hasBaseline = ['queueing', 'running'].some(isWanted)
  if (hasBaseline) addBaseline(machines, ledger)
  await ledger.deploy(true)
  await ledger.whole()
  for (const nodeId of NODES) await ledger.untilRun(await ledger.place(nodeId, { count: 500, callers: 16 }))
  for (const part of [start, queueing, running]) if (isWanted(part.name)) await part(machines, ledger)
  if (!isWanted('cuts')) return

  ledger.services = services
  if (hasBaseline) await ledger.deploy(true, '--prune')
  await cuts(machines, ledger)
})

function addBaseline({ cli }: Machines, ledger: TaskLedger): void {
  const { outputFiles } = buildSync({
    stdin: { contents: DIRECT, resolveDir: import.meta.dirname },
    bundle: true,
    platform: 'node',
    format: 'esm',
    write: false,
    external: ['p2p-core/service'],
    banner: {
      js: "import { createRequire as requireIn } from 'node:module'; const require = requireIn(import.meta.url);",
    },
  })
  write(join(cli.cwd, 'shop/direct'), { 'main.js': outputFiles[0]?.text ?? '' })

  const direct = { path: 'direct', every: true, hosts: [DIRECT_HOST], env: { DATABASE_URL: '{url:db}' } }
  ledger.services = { ...ledger.services, direct: { ...direct, ...ledger.recorder } }
}

async function start(_: Machines, ledger: TaskLedger): Promise<void> {
  const nodeId = besides(await ledger.whole())
  const tasks: Confirmation[] = []
  for (; tasks.length < 20 * ROUNDS; await pause(200)) tasks.push(...(await ledger.place(nodeId)))

  const delays = (await ledger.untilRun(tasks)).map(({ sentMs, endMs }) => endMs - sentMs)
  report('From the call of later until the task runs, in ms', delays, 0)
}

async function queueing(machines: Machines, ledger: TaskLedger): Promise<void> {
  const primary = await ledger.whole()
  for (const nodeId of [primary, besides(primary)]) {
    for (const callers of [1, 16]) {
      const count = callers === 1 ? 300 : 1_500
      const rateAt = async (host?: string): Promise<number> => {
        const [first] = await ledger.place(nodeId, { count, callers, delayMs: DAY_MS }, host)
        return (1_000 * count) / (first as Confirmation).tookMs
      }
      const place = nodeId === primary ? "the primary's machine" : 'another machine'
      await compare(`Queueing by ${callers} on ${place}`, rateAt, () => rateAt(DIRECT_HOST))
    }
  }

  await machines.run('tasks', 'drop', '--all', '--state', 'waiting')
  await machines.run('db', 'shell', ledger.database, '--', '-c', 'DELETE FROM pgboss.job')
}

/** Both sides run about as many tasks at once, on all machines. The library is fastest in batches, which fail and succeed together. */
async function running(machines: Machines, ledger: TaskLedger): Promise<void> {
  const primary = await ledger.whole()
  const perMachine = Math.ceil(AT_ONCE / NODES.length)
  const comparisons = [
    { name: 'one job at a time', query: `callers=${perMachine}&batchSize=1`, workMs: 0 },
    { name: 'batches', query: `batchSize=${perMachine}`, workMs: 0 },
    { name: 'batches', query: `batchSize=${perMachine}`, workMs: 50 },
  ]

  for (const { name, query, workMs } of comparisons) {
    const rateOf = async (host: string | undefined, release: () => Promise<unknown>): Promise<number> => {
      const tasks = await ledger.place(primary, { count: RUN_TASKS, callers: 16, delayMs: DAY_MS, workMs }, host)
      await release()
      const times = (await ledger.untilRun(tasks)).map(({ endMs }) => endMs)
      return (1_000 * RUN_TASKS) / (Math.max(...times) - Math.min(...times))
    }

    const request = { host: DIRECT_HOST, method: 'POST', path: `/work?${query}` }
    const work = () => Promise.all(NODES.map((nodeId) => requestSite(machines, nodeId, request)))
    await compare(
      `Running ${workMs} ms of work, beside ${name}`,
      () => rateOf(undefined, () => ledger.release()),
      () => rateOf(DIRECT_HOST, work),
    )
  }
}

/** Alternates between the two, after a round that warms them up. */
async function compare(what: string, own: () => Promise<number>, direct: () => Promise<number>): Promise<void> {
  const rounds: [own: number, direct: number][] = []
  while (rounds.length <= ROUNDS) rounds.push([await own(), await direct()])
  rounds.shift()

  const column = (value: (rates: [number, number]) => number, digits: number) => spread(rounds.map(value), digits)
  const rates = `${column(([rate]) => rate, 0)} a second, and pg-boss ${column(([, rate]) => rate, 0)}`
  const shares = rounds.map(([rate, baseline]) => rate / baseline)
  report(`${what}: ${rates}. Ratio`, shares, 2)
}

/** The CPU time of all processes with the key, less that before it was added. A database keeps its queue open after the key is removed. */
async function idle(machines: Machines, ledger: TaskLedger): Promise<void> {
  const measure = async (hasKey: boolean): Promise<number[]> => {
    await ledger.deploy(hasKey)
    await ledger.untilRun(await ledger.place(await ledger.whole()))
    await pause(SETTLE_MS)

    const percents: number[] = []
    while (percents.length < Math.min(ROUNDS, 3)) percents.push(await idlePercent(machines, IDLE_MS))
    return percents
  }

  report('An idle cluster without the key, in percent of a core', await measure(false), 2)
  report('  with the key', await measure(true), 2)

  // The difference is within the noise, so this also measures the server's side alone.
  const pids = processesOn(machines.hostOf(await ledger.whole()), /^postgres$/)
  const sessions = pids.filter((pid) => / app_\d p2p_tasks /.test(readFileSync(`/proc/${pid}/cmdline`, 'utf8')))
  const usedMs = (): number => sessions.reduce((sum, pid) => sum + threadUsage(pid).cpuMs, 0)
  const beforeMs = usedMs()
  await pause(IDLE_MS)
  report(`  the ${sessions.length} sessions of the queue`, [(100 * (usedMs() - beforeMs)) / IDLE_MS], 3)
}

/** Each task takes a second, and the primary's machine loses power when a tenth of them are done. It stays off until all are. */
async function cuts(machines: Machines, ledger: TaskLedger): Promise<void> {
  const seconds: number[] = []
  let repeated = 0
  while (seconds.length < CUTS) {
    const leader = await machines.leader()
    const isOnLeader = seconds.length % 2 === 0
    const lost = isOnLeader ? leader : besides(leader)
    if ((await ledger.whole()) !== lost) await machines.run('db', 'switchover', ledger.database, '--to', lost)
    await ledger.whole()
    await ledger.untilRun(await ledger.place(lost))
    const load = await untilQuiet()

    const before = ledger.runs().length
    const tasks = await ledger.place(lost, { count: 500, callers: 16, workMs: 1_000 })
    const events = await ledger.place(lost, { count: 50, callers: 16, workMs: 1_000, isEvent: 1 })
    const done = await eventually(
      async () => ledger.runs().length - before,
      (count) => count >= 50,
    )

    const cutMs = performance.now()
    const repair = machines.faults['power cut'](lost)
    const runs = await ledger.untilRun([...tasks, ...events])
    seconds.push((performance.now() - cutMs) / 1_000)
    repeated += runs.length - tasks.length - events.length
    console.log(
      `  Cut ${lost}${isOnLeader ? ', the leader,' : ''} after ${done} runs: ${seconds.at(-1)?.toFixed(1)} s, at load ${load.toFixed(1)}`,
    )
    await repair()
  }
  report(`Power cut until 500 tasks and 50 events are done (none lost, ${repeated} repeated), in seconds`, seconds, 1)
}

function report(what: string, values: readonly number[], digits: number): void {
  console.log(`${what}: ${spread(values, digits)} (${values.length} runs, load ${loadavg()[0]?.toFixed(1)})`)
}

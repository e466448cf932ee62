import './support/prepare.ts'
import { type Machines, NODES, startMachines } from '../test/faults/support/copies/machines.ts'
import { loadavg } from 'node:os'
import { setTimeout as pause } from 'node:timers/promises'
import { eventually } from '../test/e2e/support/node-process.ts'
import { besides } from '../test/faults/support/copies/play-round.ts'
import { type Confirmation, TaskLedger } from '../test/faults/support/tasks/task-ledger.ts'
import { withCleanup } from '../test/support/cleanup.ts'
import { untilQuiet } from './support/new-projects.ts'
import { spread } from './support/spread.ts'

/*
 * A project's tasks on three machines with a copy of PostgreSQL 15 each. Needs root.
 *   node --conditions=source bench/tasks.ts [start] [cuts]
 * For a shorter run, set P2P_BENCH_ROUNDS.
 */

const ROUNDS = Number(process.env['P2P_BENCH_ROUNDS'] ?? 5)
const CUTS = Number(process.env['P2P_BENCH_ROUNDS'] ?? 10)

const isWanted = (part: string): boolean => process.argv.length === 2 || process.argv.includes(part)

await withCleanup(async (cleanup) => {
  const machines = await startMachines(cleanup, [], { hasEngines: false, hasSmallDisks: false })
  const ledger = new TaskLedger(machines)
  await ledger.deploy(true)
  await ledger.whole()
  for (const nodeId of NODES) await ledger.untilRun(await ledger.place(nodeId, { count: 500, callers: 16 }))
  for (const part of [start, cuts]) if (isWanted(part.name)) await part(machines, ledger)
})

async function start(_: Machines, ledger: TaskLedger): Promise<void> {
  const nodeId = besides(await ledger.whole())
  const tasks: Confirmation[] = []
  for (; tasks.length < 20 * ROUNDS; await pause(200)) tasks.push(...(await ledger.place(nodeId)))

  const delays = (await ledger.untilRun(tasks)).map(({ sentMs, endMs }) => endMs - sentMs)
  report('From the call of later until the task runs, in ms', delays, 0)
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

/*
 * Clients on every machine queue tasks and publish events, while machines fail and the tasks move between their stores. Every confirmed one must
 * run. The seed chooses the order of the steps, their machines and their moments, and P2P_TEST_ROUNDS how often each is taken.
 */
import { type Machines, NODES, type Repair, startMachines } from '../support/copies/machines.ts'
import assert from 'node:assert/strict'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { Random } from '../../../src/base/random.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { eventually } from '../../e2e/support/node-process.ts'
import { pick } from '../../support/generated-projects.ts'
import { SEED } from '../../support/seed.ts'
import { besides } from '../support/copies/play-round.ts'
import { scenario } from '../support/define-scenario.ts'
import { NEVER } from '../support/round-trip/place.ts'
import { DAY_MS, type Order, TaskLedger } from '../support/tasks/task-ledger.ts'

const SHARED = 'cluster_tasks'
const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 1)
/** Those that are due in a day wait through all steps, and are released at the end. */
const ORDERS: Order[] = [{}, { workMs: 500 }, { delayMs: 3_000 }, { delayMs: DAY_MS }, { isEvent: 1, workMs: 200 }]

interface Stage {
  machines: Machines
  ledger: TaskLedger
  random: Random
}
type Step = (stage: Stage) => Promise<unknown>

const STEPS: Record<string, Step> = {
  'power cut': (stage) => losePrimary(stage, stage.machines.faults['power cut']),
  partition: (stage) => losePrimary(stage, (nodeId) => stage.machines.faults.partition(nodeId)),
  'crashed server': async ({ machines, ledger }) => machines.faults['crashed server'](await ledger.whole()),
  switchover: ({ machines, ledger }) => ledger.whole().then(() => machines.run('db', 'switchover', ledger.database)),
  rotation: ({ machines, ledger }) => ledger.whole().then(() => machines.run('db', 'rotate', ledger.database)),
  'power cut during a move': cutDuringMove,
  drain,
  restore,
}

scenario('task-ledger', 'every confirmed task and event runs', async (cleanup) => {
  const machines = await startMachines(cleanup, [], { hasEngines: false })
  const ledger = new TaskLedger(machines)
  const stage = { machines, ledger, random: new SimulatedRandom(SEED) }

  try {
    await ledger.deploy(true)
    const to = join(machines.cli.cwd, 'backups')
    mkdirSync(to)
    await machines.run('backups', 'set', ledger.database, '--to', to, '--cron', NEVER, '--no-continuous')

    const orders = new SimulatedRandom(SEED + 1)
    await ledger.orderDuring(
      () => pick(orders, ORDERS),
      () => takeSteps(stage),
    )
    await finish(stage)

    for (const step of [exportAndImport, fillDisk, stopDatabase, renameService, deleteProject]) {
      note(step.name)
      await step(stage)
    }
  } catch (error) {
    console.log(machines.logs())
    throw error
  }

  const events = ledger.confirmed.filter(({ task }) => task === 'event').length
  assert.notEqual(events, 0)
  return `seed ${SEED}: ${ledger.confirmed.length - events} tasks and ${events} events, in ${ledger.runs().length} runs`
})

async function takeSteps(stage: Stage): Promise<void> {
  const { random } = stage
  const left = Array.from({ length: ROUNDS }, () => Object.entries(STEPS)).flat()
  while (left.length > 0) {
    const [name, step] = left.splice(left.indexOf(pick(random, left)), 1)[0] as [string, Step]
    await pause(3_000 * random.float())
    note(name)
    await step(stage)
  }
}

/** Runs all that waits. */
async function finish({ ledger }: Stage): Promise<void> {
  note('release')
  await ledger.whole()
  await eventually(
    () => ledger.release().then(() => ledger.listed()),
    ({ length }) => length === 0,
  )
  await ledger.untilRun(ledger.confirmed)
}

/** What the database has confirmed must run while the machine is still away. */
async function losePrimary(stage: Stage, fault: (nodeId: string) => Repair): Promise<void> {
  const { machines, ledger } = stage
  await useDatabase(stage)
  await machines.leader()
  const primary = await ledger.whole()

  const tasks = await ledger.place(primary, { count: 20, delayMs: 1_000, workMs: 1_000 })
  const events = await ledger.place(primary, { count: 5, isEvent: 1, workMs: 1_000 })
  const repair = fault(primary)

  await ledger.untilRun([...tasks, ...events, ...(await ledger.place(besides(primary)))])
  await repair()
}

async function cutDuringMove({ machines, ledger, random }: Stage): Promise<void> {
  await machines.leader()
  const primary = await ledger.whole()
  await ledger.place(primary, { count: 500, callers: 16, delayMs: DAY_MS })
  await ledger.deploy(!ledger.hasOwnDatabase)

  await pause(2_000 * random.float())
  const repair = machines.faults['power cut'](pick(random, [primary, ...NODES]))
  await pause(5_000 * random.float())
  await repair()
  await machines.leader()
}

async function drain(stage: Stage): Promise<void> {
  const { machines, ledger, random } = stage
  await useSharedDatabase(stage)
  await ledger.place(pick(random, NODES), { delayMs: DAY_MS })
  const holder = await ledger.whole(SHARED)

  await machines.run('drain', holder, '--keep-data', '--yes')
  assert.deepEqual(await ledger.listed('--node', holder), [])
  await machines.run('undrain', holder)
}

/** The tasks return to the moment of the backup: one that has run since then runs again, and later ones are gone. */
async function restore(stage: Stage): Promise<void> {
  const { machines, ledger } = stage
  await useDatabase(stage)
  const [repeated] = await ledger.place('a', { delayMs: DAY_MS })
  assert.ok(repeated)

  // An order that is under way may be stored after the backup has begun.
  const backupMs = performance.now()
  const before = new Set(ledger.confirmed)
  await machines.run('backups', 'run', ledger.database)
  await machines.run('tasks', 'retry', repeated.task)
  await ledger.untilRun([repeated])

  const output = await machines.run('backups', 'restore', ledger.database, '--yes')
  assert.match(output, /the tasks in shop-db are replaced too/)
  await ledger.whole()
  await ledger.place('a')
  const lost = new Set(ledger.confirmed.filter((each) => !before.has(each)))
  ledger.confirmed = ledger.confirmed.filter((each) => !lost.has(each))
  note(
    `${lost.size} orders in the ${Math.round((performance.now() - backupMs) / 1_000)} s since the backup are excused`,
  )

  await machines.run('tasks', 'retry', repeated.task)
  await eventually(
    () => ledger.untilRun([repeated]),
    ({ length }) => length > 1,
  )
}

async function exportAndImport(stage: Stage): Promise<void> {
  const { machines, ledger } = stage
  await useDatabase(stage)
  await machines.run('db', 'shell', ledger.database, '--', '-c', 'CREATE TABLE orders (id int)')
  assert.match(await machines.run('db', 'export', ledger.database, 'shop.dump'), /not include its tasks/)
  assert.doesNotMatch(readFileSync(join(machines.cli.cwd, 'shop.dump'), 'utf8'), /pgboss/)

  const kept = await ledger.place('a', { delayMs: DAY_MS })
  assert.match(await machines.run('db', 'import', ledger.database, 'shop.dump', '--yes'), /keeps its tasks/)
  await finish(stage)
  await ledger.untilRun(kept)
}

/** Whatever is confirmed meanwhile must run. */
async function fillDisk(stage: Stage): Promise<void> {
  const { machines, ledger } = stage
  const primary = await ledger.whole()
  const repair = await machines.faults['full disk'](primary)

  const result = await ledger.order(besides(primary), { count: 2_000, callers: 16, delayMs: DAY_MS })
  if (Array.isArray(result)) ledger.confirmed.push(...result)
  else assert.match(result, /P2P_STORAGE_(FULL|UNAVAILABLE).*shop-db/)
  note(Array.isArray(result) ? 'the database has taken the tasks' : result)

  await repair()
  await ledger.place(primary)
  await finish(stage)
}

/** A task never falls back on a disk. */
async function stopDatabase(stage: Stage): Promise<void> {
  const { machines, ledger } = stage
  const waiting = await ledger.place('a', { delayMs: DAY_MS })

  await machines.run('stop', ledger.database)
  for (const result of await Promise.all([ledger.order('b'), ledger.order('c', { isEvent: 1 })]))
    assert.match(JSON.stringify(result), /P2P_STORAGE_UNAVAILABLE.*p2p why shop-db/)
  await untilSaid(machines, ['tasks'], /Tasks in shop-db: unknown/)

  await machines.run('start', ledger.database)
  await ledger.place('a')
  await finish(stage)
  await ledger.untilRun(waiting)
}

/** Its tasks wait for the old name. */
async function renameService(stage: Stage): Promise<void> {
  const { ledger } = stage
  const before = ledger.services
  const { invoices = {}, ...others } = before
  const waiting = await ledger.place('a', { count: 3, delayMs: DAY_MS })

  ledger.services = { ...others, bills: invoices }
  assert.match(await ledger.deploy(true, '--prune'), /shop-invoices is removed, but has 3 tasks/)
  await ledger.release()
  assert.equal((await ledger.listed('--service', 'shop-invoices')).length, 3)

  ledger.services = before
  await ledger.deploy(true, '--prune')
  await ledger.release()
  await ledger.untilRun(waiting)
}

/** The cluster's database outlives the project, and must not keep its tasks. */
async function deleteProject(stage: Stage): Promise<void> {
  const { machines, ledger } = stage
  await useSharedDatabase(stage)
  await ledger.place('c', { count: 7, delayMs: DAY_MS })
  await machines.run('projects', 'delete', 'shop', '--delete-data', '--yes')
  assert.deepEqual(await ledger.listed(), [])
  ledger.confirmed.splice(-7)

  await ledger.deploy(true)
  await ledger.untilRun(await ledger.place('a'))
  assert.deepEqual(await ledger.listed(), [])
}

/** Waits until all tasks have moved there. */
async function useDatabase({ ledger }: Stage): Promise<void> {
  await ledger.whole()
  if (!ledger.hasOwnDatabase) await ledger.deploy(true)
  await untilStored(ledger, ledger.database)
}

async function useSharedDatabase({ ledger }: Stage): Promise<void> {
  await ledger.whole()
  if (ledger.hasOwnDatabase) await ledger.deploy(false)
  await ledger.whole(SHARED)
  await untilStored(ledger, SHARED)
}

async function untilStored(ledger: TaskLedger, database: string): Promise<void> {
  await eventually(
    async () => (await ledger.rows('--limit', '100000')).filter((row) => row.database !== database),
    ({ length }) => length === 0,
  )
}

async function untilSaid({ attempt }: Machines, words: string[], pattern: RegExp): Promise<void> {
  await eventually(
    () => attempt(...words),
    ({ stdout, stderr }) => pattern.test(stdout + stderr),
  )
}

function note(text: string): void {
  console.log(`${new Date().toISOString()} ${text}`)
}

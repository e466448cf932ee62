/*
 * Databases with three copies, as a container and as the installed server. Pooled clients on every machine append numbers, and every confirmed
 * one must end up on all copies. The seed chooses the faults and operations, and P2P_TEST_ROUNDS their number.
 */
import { type Machines, NODES, startMachines } from './support/copies/machines.ts'
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { DatabaseForm } from '../../src/base/databases.ts'
import { SimulatedRandom } from '../../src/testing/simulated-random.ts'
import { type Cleanup, eventually } from '../e2e/support/node-process.ts'
import { pick } from '../support/generated-projects.ts'
import { SEED } from '../support/seed.ts'
import { Ledger } from './support/copies/ledger.ts'
import { exclusiveOperations, routineOperations, upgrade } from './support/copies/operations.ts'
import { scenario } from './support/define-scenario.ts'
import { type ManagedKind, managedPostgres, managedRedis } from './support/round-trip/managed-kinds.ts'
import { NEVER } from './support/round-trip/place.ts'

const ROUNDS = Number(process.env['P2P_TEST_ROUNDS'] ?? 4)
const POSTGRES_15 = managedPostgres()
const POSTGRES_18 = { ...POSTGRES_15, ...POSTGRES_15.next, next: undefined }

type Trial = (machines: Machines, ledgers: Ledger[], note: (text: string) => void) => Promise<void>

scenario('copies-failover', 'one lost machine needs nobody, and two need --accept-loss', (cleanup) =>
  withLedgers(cleanup, POSTGRES_15, lostMachines, ['program']),
)
scenario('copies-faults15', 'generated faults', (cleanup) => withLedgers(cleanup, POSTGRES_15, generatedFaults))
scenario('copies-faults18', 'generated faults', (cleanup) => withLedgers(cleanup, POSTGRES_18, generatedFaults))
scenario('copies-postgres', 'every operation works after a failover', (cleanup) =>
  withLedgers(cleanup, POSTGRES_15, everyOperation(POSTGRES_15.next)),
)
scenario('copies-redis', 'every operation works after a failover', (cleanup) =>
  withLedgers(cleanup, managedRedis('redis'), everyOperation()),
)
scenario('copies-valkey', 'every operation works after a failover', (cleanup) =>
  withLedgers(cleanup, managedRedis('valkey'), everyOperation()),
)

async function withLedgers(
  cleanup: Cleanup,
  kind: ManagedKind,
  trial: Trial,
  forms: DatabaseForm[] = ['program', 'container'],
): Promise<string> {
  const machines = await startMachines(cleanup, [kind.image, kind.next?.image ?? []].flat(), {
    hasEngines: forms.includes('container'),
  })
  const ledgers = forms.map((form) => new Ledger(machines, kind, form))
  const to = join(machines.cli.cwd, 'backups')
  mkdirSync(to)
  try {
    await each(ledgers, async (ledger) => {
      await ledger.create({ copies: 3 })
      await machines.run(
        'backups',
        'set',
        ledger.database,
        '--to',
        to,
        '--cron',
        NEVER,
        ...(ledger.isRedis ? [] : ['--continuous']),
      )
    })
    await trial(machines, ledgers, (text) => console.log(`${new Date().toISOString()} ${text}`))
    await each(ledgers, (ledger) => ledger.check())
  } catch (error) {
    console.log(machines.logs(), JSON.stringify(await each(ledgers, (ledger) => ledger.status())))
    throw error
  }
  return `seed ${SEED}: ${ledgers.map(({ confirmed, name }) => `${confirmed.length} numbers in the ${name}`).join(', ')}`
}

function each<T>(ledgers: Ledger[], work: (ledger: Ledger) => Promise<T>): Promise<T[]> {
  return Promise.all(ledgers.map(work))
}

function besides(...taken: string[]): string {
  return NODES.find((nodeId) => !taken.includes(nodeId)) as string
}

async function lostMachines(...[machines, ledgers]: Parameters<Trial>): Promise<void> {
  const [ledger] = ledgers as [Ledger]
  const { run, faults } = machines
  const first = await ledger.whole()
  await ledger.appendDuring(async () => {
    const repair = faults['power cut'](first)
    await ledger.untilWritable(besides(first))
    await eventually(
      () => machines.attempt('why', ledger.database),
      ({ stdout }) => stdout.includes('tolerates no further failure'),
    )
    await repair()
  })
  await ledger.check()
  assert.match(await run('data', ledger.database), new RegExp(`${first}-\\w+`))

  // Only the servers stop, so that the coordinators keep their quorum.
  const second = await ledger.whole()
  const repairs = [first, second].map(faults['frozen server'])
  await eventually(
    () => machines.attempt('why', ledger.database),
    ({ stdout }) => stdout.includes('--accept-loss'),
  )
  await assert.rejects(run('db', 'failover', ledger.database), /use --accept-loss/)
  await run('db', 'failover', ledger.database, '--accept-loss')
  assert.equal((await ledger.status())?.copies[0]?.node_id, besides(first, second))
  await ledger.untilWritable(besides(first, second))
  for (const repair of repairs) repair()
}

async function generatedFaults(...[machines, ledgers, note]: Parameters<Trial>): Promise<void> {
  const random = new SimulatedRandom(SEED)
  const routine = ledgers.map((ledger) => Object.entries(routineOperations(machines, ledger)))
  for (let round = 1; round <= ROUNDS; round++) {
    const [leader, primaries] = await Promise.all([machines.leader(), each(ledgers, (ledger) => ledger.whole())])
    const [name, fault] = pick(random, Object.entries(machines.faults))
    const target = pick(random, [...primaries, ...primaries, leader, pick(random, NODES)])
    const [during = 'nothing', operation] = random.float() < 0.4 ? pick(random, pick(random, routine)) : []
    const [delayMs, isBrief] = [random.float() * 3_000, name === 'full disk' || random.float() < 0.3]
    note(
      `${round}: ${name} on ${target}${isBrief ? ', briefly' : ''}, during ${during} (leader ${leader}, primaries ${primaries.join(' ')})`,
    )
    const trouble = (async () => {
      // An interrupted operation may fail, as long as no data is lost.
      const ended = operation?.().catch(() => note(`   the ${during} failed`))
      await pause(delayMs)
      const repair = await fault(target)
      // While an operation restarts one copy, a second one that fails may stop the writes.
      await (isBrief || during === 'switchover' || during === 'new setting'
        ? pause(4 * delayMs)
        : each(ledgers, (ledger) => ledger.untilWritable(besides(target))))
      await repair()
      await ended
      await each(ledgers, (ledger) => ledger.untilWritable(target))
    })()
    await each(ledgers, (ledger) => ledger.appendDuring(() => trouble))
    if (round % 8 !== 4) continue
    await machines.leader()
    await each(ledgers, (ledger) => ledger.check())
    const ledger = pick(random, ledgers)
    const [title, exclusive] = pick(random, Object.entries(exclusiveOperations(machines, ledger)))
    note(`   ${title} of the ${ledger.name}`)
    await exclusive()
  }
}

function everyOperation(next?: ManagedKind['next']): Trial {
  return async (machines, ledgers, note) => {
    const { run, faults } = machines
    // The clients are idle, because Redis may lose its last writes.
    await each(ledgers, (ledger) => ledger.check())
    const [lost = ''] = await each(ledgers, (ledger) => ledger.whole())
    await each(
      ledgers,
      async (ledger) => (await ledger.whole()) === lost || run('db', 'switchover', ledger.database, '--to', lost),
    )
    const repair = faults['emptied disk'](lost)
    await each(ledgers, (ledger) => ledger.untilWritable(besides(lost)))
    await repair()
    await machines.leader()
    await each(ledgers, async (ledger) => {
      await ledger.check()
      await ledger.untilWritable(lost)
      for (const [name, operation] of Object.entries(routineOperations(machines, ledger))) {
        note(`${name} of the ${ledger.name}`)
        assert.deepEqual(
          await ledger.appendDuring(operation),
          [],
          `requests failed during the ${name} of the ${ledger.name}`,
        )
      }
      const last = next && { upgrade: () => upgrade(machines, ledger, next) }
      for (const [name, operation] of Object.entries({ ...exclusiveOperations(machines, ledger), ...last })) {
        await ledger.whole()
        note(`${name} of the ${ledger.name}`)
        await operation()
      }
    })
  }
}

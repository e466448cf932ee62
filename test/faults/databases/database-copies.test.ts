/*
 * Databases with the three copies that they get by default, as a container and as the installed server. Pooled clients on every machine append
 * numbers, and every confirmed one must end up on all copies. The seed chooses the faults and operations, and P2P_TEST_ROUNDS their number.
 */
import { type Machines, NODES, startMachines } from '../support/copies/machines.ts'
import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { DatabaseForm } from '../../../src/base/services/databases.ts'
import { SimulatedRandom } from '../../../src/testing/simulated-random.ts'
import { type Cleanup, eventually } from '../../e2e/support/node-process.ts'
import { pick } from '../../support/generated-projects.ts'
import { SEED } from '../../support/seed.ts'
import { Ledger } from '../support/copies/ledger.ts'
import { exclusiveOperations, routineOperations, upgrade } from '../support/copies/operations.ts'
import { besides, playRound } from '../support/copies/play-round.ts'
import { overlappingFaults, type Round, SEED_OFFSETS, singleFaults } from '../support/copies/rounds.ts'
import { scenario } from '../support/define-scenario.ts'
import { type ManagedKind, managedPostgres, managedRedis } from '../support/round-trip/managed-kinds.ts'
import { NEVER } from '../support/round-trip/place.ts'

const ROUNDS = process.env['P2P_TEST_ROUNDS']
const SINGLE_FAULTS = singleFaults(SEED, Number(ROUNDS ?? 2))
const POSTGRES_15 = managedPostgres()
const POSTGRES_18 = { ...POSTGRES_15, ...POSTGRES_15.next, next: undefined }

type Trial = (machines: Machines, ledgers: Ledger[], note: (text: string) => void) => Promise<void>

scenario('copies-failover', 'the loss of the primary needs nobody, and loses no confirmed write', (cleanup) =>
  withLedgers(cleanup, { ...POSTGRES_15, next: undefined }, lostPrimary, ['program']),
)
scenario('copies-faults15', 'generated faults', (cleanup) =>
  withLedgers(cleanup, POSTGRES_15, generatedFaults(SINGLE_FAULTS)),
)
scenario('copies-faults18', 'generated faults', (cleanup) =>
  withLedgers(cleanup, POSTGRES_18, generatedFaults(SINGLE_FAULTS)),
)
scenario('copies-overlaps-postgres', 'reboots, two faults at once, slow requests and --accept-loss', (cleanup) => {
  const trials = [rebootsAndOverlaps(SEED + SEED_OFFSETS.postgres), slowSwitchover, twoLostCopies]
  return withLedgers(cleanup, POSTGRES_15, inTurn(trials), ['program'])
})
scenario('copies-overlaps-redis', 'reboots, and two faults at once', (cleanup) =>
  withLedgers(cleanup, managedRedis('redis'), rebootsAndOverlaps(SEED + SEED_OFFSETS.redis), ['program']),
)
scenario('copies-overlaps-valkey', 'reboots, and two faults at once', (cleanup) =>
  withLedgers(cleanup, managedRedis('valkey'), rebootsAndOverlaps(SEED + SEED_OFFSETS.valkey), ['program']),
)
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
      await ledger.create()
      await machines.run('backups', 'set', ledger.database, '--to', to, '--cron', NEVER)
    })
    await trial(machines, ledgers, (text) => console.log(`${new Date().toISOString()} ${text}`))
    await each(ledgers, (ledger) => ledger.check())
  } catch (error) {
    console.log(machines.logs(), JSON.stringify(await each(ledgers, (ledger) => ledger.status())))
    throw error
  }
  return `seed ${SEED}: ${ledgers.map(({ confirmed, name }) => `${confirmed.length} numbers in the ${name}`).join(', ')}`
}

/** Fails only when all work has ended. Work that outlived the machines would keep the process from exiting and printing the error. */
async function each<T>(ledgers: Ledger[], work: (ledger: Ledger) => Promise<T>): Promise<T[]> {
  const results = ledgers.map(work)
  await Promise.allSettled(results)
  return Promise.all(results)
}

function inTurn(trials: readonly Trial[]): Trial {
  return async (...stage) => {
    for (const trial of trials) await trial(...stage)
  }
}

async function lostPrimary(...[machines, ledgers, note]: Parameters<Trial>): Promise<void> {
  const [ledger] = ledgers as [Ledger]
  const primary = await ledger.whole()
  note(`power cut on ${primary} (leader ${await machines.leader()})`)

  await ledger.appendDuring(async () => {
    await ledger.untilWritable(primary)
    const repair = machines.faults['power cut'](primary)
    await ledger.untilWritable(besides(primary))
    await eventually(
      () => machines.attempt('why', ledger.database),
      ({ stdout }) => stdout.includes('tolerates no further failure'),
    )

    note(`end of the power cut on ${primary}`)
    await repair()
  })

  await ledger.whole()
  assert.match(await machines.run('data', ledger.database), new RegExp(`${primary}-\\w+`))
}

async function slowSwitchover(...[{ run }, ledgers, note]: Parameters<Trial>): Promise<void> {
  const [ledger] = ledgers as [Ledger]
  note(`switchover from ${await ledger.whole()} during slow requests`)

  const failures = await ledger.appendDuring(() => run('db', 'switchover', ledger.database), { isSlow: true })
  assert.deepEqual(failures, [], 'slow requests failed during a switchover')
}

async function twoLostCopies(...[machines, ledgers, note]: Parameters<Trial>): Promise<void> {
  const [ledger] = ledgers as [Ledger]
  const { run, faults } = machines
  // The remaining copy then has every number.
  await ledger.check()
  const primary = await ledger.whole()
  const lost = [primary, besides(primary)]
  note(`frozen servers on ${lost.join(' and ')}`)

  // Only the servers stop, so that the coordinators keep their quorum.
  const repairs = lost.map(faults['frozen server'])
  await eventually(
    () => machines.attempt('why', ledger.database),
    ({ stdout }) => stdout.includes('--accept-loss'),
  )
  await assert.rejects(run('db', 'failover', ledger.database), /use --accept-loss/)

  await run('db', 'failover', ledger.database, '--accept-loss')
  assert.equal((await ledger.status())?.copies[0]?.node_id, besides(...lost))
  await ledger.untilWritable(besides(...lost))
  for (const repair of repairs) repair()
}

function generatedFaults(rounds: readonly Round[]): Trial {
  return async (machines, ledgers, note) => {
    const random = new SimulatedRandom(SEED)
    const routine = ledgers.flatMap((ledger) =>
      Object.entries(routineOperations(machines, ledger)).map(([name, run]) => ({ name, run })),
    )
    for (const [index, round] of rounds.entries()) {
      await each(ledgers, (ledger) => ledger.whole())
      const primary = await pick(random, ledgers).whole()
      const operation =
        round.operation === undefined ? undefined : routine[Math.floor(round.operation * routine.length)]
      note(`${index + 1}: primary ${primary}, during ${operation?.name ?? 'nothing'}`)
      const copies = [primary, ...NODES.filter((nodeId) => nodeId !== primary)]
      await playRound({ machines, ledgers, note }, round, copies, operation)
      const isExclusive = index % 8 === 3
      if (!isExclusive && round.steps.length === 1) continue
      await machines.leader()
      await each(ledgers, (ledger) => ledger.check())
      if (!isExclusive) continue
      const ledger = pick(random, ledgers)
      const [title, exclusive] = pick(random, Object.entries(exclusiveOperations(machines, ledger)))
      note(`   ${title} of the ${ledger.name}`)
      await exclusive()
    }
  }
}

function rebootsAndOverlaps(seed: number): Trial {
  return async (machines, ledgers, note) => {
    const [ledger] = ledgers as [Ledger]
    for (const fault of ['clean shutdown', 'shutdown of all machines'] as const) {
      const steps = [{ fault, target: 0, delayMs: 1_000, isBrief: false }]
      await playRound({ machines, ledgers, note }, { steps, repairsLastFirst: false }, [await ledger.whole()])
      await ledger.check()
      assert.deepEqual(await ledger.setAside(), [], `the ${fault} has set data aside`)
    }
    await generatedFaults(overlappingFaults(seed, Number(ROUNDS ?? 2)))(machines, ledgers, note)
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

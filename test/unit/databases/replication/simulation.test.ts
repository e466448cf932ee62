import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seeds } from '../../../support/seed.ts'
import { REDIS_TRAPS, type Trap, TRAPS } from './simulated-copy.ts'
import { Simulation } from './simulation.ts'

const SEEDS = Number(process.env['P2P_SIMULATION_SEEDS'] ?? 200)
const TRAP_SEEDS_MAX = 20_000

/**
 * For each trap that few seeds expose, one that does. These seeds reach rare states, so they also run without their trap. After a change to
 * the simulation, the search for another may take a minute: note its result here.
 */
const RARE_SEEDS: Partial<Record<Trap, number>> = {
  'a position is read before the replay has ended': 170,
  'timelines are not compared': 309,
  'an emptied standby takes part': 784,
  'a removed standby may still confirm': 374,
  'only offsets are compared': 53,
  'a restarted standby forgets its offset': 53,
  'a switchover does not wait for the winner': 123,
  'writes continue after the end of the log has been read': 366,
}

/** With these, Redis once switched over although the end of the primary's log was unknown. */
const FAILED_SEEDS = [210, 386, 588, 681, 932, 1_373, 1_848]

const EVENTS = [
  'a former leader was refused',
  "a former primary's data was reused",
  'a standby was detached',
  'a standby was replaced',
  'an election was given up',
  'failover',
  'switchover',
  'waits for a user',
  'whole again',
]

const ENGINES = [
  {
    engine: 'PostgreSQL',
    traps: TRAPS,
    events: [...EVENTS, 'a standby fell behind', "a former primary's data was redundant"],
  },
  // After a failover, its data may have the only record of a write.
  { engine: 'Redis', traps: REDIS_TRAPS, events: EVENTS },
] as const

for (const { engine, traps, events } of ENGINES) {
  test(`${engine}: no confirmed commit is lost, and the copies become whole again`, async (t) => {
    const counts = new Map<string, number>()
    for (const seed of new Set([...seeds(SEEDS), ...Object.values(RARE_SEEDS), ...FAILED_SEEDS])) {
      const simulation = new Simulation(seed, engine)
      await simulation.run().catch((error: Error) => assert.fail(`Seed ${seed}: ${error.stack}`))
      for (const event of simulation.events) counts.set(event, (counts.get(event) ?? 0) + 1)
    }
    t.diagnostic(JSON.stringify(Object.fromEntries(counts)))
    assert.deepEqual([...counts.keys()].sort(), events.toSorted())
  })

  for (const trap of traps)
    test(`${engine}: the simulation fails if ${trap}`, async (t) => {
      for (const seed of [RARE_SEEDS[trap] ?? [], seeds(TRAP_SEEDS_MAX)].flat()) {
        const failure = await new Simulation(seed, engine, trap).run().catch((error: Error) => error.message)
        if (failure === undefined) continue
        assert.match(failure, engine === 'Redis' ? /^\w .*lacks/ : /^\w .*lacks|^stuck/)
        return t.diagnostic(`seed ${seed}: ${failure.slice(0, 64)}`)
      }
      assert.fail('no seed has found the mistake')
    })
}

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seeds } from '../../../support/seed.ts'
import { REDIS_TRAPS, TRAPS } from './simulated-copy.ts'
import { Simulation } from './simulation.ts'

const SEEDS = Number(process.env['P2P_SIMULATION_SEEDS'] ?? 2_000)
const TRAP_SEEDS_MAX = 20_000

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
    for (const seed of seeds(SEEDS)) {
      const simulation = new Simulation(seed, engine)
      await simulation.run().catch((error: Error) => assert.fail(`Seed ${seed}: ${error.stack}`))
      for (const event of simulation.events) counts.set(event, (counts.get(event) ?? 0) + 1)
    }
    t.diagnostic(JSON.stringify(Object.fromEntries(counts)))
    assert.deepEqual([...counts.keys()].sort(), events.toSorted())
  })

  for (const trap of traps)
    test(`${engine}: the simulation fails if ${trap}`, async (t) => {
      for (const seed of seeds(TRAP_SEEDS_MAX)) {
        const failure = await new Simulation(seed, engine, trap).run().catch((error: Error) => error.message)
        if (failure === undefined) continue
        assert.match(failure, engine === 'Redis' ? /^\w .*lacks/ : /^\w .*lacks|^stuck/)
        return t.diagnostic(`seed ${seed}: ${failure.slice(0, 64)}`)
      }
      assert.fail('no seed has found the mistake')
    })
}

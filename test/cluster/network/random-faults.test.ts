import { test } from 'node:test'
import { env } from 'node:process'
import { createSimulatedCluster, injectRandomFaults } from '../../../src/testing/index.ts'
import { seeds } from '../../support/seed.ts'

/** Run more seeds with P2P_SIMULATION_SEEDS=1000. */
const count = Number(env.P2P_SIMULATION_SEEDS ?? 20)
const nodes = Number(env.P2P_SIMULATION_NODES ?? 10)

for (const seed of seeds(count)) {
  test(`views converge within 30 s after 10 minutes of random faults, seed ${seed}`, async () => {
    const cluster = createSimulatedCluster({ nodes, seed, exampleServices: 1 })
    await cluster.start()
    const history = await injectRandomFaults(cluster, 600_000)
    try {
      await cluster.runUntil('equal views', () => cluster.isConverged(), 30_000)
    } catch (error) {
      throw new Error(`Reproduce with P2P_TEST_SEED=${seed} P2P_SIMULATION_SEEDS=1:\n${history.join('\n')}`, {
        cause: error,
      })
    }
  })
}

import { test } from 'node:test'
import { IS_EXPLORING, seeds } from '../../support/seed.ts'
import { checkWorkflows } from '../../support/tasks/generated-workflows.ts'

const SEEDS = seeds(Number(process.env['P2P_TEST_ROUNDS'] ?? (IS_EXPLORING ? 20 : 2)))

test('in a healthy cluster, every workflow runs once, and keys keep their order', async () => {
  for (const seed of SEEDS) await checkWorkflows(seed, 'none')
})

test('deploys, switchovers, lost messages and failed commits repeat nothing, and cost no attempt', async () => {
  for (const seed of SEEDS) await checkWorkflows(seed, 'interruptions')
})

test('crashes and power cuts lose no task, repeat no saved step and break no order', async () => {
  for (const seed of SEEDS) await checkWorkflows(seed, 'losses')
})

test('after a restore, every workflow still ends with its result, and no attempts overlap', async () => {
  for (const seed of SEEDS) await checkWorkflows(seed, 'restores')
})

import { test } from 'node:test'
import { simulateTwoYears } from '../support/two-years.ts'
import { SEED } from '../../support/seed.ts'

test(`only legitimate machines are members after two years of thefts, sales, moves, outages, clock skew and restores, seed ${SEED}`, async () => {
  await simulateTwoYears({ seed: SEED, machines: 30 })
})

/* Puts generated changes on trial, and counts the healthy ones that are blamed and the broken ones that are not found. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { measureRate } from '../../../support/rate.ts'
import { IS_EXPLORING, SEED } from '../../../support/seed.ts'
import { type Breakage, BREAKAGES, GeneratedProject } from './generated-project.ts'
import type { TrialWorld } from './trial-world.ts'

const CHANGES = Number(process.env['P2P_SIMULATION_SEEDS'] ?? (IS_EXPLORING ? 3_000 : 200))
const FOUND_S_MAX = 120
const CIRCUMSTANCES = 15

/**
 * The target is 1 in 1,000, but fewer changes can only rule out a higher rate. The usual rate is so close to the target that a fresh seed
 * may take tens of thousands of changes, and an hour or more.
 */
const ONE_IN = Math.min(1_000, CHANGES / 2)

/** Returns the problems that name a revision as the time at which they began. */
function suspicionsOf(world: TrialWorld): string[] {
  return world.findings.flatMap(({ detail }) => (detail.includes('Since revision') ? detail : []))
}

test(`fewer than 1 in ${ONE_IN} healthy changes fail their trial`, async (t) => {
  const met = new Set<string>()
  const blamed: string[] = []
  const counts = { undone: 0, suspected: 0, failed: 0 }

  const rate = await measureRate({ usual: 1 / 1_600, limit: 1 / ONE_IN, trialsMin: CHANGES }, async (index) => {
    const project = new GeneratedProject(SEED + index)
    let wasSuspected = false
    const world = await project.run((each) => {
      wasSuspected ||= suspicionsOf(each).length > 0
      return false
    })

    for (const name of project.met) met.add(name)
    for (const number of world.failed) blamed.push(`seed ${SEED + index}: ${world.failureOf(number).detail}`)
    counts.undone += world.undone.length
    counts.failed += Number(world.failed.length > 0)
    counts.suspected += Number(wasSuspected)
    return world.blamed.length > 0
  })

  const summary = `${rate.events} of ${rate.trials} blamed, ${counts.undone} undone, ${counts.failed} shown as failed, ${counts.suspected} named in a problem`
  t.diagnostic([summary, ...blamed].join('\n'))
  assert.ok(rate.isBelowLimit)
  assert.ok(counts.suspected <= Math.max(2, rate.trials / 20), 'too many were named in a problem')
  assert.ok(counts.failed <= Math.max(4, rate.trials / 50), 'too many are shown as failed')
  if (rate.trials >= 400) assert.equal(met.size, CIRCUMSTANCES, `only these occurred: ${[...met].join(', ')}`)
})

const SYMPTOMS: Record<Breakage, RegExp> = {
  'a route': /GET \/checkout fails/,
  'half of the requests': /GET \/checkout fails/,
  'one visitor in eight': /GET \/checkout fails/,
  'the sign-in': /GET \/account returns 401/,
  'the redirect after a sign-in': /GET \/session redirects to \/login,/,
  'a page': /no longer send the requests/,
  'a method': /reserve fails/,
  'a task, with retries': /reserve fails/,
  'a worker': /it logs errors/,
}

for (const breakage of BREAKAGES) {
  test(`a change that breaks ${breakage} is found within two minutes`, async (t) => {
    const foundS: number[] = []
    let undone = 0
    // A small share may not have met enough visitors by then.
    const limits = breakage === 'one visitor in eight' ? { usual: 0.4, limit: 0.6 } : { usual: 0.05, limit: 0.2 }

    const missed = await measureRate({ ...limits, trialsMin: CHANGES / 20 }, async (index) => {
      let firstS: number | undefined
      const world = await new GeneratedProject(SEED + index, breakage).run((each, atS) => {
        if (suspicionsOf(each).some((text) => SYMPTOMS[breakage].test(text))) firstS ??= atS
        return atS >= FOUND_S_MAX || each.undone.length > 0
      })

      if (firstS !== undefined) foundS.push(firstS)
      undone += world.undone.length
      return firstS === undefined
    })

    foundS.sort((a, b) => a - b)
    const [median, late] = [0.5, 0.95].map((quantile) => foundS[Math.floor(quantile * foundS.length)])
    t.diagnostic(`${foundS.length} of ${missed.trials} found (median ${median} s, p95 ${late} s), ${undone} undone`)
    assert.ok(missed.isBelowLimit)
  })
}

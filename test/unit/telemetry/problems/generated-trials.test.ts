/* Puts healthy changes on trial amid generated errors, crashes, outages and changes of leader, and counts those that are blamed. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedRandom } from '../../../../src/testing/index.ts'
import { measureRate } from '../../../support/rate.ts'
import { IS_EXPLORING, SEED } from '../../../support/seed.ts'
import { TrialWorld } from './trial-world.ts'

const CHANGES = Number(process.env['P2P_SIMULATION_SEEDS'] ?? (IS_EXPLORING ? 3_000 : 400))
const STEP_S = 5
const BEFORE_S = 300
const AFTER_S = 660
/** The leader notices this late that the node of a database is lost. */
const DETECTION_S = 15

/** Draws what happens around a change at second 0. */
function drawCircumstances(random: SimulatedRandom) {
  const between = (min: number, max: number): number => min * (max / min) ** random.float()
  const chance = (probability: number): boolean => random.float() < probability
  const period = (probability: number, minS: number, maxS: number) => {
    const fromS = chance(probability) ? random.float() * (BEFORE_S + AFTER_S) - BEFORE_S : Infinity
    const toS = fromS + between(minS, maxS)
    return (atS: number): boolean => atS >= fromS && atS < toS
  }

  return {
    chance,
    routes: ['/', '/checkout', '/search'].map((path) => ({
      path,
      perS: between(0.01, 3),
      usualShare: chance(0.3) ? between(0.001, 0.05) : 0,
    })),
    incidents: {
      burst: period(0.5, 2, 30),
      scan: period(0.5, 10, 300),
      lostNode: period(0.2, 10, 400),
      externalOutage: period(0.02, 10, 400),
      newLeader: period(0.1, STEP_S, STEP_S),
      nextChange: period(0.3, STEP_S, STEP_S),
    },
    /** Some workers have always crashed now and then. */
    crashGapS: chance(0.1) ? between(60, 86_400) : Infinity,
    crashesInOutages: chance(0.4),
    /** Not every driver's error is recognised as a lost connection. */
    outageCause: chance(0.8) ? 'dependency' : 'exit',
  }
}

function sendRequests(world: TrialWorld, random: SimulatedRandom, path: string, perS: number, share: number): void {
  const gapS = (): number => -Math.log(1 - random.float()) / perS
  for (let atS = gapS(); atS < STEP_S; atS += gapS())
    world.request(path, random.float() < share ? 500 : 200, `192.0.2.${Math.floor(random.float() * 50)}`)
}

async function simulate(seed: number, met: Set<string>): Promise<TrialWorld> {
  const random = new SimulatedRandom(seed)
  const { chance, routes, incidents, crashGapS, crashesInOutages, outageCause } = drawCircumstances(random)
  const world = await TrialWorld.open()
  let startedMs = 0
  const crash = (cause: string, ranMs = world.clock.nowMs() - startedMs - random.float() * 4_000): void => {
    world.crash('worker', ranMs, { cause })
    startedMs = world.clock.nowMs()
    met.add('crash')
  }
  if (crashGapS < Infinity) await world.run(3_000, () => chance(30 / crashGapS) && crash('exit'), 30)

  let wasDown = false
  for (let atS = -BEFORE_S; atS < AFTER_S; atS += STEP_S) {
    for (const [name, isActive] of Object.entries(incidents)) if (isActive(atS)) met.add(name)
    if (incidents.newLeader(atS)) await world.electLeader()
    if (atS === 0 || (atS > 0 && incidents.nextChange(atS))) {
      await world.change()
      startedMs = world.clock.nowMs()
    }

    const isDown = incidents.lostNode(atS) || incidents.externalOutage(atS)
    world.isDatabaseDown = incidents.lostNode(atS) && incidents.lostNode(atS - DETECTION_S)
    for (const { path, perS, usualShare } of routes)
      sendRequests(world, random, path, perS, isDown || incidents.burst(atS) ? 1 : usualShare)
    if (incidents.scan(atS))
      for (const path of ['/.env', '/search']) if (chance(0.1)) world.request(path, 500, '203.0.113.1')
    await world.run(STEP_S, undefined, STEP_S)

    if (isDown && crashesInOutages) crash(outageCause, wasDown ? 500 : undefined)
    else if (chance(STEP_S / crashGapS)) crash('exit')
    wasDown = isDown
  }
  return world
}

/** The target is 1 in 1,000, but fewer changes can only rule out a higher rate. */
const ONE_IN = Math.min(1_000, CHANGES / 2)

test(`fewer than 1 in ${ONE_IN} healthy changes fail their trial`, async (t) => {
  const met = new Set<string>()
  const blamed: string[] = []
  let undone = 0

  const rate = await measureRate({ usual: 1 / 2_500, limit: 1 / ONE_IN, trialsMin: CHANGES }, async (index) => {
    const world = await simulate(SEED + index, met)
    for (const number of world.blamed) blamed.push(`seed ${SEED + index}: ${world.failureOf(number).detail}`)
    undone += world.undone.length
    return world.blamed.length > 0
  })

  t.diagnostic([`${rate.events} of ${rate.trials} blamed, ${undone} undone`, ...blamed].join('\n'))
  assert.ok(rate.isBelowLimit)
  if (rate.trials >= 400) assert.equal(met.size, 7, `only these occurred: ${[...met].join(', ')}`)
})

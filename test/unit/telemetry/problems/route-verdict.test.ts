/* Sends generated traffic through a gateway's counters, around a deploy that is healthy or breaks one route, and counts the deploys that get blamed. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { collectFailingRoutes } from '../../../../src/gateway/coordinator/collect-routes.ts'
import { RouteCounter, routeOf } from '../../../../src/gateway/process/route-counter.ts'
import { RouteHistory } from '../../../../src/gateway/route-history.ts'
import { judgeRoute } from '../../../../src/telemetry/problems/route-verdict.ts'
import { SimulatedRandom } from '../../../../src/testing/index.ts'
import { measureRate } from '../../../support/rate.ts'
import { SEED } from '../../../support/seed.ts'

const DEPLOYS = Number(process.env['P2P_SIMULATION_SEEDS'] ?? 3_000)
const HOST = 'shop.example'
const STEP_S = 5
/** Traffic runs for this long before and after the deploy. */
const SPAN_S = 600
const PATHS = ['/checkout', '/', '/orders/17', '/search', '/app.js']
const SCANNED = ['/.env', '/wp-login.php', '/%ff', '/cgi-bin/luci', '/search']

/** @param brokenShare the share of checkouts that the new version fails */
async function simulate(seed: number, brokenShare: number) {
  const random = new SimulatedRandom(seed)
  const between = (min: number, max: number) => min * (max / min) ** random.float()
  const chance = (probability: number) => random.float() < probability
  const period = (probability: number, minS: number, maxS: number) => {
    const fromS = chance(probability) ? (2 * random.float() - 1) * SPAN_S : Infinity
    const toS = fromS + between(minS, maxS)
    return (atS: number) => atS >= fromS && atS < toS
  }
  const routes = PATHS.map((path, index) => ({
    path,
    perS: brokenShare > 0 && index === 0 ? between(0.3, 3) : between(0.01, 3),
    usual: chance(0.3) ? between(0.001, 0.05) : 0,
    isBursting: period(0.2, 2, 30),
  }))
  const isBursting = period(0.5, 2, 30)
  const isScanning = period(0.5, 10, 300)
  // The leader sees the outage of a database in the cluster, but not that of one elsewhere.
  const isOwnDown = period(brokenShare > 0 ? 0 : 0.2, 10, 400)
  const isOtherDown = period(0.02, 10, 400)
  const zeroMs = 1e12 + random.float() * 3.6e6
  const change = { startedAtMs: zeroMs - between(1, 20) * 1_000, endedAtMs: zeroMs + 5_000 }
  let nowMs = 0
  let outageMs = 0
  let failedMs = 0
  const counter = new RouteCounter()
  const history = new RouteHistory({ nowMs: () => nowMs })
  history.setHosts(new Set([HOST]))
  const count = (path: string, status: number) => {
    const route = counter.of(HOST, routeOf('GET', path), status)
    route.requests++
    route.failures += Number(status >= 500)
    if (status >= 500) failedMs = nowMs
  }
  const seen = { burst: false, scan: false, outage: false, failing: false }
  for (let atS = -SPAN_S; atS < SPAN_S; atS += STEP_S) {
    nowMs = zeroMs + (atS + STEP_S) * 1_000
    const isDown = isOwnDown(atS) || isOtherDown(atS)
    if (isOwnDown(atS)) outageMs = nowMs + 10_000
    for (const { path, perS, usual, isBursting: isOwnBurst } of routes) {
      const isFailing = (isDown && path !== '/app.js') || isBursting(atS) || isOwnBurst(atS)
      const share = isFailing ? 1 : atS >= 0 && path === '/checkout' ? Math.max(usual, brokenShare) : usual
      const gapS = () => -Math.log(1 - random.float()) / perS
      for (let s = gapS(); s < STEP_S; s += gapS()) count(path, chance(share) ? 500 : 200)
    }
    if (isScanning(atS)) for (const path of SCANNED) if (chance(0.3)) count(path, chance(0.3) ? 500 : 404)
    history.add(counter.take())
    if (atS < 0) continue
    seen.burst ||= isBursting(atS)
    seen.scan ||= isScanning(atS)
    seen.outage ||= isDown
    if (nowMs - failedMs > 70_000 || atS % (atS > 120 ? 60 : 15) !== 0) continue
    const failing = await collectFailingRoutes(
      ['g'],
      async () => ({ routes: history.failing(HOST) }),
      () => nowMs,
    )
    for (const [route, slots] of failing) {
      const { kind } = judgeRoute(route, slots, { nowMs, change, outageMs }) ?? {}
      if (kind === 'regressed') return { seed, ...seen, blamed: route, atS }
      seen.failing ||= kind === 'failing'
    }
  }
  return { seed, ...seen, blamed: undefined, atS: Infinity }
}

test('fewer than 1 in 1,000 healthy deploys are blamed, despite scanners, bursts of errors and outages', async (t) => {
  // The few deploys of `npm test` can only rule out a much higher rate.
  const limit = Math.max(1 / 1_000, 2 / DEPLOYS)
  const results: Awaited<ReturnType<typeof simulate>>[] = []
  const rate = await measureRate({ usual: 1 / 2_500, limit, trialsMin: DEPLOYS }, async (index) => {
    const result = await simulate(SEED + index, 0)
    results.push(result)
    return result.blamed !== undefined
  })

  t.diagnostic(`${rate.events} of ${rate.trials} blamed`)
  assert.ok(rate.isBelowLimit, JSON.stringify(results.filter((each) => each.blamed)))
  for (const kind of ['burst', 'scan', 'outage', 'failing'] as const)
    assert.ok(results.filter((each) => each[kind]).length > results.length / 20, `too few deploys met a ${kind}`)
})

test('an early error does not get a deploy blamed for a later burst or outage', async () => {
  for (const seed of [600_003_353, 600_003_830, 600_004_364, 600_007_599, 600_017_657])
    assert.equal((await simulate(seed, 0)).blamed, undefined, `seed ${seed}`)
})

for (const share of [1, 0.5]) {
  test(`a deploy that fails ${100 * share} % of one route is blamed within two minutes`, async (t) => {
    const trialsMin = Math.max(50, DEPLOYS / 10)
    const missed = await measureRate({ usual: 0.03, limit: 0.1, trialsMin }, async (index) => {
      const { blamed, atS } = await simulate(SEED + index, share)
      return blamed !== 'GET /checkout' || atS > 120
    })

    t.diagnostic(`${missed.events} of ${missed.trials} missed`)
    assert.ok(missed.isBelowLimit)
  })
}

test('a failing route is reported without a deploy, until it works again or its errors are old', () => {
  const slot = (atS: number, requests: number, failures: number) => ({
    fromMs: atS * 1_000,
    toMs: (atS + 5) * 1_000,
    requests,
    failures,
  })
  const slots = [slot(0, 500, 0), slot(100, 4, 4), slot(110, 4, 4)]
  const at = (atS: number, outageMs = 0) => ({ nowMs: atS * 1_000, outageMs })
  assert.deepEqual(judgeRoute('GET /a', slots, at(120)), {
    kind: 'failing',
    sinceMs: 100_000,
    requests: 8,
    failures: 8,
  })
  assert.equal(judgeRoute('GET /a', [...slots, slot(115, 2, 0)], at(120)), undefined)
  assert.equal(judgeRoute('GET /a', slots, at(500)), undefined)
  assert.equal(judgeRoute('GET /a', slots, at(120, 115_000)), undefined, 'an outage explains them')
  assert.equal(judgeRoute('GET /.env', slots.slice(1), at(120)), undefined, 'it has never worked')
})

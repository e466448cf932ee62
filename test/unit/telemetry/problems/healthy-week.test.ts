import assert from 'node:assert/strict'
import { test } from 'node:test'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../../../src/base/time.ts'
import { IS_EXPLORING, SEED } from '../../../support/seed.ts'
import { SimulatedVisitors, type Visit } from './simulated-visitors.ts'

/** The 5 s that a node's report may take are not simulated. */
const FOUND_WITHIN_MS = 84_000
/** Two days have every daily event, both with and without a history of it. */
const HEALTHY_DAYS = IS_EXPLORING ? 7 : 2
const PAGES = [
  ['/', 15],
  ['/products/17', 60],
  ['/cart', 120],
  ['/search', 400],
] as const

/** A site with everything that looks slow, but is not. */
class HealthySite {
  /** An incident adds this to every page. */
  delayMs = 0
  readonly #visitors: SimulatedVisitors
  readonly #startedAtMs: number
  #coldUntilMs = 0
  #lastPageMs = 0
  #isReporting = false

  /** @param peakGapMs the mean time between two pages in the busiest hour */
  constructor(visitors: SimulatedVisitors, peakGapMs: number) {
    this.#visitors = visitors
    this.#startedAtMs = DAY_MS * visitors.random.float()
    const every = (gapMs: number, visit: () => Visit): void =>
      visitors.arrive(() => visitors.exponential(gapMs / this.#load()), visit)

    every(peakGapMs, () => this.page())
    every(20 * peakGapMs, () => ({ url: '/thumbnail', waitMs: visitors.around(this.#chance(0.8) ? 4 : 1_500) }))
    every(30 * peakGapMs, () => ({ url: '/wp-login.php', status: 404, waitMs: 2 }))
    every(2 * MINUTE_MS, () => ({ url: '/events', waitMs: visitors.around(8), streamMs: visitors.around(600_000) }))
    every(MINUTE_MS, () => ({ url: '/files/7', waitMs: visitors.around(20), streamMs: visitors.around(40_000, 1.5) }))
    every(MINUTE_MS, () => ({ url: '/photos', waitMs: visitors.around(80), uploadMs: this.#uploadMs() }))

    for (let client = 0; client < 2; client++) visitors.loop(() => this.#longPoll())
    visitors.after(DAY_MS - this.#timeOfDayMs(), () => this.#runReports())
    this.#restart()
  }

  page(): Visit {
    const { random, world } = this.#visitors
    const nowMs = world.clock.nowMs()
    const [url, medianMs] = PAGES[Math.floor(random.float() ** 2 * PAGES.length)] ?? PAGES[0]

    const contention = (1 + 1.5 * this.#load() ** 4) * (this.#isReporting ? 2 : 1)
    const tailMs = this.#chance(0.02) ? Math.min(50_000, 500 / (1 - random.float())) : 0
    const isCold = nowMs < this.#coldUntilMs || nowMs - this.#lastPageMs > 15 * MINUTE_MS
    const coldMs = isCold ? this.#visitors.around(3_000) : 0
    this.#lastPageMs = nowMs
    return { url, waitMs: this.#visitors.around(medianMs * contention) + tailMs + coldMs + this.delayMs }
  }

  /** News is frequent by day. At night, most polls last until the app's timeout. */
  #longPoll(): Visit {
    const waitMs = Math.min(25_000, this.#visitors.exponential(3_000 / this.#load()))
    return { url: '/api/updates', waitMs, timeoutMs: this.#chance(0.01) ? waitMs / 2 : Infinity }
  }

  /** For one hour of the day, all uploads come from phones with a poor connection. */
  #uploadMs(): number {
    const isCommute = Math.floor(this.#timeOfDayMs() / HOUR_MS) === 17
    return this.#visitors.around(isCommute ? 60_000 : 200)
  }

  #runReports(done = 0): void {
    this.#isReporting = done < 12
    if (done === 0) this.#visitors.after(DAY_MS, () => this.#runReports())
    if (!this.#isReporting) return

    const report = { url: `/reports/${done}`, waitMs: this.#visitors.around(40_000) }
    this.#visitors.send(report, () => this.#runReports(done + 1))
  }

  #restart(): void {
    const { world } = this.#visitors
    this.#coldUntilMs = world.clock.nowMs() + 20_000
    void world.change()
    this.#visitors.after(this.#visitors.around(8 * HOUR_MS), () => this.#restart())
  }

  /** Goes from 0.05 at midnight to 1 at noon. */
  #load(): number {
    return 0.05 + 0.95 * Math.sin((Math.PI * this.#timeOfDayMs()) / DAY_MS) ** 4
  }

  #timeOfDayMs(): number {
    return (this.#startedAtMs + this.#visitors.world.clock.nowMs()) % DAY_MS
  }

  #chance(share: number): boolean {
    return this.#visitors.random.float() < share
  }
}

for (const [kind, peakGapMs] of Object.entries({ busy: 700, quiet: 20_000 })) {
  test(`${HEALTHY_DAYS} healthy days of a ${kind} site raise no problem, but each slowdown after them does`, async () => {
    const visitors = await SimulatedVisitors.open(SEED)
    const site = new HealthySite(visitors, peakGapMs)
    const { world } = visitors

    await visitors.run(HEALTHY_DAYS * DAY_MS, () => visitors.problem)
    assert.equal(
      visitors.problem?.detail,
      undefined,
      `seed ${SEED}, hour ${world.clock.nowMs() / HOUR_MS}: ${visitors.problem?.detail}`,
    )

    // Nobody can notice a slowdown at an hour without visitors.
    visitors.arrive(
      () => 4_000,
      () => site.page(),
    )
    for (const delayMs of [3_000, 12_000, 50_000]) {
      await visitors.run(visitors.around(HOUR_MS))
      site.delayMs = delayMs
      const isFound = await visitors.run(FOUND_WITHIN_MS, () => visitors.problem?.cause === 'slow')
      assert.ok(isFound, `seed ${SEED}: a delay of ${delayMs} ms is found`)

      site.delayMs = 0
      assert.ok(await visitors.run(5 * MINUTE_MS, () => !visitors.problem), `seed ${SEED}: the problem ends`)
    }
    assert.deepEqual([world.blamed, world.undone], [[], []])
  })
}

test('a slowdown stays a problem for longer than the history of its route, and is accepted after three days', async () => {
  const visitors = await SimulatedVisitors.open(SEED)
  let waitMs = 20
  visitors.arrive(
    () => 10_000,
    () => ({ url: '/', waitMs }),
  )
  await visitors.run(10 * MINUTE_MS)

  waitMs = 5_000
  await visitors.run(FOUND_WITHIN_MS)
  await visitors.run(3 * DAY_MS - HOUR_MS, () => !visitors.problem)
  assert.match(visitors.problem?.detail ?? '', /instead of the usual 20 ms/)

  await visitors.run(HOUR_MS)
  assert.equal(await visitors.run(HOUR_MS, () => visitors.problem), false)

  waitMs = 40_000
  assert.ok(await visitors.run(2 * MINUTE_MS, () => visitors.problem), 'the new norm is watched too')
})

import { MINUTE_MS } from '../../base/time.ts'

/** A cold start, a pause for garbage collection or a burst of visitors is over sooner. */
const LASTED_MS_MIN = 45_000
/** Low enough to notice that one of two instances is slow. */
const SLOW_SHARE_MIN = 0.35
/** A report with a smaller share of slow requests counts as normal. */
const REPORT_SHARE_MIN = 0.25
/** The route's past must make the streak less likely than e^-18, or about 1 in 60 million. */
const SURPRISE_MIN = 18
const OBSERVATIONS_MAX = 40
/** A streak ends after this many normal reports in a row, or after fewer that are spread over a longer time. */
const RECOVERY = { reports: 10, sparseReports: 2, sparseMs: 45_000, withHostMs: 15_000 }
/** Without any requests, a streak ends after this many of its usual gaps between them, within these bounds. */
const IDLE = { gaps: 8, msMin: MINUTE_MS, msMax: 10 * MINUTE_MS }
/** If this many requests are stuck, and nothing else happens, each further interval counts as a slow report. */
const STUCK = { requestsMin: 3, everyMs: 6_000 }

/** What one report of the gateway process says about some requests. */
export interface Verdicts {
  /** Requests that have either got a prompt response, or become slow, since the last report. */
  requests: number
  slow: number
  /** How many of them would have been slow in the past. */
  expectedSlow: number
  /** Slow requests that are still waiting. */
  unanswered: number
}

/** The requests of one report share their fate, so together they count as one observation. */
interface Observation {
  atMs: number
  slowShare: number
  expectedShare: number
}

export function isSlowReport({ requests, slow }: Verdicts): boolean {
  return slow > 0 && slow >= REPORT_SHARE_MIN * requests
}

/** A period with slow requests. It is confirmed once it has lasted too long for a hiccup, and cannot be chance. */
export class SlowStreak {
  sinceMs: number
  isConfirmed = false
  requests = 0
  slowRequests = 0
  readonly #observations: Observation[] = []
  #lastSlowMs: number
  #normalInRow = 0

  constructor(nowMs: number) {
    this.sinceMs = nowMs
    this.#lastSlowMs = nowMs
  }

  add(verdicts: Verdicts, nowMs: number): void {
    const { requests, slow, expectedSlow, unanswered } = verdicts
    this.requests += requests
    this.slowRequests += slow
    if (requests > 0) {
      this.#observe({ atMs: nowMs, slowShare: slow / requests, expectedShare: expectedSlow / requests })
      return
    }

    const last = this.#observations.at(-1)
    const isStuck = unanswered >= STUCK.requestsMin && this.#normalInRow === 0
    if (last && isStuck && nowMs - last.atMs >= STUCK.everyMs) this.#observe({ ...last, atMs: nowMs, slowShare: 1 })
  }

  /** @param hasHostRecovered spares a rare route the wait for requests of its own */
  hasEnded(nowMs: number, hasHostRecovered = false): boolean {
    const quietMs = nowMs - this.#lastSlowMs
    if (hasHostRecovered && quietMs >= RECOVERY.withHostMs) return true
    if (this.#normalInRow >= RECOVERY.reports || quietMs >= IDLE.msMax) return true
    if (this.#normalInRow >= RECOVERY.sparseReports && quietMs >= RECOVERY.sparseMs) return true

    const gapMs = (this.#lastSlowMs - (this.#observations[0]?.atMs ?? 0)) / this.#observations.length
    return this.isConfirmed && quietMs >= Math.max(IDLE.msMin, IDLE.gaps * gapMs)
  }

  #observe(observation: Observation): void {
    const observations = this.#observations
    if (observations.push(observation) > OBSERVATIONS_MAX) observations.shift()
    if (observation.slowShare < REPORT_SHARE_MIN) {
      this.#normalInRow++
      return
    }

    this.#normalInRow = 0
    this.#lastSlowMs = observation.atMs
    if (this.isConfirmed) return

    // A stray slow request may have opened the streak before the slowdown began.
    const first = observations.findLast(
      ({ atMs, slowShare }, index) =>
        observation.atMs - atMs >= LASTED_MS_MIN &&
        slowShare >= REPORT_SHARE_MIN &&
        isConvincing(observations.slice(index)),
    )
    if (!first) return

    this.isConfirmed = true
    this.sinceMs = first.atMs
  }
}

function isConvincing(observations: readonly Observation[]): boolean {
  // Each half must have its part of the evidence, or one stray request and a later hiccup would pass for a slowdown.
  const middleMs = ((observations[0]?.atMs ?? 0) + (observations.at(-1)?.atMs ?? 0)) / 2
  const earlier = observations.filter(({ atMs }) => atMs < middleMs)
  const halves = [earlier, observations.slice(earlier.length)]
  return surpriseOf(observations) >= SURPRISE_MIN && halves.every((half) => surpriseOf(half) >= SURPRISE_MIN / 3)
}

/** Returns the exponent of the Chernoff bound on the chance of so many slow observations, or 0 if too few are slow. */
function surpriseOf(observations: readonly Observation[]): number {
  const count = observations.length
  const share = observations.reduce((sum, { slowShare }) => sum + slowShare, 0) / count
  const expected = observations.reduce((sum, { expectedShare }) => sum + expectedShare, 0) / count
  if (share < Math.max(SLOW_SHARE_MIN, expected)) return 0

  const ofPrompt = share < 1 ? (1 - share) * Math.log((1 - share) / (1 - expected)) : 0
  return count * (share * Math.log(share / expected) + ofPrompt)
}

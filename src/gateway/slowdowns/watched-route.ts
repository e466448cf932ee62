import {
  addHistogram,
  countOf,
  type DurationHistogram,
  longerThan,
  percentileMs,
} from '../../base/duration-histogram.ts'
import { DAY_MS, HOUR_MS } from '../../base/time.ts'
import type { RouteWaits } from '../contract/route-waits.ts'
import type { SlowRoute } from '../contract/slow-routes.ts'
import { type Norm, RouteBaseline } from './route-baseline.ts'
import { isSlowReport, SlowStreak, type Verdicts } from './slow-streak.ts'

/** Waits stand for the time since the route's previous ones, within these bounds. */
const WEIGHT_MS = { min: 2_000, max: 30_000 }
/** A slowdown that nobody has fixed in this time is taken to be intended. It outlasts a weekend. */
const ACCEPTED_AFTER_MS = 3 * DAY_MS
const UNUSED_MS_MAX = { withNorm: 8 * DAY_MS, withoutNorm: 6 * HOUR_MS }
const LATEST_WAITS_MAX = 31

/** What a route remembers during a streak. */
interface Episode {
  streak: SlowStreak
  /** These waits are withheld from the baseline, so that an incident does not become its own norm. */
  withheld: DurationHistogram
  /** The median slow wait of each of the latest reports. */
  latestWaitsMs: number[]
  /** When a slow request was last waiting. */
  lastSlowMs: number
  usualHostRate: number
  /** Whether the whole host was confirmed to be slow meanwhile. */
  isOfSlowHost: boolean
}

export interface HostState {
  nowMs: number
  isSlow: boolean
  /** Requests per second. */
  usualRate: number
}

/** Compares the waits of one route with its past. */
export class WatchedRoute {
  #baseline = new RouteBaseline()
  #episode: Episode | undefined
  /** The waits that were open at the last report. */
  #open: DurationHistogram = []
  readonly #firstMs: number
  #lastNormalMs: number
  #lastEndedMs: number | undefined
  /** Since when it has had nothing but streaks. Idle nights end a streak, but do not restart this time. */
  #abnormalSinceMs: number | undefined

  constructor(nowMs: number) {
    this.#firstMs = this.#lastNormalMs = nowMs
  }

  /** Whether it also needs the reports that do not mention it. */
  get isActive(): boolean {
    return this.#episode !== undefined || this.#open.length > 0
  }

  isUnused(nowMs: number): boolean {
    const unusedMsMax = this.#baseline.norm ? UNUSED_MS_MAX.withNorm : UNUSED_MS_MAX.withoutNorm
    return !this.isActive && nowMs - (this.#lastEndedMs ?? this.#firstMs) > unusedMsMax
  }

  /** @returns undefined while the route has no past to compare with */
  add(waits: RouteWaits, host: HostState): Verdicts | undefined {
    const { nowMs } = host
    const { norm } = this.#baseline
    const verdicts = norm && judge(waits, this.#open, norm)
    // A first request often meets a cold cache, so it weighs least.
    const gapMs = nowMs - (this.#lastEndedMs ?? nowMs)
    const weightMs = Math.min(WEIGHT_MS.max, Math.max(WEIGHT_MS.min, gapMs))
    this.#open = waits.open
    if (waits.ended.length > 0) this.#lastEndedMs = nowMs

    if (verdicts && isSlowReport(verdicts)) this.#episode ??= beginEpisode(host)
    else if ((verdicts?.requests ?? 1) > 0 && !this.#episode?.streak.isConfirmed) this.#lastNormalMs = nowMs

    const episode = this.#episode
    if (!episode || !norm || !verdicts) {
      // A route that is first visited during an incident must not take that for normal.
      if (norm || !host.isSlow) this.#baseline.learn(waits.ended, weightMs, nowMs)
      if (waits.ended.length > 0) this.#abnormalSinceMs = undefined
      return verdicts
    }

    episode.streak.add(verdicts, nowMs)
    episode.isOfSlowHost ||= host.isSlow
    addHistogram(episode.withheld, waits.ended, weightMs / countOf(waits.ended))
    addLatestWait(episode, waits, norm)
    if (verdicts.unanswered + countOf(longerThan(waits.ended, norm.limitMs)) > 0) episode.lastSlowMs = nowMs
    this.#endIfOver(episode, host)
    return verdicts
  }

  /** Describes the route's slowdown. If the whole host is slow, the route needs no confirmation of its own. */
  slowdown(nowMs: number, isHostSlow: boolean): Omit<SlowRoute, 'route'> | undefined {
    const { norm } = this.#baseline
    if (!this.#episode || !norm) return undefined

    const { streak, latestWaitsMs, lastSlowMs, usualHostRate } = this.#episode
    const isMostlySlow = 2 * streak.slowRequests > streak.requests
    if (!streak.isConfirmed && !(isHostSlow && isMostlySlow)) return undefined

    const overdue = longerThan(this.#open, norm.limitMs)
    const unanswered = countOf(overdue)
    const endedMs = latestWaitsMs.toSorted((a, b) => a - b)[latestWaitsMs.length >>> 1] ?? norm.limitMs
    const openMs = unanswered > latestWaitsMs.length ? percentileMs(overdue, 0.5) : undefined
    return {
      wait_ms: Math.max(endedMs, openMs ?? 0),
      usual_ms: norm.medianMs,
      lasted_ms: nowMs - streak.sinceMs,
      since_normal_ms: nowMs - this.#lastNormalMs,
      since_slow_ms: nowMs - lastSlowMs,
      watched_ms: nowMs - this.#firstMs,
      requests: streak.requests,
      slow_requests: streak.slowRequests,
      unanswered,
      usual_host_requests_per_s: usualHostRate,
    }
  }

  #endIfOver({ streak, withheld, isOfSlowHost }: Episode, { nowMs, isSlow }: HostState): void {
    this.#abnormalSinceMs ??= nowMs
    const isAccepted = nowMs - this.#abnormalSinceMs >= ACCEPTED_AFTER_MS
    if (!isAccepted && !streak.hasEnded(nowMs, isOfSlowHost && !isSlow)) return

    this.#episode = undefined
    if (isAccepted) this.#baseline = new RouteBaseline()
    else if (!streak.isConfirmed && !isOfSlowHost) this.#baseline.learnHiccup(withheld, nowMs)
  }
}

function beginEpisode({ nowMs, usualRate }: HostState): Episode {
  return {
    streak: new SlowStreak(nowMs),
    withheld: [],
    latestWaitsMs: [],
    lastSlowMs: nowMs,
    usualHostRate: usualRate,
    isOfSlowHost: false,
  }
}

function addLatestWait({ latestWaitsMs }: Episode, { ended }: RouteWaits, { limitMs }: Norm): void {
  const waitMs = percentileMs(longerThan(ended, limitMs), 0.5)
  if (waitMs !== undefined && latestWaitsMs.push(waitMs) > LATEST_WAITS_MAX) latestWaitsMs.shift()
}

/** Counts a request as slow once, when it exceeds the limit, whether or not it ever finishes. */
function judge({ ended, open }: RouteWaits, openBefore: DurationHistogram, { limitMs, slowChance }: Norm): Verdicts {
  const endedLate = countOf(longerThan(ended, limitMs))
  const unanswered = countOf(longerThan(open, limitMs))
  const countedBefore = countOf(longerThan(openBefore, limitMs))

  const slow = Math.max(0, endedLate + unanswered - countedBefore)
  const requests = slow + countOf(ended) - endedLate
  return { requests, slow, expectedSlow: slowChance * requests, unanswered }
}

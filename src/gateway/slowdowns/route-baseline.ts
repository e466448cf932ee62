import {
  addHistogram,
  countOf,
  type DurationHistogram,
  longerThan,
  percentileMs,
} from '../../base/duration-histogram.ts'
import { DAY_MS, MINUTE_MS } from '../../base/time.ts'
import { NOTICEABLE_MS, SLOW_MS_MIN } from '../contract/route-waits.ts'

const REQUESTS_MIN = 5
/** A slow wait is this many times the median, or the larger factor if it is too short to be noticeable. */
const MEDIAN_FACTORS = { noticeable: 4, short: 10 }
/** It is also this many times the 90th percentile, which spares the routes whose times have always varied. */
const TAIL_FACTOR = 2
/** A few requests understate the tail, so it is doubled at this number of them, and widened more below it. */
const FEW_REQUESTS = 30
const SLOW_CHANCE_MIN = 0.01
/** A short past may simply not have met a slow request yet, so this many are assumed. */
const UNSEEN_SLOW_REQUESTS = 0.25
/** The limit rises at most this often, or it would keep ahead of a queue that grows on a young site. */
const RISE_EVERY_MS = 5 * MINUTE_MS
/** One hiccup leaves the 90th percentile alone, but several in a short past move it. */
const HICCUP_SHARE_MAX = 0.04
/** All weights are halved when they add up to this, so that the older past fades. */
const WEIGHT_MS_MAX = 2 * DAY_MS

/** What is normal for a route. */
export interface Norm {
  medianMs: number
  /** A longer wait is slow. */
  limitMs: number
  /** The chance that a request exceeds the limit while nothing is wrong. */
  slowChance: number
}

/** The past waits of one route. They are weighted by time, so a quiet night counts as much as a busy morning. */
export class RouteBaseline {
  /** Undefined while the past is too short. */
  norm: Norm | undefined
  #waits: DurationHistogram = []
  #requests = 0
  #mayRiseAtMs = -Infinity

  /** @param weightMs the time that these waits stand for */
  learn(waits: DurationHistogram, weightMs: number, nowMs: number): void {
    const requests = countOf(waits)
    if (requests === 0) return

    this.#requests += requests
    addHistogram(this.#waits, waits, weightMs / requests)
    this.#update(nowMs)
  }

  /** Learns from a streak that has turned out to be harmless. @param waits already weighted by time */
  learnHiccup(waits: DurationHistogram, nowMs: number): void {
    const slowWeightMs = countOf(longerThan(waits, this.norm?.limitMs ?? 0))
    addHistogram(this.#waits, waits, Math.min(1, (HICCUP_SHARE_MAX * countOf(this.#waits)) / slowWeightMs))
    this.#update(nowMs)
  }

  #update(nowMs: number): void {
    if (this.#requests < REQUESTS_MIN) return
    if (countOf(this.#waits) > WEIGHT_MS_MAX) this.#waits = addHistogram([], this.#waits, 0.5)

    const medianMs = percentileMs(this.#waits, 0.5) ?? 0
    const tailMs = (percentileMs(this.#waits, 0.9) ?? 0) * (1 + FEW_REQUESTS / this.#requests)
    let limitMs = limitFor(medianMs, tailMs)
    if (nowMs >= this.#mayRiseAtMs) this.#mayRiseAtMs = nowMs + RISE_EVERY_MS
    else limitMs = Math.min(limitMs, this.norm?.limitMs ?? Infinity)

    const slowShare = countOf(longerThan(this.#waits, limitMs)) / countOf(this.#waits)
    const slowChance = Math.max(SLOW_CHANCE_MIN, slowShare + UNSEEN_SLOW_REQUESTS / this.#requests)
    this.norm = { medianMs, limitMs, slowChance }
  }
}

function limitFor(medianMs: number, tailMs: number): number {
  const noticeableMs = Math.max(NOTICEABLE_MS, MEDIAN_FACTORS.noticeable * medianMs)
  const shortMs = Math.max(SLOW_MS_MIN, MEDIAN_FACTORS.short * medianMs)
  return Math.max(Math.min(noticeableMs, shortMs), TAIL_FACTOR * tailMs)
}

import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../base/time.ts'
import type { RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { type RequestCounts, totalOf } from '../metrics/recent-requests.ts'
import type { Period } from './recent-changes.ts'

/*
 * The one comparison of a trial: has the share of failures risen with a change? See docs/adr/0092-one-comparison.md.
 *
 * A hidden Markov model describes healthy traffic. Its share of failures stays at one level, except for short bursts
 * and rare moves to another level, such as an outage elsewhere. The rival model adds a move to a worse level at the
 * change. The ratio of their likelihoods is a martingale, so looking at it repeatedly does not weaken it: traffic that
 * follows the first model ever reaches odds of K with a probability of at most 1/K (Ville's inequality).
 */

/** `usual` is how common a level is, and `rise` how often a fault leads to it. */
const LEVELS = [
  { share: 0.0005, usual: 0.6, rise: 0 },
  { share: 0.003, usual: 0.12, rise: 0.03 },
  { share: 0.01, usual: 0.08, rise: 0.03 },
  { share: 0.025, usual: 0.05, rise: 0.04 },
  { share: 0.05, usual: 0.03, rise: 0.05 },
  { share: 0.1, usual: 0.02, rise: 0.12 },
  { share: 0.2, usual: 0.02, rise: 0.1 },
  { share: 0.35, usual: 0.02, rise: 0.08 },
  { share: 0.55, usual: 0.01, rise: 0.08 },
  { share: 0.8, usual: 0.01, rise: 0.06 },
  { share: 0.95, usual: 0.01, rise: 0.06 },
  { share: 0.995, usual: 0.03, rise: 0.35 },
].map((level) => ({ ...level, ofFailure: Math.log(level.share), ofSuccess: Math.log1p(-level.share) }))

/** The mean times between events that no change causes. */
const RISE_EVERY_MS = DAY_MS
const FALL_EVERY_MS = HOUR_MS
const BURST_EVERY_MS = 15 * MINUTE_MS
const BURST_MS = 15_000

/** Requests at about the same time tend to fail together, so a slot of {@link SLOT_MS} counts as no more than this many. */
const INDEPENDENT_REQUESTS_MAX = 20
export const SLOT_MS = 5_000

/** How long after a rollout the counts may still be those of the old version, because they are reported late. */
const REPORT_DELAY_MS_MAX = 6_000
/** How likely a slot that ends with the rollout is to hold counts of the old version. That falls with the square of the remaining delay. */
const MIXED_PROBABILITY_MAX = 0.7
/** The new version's part of such a slot depends on when each node changed and reported. */
const MIXTURES = [
  { ofNewVersion: 0, probability: 0.52 },
  { ofNewVersion: 0.25, probability: 0.12 },
  { ofNewVersion: 0.5, probability: 0.12 },
  { ofNewVersion: 0.7, probability: 0.12 },
  { ofNewVersion: 0.9, probability: 0.12 },
] as const

/** A smaller share, ratio of the odds of failing or number of failures is no regression however certain it is. */
const WORSE = { shareMin: 0.05, oddsRatioMin: 4, failuresMin: 3 }
/** The counts that are quoted for the previous version cover this long. */
const QUOTED_MS = 10 * MINUTE_MS

export interface Comparison extends RequestCounts {
  /** How much likelier the counts are if the change has raised the share of failures than if it has not. */
  odds: number
  /** The first and the latest failure since the change. */
  sinceMs: number
  lastMs: number
  /** The estimated level just before the change, without its bursts. */
  shareBefore: number
  /** The last counts before the change, and the time over which they were collected. */
  before: RequestCounts & { spanMs: number }
}

/** The probability of each level, outside and during a burst. */
interface Belief {
  calm: number[]
  bursting: number[]
}

/**
 * @param slots oldest first, without empty ones
 * @param clusterSize how many failures usually have one cause, such as one visitor's retries
 * @returns undefined if the share of failures is not worse since the change, or was unknown before it
 */
export function compare(slots: readonly RouteSlot[], change: Period, clusterSize = 1): Comparison | undefined {
  const earlier = slots.filter(({ toMs }) => toMs <= change.startedAtMs)
  const later = slots.filter(({ toMs }) => toMs > change.endedAtMs)
  const failed = later.filter(({ failures }) => failures > 0)
  const lastBefore = earlier.at(-1)
  if (!lastBefore || !failed[0]) return undefined

  const since = totalOf(later)
  if (shareOf(since) < WORSE.shareMin || since.failures < WORSE.failuresMin) return undefined

  const belief = beliefAfter(earlier, clusterSize)
  const shareBefore = sum(LEVELS.map(({ share }, at) => share * (of(belief.calm, at) + of(belief.bursting, at))))
  if (!isWorse(shareOf(since), shareBefore)) return undefined

  // Old and new versions both serve during a rollout, so its slots are left out, and it counts as one slot long.
  const previousMs = lastBefore.toMs + Math.max(0, change.endedAtMs - change.startedAtMs - SLOT_MS)
  const takeover = { endedAtMs: change.endedAtMs, shareBefore }
  const ifHealthy = follow(belief, later, { previousMs, clusterSize })
  const ifBroken = follow(worsened(belief), later, { previousMs, clusterSize, takeover })

  const quoted = earlier.filter(({ toMs }) => toMs > lastBefore.toMs - QUOTED_MS)
  return {
    ...since,
    odds: Math.exp(ifBroken.logLikelihood - ifHealthy.logLikelihood),
    sinceMs: failed[0].fromMs,
    lastMs: (failed.at(-1) as RouteSlot).toMs,
    shareBefore,
    before: { ...totalOf(quoted), spanMs: lastBefore.toMs - (quoted[0] as RouteSlot).fromMs },
  }
}

/** Returns how much likelier the latest slots are at the earlier share of failures than at the raised one (Page's CUSUM). */
export function oddsOfRecovery(slots: readonly RouteSlot[], share: number, shareBefore: number): number {
  const raised = Math.min(0.98, Math.max(WORSE.shareMin, share))
  const usual = Math.max(raised / 50, Math.min(shareBefore, raised / 2))

  let evidence = 0
  for (const slot of slots) evidence = Math.max(0, evidence + logFit(slot, usual) - logFit(slot, raised))
  return Math.exp(evidence)
}

export function shareOf({ requests, failures }: RequestCounts): number {
  return failures / requests
}

function isWorse(share: number, shareBefore: number): boolean {
  return share >= WORSE.shareMin && share * (1 - shareBefore) >= WORSE.oddsRatioMin * shareBefore * (1 - share)
}

function beliefAfter(slots: readonly RouteSlot[], clusterSize: number): Belief {
  const initial = { calm: LEVELS.map(({ usual }) => usual), bursting: LEVELS.map(() => 0) }
  return follow(initial, slots, { previousMs: (slots[0] as RouteSlot).fromMs, clusterSize }).belief
}

/** Moves each level to the worse ones. The result adds up to less than 1, which only lowers the odds. */
function worsened({ calm, bursting }: Belief): Belief {
  const move = (from: readonly number[]): number[] =>
    LEVELS.map(({ share, rise }) => rise * sum(from.filter((_, at) => isWorse(share, LEVELS[at]?.share ?? 1))))
  return { calm: move(calm), bursting: move(bursting) }
}

interface Course {
  /** When the slot before the first one ended. */
  previousMs: number
  clusterSize: number
  /** Set if a change has moved the level, so that the first slots may be a mixture. */
  takeover?: { endedAtMs: number; shareBefore: number }
}

/** The forward algorithm. The likelihood omits the binomial coefficients, which both models share. */
function follow(
  initial: Belief,
  slots: readonly RouteSlot[],
  { previousMs, clusterSize, takeover }: Course,
): { belief: Belief; logLikelihood: number } {
  let belief = initial
  let logLikelihood = 0
  let untilMs = previousMs

  for (const slot of slots) {
    const fits = fitsOf(slot, clusterSize, takeover)
    const { calm, bursting } = step(belief, Math.max(0, slot.toMs - untilMs), fits)
    const total = sum(calm) + sum(bursting)
    if (total === 0) return { belief, logLikelihood: -Infinity }

    belief = { calm: calm.map((each) => each / total), bursting: bursting.map((each) => each / total) }
    logLikelihood += Math.log(total)
    untilMs = Math.max(untilMs, slot.toMs)
  }
  return { belief, logLikelihood }
}

/** Lets time pass, and weighs each state by how well it fits the next slot. */
function step({ calm, bursting }: Belief, elapsedMs: number, fits: readonly number[]): Belief {
  const rises = -Math.expm1(-elapsedMs / RISE_EVERY_MS)
  const falls = -Math.expm1(-elapsedMs / FALL_EVERY_MS)
  const burstLasts = Math.exp(-elapsedMs / BURST_MS)
  const burstBegins = ((1 - burstLasts) * BURST_MS) / BURST_EVERY_MS

  const next: Belief = { calm: [], bursting: [] }
  const whole = sum(calm) + sum(bursting)
  const allFits = sum(fits)
  const below = { belief: 0, fits: 0, usual: 0, rise: 0 }
  for (let at = 0; at < LEVELS.length; at++) {
    const { usual, rise } = LEVELS[at] as (typeof LEVELS)[number]
    const own = of(calm, at) + of(bursting, at)
    const fit = of(fits, at)
    const stays = 1 - rises * (1 - below.rise - rise) - falls * below.usual
    const inBurst = own * burstBegins + of(bursting, at) * burstLasts
    const fallen = falls * usual * Math.max(0, whole - below.belief - own)
    const risen = rises * rise * below.belief

    // A rise may come in the middle of a slot. A burst fails everything, or any share above the level.
    const fitOfRise = (fit + (below.fits + fit) / (at + 1)) / 2
    const fitOfBurst = (of(fits, LEVELS.length - 1) + Math.max(fit, allFits - below.fits) / (LEVELS.length - at)) / 2
    next.calm.push(((own - inBurst) * stays + fallen) * fit + risen * fitOfRise)
    next.bursting.push(inBurst * stays * fitOfBurst)

    below.belief += own
    below.fits += fit
    below.usual += usual
    below.rise += rise
  }
  return next
}

/** Returns the likelihood of a slot at each level. */
function fitsOf(slot: RouteSlot, clusterSize: number, takeover: Course['takeover']): number[] {
  const spanMs = slot.toMs - slot.fromMs
  const requestsMax = INDEPENDENT_REQUESTS_MAX * Math.sqrt(spanMs / SLOT_MS)
  const weight = Math.min(1 / clusterSize, requestsMax / slot.requests)
  const failures = weight * slot.failures
  const successes = weight * slot.requests - failures
  if (!takeover || slot.fromMs >= takeover.endedAtMs + REPORT_DELAY_MS_MAX)
    return LEVELS.map(({ ofFailure, ofSuccess }) => Math.exp(failures * ofFailure + successes * ofSuccess))

  const fitAt = (share: number, ofNewVersion: number): number => {
    const mixed = ofNewVersion * share + (1 - ofNewVersion) * takeover.shareBefore
    return Math.exp(weight * logFit(slot, mixed))
  }
  const remainingMs = takeover.endedAtMs + REPORT_DELAY_MS_MAX - slot.fromMs
  const mixedProbability = MIXED_PROBABILITY_MAX * Math.min(1, remainingMs / (REPORT_DELAY_MS_MAX + SLOT_MS)) ** 2
  return LEVELS.map(({ share }) => {
    const ifMixed = sum(MIXTURES.map(({ ofNewVersion, probability }) => probability * fitAt(share, ofNewVersion)))
    return mixedProbability * ifMixed + (1 - mixedProbability) * fitAt(share, 1)
  })
}

function logFit({ requests, failures }: RequestCounts, share: number): number {
  return failures * Math.log(share) + (requests - failures) * Math.log1p(-share)
}

function sum(values: readonly number[]): number {
  let total = 0
  for (const value of values) total += value
  return total
}

function of(values: readonly number[], index: number): number {
  return values[index] as number
}

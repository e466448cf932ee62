import { DAY_MS, MINUTE_MS } from '../../base/time.ts'
import { TRIAL_MS, type TrialFailure, type TrialRevision } from '../../deploy/contract/trial.ts'
import { FAILED_CLIENTS_MAX, type RouteSlot } from '../../gateway/contract/route-traffic.ts'
import { type RequestCounts, totalOf } from '../metrics/recent-requests.ts'
import { type Comparison, compare, oddsOfRecovery, SLOT_MS, shareOf } from './comparison.ts'
import { changeOf, type RecentChange } from './recent-changes.ts'

/* Decides which change has made something fail more often, and how strong the evidence is. */

export const ODDS = { weak: 100, strong: 1_000 }
/** A regression is not raised while a recovery is `likely`, and one that failed a trial stays until that is `certain`. */
export const RECOVERY_ODDS = { likely: 20, certain: 1_000 }
const FAILURES_MIN = 5
/** Restarts cause brief failures more often than chance does, so the failures must last this long. */
const LASTED_MS_MIN = 45_000
/** If the requests have stopped, this many failures are enough after a while. */
const WITHOUT_REQUESTS = { failuresMin: 20, waitMs: MINUTE_MS }
/** Successes have stopped if at most this part of the expected ones arrive, and at least so many were expected. */
const STOPPED = { shareMax: 0.5, expectedMin: 10 }
/** From this share on, nearly everything fails. */
const TOTAL_SHARE = 0.8
/** Fewer failures among successes may be the retries of a single visitor or task. */
export const PARTIAL_FAILURES_MIN = 16
/** While others still succeed, a scanner or a few visitors with trouble of their own look like a regression. */
export const SUSPECT_CLIENTS_MAX = 5
/** It takes this many successes to know their usual rate. */
const KNOWN_SUCCESSES_MIN = 20
const CLUSTER_SIZE_MAX = 8
/** Without strong evidence, it takes this much to fail a revision. Less may be a visitor's retries on a quiet route. */
const EVERYONE = { shareMin: 0.95, failuresMin: 10 }
/** After an undo or a fix, a problem ends within this time unless so many requests fail again. */
const AFTER_FIX = { waitMs: 20_000, failuresMin: 3 }
/** Counts arrive late, so those of a revision begin this long after its deploy. */
export const OWN_COUNTS_AFTER_MS = 2 * SLOT_MS

export interface Circumstances {
  nowMs: number
  /** Oldest first. */
  changes: readonly RecentChange[]
  /** When the service, or one that it needs, was last seen down. That explains the failures until then. */
  outageMs: number
}

export interface Regression extends Comparison {
  change: RecentChange
  /** The change before it, if nothing was counted in between. */
  alternative?: RecentChange | undefined
  /** Set while the failures are too recent to report. */
  isPending: boolean
  /** Set if it began only after the change had worked for a while. `before` then includes that time. */
  isLate?: true
}

/** Only `confirmed` undoes a revision. `unconfirmed` fails its trial, but one client may have caused it. */
export type Strength = 'weak' | 'unconfirmed' | 'confirmed'

/** What has got worse with a change, as a trial records it. Its texts omit the app's errors, which may hold visitors' data. */
export interface TrialEvidence
  extends Pick<TrialFailure, 'service' | 'host' | 'route' | 'method' | 'isLogged' | 'title' | 'detail'> {
  change: RecentChange
  sinceMs: number
  /** The service, and those that it needs. */
  behind: readonly string[]
  strength: Strength
}

/** @param slots oldest first, without empty ones. @returns undefined if no change is suspected */
export function findRegression(
  slots: readonly RouteSlot[],
  { nowMs, changes, outageMs }: Circumstances,
): Regression | undefined {
  for (const [index, change] of changes.entries()) {
    if (change.revision?.isWithdrawn || outageMs >= change.startedAtMs) continue

    const found = compare(slots, change)
    if (!found || found.odds < ODDS.weak || found.sinceMs > change.endedAtMs + TRIAL_MS) continue

    const next = changes[index + 1]
    if (next && totalOf(between(slots, change.startedAtMs, next.startedAtMs)).failures === 0) continue
    if (oddsOfRecovery(since(slots, found.sinceMs), shareOf(found), found.shareBefore) >= RECOVERY_ODDS.likely) continue

    const previous = changes[index - 1]
    const isUntested = previous && between(slots, previous.endedAtMs, change.startedAtMs).length === 0
    return { ...found, change, alternative: isUntested ? previous : undefined, isPending: !hasLasted(found, nowMs) }
  }
  return undefined
}

/**
 * Follows the failures for which a revision was blamed until they have ended, whatever has changed since. It needs
 * neither the counts from before the change nor a leader's memory.
 */
export function lastingRegression(
  slots: readonly RouteSlot[],
  revision: TrialRevision | undefined,
  nowMs: number,
): Regression | undefined {
  if (!revision || nowMs - revision.endedAtMs > DAY_MS) return undefined

  const change = changeOf(revision, [])
  const all = since(slots, change.endedAtMs)
  const failed = all.filter(({ failures }) => failures > 0)
  if (!failed[0]) return undefined

  const { withdrawnAtMs = Infinity, lastFixAtMs = Infinity } = revision
  const own = all.filter(({ fromMs }) => fromMs < withdrawnAtMs)
  const share = shareOf(totalOf(own.length > 0 ? own : all))
  const earlier = slots.filter(({ toMs }) => toMs <= change.startedAtMs)
  const before = totalOf(earlier)
  const shareBefore = before.requests > 0 ? shareOf(before) : 0
  if (oddsOfRecovery(all, share, shareBefore) >= RECOVERY_ODDS.certain) return undefined

  // An undo or a fix is expected to help, so it takes less to believe that it has.
  const afterwards = all.filter(({ fromMs }) => fromMs >= lastFixAtMs + SLOT_MS)
  const seemsFixed =
    nowMs - lastFixAtMs > AFTER_FIX.waitMs || oddsOfRecovery(afterwards, share, shareBefore) >= RECOVERY_ODDS.likely
  const remaining = totalOf(afterwards)
  if (seemsFixed && (remaining.failures < AFTER_FIX.failuresMin || shareOf(remaining) < share / 2)) return undefined

  const times = { sinceMs: failed[0].fromMs, lastMs: (failed.at(-1) as RouteSlot).toMs }
  const earlierCounts = { shareBefore, before: { ...before, spanMs: 0 } }
  return { ...totalOf(all), ...times, ...earlierCounts, change, odds: 0, isPending: false }
}

/**
 * Whether failures have replaced the usual successes, rather than come on top of them. A client or a task that keeps
 * retrying adds failures, but takes no success away.
 */
export function hasStoppedSucceeding(regression: Comparison): boolean {
  return isTotal(regression) && isStop(expectedSuccessesOf(regression), successesOf(regression))
}

/** Whether nearly every request has failed, unless that is only because a flood of failures hides the usual successes. */
export function hasFailedEveryone(regression: Comparison): boolean {
  const successes = successesOf(regression)
  const othersSucceed = successes >= STOPPED.expectedMin && !isStop(expectedSuccessesOf(regression), successes)
  return shareOf(regression) >= EVERYONE.shareMin && regression.failures >= EVERYONE.failuresMin && !othersSucceed
}

/** Returns the counts of a route in the trial of a later revision, if that has left nearly all of its requests failing. */
export function failuresUnder(
  slots: readonly RouteSlot[],
  { endedAtMs }: TrialRevision,
  outageMs: number,
): RequestCounts | undefined {
  const sinceMs = Math.max(endedAtMs + OWN_COUNTS_AFTER_MS, outageMs)
  const counts = totalOf(slots.filter(({ fromMs }) => fromMs >= sinceMs && fromMs < endedAtMs + TRIAL_MS))
  return counts.failures >= FAILURES_MIN && isTotal(counts) ? counts : undefined
}

/** Returns how many successes there would have been at the earlier rate, or 0 if that is unknown. */
export function expectedSuccessesOf({ before, sinceMs, lastMs }: Comparison): number {
  const successes = successesOf(before)
  return successes < KNOWN_SUCCESSES_MIN ? 0 : (successes * (lastMs - sinceMs)) / before.spanMs
}

export function isTotal(counts: RequestCounts): boolean {
  return shareOf(counts) >= TOTAL_SHARE
}

/**
 * Whether a busier route or method shows that these failures are part of an outage which began shortly before or after
 * the change. A quiet one cannot tell that from a fault of the change.
 */
export function isPartOfOutage(
  slots: readonly RouteSlot[],
  { change, sinceMs }: Regression,
  siblings: Iterable<readonly RouteSlot[]>,
): boolean {
  // An outage ends sooner for a busy route than for a quiet one, so only its beginning is compared.
  const untilMs = sinceMs + LASTED_MS_MIN
  return [...siblings].some((sibling) => {
    const early = between(sibling, -Infinity, untilMs)
    const workedAt = early.findLastIndex((slot) => !isTotal(slot))
    const [worked, ...failed] = early.slice(workedAt)
    if (workedAt === -1 || !worked || !failed[0] || totalOf(failed).failures < FAILURES_MIN) return false

    const beganApart = failed[0].toMs <= change.startedAtMs || worked.fromMs >= change.endedAtMs + SLOT_MS
    const isSameOutage = sinceMs >= worked.fromMs && between(slots, failed[0].toMs, untilMs).every(isTotal)
    return sibling !== slots && beganApart && isSameOutage
  })
}

export function isStop(expected: number, observed: number): boolean {
  return expected >= STOPPED.expectedMin && observed <= STOPPED.shareMax * expected
}

/**
 * Repeats the comparison without the clients that failed most, because one visitor's failures are not independent.
 * Failures whose client is unknown, such as timeouts, count for nobody.
 * @param ignored how many clients to leave out of each address family, since one client often has an address in both
 * @returns the odds that remain
 */
export function oddsAmongOthers(slots: readonly RouteSlot[], { change }: Regression, ignored: number): number {
  // Of equals, the latest are left out. Without the first, the failures would seem to begin later.
  const worstFirst = [...failuresByClient(since(slots, change.endedAtMs))].reverse().sort(([, a], [, b]) => b - a)
  const families = Map.groupBy(worstFirst, ([client]) => client.includes(':'))
  const worst = new Set([...families.values()].flatMap((family) => family.slice(0, ignored).map(([client]) => client)))

  const others = slots.flatMap((slot): RouteSlot[] => {
    if (slot.toMs <= change.endedAtMs) return [slot]

    const { requests, failures, failedClients = [] } = slot
    const known = failedClients.reduce((sum, [, count]) => sum + count, 0)
    const ofWorst = failedClients.reduce((sum, [client, count]) => sum + (worst.has(client) ? count : 0), 0)
    const removed = ofWorst + (failedClients.length < FAILED_CLIENTS_MAX ? failures - known : 0)
    return removed < requests ? [{ ...slot, requests: requests - removed, failures: failures - removed }] : []
  })

  const found = compare(others, change, clusterSizeOf(slots.filter(({ toMs }) => toMs <= change.startedAtMs)))
  return found && found.failures >= FAILURES_MIN ? found.odds : 0
}

/** For example, `12 of 97 requests; before, 0 of 240`. */
export function countsText({ requests, failures, before }: Comparison, unit: string): string {
  const earlier = before.requests > 0 ? `; before, ${before.failures} of ${before.requests}` : ''
  return `${failures} of ${requests} ${unit}${earlier}`
}

function hasLasted({ failures, sinceMs, lastMs }: Comparison, nowMs: number): boolean {
  if (lastMs - sinceMs >= LASTED_MS_MIN) return failures >= FAILURES_MIN
  return nowMs - sinceMs >= WITHOUT_REQUESTS.waitMs && failures >= WITHOUT_REQUESTS.failuresMin
}

/** Returns the design effect: how many failures the client of a typical failure has had. */
function clusterSizeOf(slots: readonly RouteSlot[]): number {
  const counts = [...failuresByClient(slots).values()]
  const total = counts.reduce((sum, count) => sum + count, 0)
  const squares = counts.reduce((sum, count) => sum + count ** 2, 0)
  return total === 0 ? 1 : Math.min(CLUSTER_SIZE_MAX, squares / total)
}

function failuresByClient(slots: readonly RouteSlot[]): Map<string, number> {
  const byClient = new Map<string, number>()
  for (const [client, count] of slots.flatMap(({ failedClients = [] }) => failedClients))
    byClient.set(client, (byClient.get(client) ?? 0) + count)
  return byClient
}

function successesOf({ requests, failures }: RequestCounts): number {
  return requests - failures
}

function since(slots: readonly RouteSlot[], afterMs: number): RouteSlot[] {
  return between(slots, afterMs, Infinity)
}

function between(slots: readonly RouteSlot[], afterMs: number, untilMs: number): RouteSlot[] {
  return slots.filter(({ toMs }) => toMs > afterMs && toMs <= untilMs)
}
